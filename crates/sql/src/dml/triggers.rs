//! The triggers of a table or view, made ready for a statement.

use crate::catalog::Catalog;
use crate::catalog::descriptor::{Column, Table, View};
use crate::catalog::routines::{Enabled, Routine, Trigger};
use crate::context::StatementContext;
use crate::direct::Scalar;
use crate::explain::TriggerTime;
use crate::explain::profile::Timer;
use crate::functions::triggers::BuiltInTrigger;
use crate::query::routine_calls::without_rows;
use crate::query::{CastContext, Planner};
use crate::routines::{Callee, Firing, Variables};
use crate::waiting::settled;
use datafusion::common::DFSchema;
use smallvec::SmallVec;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use syntax::procedural::{Header, Program};
use types::routine::{Event, Timing};
use types::{CompositeType, Datum, Error, Result, Row, SqlState, SqlType};

pub struct PreparedTrigger {
    pub trigger: Arc<Trigger>,
    pub row_type: CompositeType,
    /// `false` if neither its WHEN nor its function can tell OLD from NULL.
    pub needs_old: bool,
    relation: u32,
    function: Function,
    when: Option<(Variables, Scalar)>,
    /// See [`Program::fields_set`].
    fields_set: OnceLock<Option<BTreeSet<String>>>,
}

enum Function {
    BuiltIn(&'static BuiltInTrigger),
    Routine(Arc<Callee>),
}

/// NEW and OLD, as records or NULL.
pub type TriggerRows = [Datum; 2];

impl PreparedTrigger {
    /// Those that are not disabled, in the order in which they fire.
    pub fn all(planner: &Planner<'_>, table: &Table) -> Result<Vec<PreparedTrigger>> {
        let enabled = table
            .triggers
            .iter()
            .filter(|it| it.enabled != Enabled::Never);
        let mut row_type = None;
        enabled
            .map(|it| {
                PreparedTrigger::new(
                    planner,
                    table.oid,
                    row_type.get_or_insert_with(|| table.row_type()),
                    it,
                )
            })
            .collect()
    }

    pub fn new(
        planner: &Planner<'_>,
        relation: u32,
        row_type: &CompositeType,
        trigger: &Trigger,
    ) -> Result<PreparedTrigger> {
        let function = match BuiltInTrigger::by_oid(planner.catalog, trigger.function) {
            Some(own) => Function::BuiltIn(own),
            None => {
                let routine = planner.catalog.routine(trigger.function);
                let routine = routine.ok_or_else(|| {
                    Error::new(
                        SqlState::UNDEFINED_FUNCTION,
                        format!(
                            "the function of trigger \"{}\" does not exist",
                            trigger.name
                        ),
                    )
                })?;
                Function::Routine(callee_of(planner.catalog, routine, row_type)?)
            }
        };
        if let Some(calls) = planner.surrounding.calls {
            calls.lock().needs_session = true;
        }
        let when = trigger
            .condition()?
            .map(|program| condition(planner, &program, &SqlType::Composite(row_type.clone())))
            .transpose()?;
        let needs_old = match &function {
            Function::Routine(callee) if when.is_none() => {
                let body = callee.routine.body.to_ascii_lowercase();
                // With Unicode escapes a name can be spelled in any way.
                body.contains("old") || body.contains("u&")
            }
            _ => true,
        };
        Ok(PreparedTrigger {
            needs_old,
            trigger: Arc::new(trigger.clone()),
            row_type: row_type.clone(),
            relation,
            function,
            when,
            fields_set: OnceLock::new(),
        })
    }

    pub fn is_before_row_update(&self) -> bool {
        let trigger = &self.trigger;
        trigger.timing == Timing::Before
            && trigger.for_each_row
            && trigger.events.contains(&Event::Update)
    }

    /// Whether it may give a column of a row that is updated another value.
    pub fn may_set(&self, column: &str) -> bool {
        if !self.is_before_row_update() {
            return false;
        }
        let Function::Routine(callee) = &self.function else {
            return self.trigger.arguments.iter().any(|it| it == column);
        };
        let fields = self.fields_set.get_or_init(|| {
            let program = crate::routines::program(&callee.routine).ok()?;
            let place = |name| program.variables.iter().position(|it| it.name == name);
            program.fields_set(&[place("new")?, place("old")?])
        });
        fields.as_ref().is_none_or(|fields| fields.contains(column))
    }

