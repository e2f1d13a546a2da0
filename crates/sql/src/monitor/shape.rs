//! What all executions of a statement have in common, whatever their constants. It is made once for each plan.

use super::hints::{self, Hint};
use super::log::Classes;
use super::{MAX_TEXT_BYTES, beginning};
use crate::session::prepared::Prepared;
use sqlparser::ast;
use syntax::{CopyDirection, Statement};
use types::Result;

pub(crate) struct Shape {
    /// `queryid`: the same at all nodes, and never 0.
    pub id: i64,
    /// Without constants.
    pub text: String,
    pub kind: Kind,
    /// What its syntax says that it does.
    pub class: Classes,
    pub hints: Vec<Hint>,
}

/// The label of a statement in metrics.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Select,
    Insert,
    Update,
    Delete,
    Merge,
    Copy,
    /// CALL and DO.
    Call,
    Definition,
    Commit,
    Other,
}

impl Kind {
    /// In the order of their numbers.
    pub const ALL: [(Kind, &'static str); 10] = [
        (Kind::Select, "select"),
        (Kind::Insert, "insert"),
        (Kind::Update, "update"),
        (Kind::Delete, "delete"),
        (Kind::Merge, "merge"),
        (Kind::Copy, "copy"),
        (Kind::Call, "call"),
        (Kind::Definition, "definition"),
        (Kind::Commit, "commit"),
        (Kind::Other, "other"),
    ];
}

impl Shape {
    pub fn class_of(statement: &Statement) -> Classes {
        kind_of(statement).1
    }

    pub fn of(prepared: &Prepared) -> Result<Shape> {
        let bare = syntax::text::without_constants(&prepared.text)?;
        let (kind, class) = kind_of(&prepared.statement);
        Ok(Shape {
            id: xxhash_rust::xxh3::xxh3_64(bare.identity.as_bytes()).max(1) as i64,
            text: beginning(&bare.text, MAX_TEXT_BYTES).to_owned(),
            kind,
            class,
            hints: hints::of(&prepared.plan),
        })
    }
}

/// The classes are those of PostgreSQL's `log_statement`, to which TRUNCATE is no definition.
fn kind_of(statement: &Statement) -> (Kind, Classes) {
    match statement {
        Statement::Query(_) | Statement::Declare { .. } | Statement::Fetch(_) => {
            (Kind::Select, Classes::READ)
        }
        Statement::Change(_) | Statement::ChangeWith(_) => {
            let kind = match statement.command() {
                "INSERT" => Kind::Insert,
                "UPDATE" => Kind::Update,
                "DELETE" => Kind::Delete,
                "MERGE" => Kind::Merge,
                _ => Kind::Select,
            };
            (kind, Classes::WRITE)
        }
        Statement::Copy(copy) => match copy.direction {
            CopyDirection::In => (Kind::Copy, Classes::WRITE),
            CopyDirection::Out => (Kind::Copy, Classes::READ),
        },
        Statement::Define(it) if matches!(**it, ast::Statement::Truncate(_)) => {
            (Kind::Definition, Classes::WRITE)
        }
        Statement::Define(_)
        | Statement::DefineExtra(_)
        | Statement::CreateTableAs { .. }
        | Statement::CreateTableAsExecute { .. }
        | Statement::CreateMaterializedView { .. }
        | Statement::Refresh { .. } => (Kind::Definition, Classes::DDL),
        Statement::Call(_) | Statement::Do(_) => (Kind::Call, Classes::OTHER),
        Statement::Backup(_) | Statement::Subscription(_) => (Kind::Other, Classes::DDL),
        Statement::Commit { .. }
        | Statement::PrepareTransaction(_)
        | Statement::FinishPrepared { commits: true, .. } => (Kind::Commit, Classes::OTHER),
        Statement::Explain { options, statement } if options.analyze => {
            (Kind::Other, kind_of(statement).1)
        }
        _ => (Kind::Other, Classes::OTHER),
    }
}
