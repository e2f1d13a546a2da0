//! CREATE, ALTER, DROP and COMMENT ON of operators, casts, extended statistics, event triggers, foreign servers, and configurations and dictionaries of text search.

use super::routine::RoutineName;
use super::unkept::Unkept;
use super::{ExtraStatement, TypeChange, define_extra};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::names::folded;
use crate::parser::Parser;
use crate::statement::Statement;
use sqlparser::ast::{DataType, DropBehavior, Expr, Ident, ObjectName};
use types::routine::RoutineKind;
use types::{CastContext, Error, Result, SqlState};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LesserKind {
    Operator,
    Cast,
    Statistics,
    Configuration,
    Dictionary,
    EventTrigger,
    Wrapper,
    Server,
    UserMapping,
}

#[derive(Clone, Debug, PartialEq)]
pub struct LesserStatement {
    pub kind: LesserKind,
    pub action: LesserAction,
}

#[derive(Clone, Debug, PartialEq)]
pub enum LesserAction {
    /// Of an operator, a configuration or a dictionary.
    Create(ObjectName, Options),
    CreateCast {
        source: DataType,
        target: DataType,
        method: CastMethod,
        context: CastContext,
    },
    CreateStatistics {
        name: Option<ObjectName>,
        if_not_exists: bool,
        kinds: Vec<Ident>,
        keys: Vec<Expr>,
        table: ObjectName,
    },
    CreateEventTrigger {
        name: Ident,
        event: String,
        /// `WHEN variable IN (values) AND …`
        filters: Vec<(String, Vec<String>)>,
        function: ObjectName,
    },
    Alter {
        name: LesserName,
        if_exists: bool,
        change: LesserChange,
    },
    Drop {
        names: Vec<LesserName>,
        if_exists: bool,
        cascade: bool,
    },
    Comment(LesserName, Option<String>),
}

/// An operator's symbol is the last part of a name, here and in options.
#[derive(Clone, Debug, PartialEq)]
pub enum LesserName {
    Plain(ObjectName),
    /// With the types of its operands.
    Operator(ObjectName, Option<DataType>, DataType),
    Cast(DataType, DataType),
}

/// How a cast converts.
#[derive(Clone, Debug, PartialEq)]
pub enum CastMethod {
    Function(RoutineName),
    /// WITH INOUT.
    Text,
    /// WITHOUT FUNCTION.
    Relabelling,
}

#[derive(Clone, Debug, PartialEq)]
pub enum LesserChange {
    /// Of its name, its schema or its owner.
    Place(TypeChange),
    Options(Options),
    Server {
        /// `Some(None)` is `VERSION NULL`.
        version: Option<Option<String>>,
        options: Vec<super::foreign_data::OptionChange>,
    },
    /// ENABLE or DISABLE, by the letter of `evtenabled`.
    Enabled(char),
    /// SET STATISTICS; -1 is the default.
    Target(i64),
    /// ADD MAPPING, or with `replaces` ALTER MAPPING.
    Map {
        tokens: Vec<Ident>,
        dictionaries: Vec<ObjectName>,
        replaces: bool,
    },
    /// Without tokens, for all.
    Replace {
        tokens: Vec<Ident>,
        old: ObjectName,
        new: ObjectName,
    },
    Unmap {
        tokens: Vec<Ident>,
        if_exists: bool,
    },
}

/// `(name = value, …)`, with folded names.
pub type Options = Vec<(String, OptionValue)>;

#[derive(Clone, Debug, PartialEq)]
pub enum OptionValue {
    Absent,
    Type(DataType),
    Name(ObjectName),
    Text(String),
}

impl LesserStatement {
    /// Its command tag.
    pub fn tag(&self) -> String {
        let verb = match self.action {
            LesserAction::Comment(..) => return "COMMENT".into(),
            LesserAction::Alter { .. } => "ALTER",
            LesserAction::Drop { .. } => "DROP",
            _ => "CREATE",
        };
        format!("{verb} {}", self.kind.words())
    }
}

