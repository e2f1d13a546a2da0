//! The text of a body that is written with RETURN or BEGIN ATOMIC. Its names keep the meaning that they had, as those of a view.

use crate::catalog::descriptor::{Descriptor, ObjectId};
use crate::catalog::routines::Routine;
use crate::ddl::view_text::Moved;
use crate::ddl::{DdlContext, definition_types, view};
use crate::routines::{PlannedCalls, program};
use sqlparser::ast::VisitMut;
use syntax::Statement;
use txn::kv::LockMode;
use types::{Error, Result};

/// What is done to each statement of a body.
enum Edit<'a, 'd> {
    Bind(&'a DdlContext<'d>, &'a PlannedCalls),
    Follow(Moved<'a>),
}

/// Of a new routine, with the calls that planning its body has found.
pub(super) fn bind(d: &DdlContext<'_>, routine: &mut Routine, calls: &PlannedCalls) -> Result<()> {
    calls.must_be_bound()?;
    rewrite(routine, Edit::Bind(d, calls))
}

/// Gives a relation another schema or name in all bodies that name it. Both are `[schema, name]`.
pub(in crate::ddl) async fn relation_moved(
    d: &mut DdlContext<'_>,
    relation: ObjectId,
    old: [&str; 2],
    new: [&str; 2],
) -> Result<()> {
    let naming = Vec::from_iter(
        (d.catalog.routines(d.database))
            .filter(|it| it.depends_on.contains(&relation))
            .map(|it| it.oid),
    );
    for oid in naming {
        let mut routine = (*d.lock_routine(oid, LockMode::Update).await?).clone();
        // It may have been replaced meanwhile.
        if routine.depends_on.contains(&relation) {
            rewrite(&mut routine, Edit::Follow(Moved { old, new }))?;
            d.put_unchecked(Descriptor::Routine(routine))?;
        }
    }
    Ok(())
}

fn rewrite(routine: &mut Routine, mut edit: Edit<'_, '_>) -> Result<()> {
    let refused = |what| Error::unsupported(format!("{what} in an unquoted SQL function body"));
    // As one that returns a set, its last query gets no LIMIT.
    let whole = program(&Routine {
        returns_set: true,
        ..routine.clone()
    })?;
    let (mut texts, relations) = (Vec::new(), &mut routine.depends_on);
    for fragment in whole.fragments {
        let value = fragment
            .statement
            .lone_expression()
            .filter(|_| fragment.is_expression);
        let text = match (&fragment.statement, value) {
            (_, Some(value)) => format!("RETURN {}", edit.apply(value, relations)?),
            (Statement::Query(query) | Statement::ChangeWith(query), _) => {
                edit.apply(query, relations)?
            }
            (Statement::Change(change), _) => edit.apply(change, relations)?,
            _ => return Err(refused("a utility statement")),
        };
        let text = syntax::changes_in_own_words(&text);
        if !fragment.is_expression && Statement::parse(&text).is_err() {
            return Err(refused("this form of a statement"));
        }
        texts.push(text);
    }
    routine.body = texts.join(";\n ") + if routine.body.ends_with(';') { ";" } else { "" };
    Ok(())
}

impl Edit<'_, '_> {
    /// The new text. The `relations` that are found for the first time are added.
    fn apply<T: VisitMut + Clone + ToString>(
        &mut self,
        tree: &T,
        relations: &mut Vec<ObjectId>,
    ) -> Result<String> {
        let mut tree = tree.clone();
        match self {
            Edit::Bind(d, calls) => {
                calls.bind(&mut tree, &|written, planned| written == planned)?;
                definition_types::bind_expression(d, &mut tree);
                let (tree, found) = view::bound(d, &tree, true)?;
                relations.extend(found);
                Ok(tree.to_string())
            }
            Edit::Follow(moved) => {
                let _ = syntax::walk::visit_mut(&mut tree, moved);
                Ok(tree.to_string())
            }
        }
    }
}
