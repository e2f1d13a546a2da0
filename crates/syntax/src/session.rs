//! Statements that steer the session.

use crate::ChannelStatement;
use crate::definition::unkept::Unkept;
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::names::{COLUMNS, FREE, folded};
use crate::parser::Parser;
use crate::statement::{
    Discard, Isolation, LockTarget, SetValue, Statement, TableLockMode, TransactionModes,
};
use sqlparser::ast::{ObjectName, ObjectNamePart};
use types::{Error, Result, SqlState};

/// A relation's schema, if given, and name.
type Relation = (Option<String>, String);

impl Parser<'_> {
    pub fn session_statement(&mut self, keyword: K) -> Result<Statement> {
        let first = self.next();
        Ok(match keyword {
            K::Begin => {
                self.eat_any(&[K::Work, K::Transaction]);
                Statement::Begin(self.modes()?, "BEGIN")
            }
            K::Start => {
                self.expect(K::Transaction)?;
                Statement::Begin(self.modes()?, "START TRANSACTION")
            }
            // Else it is the name of a statement.
            K::Prepare
                if self.at(K::Transaction)
                    && !self.is(1, K::As)
                    && !self.is(1, Symbol::LeftParen) =>
            {
                self.next();
                Statement::PrepareTransaction(self.string()?)
            }
            K::Commit | K::Rollback if self.at(K::Prepared) => {
                self.next();
                Statement::FinishPrepared {
                    gid: self.string()?,
                    commits: keyword == K::Commit,
                }
            }
            K::Commit | K::End => {
                self.eat_any(&[K::Work, K::Transaction]);
                Statement::Commit {
                    chain: self.chain()?,
                }
            }
            K::Rollback | K::Abort => {
                self.eat_any(&[K::Work, K::Transaction]);
                if keyword == K::Rollback && self.eat(K::To) {
                    return Ok(Statement::RollbackTo(self.savepoint()?));
                }
                Statement::Rollback {
                    chain: self.chain()?,
                }
            }
            K::Savepoint => Statement::Savepoint(self.folded_name()?),
            K::Release => Statement::Release(self.savepoint()?),
            K::Set => self.set()?,
            K::Show => match self.eat(K::All) {
                true => Statement::ShowAll,
                false => Statement::Show(self.setting_name()?),
            },
            K::Reset => match self.eat(K::All) {
                true => Statement::ResetAll,
                false => Statement::Reset(self.setting_name()?),
            },
            K::Discard => Statement::Discard(
                match self.eat_any(&[K::All, K::Plans, K::Sequences, K::Temp, K::Temporary]) {
                    Some(K::All) => Discard::All,
                    Some(K::Plans) => Discard::Plans,
                    Some(K::Sequences) => Discard::Sequences,
                    Some(_) => Discard::Temporary,
                    None => return Err(self.unexpected()),
                },
            ),
            K::Prepare => self.prepare()?,
            K::Execute => {
                let (name, arguments) = self.executed()?;
                Statement::Execute { name, arguments }
            }
            K::Deallocate => {
                self.eat(K::Prepare);
                Statement::Deallocate(self.name_or_all()?)
            }
            K::Declare => self.declare()?,
            K::Fetch => Statement::Fetch(self.fetch_from_cursor(false)?),
            K::Move => Statement::Fetch(self.fetch_from_cursor(true)?),
            K::Close => Statement::CloseCursor(self.name_or_all()?),
            K::Copy => Statement::Copy(Box::new(self.copy()?)),
            K::Explain => self.explain()?,
            K::Vacuum => self.vacuum("VACUUM")?,
            K::Analyze | K::Analyse => self.vacuum("ANALYZE")?,
            K::Reindex => self.reindex()?,
            K::Cluster => self.cluster()?,
            K::Checkpoint => Statement::Maintenance {
                tag: "CHECKPOINT",
                relations: Vec::new(),
            },
            K::Lock => self.lock()?,
            K::Listen => Statement::Channel(ChannelStatement::Listen(self.folded_name()?)),
            K::Unlisten => {
                Statement::Channel(ChannelStatement::Unlisten(match self.eat(Symbol::Star) {
                    true => None,
                    false => Some(self.folded_name()?),
                }))
            }
            K::Notify => Statement::Channel(ChannelStatement::Notify {
                channel: self.folded_name()?,
                payload: match self.eat(Symbol::Comma) {
                    true => self.string()?,
                    false => String::new(),
                },
            }),
            _ => {
                self.back_to(first.start());
                return Err(self.unknown_statement());
            }
        })
    }

    pub fn folded_name(&mut self) -> Result<String> {
        Ok(folded(&self.column_id()?))
    }

    /// `[SAVEPOINT] name`, where the name may be that word.
    fn savepoint(&mut self) -> Result<String> {
        if self.is_name(1, COLUMNS) {
            self.eat(K::Savepoint);
        }
        self.folded_name()
    }

    fn name_or_all(&mut self) -> Result<Option<String>> {
        match self.eat(K::All) {
            true => Ok(None),
            false => self.folded_name().map(Some),
        }
    }

    fn modes(&mut self) -> Result<TransactionModes> {
        let mut modes = TransactionModes::default();
        loop {
            if self.eat_all(&[K::Isolation, K::Level]) {
                modes.isolation = Some(self.isolation()?);
            } else if self.eat_all(&[K::Read, K::Only]) {
                modes.read_only = Some(true);
            } else if self.eat_all(&[K::Read, K::Write]) {
                modes.read_only = Some(false);
            } else if self.eat_all(&[K::Not, K::Deferrable]) {
                modes.deferrable = Some(false);
            } else if self.eat(K::Deferrable) {
                modes.deferrable = Some(true);
            } else {
                return Ok(modes);
            }
            if self.eat(Symbol::Comma) && self.at_end() {
                return Err(self.unexpected());
            }
        }
    }

    fn isolation(&mut self) -> Result<Isolation> {
        if self.eat_all(&[K::Read, K::Uncommitted]) {
            Ok(Isolation::ReadUncommitted)
        } else if self.eat_all(&[K::Read, K::Committed]) {
            Ok(Isolation::ReadCommitted)
        } else if self.eat_all(&[K::Repeatable, K::Read]) {
            Ok(Isolation::RepeatableRead)
        } else {
            self.expect(K::Serializable)?;
            Ok(Isolation::Serializable)
        }
    }

    fn chain(&mut self) -> Result<bool> {
        if !self.eat(K::And) {
            return Ok(false);
        }
        let chain = !self.eat(K::No);
        self.expect(K::Chain)?;
        Ok(chain)
    }

    pub fn setting_name(&mut self) -> Result<String> {
        if self.eat_all(&[K::Time, K::Zone]) {
            return Ok("timezone".to_string());
        }
        if self.eat_all(&[K::Transaction, K::Isolation, K::Level]) {
            return Ok("transaction_isolation".to_string());
        }
        if self.eat_all(&[K::Session, K::Authorization]) {
            return Ok("session_authorization".to_string());
        }
        let mut name = self.folded_name()?;
        while self.eat(Symbol::Dot) {
            name = format!("{name}.{}", self.folded_name()?);
        }
        Ok(name)
    }

    fn set(&mut self) -> Result<Statement> {
        if self.eat_all(&[K::Session, K::Characteristics, K::As, K::Transaction]) {
            return Ok(Statement::SetTransaction {
                modes: self.modes()?,
                session: true,
            });
        }
        if self.eat(K::Transaction) {
            if self.eat(K::Snapshot) {
                return self.string().map(Statement::SetSnapshot);
            }
            return Ok(Statement::SetTransaction {
                modes: self.modes()?,
                session: false,
            });
        }
        if self.eat(K::Constraints) {
            let names = match self.eat(K::All) {
                true => Vec::new(),
                false => self.list(Self::relation_name)?,
            };
            let deferred = self.eat(K::Deferred);
            if !deferred {
                self.expect(K::Immediate)?;
            }
            return Ok(Statement::SetConstraints { names, deferred });
        }
        let local = self.eat(K::Local);
        if !local && !self.is(1, K::Authorization) {
            self.eat(K::Session);
        }
        if self.at(K::Catalog) && !self.is(1, K::To) && !self.is(1, Symbol::Equal) {
            return Err(Error::unsupported("SET CATALOG").hint("Connect to the other database."));
        }
        let name = if let Some(name) = self.setting_of_own_words() {
            if name == "client_encoding" && self.at_end() {
                return Ok(Statement::Reset(name.to_string()));
            }
            name.to_string()
        } else {
            let time_zone = self.at_all(&[K::Time, K::Zone]);
            let name = self.setting_name()?;
            let bare = time_zone || matches!(name.as_str(), "role" | "session_authorization");
            if !self.eat(K::To) && !self.eat(Symbol::Equal) && !bare {
                if self.at_all(&[K::From, K::Current]) {
                    return Err(Error::unsupported("SET … FROM CURRENT"));
                }
                return Err(self.unexpected());
            }
            name
        };
        let value = self.set_value(&name)?;
        Ok(Statement::Set { name, value, local })
    }

    /// Some settings have words of their own, without TO.
    pub fn setting_of_own_words(&mut self) -> Option<&'static str> {
        if self.is(1, K::To) || self.is(1, Symbol::Equal) || self.is(1, Symbol::Dot) {
            return None;
        }
        if self.eat_all(&[K::Xml, K::Option]) {
            return Some("xmloption");
        }
        self.eat_any(&[K::Names, K::Schema]).map(|word| match word {
            K::Names => "client_encoding",
            _ => "search_path",
        })
    }

    pub fn set_value(&mut self, name: &str) -> Result<SetValue> {
        if self.eat(K::Default) || (name == "timezone" && self.eat(K::Local)) {
            return Ok(SetValue::Default);
        }
        if name == "timezone" && self.eat(K::Interval) {
            self.precision()?;
            let offset = self.string()?;
            let (first, last) = if !self.eat(K::Hour) {
                ("day", "second")
            } else if self.eat(K::To) {
                self.expect(K::Minute)?;
                ("hour", "minute")
            } else {
                ("hour", "hour")
            };
            // As a number of hours: that counts eastwards like the interval, and a zone such as `+02:00` westwards.
            let east =
                types::interval_parse::parse_interval_in(&offset, first, last)?.comparable_micros();
            let hours = east as f64 / types::datetime::MICROS_PER_HOUR as f64;
            return Ok(SetValue::Text(hours.to_string()));
        }
        let parts = self.list(|p| {
            let text = if p.at_string() {
                p.string()?
            } else if p.at_option_word() {
                folded(&p.label()?)
            } else {
                return p.number_text();
            };
            // A list of names is kept as one that can be read again.
            Ok(match name {
                "search_path" => quoted_if_needed(&text),
                _ => text,
            })
        })?;
        if parts.len() > 1 && !matches!(name, "search_path" | "datestyle") && !name.contains('.') {
            return Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("SET {name} takes only one argument"),
            ));
        }
        Ok(SetValue::Text(parts.join(", ")))
    }

    /// A word that may be the value of a setting.
    fn at_option_word(&self) -> bool {
        self.is_name(0, FREE) || self.at_any(&[K::True, K::False, K::On])
    }

    /// A number as it is written, with its minus.
    pub fn number_text(&mut self) -> Result<String> {
        let negative = self.eat(Symbol::Minus);
        if !negative {
            self.eat(Symbol::Plus);
        }
        if !self.at(TokenKind::Integer) && !self.at(TokenKind::Decimal) {
            return Err(self.unexpected());
        }
        let token = self.next();
        let sign = if negative { "-" } else { "" };
        Ok(format!(
            "{sign}{}",
            crate::expression::number(self.token_text(token))
        ))
    }

    fn prepare(&mut self) -> Result<Statement> {
        let name = self.folded_name()?;
        let mut types = Vec::new();
        if self.at(Symbol::LeftParen) {
            types = self.in_parens(|p| {
                let first = p.peek();
                p.data_type()?;
                Ok(p.text_from(first).to_string())
            })?;
        }
        self.expect(K::As)?;
        let first = self.peek();
        // It is read again when it is prepared; here it only has to be one.
        match self.statement()? {
            Statement::Query(_) | Statement::Change(_) | Statement::ChangeWith(_) => {}
            _ => return Err(self.error_at(first, "syntax error")),
        }
        Ok(Statement::Prepare {
            name,
            types,
            statement: self.text_from(first).to_string(),
        })
    }

    fn declare(&mut self) -> Result<Statement> {
        let name = self.folded_name()?;
        let (mut scroll, mut binary) = (None, false);
        loop {
            if self.eat(K::Binary) {
                binary = true;
            } else if self.eat_all(&[K::No, K::Scroll]) {
                scroll = Some(false);
            } else if self.eat(K::Scroll) {
                scroll = Some(true);
            } else if self.eat_any(&[K::Insensitive, K::Asensitive]).is_none() {
                break;
            }
        }
        self.expect(K::Cursor)?;
        let hold = self.eat_all(&[K::With, K::Hold]);
        if !hold {
            self.eat_all(&[K::Without, K::Hold]);
        }
        self.expect(K::For)?;
        Ok(Statement::Declare {
            name,
            options: crate::CursorOptions {
                hold,
                scroll,
                binary,
            },
            query: self.query_or_change(true)?,
        })
    }

    fn explain(&mut self) -> Result<Statement> {
        let mut options = crate::ExplainOptions {
            analyze: false,
            verbose: false,
            format: crate::ExplainFormat::Text,
            costs: true,
            timing: true,
            summary: true,
            generic: false,
        };
        if self.at(Symbol::LeftParen) && !self.begins_explained_query() {
            for (option, value) in self.utility_options()? {
                let value = value.as_deref();
                let on = || value.map_or(Ok(true), |it| boolean_option(&option, it));
                match option.as_str() {
                    "format" => match value {
                        Some("text") => options.format = crate::ExplainFormat::Text,
                        Some("json") => options.format = crate::ExplainFormat::Json,
                        Some("yaml") => options.format = crate::ExplainFormat::Yaml,
                        Some("xml") => options.format = crate::ExplainFormat::Xml,
                        other => {
                            let format = other.unwrap_or_default();
                            let message = format!(
                                "unrecognized value for EXPLAIN option \"format\": \"{format}\""
                            );
                            return Err(Error::new(
                                types::SqlState::INVALID_PARAMETER_VALUE,
                                message,
                            ));
                        }
                    },
                    "analyze" => options.analyze = on()?,
                    "verbose" => options.verbose = on()?,
                    "costs" => options.costs = on()?,
                    "timing" => options.timing = on()?,
                    "summary" => options.summary = on()?,
                    "generic_plan" => options.generic = on()?,
                    "buffers" | "settings" | "wal" | "memory" | "serialize" => {}
                    other => {
                        return Err(Error::syntax(format!(
                            "unrecognized EXPLAIN option \"{other}\""
                        )));
                    }
                }
            }
        } else {
            options.analyze = self.eat_any(&[K::Analyze, K::Analyse]).is_some();
            options.verbose = self.eat(K::Verbose);
        }
        if options.analyze && options.generic {
            return Err(Error::new(
                types::SqlState::INVALID_PARAMETER_VALUE,
                "EXPLAIN options ANALYZE and GENERIC_PLAN cannot be used together",
            ));
        }
        let first = self.peek();
        // Here and not after the fact: each EXPLAIN in the rest would be a level of recursion.
        if self.at(K::Explain) {
            return Err(self.unexpected());
        }
        let statement = Box::new(self.statement()?);
        match statement.as_ref() {
            Statement::Query(_)
            | Statement::Change(_)
            | Statement::ChangeWith(_)
            | Statement::Execute { .. }
            | Statement::CreateTableAs { .. }
            | Statement::CreateTableAsExecute { .. }
            | Statement::CreateMaterializedView { .. }
            | Statement::Declare { .. } => Ok(Statement::Explain { options, statement }),
            Statement::Refresh { .. } => {
                Err(Error::unsupported("EXPLAIN of REFRESH MATERIALIZED VIEW"))
            }
            _ => Err(self.error_at(first, "syntax error")),
        }
    }

    /// After EXECUTE: the name of a prepared statement, and its arguments.
    pub fn executed(&mut self) -> Result<(String, Vec<sqlparser::ast::Expr>)> {
        let name = self.folded_name()?;
        let arguments = match self.at(Symbol::LeftParen) {
            true => self.in_parens(Self::expression)?,
            false => Vec::new(),
        };
        Ok((name, arguments))
    }

    /// `EXPLAIN (SELECT …)` has no options.
    fn begins_explained_query(&self) -> bool {
        let mut at = 1;
        while self.is(at, Symbol::LeftParen) {
            at += 1;
        }
        let begins = [K::Select, K::With, K::Values, K::Table];
        at > 1 || begins.iter().any(|keyword| self.is(at, *keyword))
    }

    /// `(analyze, format json)`, in lower case.
    fn utility_options(&mut self) -> Result<Vec<(String, Option<String>)>> {
        self.in_parens(|p| {
            let name = folded(&p.label()?);
            let name = if name == "analyse" {
                "analyze".into()
            } else {
                name
            };
            let value = if p.at_string() {
                Some(p.string()?)
            } else if p.at_option_word() {
                Some(folded(&p.label()?))
            } else if p.at(Symbol::Comma) || p.at(Symbol::RightParen) {
                None
            } else {
                Some(p.number_text()?)
            };
            Ok((name, value))
        })
    }

    pub fn relation_name(&mut self) -> Result<Relation> {
        let first = self.peek();
        let name = self.qualified_name()?;
        split(&name).ok_or_else(|| {
            let message = format!("improper qualified name (too many dotted names): {name}");
            self.refuse(first, message)
        })
    }

    fn vacuum(&mut self, tag: &'static str) -> Result<Statement> {
        if self.at(Symbol::LeftParen) {
            self.utility_options()?;
        }
        for word in [K::Full, K::Freeze, K::Verbose] {
            self.eat(word);
        }
        self.eat_any(&[K::Analyze, K::Analyse]);
        let mut relations = Vec::new();
        if self.at_column_id() || self.at(K::Only) {
            relations = self.list(|p| {
                p.eat(K::Only);
                let relation = p.relation_name()?;
                p.eat(Symbol::Star);
                p.optional_columns()?;
                Ok(relation)
            })?;
        }
        Ok(Statement::Maintenance { tag, relations })
    }

    fn reindex(&mut self) -> Result<Statement> {
        let mut concurrently = false;
        if self.at(Symbol::LeftParen) {
            for (option, value) in self.utility_options()? {
                if option == "concurrently" {
                    concurrently = value.map_or(Ok(true), |it| boolean_option(&option, &it))?;
                }
            }
        }
        const KINDS: &[K] = &[K::Index, K::Table, K::Schema, K::Database, K::System];
        let Some(kind) = self.eat_any(KINDS) else {
            return Err(self.unexpected());
        };
        concurrently |= self.eat(K::Concurrently);
        let mut relation = None;
        if matches!(kind, K::Index | K::Table) {
            relation = Some(self.relation_name()?);
        } else if kind == K::Schema || self.at_column_id() {
            self.column_id()?;
        }
        Ok(match kind {
            K::System => Statement::Maintenance {
                tag: "REINDEX",
                relations: Vec::new(),
            },
            _ => Statement::Reindex {
                relation,
                concurrently,
            },
        })
    }

    /// Rows have no order on disk that could be changed.
    fn cluster(&mut self) -> Result<Statement> {
        if self.at(Symbol::LeftParen) {
            self.utility_options()?;
        }
        self.eat(K::Verbose);
        let mut relations = Vec::new();
        if self.at_column_id() {
            let first = self.peek();
            let mut table = self.qualified_name()?;
            // The old form names the index first.
            if self.eat(K::On) {
                table = self.qualified_name()?;
                self.leave_out("the index of CLUSTER", Unkept::ClusterIndex);
            } else if self.eat(K::Using) {
                self.qualified_name()?;
                self.leave_out("the index of CLUSTER", Unkept::ClusterIndex);
            }
            relations.push(split(&table).ok_or_else(|| self.error_at(first, "syntax error"))?);
        }
        Ok(Statement::Maintenance {
            tag: "CLUSTER",
            relations,
        })
    }

    fn lock(&mut self) -> Result<Statement> {
        self.eat(K::Table);
        let relations = self.list(|p| {
            let first = p.peek();
            let written = p.relation()?;
            let parts = split(&ObjectName(crate::name_parts(&written).to_vec()));
            let (schema, name) = parts.ok_or_else(|| p.error_at(first, "syntax error"))?;
            Ok(LockTarget {
                schema,
                name,
                is_alone: crate::is_only(&written),
            })
        })?;
        let mut mode = TableLockMode::Exclusive;
        if self.eat(K::In) {
            let (access, row) = (self.eat(K::Access), self.eat(K::Row));
            if self.eat(K::Exclusive) {
                if row {
                    mode = TableLockMode::AsWriter;
                }
            } else {
                self.expect(K::Share)?;
                if access || row {
                    mode = TableLockMode::AsWriter;
                } else if let Some(word) = self.eat_any(&[K::Update, K::Row]) {
                    self.expect(K::Exclusive)?;
                    if word == K::Update {
                        mode = TableLockMode::BesideWriters;
                    }
                }
            }
            self.expect(K::Mode)?;
        }
        Ok(Statement::LockTable {
            relations,
            mode,
            no_wait: self.eat(K::Nowait),
        })
    }
}

/// A name's schema and last part.
fn split(name: &ObjectName) -> Option<Relation> {
    let parts: Vec<String> = name
        .0
        .iter()
        .filter_map(ObjectNamePart::as_ident)
        .map(folded)
        .collect();
    match <[String; 2]>::try_from(parts) {
        Ok([schema, name]) => Some((Some(schema), name)),
        Err(mut parts) if parts.len() == 1 => Some((None, parts.pop()?)),
        Err(_) => None,
    }
}

fn quoted_if_needed(name: &str) -> String {
    let mut bytes = name.bytes();
    let plain = bytes
        .next()
        .is_some_and(|b| b.is_ascii_lowercase() || b == b'_')
        && bytes.all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_');
    match plain {
        true => name.to_string(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}

/// The value of a statement's option. Unlike a setting, it is never `yes` or `no` (42601).
pub(crate) fn boolean_option(name: &str, value: &str) -> Result<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(Error::syntax(format!("{name} requires a Boolean value"))),
    }
}
