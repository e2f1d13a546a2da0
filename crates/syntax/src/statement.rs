//! A statement as the session runs it.
//!
//! Queries, changes and most definitions are trees of `sqlparser`. What steers the session (transactions, settings, prepared
//! statements, cursors, COPY, maintenance) is small and PostgreSQL's own.

use crate::copy::CopyStatement;
use crate::cursor::{CursorOptions, FetchStatement};
use crate::definition::{ExtraStatement, select_into};
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::parser::Parser;
use sqlparser::ast::{self, SetExpr};
use types::{Error, Result};

#[derive(Clone, Debug)]
pub enum Statement {
    Empty,
    Query(Box<ast::Query>),
    /// INSERT, UPDATE, DELETE.
    Change(Box<ast::Statement>),
    /// A query or change whose WITH queries or body change rows.
    ChangeWith(Box<ast::Query>),
    /// CREATE, ALTER, DROP, TRUNCATE, COMMENT, GRANT …
    Define(Box<ast::Statement>),
    /// A definition that `sqlparser`'s tree cannot say.
    DefineExtra(Box<ExtraStatement>),
    CreateTableAs {
        table: Box<ast::CreateTable>,
        query: Box<ast::Query>,
        /// `false`: WITH NO DATA.
        with_data: bool,
    },
    /// The same with the query of a prepared statement.
    CreateTableAsExecute {
        table: Box<ast::CreateTable>,
        name: String,
        arguments: Vec<ast::Expr>,
        with_data: bool,
    },
    CreateMaterializedView {
        /// A CREATE VIEW that says so.
        definition: Box<ast::Statement>,
        with_data: bool,
    },
    /// REFRESH MATERIALIZED VIEW.
    Refresh {
        name: ast::ObjectName,
        concurrently: bool,
        with_data: bool,
    },
    Copy(Box<CopyStatement>),
    Backup(Box<crate::backup::BackupStatement>),
    Subscription(Box<crate::subscription::SubscriptionStatement>),
    Call(Box<ast::Function>),
    /// With its body in PL/pgSQL.
    Do(String),
    /// Within the body of a routine: valid, and refused (0A000) only if it is run.
    Refused(Error),
    Explain {
        options: ExplainOptions,
        statement: Box<Statement>,
    },
    /// With the tag of its answer.
    Begin(TransactionModes, &'static str),
    Commit {
        chain: bool,
    },
    Rollback {
        chain: bool,
    },
    /// With its identifier.
    PrepareTransaction(String),
    /// COMMIT PREPARED, ROLLBACK PREPARED.
    FinishPrepared {
        gid: String,
        commits: bool,
    },
    Savepoint(String),
    Release(String),
    RollbackTo(String),
    Set {
        name: String,
        value: SetValue,
        local: bool,
    },
    SetTransaction {
        modes: TransactionModes,
        session: bool,
    },
    /// SET TRANSACTION SNAPSHOT.
    SetSnapshot(String),
    SetConstraints {
        /// With the schema if given. Empty: all.
        names: Vec<(Option<String>, String)>,
        deferred: bool,
    },
    Show(String),
    ShowAll,
    Reset(String),
    ResetAll,
    Discard(Discard),
    Channel(ChannelStatement),
    Prepare {
        name: String,
        types: Vec<String>,
        statement: String,
    },
    Execute {
        name: String,
        arguments: Vec<ast::Expr>,
    },
    /// `None`: all.
    Deallocate(Option<String>),
    Declare {
        name: String,
        options: CursorOptions,
        query: Box<ast::Query>,
    },
    Fetch(FetchStatement),
    /// `None`: all.
    CloseCursor(Option<String>),
    /// VACUUM, ANALYZE, REINDEX SYSTEM, CLUSTER, CHECKPOINT: the tag, and relations that must exist.
    Maintenance {
        tag: &'static str,
        relations: Vec<(Option<String>, String)>,
    },
    Reindex {
        /// A table or an index. `None`: a schema or the database.
        relation: Option<(Option<String>, String)>,
        concurrently: bool,
    },
    LockTable {
        relations: Vec<LockTarget>,
        mode: TableLockMode,
        no_wait: bool,
    },
}

/// A relation that LOCK TABLE names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockTarget {
    pub schema: Option<String>,
    pub name: String,
    /// ONLY: without its partitions and the tables that inherit from it.
    pub is_alone: bool,
}

