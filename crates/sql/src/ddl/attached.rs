//! What triggers and rules share: they are attached to a table or a view, whose descriptor lists them in the order of their names.
//!
//! A statement takes the relation with [`lock`], changes the list, and writes it back with [`put`].

use super::DdlContext;
use super::names::ident;
use crate::catalog::descriptor::{Descriptor, ObjectId, Table, View};
use crate::catalog::routines::Trigger;
use crate::catalog::rules::Rule;
use syntax::Amendment;
use types::{Error, Result, SqlState};

/// A trigger or a rule.
pub(super) trait Attached {
    /// What messages call it.
    const KIND: &'static str;
    /// What PostgreSQL calls its table or view in the message that it does not exist.
    const HOLDER: &'static str;
    const ALTER_TAG: &'static str;
    const DROP_TAG: &'static str;

    fn name(&self) -> &str;
    fn rename(&mut self, name: String);
    fn set_comment(&mut self, comment: Option<String>);
}

/// Locks a table, or a view and gives it as one.
pub(super) async fn lock(d: &mut DdlContext<'_>, oid: ObjectId) -> Result<Table> {
    match d.catalog.view(oid) {
        Some(_) => Ok(d.lock_view(oid).await?.as_target()),
        None => Ok(Table::clone(&*d.lock_table(oid).await?)),
    }
}

/// Writes the triggers and rules of what [`lock`] gave.
pub(super) fn put(d: &mut DdlContext<'_>, table: Table) -> Result<()> {
    match d.catalog.view(table.oid) {
        Some(view) => d.put(Descriptor::View(View {
            triggers: table.triggers,
            rules: table.rules,
            version: view.version + 1,
            ..View::clone(view)
        })),
        None => d.put_table(table).map(drop),
    }
}

/// 42704 if the relation's list has none of that name.
pub(super) fn position<T: Attached>(list: &[T], relation: &str, name: &str) -> Result<usize> {
    list.iter().position(|it| it.name() == name).ok_or_else(|| {
        let (kind, holder) = (T::KIND, T::HOLDER);
        let message = format!("{kind} \"{name}\" for {holder} \"{relation}\" does not exist");
        Error::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

/// Changes or removes the one at `place`. Returns the command tag.
pub(super) fn amend<T: Attached>(
    list: &mut Vec<T>,
    place: usize,
    amendment: &Amendment,
) -> &'static str {
    match amendment {
        Amendment::Rename(name) => {
            list[place].rename(ident(name));
            T::ALTER_TAG
        }
        Amendment::Comment(comment) => {
            list[place].set_comment(comment.clone());
            "COMMENT"
        }
        Amendment::Drop { .. } => {
            list.remove(place);
            T::DROP_TAG
        }
    }
}

/// Puts a changed list in order. 42710 if two have the same name.
pub(super) fn sort<T: Attached>(list: &mut [T], relation: &str) -> Result<()> {
    list.sort_by(|a, b| a.name().cmp(b.name()));
    let Some(pair) = list.windows(2).find(|it| it[0].name() == it[1].name()) else {
        return Ok(());
    };
    let (kind, name) = (T::KIND, pair[0].name());
    let message = format!("{kind} \"{name}\" for relation \"{relation}\" already exists");
    Err(Error::new(SqlState::DUPLICATE_OBJECT, message))
}

/// For DROP … IF EXISTS: that the object, its relation or its schema is missing is only a notice.
pub(super) fn skip_missing<T: Attached>(
    d: &mut DdlContext<'_>,
    error: Error,
) -> Result<&'static str> {
    const MISSING: [SqlState; 3] = [
        SqlState::UNDEFINED_OBJECT,
        SqlState::UNDEFINED_TABLE,
        SqlState::INVALID_SCHEMA_NAME,
    ];
    if !MISSING.contains(&error.state) {
        return Err(error);
    }
    d.notice(format!("{}, skipping", error.message));
    Ok(T::DROP_TAG)
}

impl Attached for Trigger {
    const KIND: &'static str = "trigger";
    const HOLDER: &'static str = "table";
    const ALTER_TAG: &'static str = "ALTER TRIGGER";
    const DROP_TAG: &'static str = "DROP TRIGGER";

    fn name(&self) -> &str {
        &self.name
    }

    fn rename(&mut self, name: String) {
        self.name = name;
    }

    fn set_comment(&mut self, comment: Option<String>) {
        self.comment = comment;
    }
}

impl Attached for Rule {
    const KIND: &'static str = "rule";
    const HOLDER: &'static str = "relation";
    const ALTER_TAG: &'static str = "ALTER RULE";
    const DROP_TAG: &'static str = "DROP RULE";

    fn name(&self) -> &str {
        &self.name
    }

    fn rename(&mut self, name: String) {
        self.name = name;
    }

    fn set_comment(&mut self, comment: Option<String>) {
        self.comment = comment;
    }
}
