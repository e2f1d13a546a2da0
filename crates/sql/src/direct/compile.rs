//! From an analysed plan to a direct query, if it has one.

use super::access::{AccessPath, OrderColumn, conjuncts};
use super::choice::{equality_on, order_of};
use super::derived::Definitions;
use super::query::{DirectQuery, RowLock, Source};
use super::scalar::{Input, Scalar};
use super::steps::{Aggregate, AggregateKind, SortKey, Step, can_sum};
use crate::arrow_bridge::sql_type_of;
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::functions::Volatility;
use crate::pruning::Family;
use crate::query::in_order::may_spare_slot;
use crate::query::partitions::family_of;
use crate::query::planner::{AnalyzedQuery, LockStrength};
use crate::query::routine_bodies::takes_part_of_set;
use crate::query::series::NAME as SERIES;
use crate::query::table_of;
use crate::table_codec::{Access, KeyColumn, TableCodec};
use datafusion::logical_expr::{Distinct, Expr, ExprSchemable, LogicalPlan, TableScan};
use std::sync::Arc;
use txn::kv::LockMode;
use types::Datum;
use types::{Result, Row};

/// The largest constant LIMIT for which a table is read in key order.
const MAX_LIMIT: i64 = 1000;

/// The direct form of a query, if it has one.
pub fn compile_query(query: &AnalyzedQuery) -> Option<DirectQuery> {
    let mut builder = Builder::default();
    builder.plan(&query.plan)?;
    let lock = match query.locking.as_slice() {
        [] if query.volatility != Volatility::Volatile && takes_part_of_set(&query.plan) => {
            return None;
        }
        [] if query.has_effects && may_spare_slot(&query.plan) => return None,
        [] => None,
        [one] => Some(RowLock {
            mode: match one.strength {
                LockStrength::KeyShare => LockMode::KeyShare,
                LockStrength::Share => LockMode::Share,
                LockStrength::NoKeyUpdate => LockMode::NoKeyUpdate,
                LockStrength::Update => LockMode::Update,
            },
            wait: one.wait,
        }),
        _ => return None,
    };
    builder.finish(lock)
}

/// The direct form of a query that runs again and again, each time with other parameters. Making a plan for each
/// time takes longer than reading a small table, so it need not be a bounded part of one.
pub fn compile_repeated(plan: &LogicalPlan) -> Option<DirectQuery> {
    let mut builder = Builder {
        repeated: true,
        ..Builder::default()
    };
    builder.plan(plan)?;
    builder.finish(None)
}

/// What a plan does to the rows of one of its inputs, which the caller has.
pub struct StepsOver(Vec<Step>);

impl StepsOver {
    pub fn new(plan: &LogicalPlan, input: &LogicalPlan) -> Option<StepsOver> {
        let mut builder = Builder {
            given: Some(input),
            repeated: true,
            ..Builder::default()
        };
        builder.plan(plan)?;
        (!builder.steps.iter().any(Step::waits)).then_some(StepsOver(builder.steps))
    }

    pub fn run(
        &self,
        mut rows: Vec<Row>,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Vec<Row>> {
        for step in &self.0 {
            step.apply(&mut rows, params, ctx)?;
        }
        Ok(rows)
    }
}

#[derive(Default)]
struct Builder<'p> {
    /// See [`StepsOver`].
    given: Option<&'p LogicalPlan>,
    table: Option<Arc<Table>>,
    /// That table stands for these.
    family: Option<Arc<Family>>,
    definitions: Definitions,
    steps: Vec<Step>,
    /// See [`compile_repeated`].
    repeated: bool,
}

