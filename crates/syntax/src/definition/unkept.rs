//! Clauses of definitions that are read and left out of the tree.
//!
//! They steer parts of PostgreSQL that are not here, and dumps have them, so to refuse them would stop a restore for nothing.
//! A dump from here lacks them, and the client is told so.

use crate::keywords::Keyword as K;
use crate::names::folded;
use crate::parser::Parser;
use sqlparser::ast::ObjectName;
use types::{Error, Result, SqlState};

/// Why a clause is not kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unkept {
    Storage,
    Estimates,
    Unlogged,
    NotNullName,
    ByteOrder,
    DatabaseId,
    Aggregation,
    Multirange,
    BaseType,
    Locale,
    ClusterIndex,
    Detach,
}

impl Unkept {
    fn reason(self) -> &'static str {
        match self {
            Unkept::Storage => "All rows and index entries are stored and compressed in one way.",
            Unkept::Estimates => "The planner does not use it.",
            Unkept::Unlogged => "A sequence is as durable as its table, and all tables are logged.",
            Unkept::NotNullName => {
                "System catalogs and dumps lack it. That of a column is known to ALTER TABLE all the same."
            }
            Unkept::ByteOrder => {
                "Text is ordered by its bytes unless its column has the collation of a language."
            }
            Unkept::DatabaseId => "A database gets its own object id.",
            Unkept::Aggregation => "The rows of a group are folded one after the other.",
            Unkept::Multirange => "A range type of one's own has no multirange type.",
            Unkept::Detach => "A partition is detached at once, and gets no CHECK for its bounds.",
            Unkept::BaseType => "The column has its base type.",
            Unkept::Locale => {
                "A collation decides order and equality, not letter case or classes of characters."
            }
            Unkept::ClusterIndex => {
                "Rows are in the order of their primary key. ALTER TABLE … CLUSTER ON records an index."
            }
        }
    }
}

/// The collations of PostgreSQL that are the default one here.
const BYTE_ORDERS: &[&str] = &[
    "C",
    "C.utf8",
    "POSIX",
    "pg_c_utf8",
    "pg_unicode_fast",
    "ucs_basic",
];

/// The notices for a valid statement: one for each kind of clause that its tree lacks. `orders_bytes`: so does its database's locale.
pub fn unkept_clauses(text: &str, orders_bytes: bool) -> Vec<Error> {
    let Ok(mut parser) = Parser::new(text) else {
        return Vec::new();
    };
    let _ = parser.statement();
    (parser.unkept).retain(|(_, why)| orders_bytes || *why != Unkept::ByteOrder);
    let notice = |(clause, why): (String, Unkept)| {
        Error::new(
            SqlState::SUCCESSFUL_COMPLETION,
            format!("{clause} is not kept"),
        )
        .detail(why.reason())
    };
    parser.unkept.into_iter().map(notice).collect()
}

impl Parser<'_> {
    pub(crate) fn leave_out(&mut self, clause: impl Into<String>, why: Unkept) {
        let clause = (clause.into(), why);
        if !self.unkept.contains(&clause) {
            self.unkept.push(clause);
        }
    }

    /// The COLLATE of a column, if it comes next.
    pub(super) fn column_collation(&mut self) -> Result<Option<ObjectName>> {
        self.eat(K::Collate).then(|| self.any_name()).transpose()
    }

    /// That of an attribute, domain or key. They do not keep one that orders bytes.
    pub(super) fn declared_collation(&mut self) -> Result<Option<ObjectName>> {
        let name = self.column_collation()?;
        name.iter().for_each(|name| self.leave_out_byte_order(name));
        Ok(name)
    }

    pub(super) fn leave_out_byte_order(&mut self, name: &ObjectName) {
        let parts = Vec::from_iter(name.0.iter().filter_map(|it| it.as_ident()).map(folded));
        if let Some((own, schema)) = parts.split_last()
            && schema.iter().all(|it| it == "pg_catalog")
            && BYTE_ORDERS.contains(&own.as_str())
        {
            self.leave_out(format!("COLLATE \"{own}\""), Unkept::ByteOrder);
        }
    }
}
