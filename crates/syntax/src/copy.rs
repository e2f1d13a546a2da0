//! COPY (manual, "COPY"): with the options of today and of the days before 9.0.

use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::names::{LABELS, folded};
use crate::parser::Parser;
use crate::session::boolean_option;
use sqlparser::ast;
use types::encoding::Encoding;
use types::{Error, Result, SqlState};

#[derive(Clone, Debug)]
pub struct CopyStatement {
    pub source: CopySource,
    pub direction: CopyDirection,
    /// A path on the server; `None`: the client sends or takes the data.
    pub file: Option<String>,
    pub options: CopyOptions,
    /// WHERE: which of the rows that come in are taken.
    pub condition: Option<Box<ast::Expr>>,
}

#[derive(Clone, Debug)]
pub enum CopySource {
    Table {
        schema: Option<String>,
        table: String,
        columns: Vec<String>,
    },
    Query(Box<ast::Query>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyDirection {
    /// FROM.
    In,
    /// TO.
    Out,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyKind {
    Text,
    Csv,
    Binary,
}

/// Whether the first line has the names of the columns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyHeader {
    #[default]
    Absent,
    Present,
    /// They must be those of the copied columns, in their order.
    Match,
}

/// What is said of rows that are skipped: nothing, how many they were, or also each one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CopyVerbosity {
    Silent,
    #[default]
    Default,
    Verbose,
}

/// The columns of FORCE_QUOTE, FORCE_NULL or FORCE_NOT_NULL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForcedColumns {
    /// `*`.
    pub all: bool,
    pub named: Vec<String>,
}

impl ForcedColumns {
    pub fn contains(&self, column: &str) -> bool {
        self.all || self.named.iter().any(|it| it == column)
    }

