//! A view as the target of a MERGE. The join reads the table below it, and each action is a change through the view.

use super::{BASE, Flat, Through};
use crate::access::Privileges;
use crate::catalog::descriptor::View;
use crate::dml::permission::{returns_target, target_item};
use crate::dml::returning::select;
use crate::query::Planner;
use crate::query::barrier::UNREACHED_ROWS;
use sqlparser::ast::{self, Expr, SelectItem};
use std::sync::Arc;
use types::routine::Event;
use types::{Error, Result, SqlState, SqlType};

/// The cursor by which an action names its row. No statement's text can have this name.
pub(in crate::dml) const MERGED_ROW: &str = "\0merged";

pub(in crate::dml) struct MergedView<'a> {
    /// That of the statement.
    planner: Planner<'a>,
    view: Arc<View>,
    flat: Flat,
    /// UPDATE if all actions are.
    event: Event,
}

pub(in crate::dml) fn has_rules(relation: &str) -> Error {
    let message = format!("cannot execute MERGE on relation \"{relation}\"");
    Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .detail("MERGE is not supported for relations with rules.")
}

impl<'a> MergedView<'a> {
    /// `events`: those of the statement's actions.
    pub fn of(planner: &Planner<'a>, view: Arc<View>, events: &[Event]) -> Result<Self> {
        let planner = planner.showing_xmin(crate::catalog::xmin::mentions_xmin(&view.query));
        let require_plain = |view: &View| {
            if !view.rules.is_empty() {
                return Err(has_rules(&view.name));
            }
            match events.iter().any(|event| view.has_instead_of(*event)) {
                true => Err(with_triggers()),
                false => Ok(()),
            }
        };
        require_plain(&view)?;
        let other = events.iter().find(|event| **event != Event::Update);
        let event = other.copied().unwrap_or(Event::Update);
        let flat = Flat::of(&planner, &view, event)?;
        flat.levels
            .iter()
            .try_for_each(|level| require_plain(&level.view))?;
        if let Some(below) = planner.catalog.view(flat.table.oid) {
            require_plain(below)?;
            return Err(with_triggers());
        }
        Ok(MergedView {
            planner,
            view,
            flat,
            event,
        })
    }

    /// What plans with the view's rights on the table.
    pub fn planner(&self) -> Planner<'a> {
        let mut planner = Planner { ..self.planner };
        planner.surrounding.through_view = self.flat.levels.first().map(|level| level.view.oid);
        planner
    }

    /// The table, called [`BASE`].
    pub fn table(&self) -> ast::TableWithJoins {
        self.flat.target(self.planner.catalog)
    }

    /// The view as a FROM item.
    pub fn item(&self, alias: &str) -> ast::TableWithJoins {
        target_item(self.planner.catalog, &self.view.as_target(), alias)
    }

    /// As expressions over [`BASE`].
    pub fn columns(&self) -> &[(String, Expr)] {
        &self.flat.columns
    }

    /// The query of `items` for those rows of the table (`stored`) that the view shows.
    pub fn rows(&self, items: Vec<SelectItem>, stored: ast::TableWithJoins) -> Result<ast::Query> {
        let condition = self.flat.restrict(None)?;
        let read = self
            .columns()
            .iter()
            .map(|(_, value)| value)
            .chain(&condition);
        let read = Vec::from_iter(read.cloned().map(SelectItem::UnnamedExpr));
        // The view's owner must be allowed to read them.
        returns_target(&self.planner(), &self.flat.table, BASE, &[], &read, &[])?;
        let mut query = select(items, vec![stored], condition)?;
        let mut levels = self.flat.levels.iter();
        if levels.any(|level| level.view.has_option("security_barrier")) {
            query.limit_clause =
                syntax::query(&format!("SELECT LIMIT {UNREACHED_ROWS}"))?.limit_clause;
        }
        Ok(query)
    }

    /// Checks that a column of the view may be read; `None`: any.
    pub fn require_select(&self, position: Option<usize>) -> Result<()> {
        match position {
            Some(at) => self.flat.require(&self.planner, Privileges::SELECT, at),
            None => self.flat.require_any(&self.planner, Privileges::SELECT),
        }
    }

    /// The items of RETURNING in terms of [`BASE`]. `from`: the relations beside the view.
    pub fn returning(
        &self,
        items: Vec<SelectItem>,
        alias: String,
        from: &[ast::TableWithJoins],
        declared: &[Option<SqlType>],
    ) -> Result<Vec<SelectItem>> {
        let through = Through {
            planner: &self.planner,
            view: &self.view,
            alias,
            flat: &self.flat,
            event: self.event,
            declared,
        };
        let mut items = Some(items);
        through.returning(&mut items, from)?;
        Ok(items.unwrap_or_default())
    }
}

fn with_triggers() -> Error {
    Error::unsupported("MERGE into a view with INSTEAD OF triggers")
}
