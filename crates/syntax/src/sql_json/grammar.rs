//! Reading the forms that are expressions.

use super::{Clause, Kind};
use crate::expression::call_of;
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::parser::Parser;
use sqlparser::ast::{
    CastKind, Expr, Function, FunctionArg, FunctionArgOperator, FunctionArgumentClause,
    FunctionArgumentList, FunctionArguments, Ident, OrderByExpr, Value,
};
use types::{Error, Result, SqlState};

/// The clauses that were read so far.
#[derive(Default)]
pub(super) struct Clauses {
    pub list: Vec<FunctionArg>,
    order_by: Vec<OrderByExpr>,
}

impl Clauses {
    pub fn with(&mut self, clause: Clause, operand: Expr) {
        self.list.push(FunctionArg::Named {
            name: Ident::with_quote('"', clause.text()),
            arg: operand.into(),
            operator: FunctionArgOperator::RightArrow,
        });
    }

    pub fn add(&mut self, clause: Clause) {
        self.with(clause, Expr::value(Value::Null));
    }

    pub fn with_name(&mut self, clause: Clause, name: String) {
        self.with(clause, Expr::value(crate::string_constant(name)));
    }

    fn into_call(self, kind: Kind) -> Function {
        let order_by = Some(self.order_by).filter(|keys| !keys.is_empty());
        let list = FunctionArgumentList {
            duplicate_treatment: None,
            args: self.list,
            clauses: Vec::from_iter(order_by.map(FunctionArgumentClause::OrderBy)),
        };
        call_of(kind.name(), FunctionArguments::List(list))
    }
}

