//! The new name of an enum's label in the defaults of parameters, and in bodies that are written with RETURN or BEGIN ATOMIC.
//!
//! A body in quotes stays as it is, as in PostgreSQL.

use super::body_columns::plan;
use super::standard_body::{Edit, rewrite};
use crate::catalog::routines::{Language, Routine, pseudo};
use crate::ddl::DdlContext;
use crate::ddl::definition_types::Relabel;

use txn::kv::LockMode;
use types::Result;

/// The routines that have the label, as they are to be. They are locked. The enum itself must not have changed yet.
pub(in crate::ddl) async fn relabelled(
    d: &mut DdlContext<'_>,
    label: Relabel<'_>,
) -> Result<Vec<Routine>> {
    let may_have_it = |routine: &&std::sync::Arc<Routine>| {
        let body = Some(&routine.body).filter(|_| routine.language == Language::StandardSql);
        let defaults = routine.parameters.iter().flat_map(|it| &it.default);
        defaults.chain(body).any(|text| label.may_be_in(text))
    };
    let found = d.catalog.routines(d.database).filter(may_have_it);
    let mut changed = Vec::new();
    for oid in Vec::from_iter(found.map(|it| it.oid)) {
        d.statement.pace().await?;
        let old = d.lock_routine(oid, LockMode::Update).await?;
        changed.extend(Some(with_label(d, &old, label)?).filter(|new| *new != *old));
    }
    Ok(changed)
}

fn with_label(d: &DdlContext<'_>, old: &Routine, label: Relabel<'_>) -> Result<Routine> {
    let mut new = old.clone();
    if old.language == Language::StandardSql {
        new = label
            .in_parts(
                old,
                |routine, constant| drop(rewrite(routine, Edit::Label(constant))),
                |routine| plan(d, d.catalog, routine, &[]).1.map_or(Ok(()), Err),
            )
            .unwrap_or(new);
    }
    for parameter in &mut new.parameters {
        let Some(text) = &mut parameter.default else {
            continue;
        };
        let target = match pseudo::is_polymorphic(parameter.type_oid) {
            true => None,
            false => Some(d.catalog.declared_type(parameter.type_oid, None)?),
        };
        label.in_text(text, |it| {
            let analysed = d.analyser.expression(d.catalog, None, it, target.as_ref());
            analysed.map(drop)
        })?;
    }
    Ok(new)
}