impl LesserKind {
    /// Whether its objects are in a schema.
    pub fn has_schema(self) -> bool {
        use LesserKind::*;
        matches!(self, Operator | Statistics | Configuration | Dictionary)
    }

    /// As statements have it.
    pub fn words(self) -> &'static str {
        match self {
            LesserKind::Operator => "OPERATOR",
            LesserKind::Cast => "CAST",
            LesserKind::Statistics => "STATISTICS",
            LesserKind::Configuration => "TEXT SEARCH CONFIGURATION",
            LesserKind::Dictionary => "TEXT SEARCH DICTIONARY",
            LesserKind::EventTrigger => "EVENT TRIGGER",
            LesserKind::Wrapper => "FOREIGN DATA WRAPPER",
            LesserKind::Server => "SERVER",
            LesserKind::UserMapping => "USER MAPPING",
        }
    }

    /// What messages call it.
    pub fn noun(self) -> &'static str {
        match self {
            LesserKind::Operator => "operator",
            LesserKind::Cast => "cast",
            LesserKind::Statistics => "statistics object",
            LesserKind::Configuration => "text search configuration",
            LesserKind::Dictionary => "text search dictionary",
            LesserKind::EventTrigger => "event trigger",
            LesserKind::Wrapper => "foreign-data wrapper",
            LesserKind::Server => "server",
            LesserKind::UserMapping => "user mapping",
        }
    }
}

/// `+(integer,NONE)` or `+`, as `regoperator` and `regoper` have it.
pub fn operator_name(text: &str) -> Result<LesserName> {
    let mut parser = Parser::new(text)?;
    let name = parser.qualified_operator()?;
    let name = match parser.at(Symbol::LeftParen) {
        true => parser.with_operands(name)?,
        false => LesserName::Plain(name),
    };
    parser.expect_end()?;
    Ok(name)
}

