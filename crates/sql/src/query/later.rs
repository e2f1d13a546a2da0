//! Columns that a relation, or the row type that a function returns, has got after a view over it was made.
//!
//! As in PostgreSQL, the view's query finds them by no name, `*`, alias or NATURAL join, but a whole row has them. So they are hidden
//! columns under a name that no client can write. [`OpenedRows`] tells a new view which row types it has to know for that.

use super::binder::Binder;
use super::scope::{Scope, Visible};
use crate::catalog::descriptor::ObjectId;
use crate::catalog::row_types::DERIVED_ID_STEP;
use sqlparser::ast;
use std::collections::{BTreeMap, BTreeSet};
use types::CompositeType;

/// Before the name of such a column.
const LATER: &str = "\u{1}later ";

/// The name that a column has in a whole row, if it is a later one.
pub(super) fn later_name(name: &str) -> Option<&str> {
    name.strip_prefix(LATER)
}

/// The row types whose fields a query uses, not counting the views below it.
#[derive(Default)]
pub struct OpenedRows {
    pub relations: BTreeSet<ObjectId>,
    /// The functions in FROM that give such records, by their text. `None`: two that are written alike differ.
    pub calls: BTreeMap<String, Option<OpenedCall>>,
    /// Those of `relations` that the present item of FROM has spread.
    pub(super) spread: Vec<ObjectId>,
}

#[derive(PartialEq)]
pub struct OpenedCall {
    /// Those whose rows it gives.
    pub relations: Vec<ObjectId>,
    pub columns: Vec<String>,
    /// How many of the columns have their names from an alias.
    pub aliased: usize,
}

/// The relation whose columns are the fields. A composite type has none: it cannot grow under a view that shows all its fields.
fn holder(row: &CompositeType) -> Option<ObjectId> {
    row.oid().checked_sub(DERIVED_ID_STEP)
}

impl Binder<'_> {
    /// How many of a relation's columns can be named here.
    pub(super) fn known_columns(&self, relation: ObjectId) -> usize {
        let view = self.in_view.as_ref();
        view.map_or(usize::MAX, |view| view.known_columns_of(relation))
    }

    /// The name of a field, with the mark if it is a later one.
    pub(super) fn field_name(&self, row: &CompositeType, at: usize) -> String {
        let name = &row.fields()[at].0;
        match holder(row).is_some_and(|it| usize::from(row.numbers()[at]) > self.known_columns(it))
        {
            true => format!("{LATER}{name}"),
            false => name.clone(),
        }
    }

    /// Hides those of an item's columns that are later ones, by their places among those that it shows.
    pub(super) fn hide_later(names: &mut Scope<'_>, known: usize) {
        let hide = |columns: &mut [Visible]| {
            for column in columns.iter_mut().filter(|it| !it.hidden).skip(known) {
                (column.name, column.hidden) = (format!("{LATER}{}", column.name), true);
            }
        };
        hide(&mut names.visible);
        (names.relations.iter_mut()).for_each(|it| hide(&mut it.columns));
    }

    /// `is_spread`: its fields become the columns of an item of FROM.
    pub(super) fn note_opened(&mut self, row: &CompositeType, is_spread: bool) {
        if let (Some(opened), None) = (&mut self.opened, &self.in_view) {
            opened.relations.extend(holder(row));
            opened.spread.extend(holder(row).filter(|_| is_spread));
        }
    }

    /// After an item of FROM was bound.
    pub(super) fn note_call(&mut self, factor: &ast::TableFactor, names: &Scope<'_>) {
        use ast::TableFactor as F;
        let (F::Table { alias, .. } | F::Function { alias, .. } | F::UNNEST { alias, .. }) = factor
        else {
            return;
        };
        let Some(opened) = self.opened.as_mut().filter(|it| !it.spread.is_empty()) else {
            return;
        };
        let columns = names.relations.iter().flat_map(|it| it.shown());
        let call = Some(OpenedCall {
            relations: std::mem::take(&mut opened.spread),
            columns: columns.map(|it| it.name.clone()).collect(),
            aliased: alias.as_ref().map_or(0, |it| it.columns.len()),
        });
        let text = factor.to_string();
        let is_alike = opened.calls.get(&text).is_none_or(|it| *it == call);
        opened.calls.insert(text, call.filter(|_| is_alike));
    }
}