    /// Whether it is for a statement that sets these columns.
    pub fn concerns(&self, event: Event, columns: &[usize], is_replica: bool) -> bool {
        let Trigger {
            events,
            columns: wanted,
            enabled,
            ..
        } = &*self.trigger;
        events.contains(&event)
            && (event != Event::Update
                || wanted.is_empty()
                || wanted.iter().any(|it| columns.contains(it)))
            && enabled.holds(is_replica)
    }

    /// Its WHEN.
    pub async fn holds(&self, rows: &TriggerRows, ctx: &StatementContext) -> Result<bool> {
        let Some((variables, condition)) = &self.when else {
            return Ok(true);
        };
        let params: Vec<Datum> = variables.values(rows).collect();
        settled(ctx, |ctx| condition.holds(&[], &params, ctx)).await
    }

    /// Calls its function. `xmins`: those of the rows, or none. `tables`: all new and all old rows of the statement, as arrays.
    pub async fn fire(
        &self,
        event: Event,
        rows: TriggerRows,
        xmins: Vec<Datum>,
        tables: &[Datum],
        ctx: &StatementContext,
    ) -> Result<Datum> {
        let timer = ctx.timer();
        let count = |_: &Datum| self.count(timer, 1, ctx);
        let callee = match &self.function {
            Function::BuiltIn(own) => return own.fire(&self.trigger, &rows, ctx).inspect(count),
            Function::Routine(callee) => callee,
        };
        let replaced = self.replaced(callee, ctx)?;
        let callee = replaced.as_ref().unwrap_or(callee);
        let names = [&self.trigger.new_table, &self.trigger.old_table];
        let tables = names
            .into_iter()
            .zip(tables)
            .filter_map(|(name, rows)| Some((name.clone()?, rows.clone())))
            .collect();
        let firing = Firing {
            tables,
            ..self.firing(event)
        };
        let arguments: SmallVec<[Datum; 2]> = rows.into_iter().chain(xmins).collect();
        match ctx.try_call(callee, &arguments, Some(&firing)) {
            Some(returned) => Ok(returned),
            None => ctx.call(callee, arguments.into_vec(), Some(firing)).await,
        }
        .inspect(count)
    }

    /// What it returns for a row, if it has no WHEN and a trial tells. That needs no loan of the transaction.
    pub fn tried(&self, event: Event, rows: &TriggerRows, ctx: &StatementContext) -> Option<Datum> {
        match (&self.function, &self.when) {
            (Function::Routine(callee), None) => {
                let timer = ctx.timer();
                ctx.try_call(callee, rows, Some(&self.firing(event)))
                    .inspect(|_| self.count(timer, 1, ctx))
            }
            _ => None,
        }
    }

    /// Fires it after the first of these rows, as far as that can be done together, and says for how many.
    pub async fn fire_series(
        &self,
        event: Event,
        series: Vec<Row>,
        ctx: &StatementContext,
    ) -> Result<usize> {
        let has_tables = self.trigger.new_table.is_some() || self.trigger.old_table.is_some();
        let (Function::Routine(callee), false) = (&self.function, has_tables) else {
            return Ok(0);
        };
        let replaced = self.replaced(callee, ctx)?;
        let callee = replaced.as_ref().unwrap_or(callee);
        let firing = Firing {
            series,
            ..self.firing(event)
        };
        let timer = ctx.timer();
        match ctx.call(callee, Vec::new(), Some(firing)).await? {
            Datum::Int4(done) => {
                self.count(timer, done as usize, ctx);
                Ok(done as usize)
            }
            _ => Err(Error::internal("a series of calls without its count")),
        }
    }

    /// The present function of a trigger that may have been deferred, if that is another one by now.
    fn replaced(&self, callee: &Callee, ctx: &StatementContext) -> Result<Option<Arc<Callee>>> {
        let now = (self.trigger.deferred).and_then(|_| ctx.catalog.routine(callee.routine.oid));
        now.filter(|now| !Arc::ptr_eq(now, &callee.routine))
            .map(|now| callee_of(&ctx.catalog, now, &self.row_type))
            .transpose()
    }

