//! DROP of routines, with what calls them; and the routines that go with a type or a table.

use crate::catalog::descriptor::ObjectId;
use crate::catalog::routines::Routine;
use crate::catalog::row_types::{DERIVED_ID_STEP, row_type_oid};
use crate::catalog::store::NameKind;
use crate::ddl::DdlContext;
use crate::ddl::drop::Plan;
use crate::ddl::drop_type::OfTypes;
use std::collections::BTreeSet;
use syntax::RoutineName;
use txn::kv::LockMode;
use types::{Result, SqlState};

/// What goes with routines and lesser objects, beside what [`Plan`] has a place for.
#[derive(Default)]
pub(in crate::ddl) struct OfRoutines {
    routines: BTreeSet<ObjectId>,
    lesser: BTreeSet<ObjectId>,
    /// Conflict rules: the table, and the column unless it is the table's.
    rules: Vec<(ObjectId, Option<String>)>,
    callers: OfTypes,
}

pub(super) async fn drop_routines(
    d: &mut DdlContext<'_>,
    names: &[RoutineName],
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    const MISSING: [SqlState; 3] = [
        SqlState::UNDEFINED_FUNCTION,
        SqlState::UNDEFINED_OBJECT,
        SqlState::INVALID_SCHEMA_NAME,
    ];
    let (mut plan, mut what) = (Plan::default(), String::new());
    for name in names {
        let found = d.require_routine(name);
        if matches!(&found, Err(error) if error.state == SqlState::UNDEFINED_FUNCTION) {
            crate::ddl::built_in::refuse_drop(d, name)?;
        }
        match found {
            Err(error) if if_exists && MISSING.contains(&error.state) => {
                d.notice(format!("{}, skipping", error.message))
            }
            found => {
                let routine = d
                    .lock_routine(found?.oid, txn::kv::LockMode::Update)
                    .await?;
                d.may_drop(
                    routine.schema,
                    routine.owner,
                    routine.kind.name(),
                    &routine.name,
                )?;
                what = shown(d, &routine);
                plan.routines.insert(routine.oid);
            }
        }
    }
    plan.execute(d, &what, cascade).await
}

pub(in crate::ddl) async fn remove(d: &mut DdlContext<'_>, oid: ObjectId) -> Result<()> {
    let routine = d.lock_routine(oid, LockMode::Update).await?;
    d.free_name(NameKind::Routine, routine.schema, &routine.identity())
        .await?;
    d.remove(oid)
}

pub(super) fn shown(d: &DdlContext<'_>, routine: &Routine) -> String {
    format!(
        "function {}",
        d.catalog
            .routine_signature(&d.statement.settings.search_path, routine)
    )
}

impl Plan {
    /// Adds the routines that `needs` picks, as dependent on `what`.
    pub fn add_routines(
        &mut self,
        d: &DdlContext<'_>,
        what: &str,
        needs: impl Fn(&Routine) -> bool,
    ) {
        for routine in d.catalog.routines(d.database) {
            if needs(routine) && self.routines.insert(routine.oid) {
                self.add_dependent(shown(d, routine), what);
            }
        }
    }

    pub fn add_dependent(&mut self, dependent: String, what: &str) {
        self.details.push(format!("{dependent} depends on {what}"));
        self.cascaded.push(dependent);
    }
}

impl OfRoutines {
    /// Completes a plan: routines may need its relations' row types, and views may call those routines.
    pub fn find(d: &DdlContext<'_>, plan: &mut Plan) -> Result<OfRoutines> {
        let (mut found, mut seen) = (OfRoutines::default(), BTreeSet::new());
        loop {
            // The plan has found the defaults of columns.
            let sequences = plan.sequences.iter().filter(|it| seen.insert(**it));
            let named = sequences.filter(|it| d.catalog.is_named_in_texts(**it));
            for sequence in Vec::from_iter(named.filter_map(|it| d.catalog.sequence(*it))) {
                let what = format!("sequence {}", sequence.name);
                found
                    .callers
                    .add_users(d, sequence.oid, None, &what, plan)?;
            }
            let relations: Vec<ObjectId> = plan
                .tables
                .union(&plan.views)
                .copied()
                .filter(|it| seen.insert(*it))
                .collect();
            for row in relations.into_iter().map(row_type_oid) {
                let what = format!(
                    "type {}",
                    d.catalog
                        .declared_name(&d.statement.settings.search_path, row)
                );
                plan.add_routines(d, &what, |it| {
                    it.types()
                        .any(|own| own == row || own == row + DERIVED_ID_STEP)
                        || it.depends_on.contains(&(row - DERIVED_ID_STEP))
                });
                let relation = row - DERIVED_ID_STEP;
                if d.catalog.may_be_column_type(relation) || d.catalog.is_named_in_texts(relation) {
                    let named = d.catalog.any_type(row);
                    found
                        .callers
                        .add_users(d, row, named.as_deref(), &what, plan)?;
                }
                // Statistics are a part of their table.
                let lesser = d.catalog.lesser_objects(d.database).iter();
                let parts = lesser.filter(|it| {
                    it.statistics()
                        .is_some_and(|it| row_type_oid(it.of_table) == row)
                });
                plan.lesser.extend(parts.map(|it| it.oid));
                plan.add_lesser(d, &what, |it| {
                    it.needs()
                        .into_iter()
                        .any(|own| own == row || own == row + DERIVED_ID_STEP)
                });
            }
            let routine = plan
                .routines
                .difference(&found.routines)
                .find_map(|oid| d.catalog.routine(*oid));
            let lesser = plan
                .lesser
                .difference(&found.lesser)
                .find_map(|oid| d.catalog.lesser(*oid));
            let (oid, what) = match (routine, lesser) {
                (Some(routine), _) => {
                    found.routines.insert(routine.oid);
                    (routine.oid, shown(d, routine))
                }
                (None, Some(own)) => {
                    found.lesser.insert(own.oid);
                    (own.oid, crate::ddl::lesser::described(d, own))
                }
                (None, None) => return Ok(found),
            };
            found.callers.add_users(d, oid, None, &what, plan)?;
            plan.add_foreign_tables(d, oid, &what)?;
            for (table, replicated) in d.catalog.replicated_tables(d.database) {
                let columns = replicated.columns.iter();
                let columns = columns.map(|(at, it)| (Some(&table.columns[*at].name), it.rule));
                for (column, rule) in columns.chain([(None, Some(replicated.rule))]) {
                    if rule.is_some_and(|it| it.function == Some(oid)) && !seen.contains(&table.oid)
                    {
                        found.rules.push((table.oid, column.cloned()));
                        plan.add_dependent(
                            format!("a conflict rule of table {}", table.name),
                            &what,
                        );
                    }
                }
            }
        }
    }

    /// After the plan has dropped its relations.
    pub async fn drop(self, d: &mut DdlContext<'_>) -> Result<()> {
        for (table, column) in self.rules {
            if d.catalog.table(table).is_some() {
                let default = crate::ddl::replicated::set_rule(d, table, column.as_deref(), None);
                Box::pin(default).await?;
            }
        }
        Box::pin(self.callers.drop(d)).await?;
        if !self.lesser.is_empty() {
            let without = crate::ddl::lesser::change(d, |all| {
                all.retain(|own| !self.lesser.contains(&own.oid));
                Ok(())
            });
            Box::pin(without).await?;
        }
        for routine in self.routines {
            remove(d, routine).await?;
        }
        Ok(())
    }
}
