//! Tables, and what else rows come from.

use super::Bound;
use crate::arrow_bridge::sql_type_of;
use crate::direct::Scalar;
use crate::query::from_functions::{self, is_ordinality};
use crate::query::functions::FunctionUdf;
use crate::query::in_order::has_advisory_call;
use crate::query::routine_bodies::BodyCall;
use crate::query::{common_rows, partitions, provider, returned, virtual_table};
use crate::rows::cost::{self, Estimate};
use crate::rows::optimize::Demand;
use crate::rows::plan::{Output, Source, Step};
use crate::rows::planner::{Origin, Planned, Planner, Scope, TOO_LARGE};
use crate::rows::relation::Kind;
use crate::rows::value::{Slot, Value};
use crate::statistics::TableStatistics;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan, Union, Unnest, Values};
use std::sync::Arc;
use types::SqlType;

/// Expressions in a VALUES list.
const MAX_VALUES: usize = 20_000;

const UNKNOWN: &str = "a relation of another kind";

impl Planner<'_> {
    pub(super) fn table(&mut self, scan: &TableScan) -> Planned<Bound> {
        if scan.projection.is_some() || !scan.filters.is_empty() || scan.fetch.is_some() {
            return Err(UNKNOWN);
        }
        if let Some(query) = self.locking_query_of(scan) {
            return self.relation(query);
        }
        let first = self.next_slot();
        let family = partitions::family_of(&scan.source);
        if let Some(codec) = provider::codec_of(&scan.source).or(family.map(|it| &it.codec)) {
            let (table, known) = (codec.table(), self.statistics);
            let of = |data_id: u32| Some(&known.iter().find(|(id, _)| *id == data_id)?.1);
            let statistics = &match family {
                None => Arc::clone(of(table.data_id).ok_or(UNKNOWN)?),
                Some(family) => {
                    let sample = family.sample().filter_map(|leaf| of(leaf.data_id));
                    Arc::new(TableStatistics::of_family(family, &Vec::from_iter(sample)))
                }
            };
            for (position, column) in table.columns.iter().enumerate() {
                self.slot(
                    column.sql_type.clone(),
                    Origin::Table(Arc::clone(statistics), position),
                );
            }
            let key = Some(self.slot(SqlType::Bytea, Origin::Computed))
                .filter(|_| provider::has_keys(&scan.source));
            let leaf = family.map(|_| self.slot(SqlType::Oid, Origin::Computed));
            let columns = table
                .live_columns()
                .map(|(position, _)| first + position)
                .chain(leaf)
                .chain(key)
                .collect();
            let kind = Kind::Table {
                codec: Arc::clone(codec),
                statistics: Arc::clone(statistics),
                alias: scan.table_name.table().into(),
                family: family.cloned(),
                definitions: provider::definitions_of(&scan.source),
            };
            return Ok((self.since(first, kind), columns));
        }
        let columns = self.new_columns(&scan.projected_schema);
        let kind = if let Some(table) = virtual_table::table_of(&scan.source) {
            let number = self
                .catalogs
                .iter()
                .position(|it| Arc::ptr_eq(&it.rows.table, table))
                .ok_or(UNKNOWN)?;
            for slot in &columns {
                self.made.origins[*slot] =
                    Origin::Catalog(Arc::clone(&self.catalogs[number].rows), slot - first);
            }
            Kind::Catalog(number)
        } else {
            self.intermediate(scan, columns.clone())?
        };
        Ok((self.since(first, kind), columns))
    }

    /// A WITH query with advisory locks whose only reader runs once. It makes no more rows than that one takes.
    fn locking_query_of<'s>(&self, scan: &'s TableScan) -> Option<&'s LogicalPlan> {
        let query = common_rows::query_of(&scan.source)?;
        let name = scan.table_name.to_string();
        let is_only = (self.common.iter()).any(|it| it.name == name && it.readers == 1);
        // Another part of its statement may read it, too.
        let is_alone = self.ctx.parts.is_none() && self.made.scopes.is_empty();
        (is_only && is_alone && has_advisory_call(query)).then_some(query)
    }

    /// Rows that the statement makes itself.
    fn intermediate(&mut self, scan: &TableScan, columns: Vec<Slot>) -> Planned<Kind> {
        let name = scan.table_name.table();
        if let Some(part) = returned::returned_slot(&scan.source) {
            let rows = self
                .ctx
                .parts
                .as_ref()
                .and_then(|parts| parts.returned(part))
                .map_or(1, |rows| rows.len());
            return Ok(Kind::Source(
                Source::Returned(part, columns),
                in_memory(rows as f64),
            ));
        }
        if let Some(working) = self.working(name, &columns) {
            return Ok(working);
        }
        let query = common_rows::query_of(&scan.source).ok_or(UNKNOWN)?;
        let is_first = !self.made.common.contains_key(name);
        if is_first {
            let around = std::mem::take(&mut self.made.scopes);
            let bound = self.relation(query)?;
            self.made.scopes = around;
            if self.made.arguments.is_some() && !bound.0.reads.is_empty() {
                return Err(super::bodies::NEEDS_CALL);
            }
            let output = self.run_once(bound, Demand::ALL)?;
            self.made.common.insert(name.into(), output);
        }
        let (output, key) = (&self.made.common[name], common_rows::key_of(&scan.source));
        // Another call of the same body may have other arguments.
        let key = key.filter(|_| self.made.arguments.is_none());
        for (own, read) in output.columns.iter().zip(&columns) {
            let acts = self.made.acting.contains(own);
            self.made.acting.extend(acts.then_some(*read));
        }
        let estimate = match is_first {
            true => of_kept(output),
            false => in_memory(output.node.estimate.rows),
        };
        let source = Source::Common(Arc::clone(output), columns, key);
        Ok(Kind::Source(source, estimate))
    }

    pub(super) fn values(&mut self, list: &Values) -> Planned<Bound> {
        if list.values.len() * list.schema.fields().len() > MAX_VALUES {
            return Err(TOO_LARGE);
        }
        let (first, scope) = (self.next_slot(), (Arc::new(DFSchema::empty()), Vec::new()));
        let rows = list
            .values
            .iter()
            .map(|row| row.iter().map(|it| self.value(it, &scope)).collect())
            .collect::<Planned<_>>()?;
        let columns = self.new_columns(&list.schema);
        let kind = Kind::Source(
            Source::Values(rows, columns.clone()),
            in_memory(list.values.len() as f64),
        );
        Ok((self.since(first, kind), columns))
    }

    pub(super) fn union(&mut self, union: &Union) -> Planned<Bound> {
        let first = self.next_slot();
        let parts: Vec<Bound> = union
            .inputs
            .iter()
            .map(|part| self.relation(part))
            .collect::<Planned<_>>()?;
        let like = |slot: &Slot| {
            self.slot(
                self.made.types[*slot].clone(),
                self.made.origins[*slot].clone(),
            )
        };
        let columns: Vec<Slot> = parts[0].1.iter().map(like).collect();
        Ok((
            self.since(first, Kind::Union(parts, columns.clone())),
            columns,
        ))
    }

    /// The sets are computed by this step itself, so that a series is never an array.
    pub(super) fn unnest(&mut self, unnest: &Unnest) -> Planned<Bound> {
        let is_flat = unnest.struct_type_columns.is_empty()
            && unnest.list_type_columns.iter().all(|(_, to)| to.depth == 1);
        let (below, condition) = match &*unnest.input {
            LogicalPlan::Filter(it) if !self.runs_bodies => (&*it.input, Some(&it.predicate)),
            other => (other, None),
        };
        let (LogicalPlan::Projection(projection), true) = (below, is_flat) else {
            return Err(UNKNOWN);
        };
        if let [(place, _)] = unnest.list_type_columns[..]
            && let Some(call) =
                BodyCall::of_set(&projection.expr[place]).filter(|_| self.runs_bodies)
        {
            return self.joined_body(unnest, projection, (place, call));
        }
        let (input, scope) = self.scoped(&projection.input)?;
        let (mut computed, mut sets, mut columns) = (Vec::new(), Vec::new(), Vec::new());
        for (from, field) in unnest.dependency_indices.iter().zip(unnest.schema.fields()) {
            let expr = &projection.expr[*from];
            if unnest.list_type_columns.iter().any(|(at, _)| at == from) {
                let slot = self.slot(sql_type_of(field), Origin::Computed);
                sets.push((slot, Arc::new(self.set(expr, &scope)?)));
                columns.push(slot);
            } else {
                columns.push(self.slot_of(expr, &scope, &mut computed)?);
            }
        }
        if condition.is_some_and(|it| !self.only_keeps_calls(it, &scope)) {
            return Err(UNKNOWN);
        }
        let input = self.over(input, Step::Compute(computed));
        Ok((
            self.over(
                input,
                Step::Unnest {
                    sets,
                    keeps_row: unnest.options.preserve_nulls(),
                },
            ),
            columns,
        ))
    }

    /// WITH ORDINALITY comes as a call on the other sets. The step counts their elements itself, so that call loses its arguments.
    fn set(&mut self, expr: &Expr, scope: &Scope) -> Planned<Value> {
        let set = from_functions::bare_set(expr);
        if let Expr::ScalarFunction(call) = set
            && let Some(FunctionUdf { function, .. }) = FunctionUdf::of(&call.func)
            && is_ordinality(function)
        {
            let call = Scalar::Call {
                function: Arc::clone(function),
                arguments: Vec::new(),
                integers: None,
            };
            return Ok(Value::new(call, Vec::new()));
        }
        self.value(set, scope)
    }

    pub(super) fn new_columns(&mut self, schema: &DFSchema) -> Vec<Slot> {
        schema
            .fields()
            .iter()
            .map(|field| self.slot(sql_type_of(field), Origin::Computed))
            .collect()
    }
}

/// Of reading the rows of a plan that runs once.
pub(super) fn of_kept(output: &Output) -> Estimate {
    Estimate {
        once: output.node.estimate.total(),
        ..in_memory(output.node.estimate.rows)
    }
}

pub(super) fn in_memory(rows: f64) -> Estimate {
    Estimate {
        rows: rows.max(1.0),
        ..Estimate::default()
    }
    .each(cost::PASS)
}