/// The modes of LOCK TABLE, by whom they keep out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableLockMode {
    /// Up to ROW EXCLUSIVE: the definitions that wait for writers.
    AsWriter,
    /// SHARE UPDATE EXCLUSIVE: all definitions.
    BesideWriters,
    /// From SHARE on: writers, too.
    Exclusive,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChannelStatement {
    Listen(String),
    /// `None`: all.
    Unlisten(Option<String>),
    Notify {
        channel: String,
        payload: String,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// READ COMMITTED by another name, as in PostgreSQL.
    ReadUncommitted,
    #[default]
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionModes {
    pub isolation: Option<Isolation>,
    pub read_only: Option<bool>,
    /// Accepted; only means something to PostgreSQL's SERIALIZABLE READ ONLY.
    pub deferrable: Option<bool>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SetValue {
    Default,
    Text(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discard {
    All,
    Plans,
    Sequences,
    Temporary,
}

impl Statement {
    /// Parses one statement; `text` holds no second one.
    pub fn parse(text: &str) -> Result<Statement> {
        let mut parser = Parser::new(text)?;
        if parser.at_end() || parser.at(Symbol::Semicolon) {
            parser.expect_end()?;
            return Ok(Statement::Empty);
        }
        let statement = parser.statement()?;
        parser.expect_end()?;
        Ok(statement)
    }

    /// The keyword PostgreSQL would name in errors such as 25006.
    pub fn command(&self) -> &'static str {
        match self {
            Statement::Query(_) => "SELECT",
            Statement::Change(change) => match change.as_ref() {
                ast::Statement::Insert(_) => "INSERT",
                ast::Statement::Update(_) => "UPDATE",
                ast::Statement::Merge(_) => "MERGE",
                _ => "DELETE",
            },
            Statement::ChangeWith(query) => match query.body.as_ref() {
                SetExpr::Insert(_) => "INSERT",
                SetExpr::Update(_) => "UPDATE",
                SetExpr::Delete(_) => "DELETE",
                SetExpr::Merge(_) => "MERGE",
                _ => "SELECT",
            },
            Statement::Define(_)
            | Statement::DefineExtra(_)
            | Statement::CreateTableAs { .. }
            | Statement::CreateTableAsExecute { .. } => "CREATE",
            Statement::Copy(_) => "COPY",
            Statement::FinishPrepared { commits: true, .. } => "COMMIT PREPARED",
            Statement::FinishPrepared { .. } => "ROLLBACK PREPARED",
            _ => "utility command",
        }
    }

    /// A query as a statement of its own. It may change rows.
    pub fn of_query(query: Box<ast::Query>) -> Statement {
        match is_change(&query) {
            true => Statement::ChangeWith(query),
            false => Statement::Query(query),
        }
    }

    /// The query that a cursor or a new table takes its rows from.
    pub fn inner_query(&self) -> Option<Statement> {
        match self {
            Statement::Declare { query, .. } => Some(Statement::Query(query.clone())),
            Statement::CreateTableAs { query, .. } => Some(Statement::of_query(query.clone())),
            _ => None,
        }
    }

    /// What EXPLAIN plans if it is asked about this statement; `None` for EXECUTE.
    pub fn explained(&self) -> Option<Statement> {
        match self {
            Statement::Execute { .. } | Statement::CreateTableAsExecute { .. } => None,
            Statement::CreateMaterializedView { definition, .. } => Some(match &**definition {
                ast::Statement::CreateView(view) => Statement::of_query(view.query.clone()),
                _ => self.clone(),
            }),
            other => Some(other.inner_query().unwrap_or_else(|| other.clone())),
        }
    }

    /// Whether `$1`, or a variable of a routine, may stand in it.
    pub fn takes_parameters(&self) -> bool {
        self.inner_query().is_some()
            || matches!(
                self,
                Statement::Query(_)
                    | Statement::Change(_)
                    | Statement::ChangeWith(_)
                    | Statement::Call(_)
                    | Statement::Explain { .. }
            )
    }

    /// Gives a query without LIMIT one: rows beyond these are not to be computed or locked. Returns whether it got one.
    pub fn limit_to(&mut self, rows: u8) -> bool {
        if self.lone_expression().is_none()
            && let Statement::Query(query) = self
            && query.limit_clause.is_none()
            && query.fetch.is_none()
        {
            let limit = Some(ast::Expr::value(ast::Value::Number(
                rows.to_string(),
                false,
            )));
            query.limit_clause = Some(ast::LimitClause::LimitOffset {
                limit,
                offset: None,
                limit_by: Vec::new(),
            });
            return true;
        }
        false
    }

    /// Of `SELECT expression`, with no other clause.
    pub fn lone_expression(&self) -> Option<&ast::Expr> {
        let Statement::Query(query) = self else {
            return None;
        };
        let select = query.body.as_select()?;
        let [
            item @ (ast::SelectItem::UnnamedExpr(expr)
            | ast::SelectItem::ExprWithAlias { expr, .. }),
        ] = &select.projection[..]
        else {
            return None;
        };
        let mut bare = crate::query("SELECT 1").ok()?;
        if let SetExpr::Select(select) = &mut *bare.body {
            select.projection = vec![item.clone()];
        }
        (bare == *query).then_some(expr)
    }

    /// Whether its text may have [`crate::unkept_clauses`].
    pub fn may_leave_clauses_out(&self) -> bool {
        matches!(
            self,
            Statement::Define(_)
                | Statement::DefineExtra(_)
                | Statement::CreateTableAs { .. }
                | Statement::CreateTableAsExecute { .. }
                | Statement::CreateMaterializedView { .. }
                | Statement::Maintenance { .. }
        )
    }

    /// Whether it names a prepared statement to run or explain.
    pub fn executes_another(&self) -> bool {
        match self {
            Statement::Explain { statement, .. } => statement.executes_another(),
            other => matches!(
                other,
                Statement::Execute { .. } | Statement::CreateTableAsExecute { .. }
            ),
        }
    }

    /// May run in a failed transaction block.
    pub fn ends_transaction(&self) -> bool {
        matches!(
            self,
            Statement::Commit { .. }
                | Statement::Rollback { .. }
                | Statement::RollbackTo(_)
                | Statement::PrepareTransaction(_)
        )
    }
}

/// What EXPLAIN is asked to do and to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExplainOptions {
    pub analyze: bool,
    pub verbose: bool,
    pub format: ExplainFormat,
    pub costs: bool,
    pub timing: bool,
    pub summary: bool,
    /// Parameters have no values.
    pub generic: bool,
}

/// How EXPLAIN writes a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExplainFormat {
    Text,
    Json,
    Yaml,
    Xml,
}

/// Whether the query is a change of rows itself.
pub fn changes_rows(query: &ast::Query) -> bool {
    matches!(
        query.body.as_ref(),
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_)
    )
}

/// Whether the query or one of its WITH queries changes rows.
fn is_change(query: &ast::Query) -> bool {
    let with = query.with.iter().flat_map(|with| &with.cte_tables);
    changes_rows(query) || with.into_iter().any(|cte| changes_rows(&cte.query))
}

impl Parser<'_> {
    pub fn statement(&mut self) -> Result<Statement> {
        if self.at_query_or_paren() {
            let query = self.query_or_change(true)?;
            return Ok(select_into(query));
        }
        if let Some(statement) = self.backup_statement()? {
            return Ok(Statement::Backup(Box::new(statement)));
        }
        if let Some(statement) = self.subscription_statement()? {
            return Ok(Statement::Subscription(Box::new(statement)));
        }
        let TokenKind::Keyword(keyword) = self.peek().kind else {
            return Err(self.unexpected());
        };
        let change = match keyword {
            K::Insert => Some(self.insert()?),
            K::Update => Some(self.update()?),
            K::Delete => Some(self.delete()?),
            K::Merge => Some(self.merge()?),
            _ => None,
        };
        if let Some(change) = change {
            if let Some(query) = crate::change::as_calls_of_set_config(&change)? {
                return Ok(Statement::Query(query));
            }
            return Ok(Statement::Change(Box::new(change)));
        }
        if let Some(statement) = self.routine_statement()? {
            return Ok(statement);
        }
        if let Some(statement) = self.foreign_statement()? {
            return Ok(statement);
        }
        if let Some(statement) = self.lesser_statement()? {
            return Ok(statement);
        }
        let define = match keyword {
            K::Create => Self::create,
            K::Alter => Self::alter,
            K::Drop => Self::drop,
            K::Truncate => Self::truncate,
            K::Refresh => Self::refresh,
            K::Comment => Self::comment,
            K::Grant => Self::grant,
            K::Revoke => Self::revoke,
            K::Reassign => Self::reassign_owned,
            _ => return self.session_statement(keyword),
        };
        self.next();
        define(self)
    }
}

/// Statements of PostgreSQL that are no part of this program, by their first words.
const FOREIGN: &[&[K]] = &[&[K::Load], &[K::Security, K::Label]];

impl Parser<'_> {
    /// The error for a statement that begins with none of the known words.
    pub(crate) fn unknown_statement(&self) -> Error {
        match FOREIGN.iter().find(|words| self.at_all(words)) {
            Some(words) => {
                let words = (0..words.len()).map(|ahead| self.token_text(self.peek_at(ahead)));
                let name = words.collect::<Vec<_>>().join(" ");
                Error::unsupported(name.to_ascii_uppercase())
            }
            None => self.unexpected(),
        }
    }
}