impl<'p> Builder<'p> {
    fn plan(&mut self, plan: &'p LogicalPlan) -> Option<()> {
        if let Some(hidden) = crate::query::barrier::behind(plan) {
            return self.plan(hidden);
        }
        if self.given.is_some_and(|given| std::ptr::eq(given, plan)) {
            return Some(());
        }
        match plan {
            LogicalPlan::SubqueryAlias(alias) => self.plan(&alias.input),
            LogicalPlan::EmptyRelation(empty) if empty.produce_one_row => Some(()),
            LogicalPlan::TableScan(scan) => self.scan(scan),
            LogicalPlan::Projection(projection) => {
                self.plan(&projection.input)?;
                let columns = self.scalars(&projection.input, projection.expr.iter())?;
                self.steps.push(Step::Project(columns));
                Some(())
            }
            LogicalPlan::Filter(filter) => {
                self.plan(&filter.input)?;
                let condition = self.scalar(&filter.input, &filter.predicate)?;
                self.steps.push(Step::Filter(condition));
                Some(())
            }
            LogicalPlan::Sort(sort) => {
                self.plan(&sort.input)?;
                let mut keys = Vec::with_capacity(sort.expr.len());
                for key in &sort.expr {
                    let (_, field) = key.expr.to_field(sort.input.schema().as_ref()).ok()?;
                    let value = self.scalar(&sort.input, &key.expr)?;
                    keys.push(SortKey::new(
                        &value,
                        &sql_type_of(&field),
                        key.asc,
                        key.nulls_first,
                    ));
                }
                self.steps.push(Step::Sort(keys));
                if let Some(fetch) = sort.fetch {
                    self.steps.push(Step::Limit {
                        skip: None,
                        fetch: Some(Scalar::Constant(Datum::Int8(fetch as i64))),
                    });
                }
                Some(())
            }
            LogicalPlan::Limit(limit) => {
                self.plan(&limit.input)?;
                let part = |expr: &Option<Box<Expr>>| match expr {
                    None => Some(None),
                    Some(expr) => {
                        let scalar = self.scalar(&limit.input, expr)?;
                        scalar.is_row_independent().then_some(Some(scalar))
                    }
                };
                let (skip, fetch) = (part(&limit.skip)?, part(&limit.fetch)?);
                self.steps.push(Step::Limit { skip, fetch });
                Some(())
            }
            LogicalPlan::Distinct(Distinct::All(input)) => {
                self.plan(input)?;
                let fields = input.schema().fields();
                let types = fields.iter().map(|field| sql_type_of(field)).collect();
                self.steps.push(Step::Distinct(types));
                Some(())
            }
            LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty() => {
                self.plan(&aggregate.input)?;
                let list = aggregate
                    .aggr_expr
                    .iter()
                    .map(|expr| self.aggregate(&aggregate.input, expr))
                    .collect::<Option<Vec<_>>>()?;
                self.steps.push(Step::Aggregate(list));
                Some(())
            }
            // One row's arrays are short; the only ones of a query may be longer than memory.
            LogicalPlan::Unnest(unnest) => {
                self.plan(&unnest.input)?;
                // The set of a routine is in memory already.
                let is_routine = self.table.is_none() && self.steps.iter().any(Step::waits);
                if !self.repeated && !is_routine {
                    return None;
                }
                let flat = unnest.list_type_columns.iter().all(|(_, to)| to.depth == 1);
                // Such a filter keeps the calls of an earlier item of FROM, each of whose rows has sets of its own.
                let is_lateral = matches!(*unnest.input, LogicalPlan::Filter(_));
                if !flat
                    || is_lateral
                    || !unnest.struct_type_columns.is_empty()
                    || unnest.options.preserve_nulls()
                {
                    return None;
                }
                let series = |column: &Scalar| matches!(column, Scalar::Call { function, .. } if function.name == SERIES);
                if let Some(Step::Project(columns)) = self.steps.last()
                    && columns.iter().any(series)
                {
                    return None;
                }
                self.steps.push(Step::Unnest {
                    lists: unnest.list_type_columns.iter().map(|(at, _)| *at).collect(),
                    columns: unnest.dependency_indices.clone(),
                });
                Some(())
            }
            _ => None,
        }
    }

