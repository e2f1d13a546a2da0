//! PostgreSQL's grammar: from the text of a statement to its tree.
//!
//! # What it makes
//! Queries, changes and most definitions become trees of `sqlparser`, which the planner works on. What those cannot say has
//! small types here: [`Statement`], [`ExtraStatement`], [`CopyStatement`]. Some clauses stand in the trees as names that no
//! user writes, since they begin with [`MARK`].
//!
//! # What it promises
//! - Valid PostgreSQL is read, or refused by the name of what is missing (0A000), never as an error of syntax.
//! - Errors of syntax (42601) name the word and the place that PostgreSQL names.
//! - The time it takes grows with the length of the text: nothing is read twice. Nesting is bounded ([`MAX_DEPTH`]), and so is the height of a tree. It
//!   ends early when [`types::long_work`] says so.
//!
//! # How it works
//! [`lexer`] makes tokens, and functions that follow the grammar of PostgreSQL's `gram.y` read them from left to right
//! (`parser.rs`), an expression's operators by how tightly they bind (`expression`).
//!
//! # Why not a parser from elsewhere
//! `sqlparser`'s own reads all dialects at once and so takes some of PostgreSQL's words for others'. It tries, fails and reads
//! again, which takes time and hides where the fault is. Parsers made for editors forgive too much, and their trees say
//! `a || (b || c)`.

pub mod backup;
mod change;
mod copy;
mod cursor;
mod data_type;
mod definition;
mod expression;
mod keywords;
pub mod lexer;
mod literals;
mod merge;
mod names;
mod parser;
pub mod procedural;
pub mod qualifiers;
mod query;
mod session;
pub mod sql_json;
mod statement;
pub mod subscription;
pub mod text;
pub mod walk;
pub mod xml;
pub mod xml_table;

pub use change::{
    MARK, OVERRIDING_SYSTEM, OVERRIDING_USER, WITH_ELEMENT, WITH_SLICE, changes_in_own_words,
    current_of, image_names, is_bare,
};
pub use copy::{
    CopyDirection, CopyHeader, CopyKind, CopyOptions, CopySource, CopyStatement, CopyVerbosity,
    ForcedColumns,
};
pub use cursor::{CursorOptions, FetchCount, FetchStatement};
pub use definition::access;
pub use definition::amendment::Amendment;
pub use definition::collation;
pub use definition::foreign_data;
pub use definition::lesser;
pub use definition::publication;
pub use definition::routine::{
    CreateRoutine, Parameter, RoutineName, RoutineOption, RoutineStatement,
};
pub use definition::rule;
pub use definition::trigger::{CreateTrigger, TriggerChange, TriggerStatement};
pub use definition::unkept::unkept_clauses;
pub use definition::{AlterSequence, ExtraStatement, LikeClause, RoleChange, TypeChange};
pub use definition::{AttributeChange, ColumnChange, DomainChange, TableChange};
pub use definition::{CheckClause, ExclusionClause, drops_concurrently, two_lists, without_period};
pub use definition::{DatabaseOptions, PartitionBound, PartitionBy, restart_of};
pub use expression::{FrameExclusion, SYMMETRIC, prefixed, readable, words, words_of};
pub use expression::{function_of, is_variadic};
pub use names::{KEPT, folded, place_of};
pub use parser::MAX_DEPTH;
pub use query::{Cycle, Search, Traversal};
pub use query::{KEY_SHARE, NO_KEY_UPDATE, ROWS_FROM, SHARE, UPDATE, is_only, marked_lock};
pub use query::{
    alias_hidden, alias_target, grouping_items, name_parts, relation_name, using_parts,
};
pub use query::{defined_call, with_definitions};
pub use statement::{
    ChannelStatement, Discard, ExplainFormat, ExplainOptions, Isolation, LockTarget, SetValue,
    Statement, TableLockMode, TransactionModes, changes_rows,
};

use parser::Parser;
use sqlparser::ast::{Expr, Query};
use types::Result;

/// A string constant whose printed form reads as the same string. Definitions are kept as text, and the tree's printer takes
/// `''` and `\'` in a plain string for quotes that are escaped already.
pub fn string_constant(text: String) -> sqlparser::ast::Value {
    use sqlparser::ast::Value;
    match text.contains("''") || text.contains("\\'") {
        true => Value::EscapedStringLiteral(text),
        false => Value::SingleQuotedString(text),
    }
}

/// An expression as it can stand beside any operator: in parentheses, unless it holds together without.
pub fn operand(expr: &Expr) -> Expr {
    match expr {
        Expr::Identifier(_)
        | Expr::CompoundIdentifier(_)
        | Expr::Value(_)
        | Expr::Function(_)
        | Expr::Cast { .. }
        | Expr::Subquery(_)
        | Expr::Nested(_) => expr.clone(),
        _ => Expr::Nested(Box::new(expr.clone())),
    }
}

/// `name` or `name(type, …)`.
pub fn routine_name(text: &str) -> Result<RoutineName> {
    let mut parser = Parser::new(text)?;
    let name = parser.routine_name(None)?;
    parser.expect_end()?;
    Ok(name)
}

/// The name of a type, with its modifiers.
pub fn data_type(text: &str) -> Result<sqlparser::ast::DataType> {
    let mut parser = Parser::new(text)?;
    let data_type = parser.data_type()?;
    parser.expect_end()?;
    Ok(data_type)
}

/// One expression.
pub fn expression(text: &str) -> Result<Expr> {
    let mut parser = Parser::new(text)?;
    let expression = parser.expression()?;
    parser.expect_end()?;
    Ok(expression)
}

/// One query, which may have INSERT, UPDATE or DELETE after its WITH.
pub fn query(text: &str) -> Result<Box<Query>> {
    let mut parser = Parser::new(text)?;
    let query = parser.query_or_change(true)?;
    parser.expect_end()?;
    Ok(query)
}

#[cfg(test)]
mod tests;
