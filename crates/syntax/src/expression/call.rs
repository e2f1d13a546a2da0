//! Calls of functions, with what aggregates and windows have.

use super::special::known_function;
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::parser::Parser;
use sqlparser::ast::{
    Array, DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgOperator,
    FunctionArgumentClause, FunctionArgumentList, FunctionArguments, Ident, ObjectName, Query,
};
use types::Result;

impl Parser<'_> {
    /// From the parenthesis after a function's name.
    pub(super) fn call(&mut self, name: ObjectName) -> Result<Expr> {
        let args = self.arguments()?;
        let function = call_of(name, FunctionArguments::List(args));
        if self.at_any(&[K::Within, K::Filter, K::Over]) {
            return self.behind_call(function);
        }
        Ok(known_function(function))
    }

    /// The call of a function that was read in a form of its own.
    pub(crate) fn behind_call(&mut self, mut function: Function) -> Result<Expr> {
        if self.eat_all(&[K::Within, K::Group]) {
            self.expect(Symbol::LeftParen)?;
            function.within_group = self.order_by()?;
            self.expect(Symbol::RightParen)?;
        }
        if self.eat(K::Filter) {
            self.expect(Symbol::LeftParen)?;
            self.expect(K::Where)?;
            function.filter = Some(Box::new(self.expression()?));
            self.expect(Symbol::RightParen)?;
        }
        if self.eat(K::Over) {
            function.over = Some(self.window()?);
        }
        Ok(Expr::Function(function))
    }

    /// `(a, b => 1)`, `(*)`, `(DISTINCT a ORDER BY b)`
    pub fn arguments(&mut self) -> Result<FunctionArgumentList> {
        self.expect(Symbol::LeftParen)?;
        let mut list = FunctionArgumentList {
            duplicate_treatment: None,
            args: Vec::new(),
            clauses: Vec::new(),
        };
        if self.eat(Symbol::RightParen) {
            return Ok(list);
        }
        if self.eat(Symbol::Star) {
            self.expect(Symbol::RightParen)?;
            list.args = vec![FunctionArg::Unnamed(FunctionArgExpr::Wildcard)];
            return Ok(list);
        }
        list.duplicate_treatment = match self.eat_any(&[K::All, K::Distinct]) {
            Some(K::All) => Some(DuplicateTreatment::All),
            Some(_) => Some(DuplicateTreatment::Distinct),
            None => None,
        };
        loop {
            if self.eat(K::Variadic) {
                list.args.extend(self.variadic()?);
                break;
            }
            list.args.push(self.argument()?);
            if !self.eat(Symbol::Comma) {
                break;
            }
        }
        if self.at(K::Order) {
            let order = self.order_by()?;
            list.clauses.push(FunctionArgumentClause::OrderBy(order));
        }
        self.expect(Symbol::RightParen)?;
        Ok(list)
    }

    fn argument(&mut self) -> Result<FunctionArg> {
        if !self.at_named_argument() {
            return Ok(FunctionArg::Unnamed(FunctionArgExpr::Expr(
                self.expression()?,
            )));
        }
        let name = self.label()?;
        let operator = match self.eat(Symbol::Arrow) {
            true => FunctionArgOperator::RightArrow,
            false => {
                self.next();
                FunctionArgOperator::Assignment
            }
        };
        Ok(FunctionArg::Named {
            name,
            arg: self.expression()?.into(),
            operator,
        })
    }

    /// `VARIADIC ARRAY[b, c]` is `b, c`, unless the array gives a parameter its type.
    fn variadic(&mut self) -> Result<Vec<FunctionArg>> {
        if self.at_named_argument() {
            let refusal = types::Error::unsupported("VARIADIC before a named argument");
            return Err(refusal.hint("Pass the arguments by position."));
        }
        // As the tree is printed.
        self.eat(Symbol::Arrow);
        let is_parameter = |item: &Expr| matches!(item, Expr::Value(it) if matches!(it.value, sqlparser::ast::Value::Placeholder(_)));
        match self.expression()? {
            Expr::Array(Array { elem, named: true })
                if !elem.is_empty() && !elem.iter().any(is_parameter) =>
            {
                Ok(elem
                    .into_iter()
                    .map(|item| FunctionArg::Unnamed(item.into()))
                    .collect())
            }
            array => Ok(vec![FunctionArg::Named {
                name: Ident::new("VARIADIC"),
                arg: FunctionArgExpr::Expr(array),
                operator: FunctionArgOperator::RightArrow,
            }]),
        }
    }
}

/// Whether an argument with this name is `VARIADIC array`. No parameter has a reserved word without quotes for its name.
pub fn is_variadic(name: &Ident) -> bool {
    name.quote_style.is_none() && name.value == "VARIADIC"
}

pub(crate) fn call_of(name: ObjectName, args: FunctionArguments) -> Function {
    Function {
        name,
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args,
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    }
}

fn named(name: &str) -> ObjectName {
    // A name that no user writes can only stand in quotes.
    let ident = match name.starts_with('\u{1}') {
        true => Ident::with_quote('"', name),
        false => Ident::new(name),
    };
    vec![ident].into()
}

/// The call of a function of this name.
pub fn function_of(name: &str, arguments: Vec<Expr>) -> Expr {
    let args = arguments.into_iter();
    let list = FunctionArgumentList {
        duplicate_treatment: None,
        args: args
            .map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)))
            .collect(),
        clauses: Vec::new(),
    };
    Expr::Function(call_of(named(name), FunctionArguments::List(list)))
}

pub(super) fn function_over_query(name: &str, query: Box<Query>) -> Expr {
    Expr::Function(call_of(named(name), FunctionArguments::Subquery(query)))
}