    fn count(&self, timer: Timer<'_>, calls: usize, ctx: &StatementContext) {
        timer.end_trigger(self.trigger.oid, calls, || TriggerTime {
            name: self.trigger.name.clone(),
            relation: ctx
                .catalog
                .object(self.relation)
                .map(|it| it.name.to_owned())
                .unwrap_or_default(),
            ..TriggerTime::default()
        });
    }

    fn firing(&self, event: Event) -> Firing {
        Firing {
            trigger: Arc::clone(&self.trigger),
            event,
            relation: self.relation,
            tables: Vec::new(),
            series: Vec::new(),
        }
    }

    /// Fires a trigger FOR EACH STATEMENT if it has this timing and its WHEN holds.
    pub async fn fire_for_statement(
        &self,
        timing: Timing,
        event: Event,
        tables: &[Datum],
        ctx: &StatementContext,
    ) -> Result<()> {
        let rows = [Datum::Null, Datum::Null];
        if !self.trigger.for_each_row
            && self.trigger.timing == timing
            && self.holds(&rows, ctx).await?
        {
            self.fire(event, rows, Vec::new(), tables, ctx).await?;
        }
        Ok(())
    }
}

fn callee_of(
    catalog: &Catalog,
    routine: &Arc<Routine>,
    row_type: &CompositeType,
) -> Result<Arc<Callee>> {
    Ok(Arc::new(Callee {
        returns: SqlType::Composite(row_type.clone()),
        ..Callee::new(catalog, routine, None)?
    }))
}

fn condition(
    planner: &Planner<'_>,
    program: &Program,
    row: &SqlType,
) -> Result<(Variables, Scalar)> {
    let fragment = &program.fragments[0];
    let variables = Variables::new(program, &fragment.references, |_| row.clone());
    let mut planner = planner.for_definitions();
    planner.surrounding.variables = Some(&variables);
    let statement = variables.expand(&fragment.statement);
    let expr = statement
        .lone_expression()
        .ok_or_else(|| Error::internal("WHEN is no expression"))?;
    let target = Some((&SqlType::Bool, CastContext::Implicit));
    let (expr, found) =
        planner.typed_scalar(expr, &DFSchema::empty(), target, &mut variables.declared())?;
    if found != SqlType::Bool {
        return Err(Error::new(
            SqlState::DATATYPE_MISMATCH,
            format!(
                "argument of WHEN must be type boolean, not type {}",
                found.bare_name()
            ),
        ));
    }
    let scalar = without_rows(&expr).ok_or_else(|| {
        Error::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in trigger WHEN condition",
        )
    })?;
    Ok((variables, scalar))
}

impl Trigger {
    /// Its WHEN as a function of NEW and OLD.
    pub fn condition(&self) -> Result<Option<Program>> {
        let read = |text| {
            Program::sql(
                &format!("RETURN {text}"),
                &Header {
                    name: "",
                    variables: &["new".into(), "old".into()],
                    parameters: 0,
                },
            )
        };
        self.when.as_ref().map(read).transpose()
    }
}

impl View {
    pub fn has_instead_of(&self, event: Event) -> bool {
        self.triggers
            .iter()
            .any(|it| it.timing == Timing::InsteadOf && it.events.contains(&event))
    }

    /// The view as the target of a change that its triggers carry out. Nothing is stored in it.
    pub fn as_target(&self) -> Table {
        Table {
            oid: self.oid,
            database: self.database,
            schema: self.schema,
            name: self.name.clone(),
            owner: self.owner,
            grants: self.grants.clone(),
            version: self.version,
            columns: Vec::from_iter((0..self.columns.len()).map(|at| Column {
                domain: None,
                ..self.column(at)
            })),
            triggers: self.triggers.clone(),
            rules: self.rules.clone(),
            ..Table::default()
        }
    }
}

impl StatementContext {
    /// `session_replication_role = replica`: ordinary triggers do not fire, and foreign keys are not looked at.
    pub fn is_replica(&self) -> bool {
        self.effects.is_replica()
    }
}