impl Parser<'_> {
    /// A statement about one of these kinds; `None`, with nothing taken, if another one comes.
    pub(crate) fn lesser_statement(&mut self) -> Result<Option<Statement>> {
        let first = self.peek();
        let Some(verb) = self.eat_any(&[K::Create, K::Alter, K::Drop, K::Comment]) else {
            return Ok(None);
        };
        let has_kind = verb != K::Comment || self.eat(K::On);
        let Some(kind) = has_kind.then(|| self.lesser_kind(verb)).flatten() else {
            self.back_to(first.start());
            return Ok(None);
        };
        let action = match (verb, kind) {
            (K::Create, LesserKind::Cast) => self.create_cast()?,
            (K::Create, LesserKind::Statistics) => self.create_statistics()?,
            (K::Create, LesserKind::EventTrigger) => self.create_event_trigger()?,
            (K::Create, LesserKind::Operator) => {
                LesserAction::Create(self.qualified_operator()?, self.lesser_options()?)
            }
            (K::Create, _) => LesserAction::Create(self.any_name()?, self.lesser_options()?),
            (K::Alter, _) => LesserAction::Alter {
                if_exists: kind == LesserKind::Statistics && self.if_exists(),
                name: self.lesser_name(kind)?,
                change: self.lesser_change(kind)?,
            },
            (K::Drop, _) => LesserAction::Drop {
                if_exists: self.if_exists(),
                names: self.list(|p| p.lesser_name(kind))?,
                cascade: self.drop_behavior() == Some(DropBehavior::Cascade),
            },
            _ => LesserAction::Comment(self.lesser_name(kind)?, self.comment_text()?),
        };
        let statement = Box::new(LesserStatement { kind, action });
        Ok(Some(define_extra(ExtraStatement::Lesser(statement))))
    }

    fn lesser_kind(&mut self, verb: K) -> Option<LesserKind> {
        let is_class = (self.is(1, K::Class) || self.is(1, K::Family)) && !self.is(2, Symbol::Dot);
        let is_search = self.at(K::Text) && self.is(1, K::Search);
        let kind = if self.at(K::Operator) && !is_class {
            LesserKind::Operator
        } else if self.at(K::Cast) && verb != K::Alter {
            LesserKind::Cast
        } else if self.at(K::Statistics) {
            LesserKind::Statistics
        } else if is_search && self.is(2, K::Configuration) {
            LesserKind::Configuration
        } else if is_search && self.is(2, K::Dictionary) {
            LesserKind::Dictionary
        } else if self.at(K::Server) && verb != K::Create {
            LesserKind::Server
        } else if self.at(K::Event) && self.is(1, K::Trigger) {
            LesserKind::EventTrigger
        } else {
            return None;
        };
        for _ in kind.words().split(' ') {
            self.next();
        }
        Some(kind)
    }

    fn lesser_name(&mut self, kind: LesserKind) -> Result<LesserName> {
        match kind {
            LesserKind::Operator => {
                let name = self.qualified_operator()?;
                self.with_operands(name)
            }
            LesserKind::Cast => {
                let (source, target) = self.cast_types()?;
                Ok(LesserName::Cast(source, target))
            }
            _ => self.any_name().map(LesserName::Plain),
        }
    }

    /// `schema.+`
    pub(super) fn qualified_operator(&mut self) -> Result<ObjectName> {
        let mut parts = Vec::new();
        while self.at_column_id() {
            parts.push(self.column_id()?);
            self.expect(Symbol::Dot)?;
        }
        let symbol = self.operator()?;
        let symbol = if symbol == "!=" { "<>" } else { &symbol };
        parts.push(Ident::new(symbol));
        Ok(parts.into())
    }

    fn with_operands(&mut self, name: ObjectName) -> Result<LesserName> {
        self.expect(Symbol::LeftParen)?;
        let left = (!self.eat(K::None)).then(|| self.data_type()).transpose()?;
        if self.at(Symbol::RightParen) {
            return Err(self
                .refuse(self.peek(), "missing argument")
                .hint("Use NONE to denote the missing argument of a unary operator."));
        }
        self.expect(Symbol::Comma)?;
        if self.at(K::None) {
            return Err(Error::syntax("postfix operators are not supported"));
        }
        let right = self.data_type()?;
        self.expect(Symbol::RightParen)?;
        Ok(LesserName::Operator(name, left, right))
    }

    pub(super) fn lesser_options(&mut self) -> Result<Options> {
        self.in_parens(|p| {
            let name = folded(&p.label()?);
            let value = match name.as_str() {
                _ if !p.eat(Symbol::Equal) || p.eat(K::None) => OptionValue::Absent,
                "leftarg" | "rightarg" | "subtype" if p.at_string() => {
                    OptionValue::Type(crate::data_type(&p.string()?)?)
                }
                "leftarg" | "rightarg" if p.at(K::Setof) => {
                    return Err(Error::new(
                        SqlState::INVALID_FUNCTION_DEFINITION,
                        "SETOF type not allowed for operator argument",
                    ));
                }
                "leftarg" | "rightarg" | "subtype" => OptionValue::Type(p.data_type()?),
                "commutator" | "negator" if p.at_string() => {
                    OptionValue::Name(vec![Ident::new(p.string()?)].into())
                }
                "commutator" | "negator" if p.eat(K::Operator) => {
                    let names = p.in_parens(Self::qualified_operator)?;
                    names
                        .into_iter()
                        .next()
                        .map_or(OptionValue::Absent, OptionValue::Name)
                }
                "commutator" | "negator" => OptionValue::Name(p.qualified_operator()?),
                "sort1" | "sort2" | "ltcmp" | "gtcmp" => OptionValue::Name(p.qualified_operator()?),
                _ => match p.label() {
                    Ok(first) => OptionValue::Name(p.rest_of_name(first)?),
                    Err(_) => OptionValue::Text(p.any_constant()?),
                },
            };
            match name.as_str() {
                _ if value == OptionValue::Absent => {}
                "restrict" | "join" | "subtype_diff" => {
                    p.leave_out(name.to_uppercase(), Unkept::Estimates)
                }
                _ => {}
            }
            Ok((name, value))
        })
    }

    /// `(source AS target)`
    fn cast_types(&mut self) -> Result<(DataType, DataType)> {
        self.expect(Symbol::LeftParen)?;
        let source = self.data_type()?;
        self.expect(K::As)?;
        let target = self.data_type()?;
        self.expect(Symbol::RightParen)?;
        Ok((source, target))
    }

    fn create_cast(&mut self) -> Result<LesserAction> {
        let (source, target) = self.cast_types()?;
        let method = if self.eat_all(&[K::Without, K::Function]) {
            CastMethod::Relabelling
        } else if self.eat_all(&[K::With, K::Inout]) {
            CastMethod::Text
        } else {
            self.expect_all(&[K::With, K::Function])?;
            CastMethod::Function(self.routine_name(Some(RoutineKind::Function))?)
        };
        let context = if self.eat_all(&[K::As, K::Implicit]) {
            CastContext::Implicit
        } else if self.eat_all(&[K::As, K::Assignment]) {
            CastContext::Assignment
        } else {
            CastContext::Explicit
        };
        Ok(LesserAction::CreateCast {
            source,
            target,
            method,
            context,
        })
    }

    fn create_statistics(&mut self) -> Result<LesserAction> {
        let if_not_exists = self.if_not_exists();
        let is_named = if_not_exists || self.at_column_id();
        let name = is_named.then(|| self.any_name()).transpose()?;
        let kinds = self.optional_columns()?;
        self.expect(K::On)?;
        let keys = self.expressions()?;
        self.expect(K::From)?;
        self.eat(K::Only);
        let table = self.any_name()?;
        if !self.at_end() && !self.at(Symbol::Semicolon) {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "only a single relation is allowed in CREATE STATISTICS",
            ));
        }
        Ok(LesserAction::CreateStatistics {
            name,
            if_not_exists,
            kinds,
            keys,
            table,
        })
    }

    fn lesser_change(&mut self, kind: LesserKind) -> Result<LesserChange> {
        Ok(match kind {
            LesserKind::Server => self.server_change()?,
            LesserKind::EventTrigger => self.event_trigger_change()?,
            LesserKind::Operator if self.at(K::Rename) => return Err(self.unexpected()),
            LesserKind::Operator if self.is(1, Symbol::LeftParen) && self.eat(K::Set) => {
                LesserChange::Options(self.lesser_options()?)
            }
            LesserKind::Dictionary if self.at(Symbol::LeftParen) => {
                LesserChange::Options(self.lesser_options()?)
            }
            LesserKind::Statistics if self.eat_all(&[K::Set, K::Statistics]) => {
                LesserChange::Target(match self.eat(K::Default) {
                    true => -1,
                    false => self
                        .any_constant()?
                        .parse()
                        .map_err(|_| self.unexpected())?,
                })
            }
            LesserKind::Configuration if self.is(1, K::Mapping) => self.mapping_change()?,
            _ => LesserChange::Place(self.change_of_any_type()?),
        })
    }

    fn mapping_change(&mut self) -> Result<LesserChange> {
        let verb = self.eat_any(&[K::Add, K::Alter, K::Drop]);
        let verb = verb.ok_or_else(|| self.unexpected())?;
        self.next();
        let if_exists = verb == K::Drop && self.if_exists();
        let mut tokens = Vec::new();
        if verb != K::Alter || !self.at(K::Replace) {
            self.expect(K::For)?;
            tokens = self.list(Self::column_id)?;
        }
        if verb == K::Drop {
            return Ok(LesserChange::Unmap { tokens, if_exists });
        }
        if verb == K::Alter && self.eat(K::Replace) {
            let old = self.any_name()?;
            self.expect(K::With)?;
            let new = self.any_name()?;
            return Ok(LesserChange::Replace { tokens, old, new });
        }
        self.expect(K::With)?;
        Ok(LesserChange::Map {
            tokens,
            dictionaries: self.list(Self::any_name)?,
            replaces: verb == K::Alter,
        })
    }
}