    fn scan(&mut self, scan: &TableScan) -> Option<()> {
        let family = family_of(&scan.source);
        let table = table_of(&scan.source).or(family.map(|it| it.codec.table()))?;
        self.family = family.cloned();
        if !scan.filters.is_empty()
            || scan.fetch.is_some()
            || crate::query::provider::has_keys(&scan.source)
        {
            return None;
        }
        self.table = Some(table.clone());
        self.definitions = crate::query::provider::definitions_of(&scan.source);
        if let Some(projection) = &scan.projection {
            let live: Vec<usize> = table.live_columns().map(|(position, _)| position).collect();
            let columns = projection
                .iter()
                .map(|index| live.get(*index).map(|position| Scalar::Column(*position)))
                .collect::<Option<Vec<_>>>()?;
            self.steps.push(Step::Project(columns));
        }
        Some(())
    }

    /// Before the first projection a row has the table's columns by position.
    fn places(&self) -> Option<Vec<usize>> {
        let projected = self
            .steps
            .iter()
            .any(|step| matches!(step, Step::Project(_) | Step::Aggregate(_)));
        let table = self.table.as_ref().filter(|_| !projected)?;
        Some(table.live_columns().map(|(position, _)| position).collect())
    }

    fn scalar(&self, input: &LogicalPlan, expr: &Expr) -> Option<Scalar> {
        let places = self.places();
        Scalar::compile(
            expr,
            &Input {
                schema: input.schema(),
                places: places.as_deref(),
            },
        )
    }

