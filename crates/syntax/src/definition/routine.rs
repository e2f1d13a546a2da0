//! Routines, that is functions, procedures and aggregates: their definitions, DO and CALL.

use super::unkept::Unkept;
use super::{ExtraStatement, define_extra};
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::names::{COLUMNS, FUNCTIONS, folded};
use crate::parser::Parser;
use crate::procedural::Declared;
use crate::{SetValue, Statement};
use sqlparser::ast::{DataType, DropBehavior, Expr, FunctionArguments, Ident, ObjectName};
use types::routine::{Mode, RoutineKind, Volatility};
use types::{Error, Result, SqlState};

#[derive(Clone, Debug, PartialEq)]
pub enum RoutineStatement {
    Create(CreateRoutine),
    Alter(RoutineName, Vec<RoutineOption>),
    Comment(RoutineName, Option<String>),
    Drop {
        names: Vec<RoutineName>,
        if_exists: bool,
        cascade: bool,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateRoutine {
    pub kind: RoutineKind,
    pub or_replace: bool,
    pub name: ObjectName,
    /// With the columns of RETURNS TABLE.
    pub parameters: Vec<Parameter>,
    pub returns: Option<Declared>,
    pub returns_set: bool,
    pub options: Vec<RoutineOption>,
}

/// A routine that exists.
#[derive(Clone, Debug, PartialEq)]
pub struct RoutineName {
    /// `None`: ROUTINE.
    pub kind: Option<RoutineKind>,
    pub name: ObjectName,
    /// `None`: the name has to be unique.
    pub parameters: Option<Vec<Parameter>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Parameter {
    pub mode: Mode,
    pub name: Option<Ident>,
    pub declared: Declared,
    pub default: Option<Expr>,
}

/// What CREATE and ALTER say of a routine.
#[derive(Clone, Debug, PartialEq)]
pub enum RoutineOption {
    Language(String),
    /// A source, or a library and a symbol in it.
    Body(String, Option<String>),
    /// `RETURN expression`, or the statements within `BEGIN ATOMIC … END`.
    StandardBody(String),
    Volatility(Volatility),
    Strict(bool),
    SecurityDefiner(bool),
    Leakproof(bool),
    /// The first letter of SAFE, RESTRICTED or UNSAFE.
    Parallel(char),
    Cost(f32),
    Rows(f32),
    /// `None`: FROM CURRENT.
    Set(String, Option<String>),
    /// `None`: ALL.
    Reset(Option<String>),
    Rename(Ident),
    Owner(Ident),
    Schema(Ident),
    /// SFUNC, STYPE, INITCOND and FINALFUNC of an aggregate.
    Transition(ObjectName),
    State(Declared),
    Initial(String),
    Final(ObjectName),
}

const KINDS: &[K] = &[K::Function, K::Procedure, K::Aggregate, K::Routine];

impl Parser<'_> {
    /// A statement about a routine, a trigger or a rule; `None`, with nothing taken, if another one comes.
    pub(crate) fn routine_statement(&mut self) -> Result<Option<Statement>> {
        let first = self.peek();
        let Some(verb) = self.eat_any(&[K::Create, K::Alter, K::Drop, K::Comment, K::Do, K::Call])
        else {
            return Ok(None);
        };
        let or_replace = verb == K::Create && self.eat_all(&[K::Or, K::Replace]);
        match verb {
            K::Do => return self.do_block().map(Some),
            K::Call => {
                let name = self.function_name_to_find()?;
                let arguments = FunctionArguments::List(self.arguments()?);
                return Ok(Some(Statement::Call(Box::new(crate::expression::call_of(
                    name, arguments,
                )))));
            }
            K::Comment => self.expect_all(&[K::On])?,
            _ => {}
        }
        if self.at(K::Trigger) || verb == K::Create && self.at(K::Constraint) {
            let statement = self.trigger_statement(verb, or_replace)?;
            return Ok(Some(define_extra(ExtraStatement::Trigger(Box::new(
                statement,
            )))));
        }
        if self.eat(K::Rule) {
            let statement = Box::new(self.rule_statement(verb, or_replace)?);
            return Ok(Some(define_extra(ExtraStatement::Rule(statement))));
        }
        let word = self.peek();
        let kind = match self.eat_any(KINDS) {
            Some(K::Function) => Some(RoutineKind::Function),
            Some(K::Procedure) => Some(RoutineKind::Procedure),
            Some(K::Aggregate) => Some(RoutineKind::Aggregate),
            Some(_) => None,
            None => {
                self.back_to(first.start());
                return Ok(None);
            }
        };
        let statement = match (verb, kind) {
            (K::Create, Some(kind)) => {
                RoutineStatement::Create(self.create_routine(kind, or_replace)?)
            }
            (K::Create, None) => return Err(self.error_at(word, "syntax error")),
            (K::Alter, _) => {
                RoutineStatement::Alter(self.routine_name(kind)?, self.routine_changes()?)
            }
            (K::Comment, _) => {
                RoutineStatement::Comment(self.routine_name(kind)?, self.comment_text()?)
            }
            _ => RoutineStatement::Drop {
                if_exists: self.if_exists(),
                names: self.list(|p| p.routine_name(kind))?,
                cascade: self.drop_behavior() == Some(DropBehavior::Cascade),
            },
        };
        Ok(Some(define_extra(ExtraStatement::Routine(Box::new(
            statement,
        )))))
    }

    fn do_block(&mut self) -> Result<Statement> {
        let (before, body, after) = (self.language()?, self.string()?, self.language()?);
        match before.or(after).as_deref() {
            None | Some("plpgsql") => Ok(Statement::Do(body)),
            Some(other) => Err(Error::unsupported(format!("DO in language \"{other}\""))),
        }
    }

    fn language(&mut self) -> Result<Option<String>> {
        self.eat(K::Language)
            .then(|| self.any_constant())
            .transpose()
    }

    /// A name, a string or a number, as text.
    pub(super) fn any_constant(&mut self) -> Result<String> {
        match self.peek().kind {
            _ if self.at_string() => self.string(),
            TokenKind::Integer | TokenKind::Decimal | TokenKind::Symbol(_) => self.number_text(),
            _ => Ok(folded(&self.label()?)),
        }
    }

    fn create_routine(&mut self, kind: RoutineKind, or_replace: bool) -> Result<CreateRoutine> {
        let name = self.function_name_to_find()?;
        // In the old form the one argument is among the options.
        let is_old_form = kind == RoutineKind::Aggregate && self.is(2, Symbol::Equal);
        let mut create = CreateRoutine {
            kind,
            or_replace,
            name,
            parameters: match is_old_form {
                true => Vec::new(),
                false => self.parameters_of(Some(kind))?,
            },
            returns: None,
            returns_set: false,
            options: Vec::new(),
        };
        if kind == RoutineKind::Aggregate {
            let options = self.in_parens(|p| {
                if !(is_old_form && p.eat_word("basetype")) {
                    return p.aggregate_option();
                }
                p.expect(Symbol::Equal)?;
                create.parameters.push(Parameter {
                    mode: Mode::In,
                    name: None,
                    declared: p.aggregate_type()?,
                    default: None,
                });
                Ok(None)
            })?;
            create.options = options.into_iter().flatten().collect();
            return Ok(create);
        }
        if kind == RoutineKind::Function && !self.is(1, K::Null) && self.eat(K::Returns) {
            create.returns_set = self.at(K::Table) || self.eat(K::Setof);
            match self.eat(K::Table) {
                true => create.parameters.extend(self.in_parens(|p| {
                    Ok(Parameter {
                        mode: Mode::Table,
                        name: Some(p.label()?),
                        declared: p.declared_type()?,
                        default: None,
                    })
                })?),
                false => create.returns = Some(self.declared_type()?),
            }
        }
        while !self.at_end() && !self.at(Symbol::Semicolon) {
            create
                .options
                .push(if let Some(language) = self.language()? {
                    RoutineOption::Language(language)
                } else if self.eat(K::As) {
                    let source = self.string()?;
                    let symbol = self.eat(Symbol::Comma).then(|| self.string());
                    RoutineOption::Body(source, symbol.transpose()?)
                } else if self.at_any(&[K::Return, K::Begin]) {
                    RoutineOption::StandardBody(self.standard_body()?)
                } else {
                    self.routine_option()?
                });
        }
        Ok(create)
    }

    fn standard_body(&mut self) -> Result<String> {
        let is_atomic = self.eat_all(&[K::Begin, K::Atomic]);
        let first = self.peek();
        if !is_atomic {
            self.expect(K::Return)?;
            self.expression()?;
            return Ok(self.text_from(first).to_string());
        }
        while !self.at(K::End) {
            if self.eat(K::Return) {
                self.expression()?;
            } else if !self.at(Symbol::Semicolon) {
                self.nested(Self::statement)?;
            }
            self.expect(Symbol::Semicolon)?;
        }
        let body = self.text_from(first).to_string();
        self.next();
        Ok(body)
    }

    /// `None`: it only tells of a faster way to the same result.
    fn aggregate_option(&mut self) -> Result<Option<RoutineOption>> {
        let name = folded(&self.label()?);
        let has_value = self.eat(Symbol::Equal);
        Ok(Some(match name.as_str() {
            "sfunc" => RoutineOption::Transition(self.aggregate_function()?),
            "finalfunc" => RoutineOption::Final(self.aggregate_function()?),
            "stype" => RoutineOption::State(self.aggregate_type()?),
            "initcond" => RoutineOption::Initial(self.any_constant()?),
            "parallel" => self.parallel()?,
            "combinefunc" | "sspace" | "finalfunc_modify" | "msfunc" | "minvfunc" | "mstype"
            | "msspace" | "mfinalfunc" | "mfinalfunc_modify" | "minitcond" | "sortop"
                if has_value =>
            {
                match name.as_str() {
                    "mstype" => drop(self.data_type()?),
                    "sortop" if self.eat(K::Operator) => {
                        drop(self.in_parens(Self::qualified_operator)?)
                    }
                    "sortop" => drop(self.qualified_operator()?),
                    _ => drop(self.expression()?),
                }
                self.leave_out(
                    format!("{} of an aggregate", name.to_uppercase()),
                    Unkept::Aggregation,
                );
                return Ok(None);
            }
            _ => {
                return Err(Error::unsupported(format!(
                    "{} of an aggregate",
                    name.to_uppercase()
                )));
            }
        }))
    }

    /// Old dumps have it as a string.
    fn aggregate_type(&mut self) -> Result<Declared> {
        let name = self
            .token_text(self.peek())
            .trim_matches(['\'', '"'])
            .to_ascii_lowercase();
        if matches!(name.as_str(), "any" | "internal") {
            return Err(Error::unsupported(format!(
                "the type \"{name}\" in an aggregate"
            )));
        }
        match self.at_string() {
            true => Parser::new(&self.string()?)?.declared_type(),
            false => self.declared_type(),
        }
    }

    /// Types behind the name mean nothing: the aggregate's own choose the function.
    fn aggregate_function(&mut self) -> Result<ObjectName> {
        if self.at_string() {
            return Ok(vec![sqlparser::ast::Ident::with_quote('"', self.string()?)].into());
        }
        let name = self.function_name_to_find()?;
        if self.at(Symbol::LeftParen) {
            self.parameters()?;
        }
        Ok(name)
    }

    fn parallel(&mut self) -> Result<RoutineOption> {
        match self.any_constant()?.as_str() {
            "safe" => Ok(RoutineOption::Parallel('s')),
            "restricted" => Ok(RoutineOption::Parallel('r')),
            "unsafe" => Ok(RoutineOption::Parallel('u')),
            _ => Err(Error::syntax(
                "parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE",
            )),
        }
    }

    fn routine_changes(&mut self) -> Result<Vec<RoutineOption>> {
        if self.eat_all(&[K::Rename, K::To]) {
            return Ok(vec![RoutineOption::Rename(self.label()?)]);
        }
        if self.eat_all(&[K::Owner, K::To]) {
            return Ok(vec![RoutineOption::Owner(self.role()?)]);
        }
        if self.eat_all(&[K::Set, K::Schema]) {
            return Ok(vec![RoutineOption::Schema(self.column_id()?)]);
        }
        let mut options = vec![self.routine_option()?];
        while !self.eat(K::Restrict) && !self.at_end() && !self.at(Symbol::Semicolon) {
            options.push(self.routine_option()?);
        }
        Ok(options)
    }

    fn routine_option(&mut self) -> Result<RoutineOption> {
        use RoutineOption as O;
        self.eat(K::External);
        let first = self.next();
        let TokenKind::Keyword(word) = first.kind else {
            return Err(self.error_at(first, "syntax error"));
        };
        Ok(match word {
            K::Immutable => O::Volatility(Volatility::Immutable),
            K::Stable => O::Volatility(Volatility::Stable),
            K::Volatile => O::Volatility(Volatility::Volatile),
            K::Strict => O::Strict(true),
            K::Returns if self.eat_all(&[K::Null, K::On, K::Null, K::Input]) => O::Strict(true),
            K::Called if self.eat_all(&[K::On, K::Null, K::Input]) => O::Strict(false),
            K::Security if self.eat(K::Definer) => O::SecurityDefiner(true),
            K::Security if self.eat(K::Invoker) => O::SecurityDefiner(false),
            K::Leakproof => O::Leakproof(true),
            K::Not if self.eat(K::Leakproof) => O::Leakproof(false),
            K::Parallel => self.parallel()?,
            K::Cost => O::Cost(self.estimate("COST")?),
            K::Rows => O::Rows(self.estimate("ROWS")?),
            K::Reset if self.eat(K::All) => O::Reset(None),
            K::Reset => O::Reset(Some(self.setting_name()?.to_lowercase())),
            K::Set => {
                let name = match self.setting_of_own_words() {
                    Some(name) => name.to_string(),
                    None => self.setting_name()?.to_lowercase(),
                };
                if self.eat_all(&[K::From, K::Current]) {
                    return Ok(O::Set(name, None));
                }
                if !self.eat(K::To) {
                    self.eat(Symbol::Equal);
                }
                match self.set_value(&name)? {
                    SetValue::Default => O::Reset(Some(name)),
                    SetValue::Text(value) => O::Set(name, Some(value)),
                }
            }
            K::Window | K::Support | K::Transform | K::Depends | K::No => {
                return Err(Error::unsupported(format!(
                    "{} of a function",
                    self.token_text(first).to_uppercase()
                )));
            }
            _ => return Err(self.error_at(first, "syntax error")),
        })
    }

    fn estimate(&mut self, name: &str) -> Result<f32> {
        let number = self
            .number_text()?
            .parse()
            .ok()
            .filter(|it: &f32| *it > 0.0 && it.is_finite());
        number.ok_or_else(|| {
            Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("{name} must be positive"),
            )
        })
    }

    /// `name` or `name(parameters)`.
    pub(crate) fn routine_name(&mut self, kind: Option<RoutineKind>) -> Result<RoutineName> {
        let name = self.function_name_to_find()?;
        let parameters = self
            .at(Symbol::LeftParen)
            .then(|| self.parameters_of(kind))
            .transpose()?;
        Ok(RoutineName {
            kind,
            name,
            parameters,
        })
    }

    /// A function's name, maybe with its schema.
    pub(super) fn function_name_to_find(&mut self) -> Result<ObjectName> {
        if !self.is_name(0, FUNCTIONS) && !self.is_name(0, COLUMNS) {
            return Err(self.unexpected());
        }
        let first = self.label()?;
        self.rest_of_name(first)
    }

    /// An aggregate without any has `(*)`.
    fn parameters_of(&mut self, kind: Option<RoutineKind>) -> Result<Vec<Parameter>> {
        if kind != Some(RoutineKind::Aggregate) || !self.is(1, Symbol::Star) {
            return self.parameters();
        }
        self.in_parens(|p| p.expect(Symbol::Star))
            .map(|_| Vec::new())
    }

    /// `(IN a int, b text DEFAULT 'x', VARIADIC c int[])`
    pub(super) fn parameters(&mut self) -> Result<Vec<Parameter>> {
        if self.at(Symbol::LeftParen) && self.is(1, Symbol::RightParen) {
            self.next();
            self.next();
            return Ok(Vec::new());
        }
        self.in_parens(|p| {
            if p.at(K::Order) {
                return Err(Error::unsupported("an ordered-set aggregate"));
            }
            let mode = p.parameter_mode();
            let name = p.at_parameter_name().then(|| p.label()).transpose()?;
            let mode = mode.or_else(|| p.parameter_mode()).unwrap_or(Mode::In);
            let declared = p.declared_type()?;
            if p.at(K::Order) {
                return Err(Error::unsupported("an ordered-set aggregate"));
            }
            let default = (p.eat(K::Default) || p.eat(Symbol::Equal))
                .then(|| p.expression())
                .transpose()?;
            Ok(Parameter {
                mode,
                name,
                declared,
                default,
            })
        })
    }

    /// A type, `table.column%TYPE` or `table%ROWTYPE`.
    pub(crate) fn declared_type(&mut self) -> Result<Declared> {
        let end = (1..).step_by(2).find(|ahead| !self.is(*ahead, Symbol::Dot));
        if end.is_none_or(|end| !self.is(end, Symbol::Percent)) {
            return self.data_type().map(Declared::Named);
        }
        let first = self.label()?;
        let name = self.rest_of_name(first)?;
        self.next();
        if self.eat_word("rowtype") {
            return Ok(Declared::Named(DataType::Custom(name, Vec::new())));
        }
        self.expect(K::Type)?;
        Ok(Declared::Column(
            name.0
                .iter()
                .filter_map(|part| part.as_ident())
                .map(folded)
                .collect(),
        ))
    }

    fn parameter_mode(&mut self) -> Option<Mode> {
        Some(
            match self.eat_any(&[K::In, K::Out, K::Inout, K::Variadic])? {
                K::In if self.eat(K::Out) => Mode::InOut,
                K::In => Mode::In,
                K::Out => Mode::Out,
                K::Inout => Mode::InOut,
                _ => Mode::Variadic,
            },
        )
    }

    /// A name is followed by its type, a type by none.
    fn at_parameter_name(&self) -> bool {
        if !self.is_name(0, FUNCTIONS) {
            return false;
        }
        match self.peek_at(1).kind {
            TokenKind::Name | TokenKind::QuotedName => true,
            TokenKind::Keyword(
                K::Precision | K::Varying | K::With | K::Without | K::Default | K::Array | K::Order,
            ) => false,
            TokenKind::Keyword(_) => true,
            _ => false,
        }
    }
}