impl Parser<'_> {
    /// The form whose name and parenthesis come next.
    pub(crate) fn at_json_form(&self) -> Option<Kind> {
        let token = self.peek();
        let is_call = matches!(token.kind, TokenKind::Name | TokenKind::Keyword(_))
            && self.is(1, Symbol::LeftParen);
        is_call
            .then(|| Kind::written(self.token_text(token)))?
            .filter(|kind| *kind != Kind::Is)
    }

    pub(crate) fn json_form(&mut self, kind: Kind) -> Result<Expr> {
        let name = self.next();
        if kind == Kind::Table {
            return Err(self.unexpected());
        }
        self.expect(Symbol::LeftParen)?;
        let mut clauses = Clauses::default();
        let c = &mut clauses;
        match kind {
            Kind::Object | Kind::ObjectAgg => {
                if !self.at_empty_constructor(kind) {
                    let first = self.expression()?;
                    if kind == Kind::Object
                        && (self.at(Symbol::Comma) || self.at(Symbol::RightParen))
                    {
                        // The function of arrays of texts.
                        let mut arguments = vec![first];
                        while self.eat(Symbol::Comma) {
                            arguments.push(self.expression()?);
                        }
                        self.expect(Symbol::RightParen)?;
                        return Ok(crate::expression::function_of(
                            self.token_text(name),
                            arguments,
                        ));
                    }
                    self.json_members(first, kind, c)?;
                }
                self.json_returning(c)?;
            }
            Kind::Array | Kind::ArrayAgg => {
                if !self.at_empty_constructor(kind) {
                    self.json_elements(kind, c)?;
                }
                self.json_returning(c)?;
            }
            Kind::Scalar => c.with(Clause::Value, self.expression()?),
            Kind::Json => {
                self.json_operand(Clause::Value, c)?;
                self.json_uniqueness(c);
            }
            Kind::Serialize => {
                self.json_operand(Clause::Value, c)?;
                self.json_returning(c)?;
            }
            _ => self.json_query(kind, c)?,
        }
        self.expect(Symbol::RightParen)?;
        match kind {
            Kind::ArrayAgg | Kind::ObjectAgg => self.behind_call(clauses.into_call(kind)),
            _ => Ok(Expr::Function(clauses.into_call(kind))),
        }
    }

    /// From JSON on, after IS and NOT.
    pub(crate) fn json_test(&mut self, operand: Expr, negated: bool) -> Result<Expr> {
        self.expect(K::Json)?;
        let mut c = Clauses::default();
        c.with(Clause::Value, operand);
        c.add(if negated { Clause::IsNot } else { Clause::Is });
        match self.eat_any(&[K::Value, K::Scalar, K::Array, K::Object]) {
            Some(K::Scalar) => c.add(Clause::Scalar),
            Some(K::Array) => c.add(Clause::Array),
            Some(K::Object) => c.add(Clause::Object),
            _ => {}
        }
        self.json_uniqueness(&mut c);
        Ok(Expr::Function(c.into_call(Kind::Is)))
    }

    fn at_empty_constructor(&self, kind: Kind) -> bool {
        matches!(kind, Kind::Object | Kind::Array)
            && (self.at(Symbol::RightParen) || self.at(K::Returning))
    }

    fn json_members(&mut self, mut key: Expr, kind: Kind, c: &mut Clauses) -> Result<()> {
        loop {
            c.with(Clause::Value, key);
            if !self.eat(Symbol::Colon) {
                self.expect(K::Value)?;
            }
            self.json_operand(Clause::Member, c)?;
            if kind == Kind::ObjectAgg || !self.eat(Symbol::Comma) {
                break;
            }
            c.add(Clause::Comma);
            key = self.expression()?;
        }
        self.json_on_null(c)?;
        self.json_uniqueness(c);
        Ok(())
    }

    fn json_elements(&mut self, kind: Kind, c: &mut Clauses) -> Result<()> {
        if kind == Kind::Array && self.at_query() {
            c.with(Clause::Query, Expr::Subquery(self.query()?));
            return self.json_format(c);
        }
        self.json_operand(Clause::Value, c)?;
        while kind == Kind::Array && self.eat(Symbol::Comma) {
            c.add(Clause::Comma);
            self.json_operand(Clause::Value, c)?;
        }
        if kind == Kind::ArrayAgg && self.at(K::Order) {
            c.order_by = self.order_by()?;
        }
        self.json_on_null(c)
    }

    /// The arguments of JSON_EXISTS, JSON_VALUE and JSON_QUERY.
    fn json_query(&mut self, kind: Kind, c: &mut Clauses) -> Result<()> {
        self.json_document_and_path(c)?;
        self.json_passing(c)?;
        if kind != Kind::Exists && self.eat(K::Returning) {
            self.json_type(Clause::Returning, c)?;
            if kind == Kind::Value && self.at(K::Format) {
                return Err(self.refuse(
                    self.peek(),
                    "cannot specify FORMAT JSON in RETURNING clause of JSON_VALUE()",
                ));
            }
            self.json_format(&mut Clauses::default())?;
        }
        if kind == Kind::Query {
            self.json_wrapper_and_quotes(c)?;
        }
        self.json_behaviors(kind != Kind::Exists, c)
    }

    pub(super) fn json_document_and_path(&mut self, c: &mut Clauses) -> Result<()> {
        self.json_operand(Clause::Value, c)?;
        self.expect(Symbol::Comma)?;
        c.add(Clause::Comma);
        c.with(Clause::Value, self.expression()?);
        Ok(())
    }

    pub(super) fn json_passing(&mut self, c: &mut Clauses) -> Result<()> {
        let mut next = self.eat(K::Passing).then_some(Clause::Passing);
        while let Some(clause) = next {
            c.add(clause);
            self.json_operand(Clause::Value, c)?;
            self.expect(K::As)?;
            c.with_name(Clause::As, crate::folded(&self.label()?));
            next = self.eat(Symbol::Comma).then_some(Clause::Comma);
        }
        Ok(())
    }

    fn json_operand(&mut self, clause: Clause, c: &mut Clauses) -> Result<()> {
        c.with(clause, self.expression()?);
        self.json_format(c)
    }

    pub(super) fn json_format(&mut self, c: &mut Clauses) -> Result<()> {
        if !self.eat_all(&[K::Format, K::Json]) {
            return Ok(());
        }
        c.add(Clause::Format);
        if !self.eat(K::Encoding) {
            return Ok(());
        }
        match crate::folded(&self.column_id()?)
            .to_ascii_lowercase()
            .as_str()
        {
            "utf8" => Ok(()),
            "utf16" | "utf32" => Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "unsupported JSON encoding",
            )
            .hint("Only UTF8 JSON encoding is supported.")),
            other => Err(Error::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("unrecognized JSON encoding: {other}"),
            )),
        }
    }

    fn json_on_null(&mut self, c: &mut Clauses) -> Result<()> {
        match self.eat_any(&[K::Null, K::Absent]) {
            Some(K::Null) => c.add(Clause::NullOnNull),
            Some(_) => c.add(Clause::AbsentOnNull),
            None => return Ok(()),
        }
        self.expect_all(&[K::On, K::Null])
    }

    fn json_uniqueness(&mut self, c: &mut Clauses) {
        if self.eat_all(&[K::With, K::Unique]) {
            c.add(Clause::Unique);
        } else if !self.eat_all(&[K::Without, K::Unique]) {
            return;
        }
        self.eat(K::Keys);
    }

    /// A result has no other format than JSON, so that is not kept.
    fn json_returning(&mut self, c: &mut Clauses) -> Result<()> {
        if self.eat(K::Returning) {
            self.json_type(Clause::Returning, c)?;
            self.json_format(&mut Clauses::default())?;
        }
        Ok(())
    }

    pub(super) fn json_type(&mut self, clause: Clause, c: &mut Clauses) -> Result<()> {
        let typed = Expr::Cast {
            kind: CastKind::Cast,
            expr: Box::new(Expr::value(Value::Null)),
            data_type: self.data_type()?,
            array: false,
            format: None,
        };
        c.with(clause, typed);
        Ok(())
    }

    pub(super) fn json_wrapper_and_quotes(&mut self, c: &mut Clauses) -> Result<()> {
        let wrapper = match self.eat_any(&[K::With, K::Without]) {
            Some(K::With) if self.eat_word("conditional") => Some(Clause::ConditionalWrapper),
            Some(K::With) => {
                self.eat_word("unconditional");
                Some(Clause::Wrapper)
            }
            other => other.map(|_| Clause::WithoutWrapper),
        };
        if let Some(wrapper) = wrapper {
            self.eat(K::Array);
            self.expect(K::Wrapper)?;
            c.add(wrapper);
        }
        if self.eat_word("keep") {
            c.add(Clause::KeepQuotes);
        } else if !self.at_word("omit") {
            return Ok(());
        } else if wrapper.is_some_and(|own| own != Clause::WithoutWrapper) {
            let message =
                "SQL/JSON QUOTES behavior must not be specified when WITH WRAPPER is used";
            return Err(self.refuse(self.peek(), message));
        } else {
            self.next();
            c.add(Clause::OmitQuotes);
        }
        self.expect_word("quotes")?;
        if self.eat_all(&[K::On, K::Scalar]) {
            self.expect_word("string")?;
        }
        Ok(())
    }

    pub(super) fn expect_word(&mut self, word: &str) -> Result<()> {
        self.eat_word(word)
            .then_some(())
            .ok_or_else(|| self.unexpected())
    }

    /// `… ON EMPTY` and `… ON ERROR`. Which are allowed depends on types, and is not checked here.
    pub(super) fn json_behaviors(
        &mut self,
        mut may_be_on_empty: bool,
        c: &mut Clauses,
    ) -> Result<()> {
        loop {
            if self.eat(K::Default) {
                c.with(Clause::Default, self.expression()?);
            } else if self.eat_word("empty") {
                c.add(match self.eat_any(&[K::Array, K::Object]) {
                    Some(K::Object) => Clause::EmptyObject,
                    _ => Clause::EmptyArray,
                });
            } else {
                let words = [
                    Clause::Error,
                    Clause::Null,
                    Clause::True,
                    Clause::False,
                    Clause::Unknown,
                ];
                match words.into_iter().find(|word| self.eat_word(word.text())) {
                    Some(word) => c.add(word),
                    None => return Ok(()),
                }
            }
            self.expect(K::On)?;
            if !(std::mem::take(&mut may_be_on_empty) && self.eat_word("empty")) {
                c.add(Clause::OnError);
                return self.expect_word("error");
            }
            c.add(Clause::OnEmpty);
        }
    }
}