    fn is_given(&self) -> bool {
        self.all || !self.named.is_empty()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyOptions {
    pub kind: CopyKind,
    pub delimiter: u8,
    pub null: String,
    pub header: CopyHeader,
    pub quote: u8,
    pub escape: u8,
    pub force_quote: ForcedColumns,
    pub force_not_null: ForcedColumns,
    pub force_null: ForcedColumns,
    /// Of the data; `None`: the client's.
    pub encoding: Option<&'static Encoding>,
    /// A field that is written so stands for its column's default.
    pub default: Option<String>,
    /// ON_ERROR ignore: how many rows may be skipped because a field does not fit its type.
    pub reject_limit: Option<u64>,
    pub verbosity: CopyVerbosity,
    /// FREEZE: the table must be new in the transaction. Rows are written as always.
    pub freeze: bool,
}

impl Parser<'_> {
    /// After COPY.
    pub fn copy(&mut self) -> Result<CopyStatement> {
        let mut given = Given::default();
        if self.eat(K::Binary) {
            given.kind = Some(CopyKind::Binary);
        }
        let source = if self.at(Symbol::LeftParen) {
            self.next();
            let query = self.query_or_change(true)?;
            self.expect(Symbol::RightParen)?;
            CopySource::Query(query)
        } else {
            let (schema, table) = self.relation_name()?;
            let columns = self.optional_columns()?;
            CopySource::Table {
                schema,
                table,
                columns: columns.iter().map(folded).collect(),
            }
        };
        let direction = if self.at(K::From) && !matches!(source, CopySource::Query(_)) {
            self.next();
            CopyDirection::In
        } else {
            self.expect(K::To)?;
            CopyDirection::Out
        };
        if self.at(K::Program) {
            return Err(Error::unsupported("COPY with a program on the server")
                .hint("psql's \\copy runs a program at the client."));
        }
        // Either word will do: the direction has been said.
        let file = match self.eat_any(&[K::Stdin, K::Stdout]) {
            Some(_) => None,
            None => Some(self.string()?),
        };
        if self.at_any(&[K::Using, K::Delimiters]) {
            self.eat(K::Using);
            self.expect(K::Delimiters)?;
            given.delimiter = Some(self.string()?);
        }
        self.eat(K::With);
        if self.eat(Symbol::LeftParen) {
            loop {
                self.copy_option(&mut given)?;
                if !self.eat(Symbol::Comma) {
                    break;
                }
            }
            self.expect(Symbol::RightParen)?;
        } else {
            while self.old_copy_option(&mut given)? {}
        }
        if self.at(K::Where) && direction == CopyDirection::Out {
            return Err(self.refuse(self.peek(), "WHERE clause not allowed with COPY TO"));
        }
        if given.header == CopyHeader::Match && direction == CopyDirection::Out {
            let message = "cannot use \"match\" with HEADER in COPY TO";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if direction == CopyDirection::Out && given.freeze {
            return Err(invalid("COPY FREEZE cannot be used with COPY TO".into()));
        }
        if direction == CopyDirection::Out && given.ignores_errors.is_some() {
            return Err(invalid("COPY ON_ERROR cannot be used with COPY TO".into()));
        }
        if direction == CopyDirection::Out && given.default.is_some() {
            let message = "COPY DEFAULT cannot be used with COPY TO";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        given.check_forced(direction)?;
        let condition = match self.eat(K::Where) {
            true => Some(Box::new(self.expression()?)),
            false => None,
        };
        Ok(CopyStatement {
            source,
            direction,
            file,
            options: given.finish()?,
            condition,
        })
    }

    fn copy_option(&mut self, given: &mut Given) -> Result<()> {
        let first = self.peek();
        match folded(&self.label()?).as_str() {
            "format" => {
                let name = self.word_or_string()?;
                given.kind = Some(match name.as_str() {
                    "text" => CopyKind::Text,
                    "csv" => CopyKind::Csv,
                    "binary" => CopyKind::Binary,
                    other => {
                        return Err(invalid(format!("COPY format \"{other}\" not recognized")));
                    }
                });
            }
            "freeze" => given.freeze = boolean_option("freeze", &self.flag()?)?,
            "delimiter" => given.delimiter = Some(self.string()?),
            "null" => given.null = Some(self.string()?),
            "header" => given.header = self.header()?,
            "quote" => given.quote = Some(self.string()?),
            "escape" => given.escape = Some(self.string()?),
            "force_quote" => given.force_quote = self.forced(Self::copied_columns)?,
            "force_not_null" => given.force_not_null = self.forced(Self::copied_columns)?,
            "force_null" => given.force_null = self.forced(Self::copied_columns)?,
            "encoding" => given.encoding = Some(self.encoding()?),
            "default" => given.default = Some(self.word_or_string()?),
            "on_error" => {
                given.ignores_errors =
                    Some(self.copy_choice("ON_ERROR", &[("stop", false), ("ignore", true)])?)
            }
            "log_verbosity" => {
                use CopyVerbosity::{Default, Silent, Verbose};
                let choices = [
                    ("silent", Silent),
                    ("default", Default),
                    ("verbose", Verbose),
                ];
                given.verbosity = self.copy_choice("LOG_VERBOSITY", &choices)?;
            }
            "reject_limit" => given.reject_limit = Some(self.integer()?),
            other => {
                let message = format!("option \"{other}\" not recognized");
                return Err(self.refuse(first, message));
            }
        }
        Ok(())
    }

    /// One option of the old kind, if there is one.
    fn old_copy_option(&mut self, given: &mut Given) -> Result<bool> {
        if self.eat(K::Csv) {
            given.kind = Some(CopyKind::Csv);
        } else if self.eat(K::Binary) {
            given.kind = Some(CopyKind::Binary);
        } else if self.eat(K::Freeze) {
            given.freeze = true;
        } else if self.eat(K::Header) {
            given.header = CopyHeader::Present;
        } else if self.eat(K::Delimiter) {
            self.eat(K::As);
            given.delimiter = Some(self.string()?);
        } else if self.eat(K::Null) {
            self.eat(K::As);
            given.null = Some(self.string()?);
        } else if self.eat(K::Quote) {
            self.eat(K::As);
            given.quote = Some(self.string()?);
        } else if self.eat(K::Escape) {
            self.eat(K::As);
            given.escape = Some(self.string()?);
        } else if self.eat_all(&[K::Force, K::Quote]) {
            given.force_quote = self.forced(|it| it.list(Self::folded_name))?;
        } else if self.eat_all(&[K::Force, K::Not, K::Null]) {
            given.force_not_null = self.forced(|it| it.list(Self::folded_name))?;
        } else if self.eat_all(&[K::Force, K::Null]) {
            given.force_null = self.forced(|it| it.list(Self::folded_name))?;
        } else if self.eat(K::Encoding) {
            given.encoding = Some(self.encoding()?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn copy_choice<T: Copy>(&mut self, option: &str, choices: &[(&str, T)]) -> Result<T> {
        let word = self.word_or_string()?;
        let found = choices.iter().find(|it| it.0.eq_ignore_ascii_case(&word));
        found
            .map(|it| it.1)
            .ok_or_else(|| invalid(format!("COPY {option} \"{word}\" not recognized")))
    }

    fn forced(
        &mut self,
        names: impl FnOnce(&mut Self) -> Result<Vec<String>>,
    ) -> Result<ForcedColumns> {
        let all = self.eat(Symbol::Star);
        let named = if all { Vec::new() } else { names(self)? };
        Ok(ForcedColumns { all, named })
    }

    fn copied_columns(&mut self) -> Result<Vec<String>> {
        self.in_parens(Self::folded_name)
    }

    fn word_or_string(&mut self) -> Result<String> {
        match self.at_string() {
            true => self.string(),
            false => Ok(folded(&self.label()?)),
        }
    }

    fn encoding(&mut self) -> Result<&'static Encoding> {
        let name = self.word_or_string()?;
        Encoding::named(&name)?.ok_or_else(|| {
            invalid("argument to option \"encoding\" must be a valid encoding name".into())
        })
    }

    fn header(&mut self) -> Result<CopyHeader> {
        match self.flag()?.as_str() {
            "match" => Ok(CopyHeader::Match),
            value if boolean_option("header", value)? => Ok(CopyHeader::Present),
            _ => Ok(CopyHeader::Absent),
        }
    }

    /// The value of an option that is true without one, in lower case.
    fn flag(&mut self) -> Result<String> {
        if self.at(TokenKind::Integer) {
            return Ok(self.integer()?.to_string());
        }
        if !self.at_string() && !self.is_name(0, LABELS) {
            return Ok("true".into());
        }
        Ok(self.word_or_string()?.to_ascii_lowercase())
    }
}

#[derive(Default)]
struct Given {
    kind: Option<CopyKind>,
    delimiter: Option<String>,
    null: Option<String>,
    header: CopyHeader,
    quote: Option<String>,
    escape: Option<String>,
    force_quote: ForcedColumns,
    force_not_null: ForcedColumns,
    force_null: ForcedColumns,
    encoding: Option<&'static Encoding>,
    default: Option<String>,
    ignores_errors: Option<bool>,
    reject_limit: Option<i64>,
    verbosity: CopyVerbosity,
    freeze: bool,
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

impl Given {
    fn reject_limit(&self) -> Result<Option<u64>> {
        match (self.ignores_errors == Some(true), self.reject_limit) {
            (_, Some(limit @ ..=0)) => Err(invalid(format!(
                "REJECT_LIMIT ({limit}) must be greater than zero"
            ))),
            (true, _) if self.kind == Some(CopyKind::Binary) => Err(Error::syntax(
                "only ON_ERROR STOP is allowed in BINARY mode",
            )),
            (true, limit) => Ok(Some(limit.map_or(u64::MAX, i64::unsigned_abs))),
            (false, Some(_)) => Err(invalid(
                "COPY REJECT_LIMIT requires ON_ERROR to be set to IGNORE".into(),
            )),
            (false, None) => Ok(None),
        }
    }

    /// Each of the three options is for CSV, and for one direction.
    fn check_forced(&self, direction: CopyDirection) -> Result<()> {
        let forced = [
            ("FORCE_QUOTE", &self.force_quote, CopyDirection::Out),
            ("FORCE_NOT_NULL", &self.force_not_null, CopyDirection::In),
            ("FORCE_NULL", &self.force_null, CopyDirection::In),
        ];
        for (option, _, own) in forced.iter().filter(|it| it.1.is_given()) {
            let unsupported = |message| Error::new(SqlState::FEATURE_NOT_SUPPORTED, message);
            let misplaced = |word| format!("COPY {option} cannot be used with COPY {word}");
            return Err(match direction {
                _ if self.kind != Some(CopyKind::Csv) => {
                    unsupported(format!("COPY {option} requires CSV mode"))
                }
                _ if direction == *own => continue,
                CopyDirection::In => unsupported(misplaced("FROM")),
                CopyDirection::Out => invalid(misplaced("TO")),
            });
        }
        Ok(())
    }

    fn finish(self) -> Result<CopyOptions> {
        let kind = self.kind.unwrap_or(CopyKind::Text);
        let csv = kind == CopyKind::Csv;
        if kind == CopyKind::Binary && (self.delimiter.is_some() || self.null.is_some()) {
            return Err(Error::syntax(
                "cannot specify DELIMITER or NULL in BINARY mode",
            ));
        }
        if kind == CopyKind::Binary && self.header != CopyHeader::Absent {
            let message = "cannot specify HEADER in BINARY mode";
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if !csv && (self.quote.is_some() || self.escape.is_some()) {
            return Err(Error::unsupported(
                "COPY quote or escape outside of CSV mode",
            ));
        }
        let default_delimiter = if csv { "," } else { "\t" };
        let delimiter = one_byte(
            "delimiter",
            self.delimiter.as_deref().unwrap_or(default_delimiter),
        )?;
        if delimiter == b'\n' || delimiter == b'\r' {
            return Err(invalid(
                "COPY delimiter cannot be newline or carriage return".into(),
            ));
        }
        // Behind a backslash these mean something else.
        if !csv && matches!(delimiter, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9') {
            let delimiter = char::from(delimiter);
            return Err(invalid(format!("COPY delimiter cannot be \"{delimiter}\"")));
        }
        let quote = one_byte("quote", self.quote.as_deref().unwrap_or("\""))?;
        if csv && quote == delimiter {
            return Err(invalid("COPY delimiter and quote must be different".into()));
        }
        let escape = match &self.escape {
            Some(escape) => one_byte("escape", escape)?,
            None => quote,
        };
        let options = CopyOptions {
            reject_limit: self.reject_limit()?,
            verbosity: self.verbosity,
            freeze: self.freeze,
            default: self.default,
            kind,
            delimiter,
            null: self
                .null
                .unwrap_or_else(|| if csv { String::new() } else { "\\N".into() }),
            header: self.header,
            quote,
            escape,
            force_quote: self.force_quote,
            force_not_null: self.force_not_null,
            force_null: self.force_null,
            encoding: self.encoding,
        };
        check_null(&options)?;
        check_default(&options).map(|()| options)
    }
}

/// The text of NULL is written as it is, and must be read as one field.
fn check_null(options: &CopyOptions) -> Result<()> {
    let has = |byte| options.null.as_bytes().contains(&byte);
    let message = if has(b'\n') || has(b'\r') {
        "COPY null representation cannot use newline or carriage return"
    } else if has(options.delimiter) {
        "COPY delimiter character must not appear in the NULL specification"
    } else if options.kind == CopyKind::Csv && has(options.quote) {
        "CSV quote character must not appear in the NULL specification"
    } else {
        return Ok(());
    };
    Err(invalid(message.into()))
}

/// A field must be able to have the text of DEFAULT, and mean nothing else by it.
fn check_default(options: &CopyOptions) -> Result<()> {
    let Some(default) = &options.default else {
        return Ok(());
    };
    let has = |byte| default.as_bytes().contains(&byte);
    let message = match options.kind {
        CopyKind::Binary => return Err(Error::syntax("cannot specify DEFAULT in BINARY mode")),
        _ if has(b'\n') || has(b'\r') => {
            let message = "COPY default representation cannot use newline or carriage return";
            return Err(invalid(message.into()));
        }
        _ if has(options.delimiter) => {
            "COPY delimiter character must not appear in the DEFAULT specification"
        }
        CopyKind::Csv if has(options.quote) => {
            "CSV quote character must not appear in the DEFAULT specification"
        }
        _ if *default == options.null => {
            "NULL specification and DEFAULT specification cannot be the same"
        }
        _ => return Ok(()),
    };
    Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

fn one_byte(what: &str, text: &str) -> Result<u8> {
    match text.as_bytes() {
        [byte] => Ok(*byte),
        _ => Err(invalid(format!(
            "COPY {what} must be a single one-byte character"
        ))),
    }
}