    fn scalars<'e>(
        &self,
        input: &LogicalPlan,
        exprs: impl Iterator<Item = &'e Expr>,
    ) -> Option<Vec<Scalar>> {
        exprs.map(|expr| self.scalar(input, expr)).collect()
    }

    fn aggregate(&self, input: &LogicalPlan, expr: &Expr) -> Option<Aggregate> {
        let expr = match expr {
            Expr::Alias(alias) => &alias.expr,
            other => other,
        };
        let Expr::AggregateFunction(call) = expr else {
            return None;
        };
        let params = &call.params;
        if !params.order_by.is_empty() || params.null_treatment.is_some() {
            return None;
        }
        let kind = match call.func.name() {
            "count" if params.distinct => AggregateKind::CountDistinct,
            _ if params.distinct => return None,
            "count" => AggregateKind::Count,
            "sum" => AggregateKind::Sum,
            "min" => AggregateKind::Min,
            "max" => AggregateKind::Max,
            _ => return None,
        };
        let (argument, argument_type) = match params.args.as_slice() {
            [] if kind == AggregateKind::Count => (None, types::SqlType::Int8),
            // `count(*)` and `count(1)` alike.
            [Expr::Literal(value, _)] if kind == AggregateKind::Count && !value.is_null() => {
                (None, types::SqlType::Int8)
            }
            [argument] => {
                let (_, field) = argument.to_field(input.schema().as_ref()).ok()?;
                (Some(self.scalar(input, argument)?), sql_type_of(&field))
            }
            _ => return None,
        };
        if kind == AggregateKind::Sum && !can_sum(&argument_type) {
            return None;
        }
        let is_plain = argument_type.is_integer() || argument_type.is_string();
        if kind == AggregateKind::CountDistinct && !is_plain {
            return None;
        }
        let filter = match &params.filter {
            Some(filter) => Some(self.scalar(input, filter)?),
            None => None,
        };
        Some(Aggregate {
            kind,
            argument,
            filter,
            argument_type,
        })
    }

    fn finish(mut self, lock: Option<RowLock>) -> Option<DirectQuery> {
        let Some(table) = self.table.take() else {
            if lock.is_some() {
                return None;
            }
            // Calls are waited for within one row.
            let mut many = self
                .steps
                .iter()
                .skip_while(|step| !matches!(step, Step::Unnest { .. }));
            if many.any(Step::waits) {
                return None;
            }
            let streaming = streaming_count(&self.steps);
            let waits = self.steps.iter().any(Step::waits);
            return Some(DirectQuery {
                queue: Default::default(),
                order: Vec::new(),
                source: Source::OneRow,
                advisory: None,
                after_lock: None,
                waits,
                may_leave: !waits && self.steps.iter().any(Step::may_take_long),
                repeatable: false,
                may_take_long: false,
                steps: self.steps,
                streaming,
                plain: None,
                lock: None,
            });
        };
        let advisory = lock.and_then(|_| self.take_advisory_terms());
        let waits = self.steps.iter().any(Step::waits);
        if waits
            && (lock.is_some() && !self.calls_last(Scalar::waits)
                || self.steps[streaming_count(&self.steps)..]
                    .iter()
                    .any(Step::waits))
        {
            return None;
        }
        let after_lock = lock.as_ref().and_then(|_| self.after_lock());
        let blocks_lock = |step: &Step| matches!(step, Step::Aggregate(_) | Step::Distinct(_));
        if lock.is_some() && self.steps.iter().any(blocks_lock) {
            return None;
        }
        let codec = Arc::new(TableCodec::new(table.clone()).ok()?);
        if lock.is_some() && !self.steps.iter().any(Step::is_volatile) {
            self.lower_filters();
        }
        let (mut conditions, waiting) = self.take_filters();
        if waiting.iter().any(Scalar::is_volatile) {
            return None;
        }
        // Only the row executor finds the index of such a call.
        let may_have_index = !waiting.is_empty() && self.definitions.have_calls();
        self.steps
            .splice(0..0, waiting.into_iter().map(Step::Filter));
        let condition = match conditions.len() {
            0 => None,
            1 => conditions.pop(),
            _ => Some(Scalar::And(conditions)),
        };
        let unordered = self.order_before_extreme();
        let sort = self.wanted_order();
        let order = sort.as_ref().map_or(&[][..], |(_, order)| order.as_slice());
        let mut path = match &self.family {
            Some(family) => AccessPath::choose_in(family, condition, order),
            None => AccessPath::choose(codec, condition, order),
        };
        let ordered = sort.is_some() && path.gives_order(order);
        if ordered && lock.is_none() {
            path.others.clear();
        }
        let path = path.or_derived(self.definitions.clone(), order);
        let mut order = order.to_vec();
        if let Some((step, _)) = sort
            && ordered
        {
            self.steps.remove(step);
            if let Some(Step::Sort(_)) = self.steps.get(streaming_count(&self.steps)) {
                // That of a query around it.
                order.clear();
            }
        } else if let Some(steps) = unordered {
            self.steps = steps;
        }
        let streaming = streaming_count(&self.steps);
        let short = self.has_short_limit(streaming);
        let direct = if self.repeated || path.is_narrow() || path.names_region() {
            true
        } else {
            // In order, or any rows at all, and only a few of them.
            short && (ordered || path.condition.is_none() || path.is_bounded())
        };
        // DataFusion cannot lock rows: a locking query stays here whatever it reads.
        if (!direct || may_have_index && !path.is_point() && !self.repeated) && lock.is_none() {
            return None;
        }
        let is_plain_lock = lock.is_some() && !waits && advisory.is_none() && after_lock.is_none();
        if is_plain_lock && !ordered && self.is_sorted_needlessly(&path, &order) {
            return None;
        }
        let volatile = self.steps.iter().any(Step::is_volatile)
            || path.condition.as_ref().is_some_and(Scalar::is_volatile);
        if volatile && !path.is_point() && !short && after_lock.is_none() {
            return None;
        }
        let mut wanted = Vec::new();
        if let Some(condition) = &path.condition {
            condition.collect_columns(&mut wanted);
        }
        advisory
            .iter()
            .for_each(|it| it.collect_columns(&mut wanted));
        if !self.collect_columns(&mut wanted) {
            // The plan ends without a projection: all live columns, as the schema has them.
            let live: Vec<usize> = table.live_columns().map(|(position, _)| position).collect();
            self.steps.push(Step::Project(
                live.iter().map(|p| Scalar::Column(*p)).collect(),
            ));
            wanted = live;
        }
        wanted.sort_unstable();
        wanted.dedup();
        let streaming_now = streaming_count(&self.steps);
        let plain = match self.steps.as_slice() {
            [Step::Project(columns)] if path.residual.is_none() => columns
                .iter()
                .map(|column| match column {
                    Scalar::Column(position) => Some(*position),
                    _ => None,
                })
                .collect(),
            _ => None,
        };
        Some(DirectQuery {
            queue: Default::default(),
            may_leave: lock.is_none() && !volatile && !path.is_point() && (!short || !ordered),
            repeatable: lock.is_none() && !volatile,
            may_take_long: self.steps.iter().any(Step::may_take_long)
                || path.residual.iter().any(Scalar::may_take_long),
            order,
            source: Source::Table { path, wanted },
            steps: self.steps,
            waits,
            advisory,
            after_lock,
            streaming: streaming_now,
            plain,
            lock,
        })
    }

    /// Whether it would sort all rows for a few, of which an index has the first key of the order. Only the row executor sorts run by
    /// run, and knows orders by expressions. `order` is the sort's, if that is by columns.
    fn is_sorted_needlessly(&self, path: &AccessPath, order: &[OrderColumn]) -> bool {
        let (at, codec) = (streaming_count(&self.steps), &path.codec);
        let Some(Step::Sort(keys)) = self.steps.get(at) else {
            return false;
        };
        let mut later = self.steps[at + 1..].iter();
        let limit = later.position(|it| !matches!(it, Step::Project(_)));
        if !limit.is_some_and(|it| self.has_short_limit(at + 1 + it))
            || path.is_point()
            || codec.table().locality.is_some()
        {
            return false;
        }
        let Some(first) = keys.first().and_then(|it| self.over_table(&it.value, at)) else {
            return false;
        };
        let Scalar::Column(column) = first else {
            return self.definitions.have_key_like(first);
        };
        let indexes = codec.table().indexes.iter().enumerate();
        let indexes = indexes.filter(|(_, it)| it.is_usable() && it.is_ordered());
        let terms = path.condition.as_ref().map_or(&[][..], conjuncts);
        let mut is_of_use = false;
        for access in indexes
            .map(|(it, _)| Access::Secondary(it))
            .chain([Access::Primary])
        {
            let columns = codec.key_columns(access);
            let is_fixed = |key: &&KeyColumn| {
                let has_value = |it| terms.iter().any(|term| equality_on(term, it).is_some());
                key.column.is_some_and(has_value)
            };
            let fixed = columns.iter().take_while(is_fixed).count();
            if !order.is_empty() && order_of(codec, access, fixed, order).is_some() {
                // A partial one, which an execution may take.
                return false;
            }
            is_of_use |= columns
                .get(fixed)
                .is_some_and(|it| it.column == Some(*column));
        }
        is_of_use
    }

    /// What a value of the step at `at` is made of, through the projections before it. `None`: of other computed values.
    fn over_table<'s>(&'s self, mut value: &'s Scalar, at: usize) -> Option<&'s Scalar> {
        for step in self.steps[..at].iter().rev() {
            match (step, value) {
                (Step::Project(columns), Scalar::Column(place)) => value = columns.get(*place)?,
                (Step::Project(_), _) => return None,
                _ => {}
            }
        }
        Some(value)
    }

    /// Takes [`DirectQuery::advisory`] out of the steps, if the last filter has such terms and stands before any select list.
    fn take_advisory_terms(&mut self) -> Option<Scalar> {
        // Those before the query's own are of policies.
        let filters = self
            .steps
            .iter()
            .take_while(|it| matches!(it, Step::Filter(_)));
        let last = filters.count().checked_sub(1)?;
        let [Step::Filter(condition), rest @ ..] = &mut self.steps[last..] else {
            return None;
        };
        let is_advisory =
            |it: &Scalar| matches!(it, Scalar::Call { function, .. } if function.is_advisory());
        let is_routine =
            |it: &Scalar| matches!(it, Scalar::Call { function, .. } if function.callee.is_some());
        let terms = conjuncts(condition).iter().cloned();
        let (taken, others): (Vec<_>, Vec<_>) =
            terms.partition(|it| it.any(&mut |it| is_advisory(it)));
        if taken.is_empty()
            || condition.any(&mut |it| is_routine(it))
            || rest.iter().any(|it| matches!(it, Step::Filter(_)))
        {
            return None;
        }
        match others.is_empty() {
            true => drop(self.steps.remove(last)),
            false => *condition = Scalar::And(others),
        }
        Some(Scalar::And(taken))
    }

    /// The terms of the first filters: those for the scan, and those that come after it, in their order. A call that waits may
    /// be a policy's, so only comparisons of later filters pass it ([`crate::query::barrier`]).
    fn take_filters(&mut self) -> (Vec<Scalar>, Vec<Scalar>) {
        let (mut early, mut late) = (Vec::new(), Vec::new());
        while let Some(Step::Filter(condition)) = self.steps.first() {
            let is_barred = !late.is_empty();
            let terms = conjuncts(condition).iter().cloned();
            let (waiting, mut others): (Vec<_>, Vec<_>) = terms.partition(Scalar::waits);
            early.extend(
                others.extract_if(.., |it| !is_barred || it.only_compares(&(0..usize::MAX))),
            );
            late.extend(others.into_iter().chain(waiting));
            self.steps.remove(0);
        }
        (early, late)
    }

    /// Takes conditions on the columns of a view or subquery below its select list, where an index can have them.
    fn lower_filters(&mut self) {
        for filter in 1..streaming_count(&self.steps) {
            for at in (1..=filter).rev() {
                let [Step::Project(columns), Step::Filter(condition)] =
                    &mut self.steps[at - 1..=at]
                else {
                    break;
                };
                let stays = condition.any(&mut |part| match part {
                    Scalar::Column(place) => !matches!(columns[*place], Scalar::Column(_)),
                    other => matches!(other, Scalar::Physical(_)),
                });
                if stays {
                    return;
                }
                condition.rewrite(&mut |part| match part {
                    Scalar::Column(place) => Some(columns[*place].clone()),
                    _ => None,
                });
                self.steps.swap(at - 1, at);
            }
        }
    }

    /// See [`DirectQuery::after_lock`]. `pg_notify` must not tell of rows that are skipped, or lie beyond the LIMIT.
    fn after_lock(&self) -> Option<fn(&Scalar) -> bool> {
        let is_call: fn(&Scalar) -> bool = |it| it.waits() || it.is_volatile();
        let mut rest = self.steps[streaming_count(&self.steps)..]
            .iter()
            .enumerate();
        let only_shows = rest.all(|(at, step)| match step {
            Step::Sort(_) => at == 0,
            Step::Project(columns) => columns.iter().all(|it| matches!(it, Scalar::Column(_))),
            other => matches!(other, Step::Limit { .. }) && !other.is_volatile(),
        });
        if self.steps.iter().any(Step::is_volatile) && only_shows && self.calls_last(is_call) {
            Some(is_call)
        } else if self.steps.iter().any(Step::waits) {
            Some(Scalar::waits)
        } else {
            None
        }
    }

    /// Whether all such calls are in the select list and not sorted by, so that they can be made once a row is locked.
    fn calls_last(&self, is_call: fn(&Scalar) -> bool) -> bool {
        let (streaming, rest) = self.steps.split_at(streaming_count(&self.steps));
        let [before @ .., Step::Project(columns)] = streaming else {
            return false;
        };
        let mut sorted = Vec::new();
        if let Some(Step::Sort(keys)) = rest.first() {
            keys.iter()
                .for_each(|key| key.value.collect_columns(&mut sorted));
        }
        !before.iter().any(|step| step.any(is_call))
            && !sorted.iter().any(|at| is_call(&columns[*at]))
    }

    /// The columns of the source that the steps read. `false`: they pass on its rows whole.
    fn collect_columns(&self, wanted: &mut Vec<usize>) -> bool {
        for step in &self.steps {
            match step {
                Step::Project(columns) => {
                    columns.iter().for_each(|c| c.collect_columns(wanted));
                    return true;
                }
                Step::Filter(condition) => condition.collect_columns(wanted),
                Step::Sort(keys) => keys.iter().for_each(|k| k.value.collect_columns(wanted)),
                Step::Aggregate(list) => {
                    for one in list {
                        one.argument
                            .iter()
                            .chain(&one.filter)
                            .for_each(|s| s.collect_columns(wanted));
                    }
                    return true;
                }
                Step::Limit { .. } | Step::Distinct(_) | Step::Unnest { .. } => {}
            }
        }
        false
    }

    /// `min` and `max` of a column are in the first row of the column's order: puts that order before
    /// the aggregate, for an index that has it. Returns the steps as they were.
    fn order_before_extreme(&mut self) -> Option<Vec<Step>> {
        let index = streaming_count(&self.steps);
        let Some(Step::Aggregate(list)) = self.steps.get(index) else {
            return None;
        };
        let [one] = list.as_slice() else {
            return None;
        };
        let ascending = match one.kind {
            AggregateKind::Min => true,
            AggregateKind::Max => false,
            AggregateKind::Count | AggregateKind::CountDistinct | AggregateKind::Sum => {
                return None;
            }
        };
        let value = one.argument.clone().filter(|_| one.filter.is_none())?;
        let not_null = value.clone().not_null();
        // NULLs as an index has them; there are none.
        let order = SortKey::new(&value, &one.argument_type, ascending, !ascending);
        let first = Step::Limit {
            skip: None,
            fetch: Some(Scalar::Constant(Datum::Int8(1))),
        };
        let unordered = self.steps.clone();
        let steps = [Step::Filter(not_null), Step::Sort(vec![order]), first];
        self.steps.splice(index..index, steps);
        Some(unordered)
    }

    /// The first sort, if only filters and projections stand before it and its keys are columns of the
    /// table: where it is, and the order it wants.
    fn wanted_order(&self) -> Option<(usize, Vec<OrderColumn>)> {
        let index = self.steps.iter().position(|step| !step.is_streaming())?;
        let Step::Sort(keys) = &self.steps[index] else {
            return None;
        };
        let mut order = Vec::with_capacity(keys.len());
        for key in keys {
            let Scalar::Column(column) = self.over_table(&key.value, index)? else {
                return None;
            };
            order.push(OrderColumn {
                column: *column,
                texts: key.texts,
                ascending: key.ascending,
                nulls_first: key.nulls_first,
            });
        }
        Some((index, order))
    }

    fn has_short_limit(&self, streaming: usize) -> bool {
        match self.steps.get(streaming) {
            Some(Step::Limit {
                fetch: Some(fetch), ..
            }) => match fetch {
                Scalar::Constant(Datum::Int8(rows)) => *rows <= MAX_LIMIT,
                Scalar::Constant(Datum::Int4(rows)) => i64::from(*rows) <= MAX_LIMIT,
                Scalar::Constant(_) => false,
                _ => true,
            },
            _ => false,
        }
    }
}

/// How many of the first steps work row by row.
fn streaming_count(steps: &[Step]) -> usize {
    steps.iter().take_while(|step| step.is_streaming()).count()
}
