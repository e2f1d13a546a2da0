//! Expressions (manual, chapter 4.2).
//!
//! Operators are taken in a loop, each with how tightly it binds (section 4.1.6): what follows an operator is read as far as
//! it binds tighter. Chains of AND and of OR may have any length; others are bounded ([`Parser::rise`]).

mod call;
mod logical;
mod operators;
mod primary;
mod special;
mod window;
mod words;

pub(crate) use call::call_of;
pub use call::function_of;
pub use call::is_variadic;
pub use window::FrameExclusion;
pub(crate) use window::closing_parenthesis;
pub use words::{prefixed, words, words_of};

use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::parser::Parser;
use operators::{Bind, binary};
pub(crate) use primary::number;
use sqlparser::ast::{BinaryOperator, Expr, NormalizationForm, UnaryOperator};
use types::Result;

/// What stands around the lower bound of BETWEEN SYMMETRIC: a function of this name.
pub const SYMMETRIC: &str = "\u{1}symmetric";

/// The text of a definition's query for people and dumps.
pub fn readable(text: &str) -> String {
    let text = crate::sql_json::in_own_words(text)
        .as_deref()
        .unwrap_or(text)
        .replace(&format!("\"{SYMMETRIC}\"("), "SYMMETRIC (")
        .replace(crate::query::BEFORE_TRAVERSAL, "")
        .replace(&format!("\"{}\".", crate::query::ONLY), "ONLY ")
        .replace("VARIADIC => ", "VARIADIC ");
    let text = crate::query::grouping_in_own_words(crate::changes_in_own_words(&text));
    FrameExclusion::in_own_words(crate::query::aliases_in_own_words(text))
}

/// Which expressions are read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Full,
    /// Without AND, NOT, LIKE, IN, BETWEEN and most of IS: the grammar's `b_expr`, for places where those words mean
    /// something else.
    Restricted,
}

impl Parser<'_> {
    pub fn expression(&mut self) -> Result<Expr> {
        self.expression_above(Bind::Or, Form::Full)
    }

    /// An expression in a place where AND and others belong to what is around it.
    pub fn restricted_expression(&mut self) -> Result<Expr> {
        self.expression_above(Bind::Or, Form::Restricted)
    }

    pub fn expressions(&mut self) -> Result<Vec<Expr>> {
        self.list(Self::expression)
    }

    fn boxed_above(&mut self, least: Bind, form: Form) -> Result<Box<Expr>> {
        self.expression_above(least, form).map(Box::new)
    }

    /// An operand and all operators after it that bind at least so tightly.
    fn expression_above(&mut self, least: Bind, form: Form) -> Result<Expr> {
        self.nested(|p| {
            let mut left = p.operand(form)?;
            // An operator that does not associate, if its right operand ended the expression so far.
            let mut alone = None;
            while let Some(bind) = p.next_binds(form) {
                if bind < least {
                    break;
                }
                if alone == Some(bind) {
                    return Err(p.unexpected());
                }
                let (whole, open) = match bind {
                    Bind::Or => (p.logical_chain(left, K::Or)?, true),
                    Bind::And => (p.logical_chain(left, K::And)?, true),
                    _ => {
                        let read = p.infix(left, bind, form)?;
                        p.rise(1)?;
                        read
                    }
                };
                left = whole;
                alone = (open && bind.is_alone()).then_some(bind);
            }
            Ok(left)
        })
    }

    /// An operand, with what stands before it.
    fn operand(&mut self, form: Form) -> Result<Expr> {
        self.count_operand()?;
        let token = self.peek();
        let (op, bind) = match token.kind {
            TokenKind::Symbol(Symbol::Minus) => (UnaryOperator::Minus, Bind::Sign),
            TokenKind::Symbol(Symbol::Plus) => (UnaryOperator::Plus, Bind::Sign),
            TokenKind::Symbol(Symbol::Operator) => {
                let symbol = self.token_text(token);
                let Some(op) = operators::prefix(symbol) else {
                    self.next();
                    return self.behind_other(BinaryOperator::Custom(symbol.into()), form);
                };
                (op, Bind::Other.above())
            }
            TokenKind::Keyword(K::Operator) if self.is(1, Symbol::LeftParen) => {
                self.next();
                let names = self.operator_name()?;
                let known = match names.as_slice() {
                    [schema, _] if schema != "pg_catalog" => None,
                    [.., name] if name == "-" => Some(UnaryOperator::Minus),
                    [.., name] if name == "+" => Some(UnaryOperator::Plus),
                    _ => names.last().and_then(|name| operators::prefix(name)),
                };
                return match known {
                    Some(op) => self.behind(op, Bind::Other.above(), form),
                    None => self.behind_other(BinaryOperator::PGCustomBinaryOperator(names), form),
                };
            }
            TokenKind::Keyword(K::Not) if form == Form::Full => {
                self.next();
                if self.at(K::Exists) && self.is(1, Symbol::LeftParen) {
                    return self.not_exists(form);
                }
                return Ok(Expr::UnaryOp {
                    op: UnaryOperator::Not,
                    expr: self.boxed_above(Bind::Not, form)?,
                });
            }
            _ => return self.simple_expression(),
        };
        self.next();
        self.behind(op, bind, form)
    }

    /// `NOT EXISTS (…)`, which the tree has as one, unless more belongs to the operand.
    fn not_exists(&mut self, form: Form) -> Result<Expr> {
        let operand = self.expression_above(Bind::Not, form)?;
        Ok(match operand {
            Expr::Exists {
                subquery,
                negated: false,
            } => Expr::Exists {
                subquery,
                negated: true,
            },
            other => Expr::UnaryOp {
                op: UnaryOperator::Not,
                expr: Box::new(other),
            },
        })
    }

    fn behind(&mut self, op: UnaryOperator, bind: Bind, form: Form) -> Result<Expr> {
        let operand = self.expression_above(bind, form)?;
        // Definitions are kept as text, in which `--a` is a comment and `@-a` has one operator.
        // There `OPERATOR(-) a + b` is written with a sign, which binds more tightly.
        let is_sign = matches!(op, UnaryOperator::Minus | UnaryOperator::Plus);
        let is_looser = is_sign && matches!(operand, Expr::BinaryOp { .. });
        let expr = match is_looser || operators::begins_with_operator(&operand) {
            true => Expr::Nested(Box::new(operand)),
            false => operand,
        };
        Ok(Expr::UnaryOp {
            op,
            expr: Box::new(expr),
        })
    }

    /// The same for an operator that the tree has only between two operands.
    fn behind_other(&mut self, op: BinaryOperator, form: Form) -> Result<Expr> {
        Ok(prefixed(
            op,
            self.expression_above(Bind::Other.above(), form)?,
        ))
    }

    /// How tightly what comes next binds, if it is an operator.
    fn next_binds(&self, form: Form) -> Option<Bind> {
        let keyword = match self.peek().kind {
            TokenKind::Symbol(symbol) => return Bind::of(symbol),
            TokenKind::Keyword(keyword) => keyword,
            _ => return None,
        };
        match keyword {
            K::Operator if self.is(1, Symbol::LeftParen) => return Some(Bind::Other),
            K::Is if form == Form::Restricted => {
                let next = 1 + usize::from(self.is(1, K::Not));
                return (self.is(next, K::Distinct) || self.is(next, K::Document))
                    .then_some(Bind::Is);
            }
            _ if form == Form::Restricted => return None,
            _ => {}
        }
        Some(match keyword {
            K::Or => Bind::Or,
            K::And => Bind::And,
            K::Is | K::Isnull | K::Notnull => Bind::Is,
            K::Between | K::In | K::Like | K::Ilike => Bind::Like,
            K::Similar if self.is(1, K::To) => Bind::Like,
            K::Not => match self.peek_at(1).kind {
                TokenKind::Keyword(K::Between | K::In | K::Like | K::Ilike | K::Similar) => {
                    Bind::Like
                }
                _ => return None,
            },
            K::At if self.is(1, K::Time) || self.is(1, K::Local) => Bind::At,
            K::Collate => Bind::Collate,
            _ => return None,
        })
    }

    /// The operator that comes next with its right side, and whether that side is an operand that might go on.
    fn infix(&mut self, left: Expr, bind: Bind, form: Form) -> Result<(Expr, bool)> {
        let left = Box::new(left);
        let token = self.next();
        let keyword = match token.kind {
            TokenKind::Symbol(Symbol::DoubleColon) => {
                return Ok((operators::cast(left, self.data_type()?), false));
            }
            TokenKind::Symbol(symbol) => {
                let op = binary(symbol, self.token_text(token));
                return self.operation(left, op, bind, form);
            }
            TokenKind::Keyword(keyword) => keyword,
            _ => return Err(self.error_at(token, "syntax error")),
        };
        let whole = match keyword {
            K::Isnull => return Ok((Expr::IsNull(left), false)),
            K::Notnull => return Ok((Expr::IsNotNull(left), false)),
            K::Is => return self.is_test(left, form),
            K::Collate => Expr::Collate {
                expr: left,
                collation: self.any_name()?,
            },
            K::At if self.eat(K::Local) => function_of("timezone", vec![*left]),
            K::At => {
                self.expect_all(&[K::Time, K::Zone])?;
                Expr::AtTimeZone {
                    timestamp: left,
                    time_zone: self.boxed_above(bind.above(), form)?,
                }
            }
            K::Operator => {
                let op = BinaryOperator::PGCustomBinaryOperator(self.operator_name()?);
                return self.operation(left, op, bind, form);
            }
            K::Not => {
                let keyword = self.next().kind;
                return self.comparison(left, keyword, true, form);
            }
            other => return self.comparison(left, TokenKind::Keyword(other), false, form),
        };
        Ok((whole, true))
    }

    /// What follows an operator of symbols: an operand, or ANY and ALL of many.
    fn operation(
        &mut self,
        left: Box<Expr>,
        op: BinaryOperator,
        bind: Bind,
        form: Form,
    ) -> Result<(Expr, bool)> {
        if form == Form::Full
            && self.at_any(&[K::Any, K::Some, K::All])
            && self.is(1, Symbol::LeftParen)
        {
            return Ok((self.over_many(left, op)?, false));
        }
        let right = self.boxed_above(bind.above(), form)?;
        Ok((Expr::BinaryOp { left, op, right }, true))
    }

    /// `ANY (…)` and `ALL (…)` of a query's rows or an array.
    fn over_many(&mut self, left: Box<Expr>, compare_op: BinaryOperator) -> Result<Expr> {
        let quantifier = self.next();
        let right = match self.parenthesised()? {
            Expr::Nested(inner) => inner,
            Expr::Tuple(_) => return Err(self.unexpected()),
            other => Box::new(other),
        };
        let is_some = quantifier.kind == TokenKind::Keyword(K::Some);
        Ok(match quantifier.kind {
            TokenKind::Keyword(K::All) => Expr::AllOp {
                left,
                compare_op,
                right,
            },
            _ => Expr::AnyOp {
                left,
                compare_op,
                right,
                is_some,
            },
        })
    }

    /// LIKE and its like, IN, BETWEEN.
    fn comparison(
        &mut self,
        left: Box<Expr>,
        keyword: TokenKind,
        negated: bool,
        form: Form,
    ) -> Result<(Expr, bool)> {
        let TokenKind::Keyword(keyword) = keyword else {
            return Err(self.unexpected());
        };
        match keyword {
            K::In => return Ok((self.in_list(left, negated)?, false)),
            K::Between => return self.between(left, negated, form),
            K::Similar => drop(self.expect(K::To)?),
            _ if self.at_any(&[K::Any, K::Some, K::All]) && self.is(1, Symbol::LeftParen) => {
                let op = match (keyword, negated) {
                    (K::Like, false) => BinaryOperator::PGLikeMatch,
                    (K::Like, true) => BinaryOperator::PGNotLikeMatch,
                    (_, false) => BinaryOperator::PGILikeMatch,
                    (_, true) => BinaryOperator::PGNotILikeMatch,
                };
                return Ok((self.over_many(left, op)?, false));
            }
            _ => {}
        }
        let pattern = self.boxed_above(Bind::Like.above(), form)?;
        let escape = self
            .eat(K::Escape)
            .then(|| self.expression_above(Bind::Like.above(), form));
        let (pattern, escape_char) = match escape.transpose()? {
            None => (pattern, None),
            Some(Expr::Value(value)) => (pattern, Some(value)),
            // The tree has a place only for a constant. PostgreSQL writes every ESCAPE as such a call.
            Some(escape) if keyword == K::Similar => {
                let op = if negated {
                    BinaryOperator::PGRegexNotMatch
                } else {
                    BinaryOperator::PGRegexMatch
                };
                let right = Box::new(function_of("similar_to_escape", vec![*pattern, escape]));
                return Ok((
                    Expr::Nested(Box::new(Expr::BinaryOp { left, op, right })),
                    true,
                ));
            }
            Some(escape) => (
                Box::new(function_of("like_escape", vec![*pattern, escape])),
                None,
            ),
        };
        let (expr, any) = (left, false);
        let whole = match keyword {
            K::Like => Expr::Like {
                negated,
                any,
                expr,
                pattern,
                escape_char,
            },
            K::Ilike => Expr::ILike {
                negated,
                any,
                expr,
                pattern,
                escape_char,
            },
            _ => Expr::SimilarTo {
                negated,
                expr,
                pattern,
                escape_char,
            },
        };
        Ok((whole, true))
    }

    fn in_list(&mut self, expr: Box<Expr>, negated: bool) -> Result<Expr> {
        if !self.at(Symbol::LeftParen) {
            return Err(self.unexpected());
        }
        Ok(match bare_query(self.parenthesised()?) {
            Expr::Subquery(subquery) => Expr::InSubquery {
                expr,
                subquery,
                negated,
            },
            Expr::Tuple(list) => Expr::InList {
                expr,
                list,
                negated,
            },
            Expr::Nested(only) => Expr::InList {
                expr,
                list: vec![*only],
                negated,
            },
            _ => return Err(self.unexpected()),
        })
    }

    fn between(&mut self, expr: Box<Expr>, negated: bool, form: Form) -> Result<(Expr, bool)> {
        let symmetric = self.eat(K::Symmetric);
        if !symmetric {
            self.eat(K::Asymmetric);
        }
        let mut low = self.restricted_expression()?;
        if symmetric {
            low = call::function_of(SYMMETRIC, vec![low]);
        }
        self.expect(K::And)?;
        let high = self.boxed_above(Bind::Like.above(), form)?;
        let whole = Expr::Between {
            expr,
            negated,
            low: Box::new(low),
            high,
        };
        Ok((whole, true))
    }

    /// After IS.
    fn is_test(&mut self, expr: Box<Expr>, form: Form) -> Result<(Expr, bool)> {
        let negated = self.eat(K::Not);
        let test = self.peek();
        let TokenKind::Keyword(keyword) = test.kind else {
            return Err(self.unexpected());
        };
        let pick = |is: fn(Box<Expr>) -> Expr, is_not: fn(Box<Expr>) -> Expr| match negated {
            true => is_not,
            false => is,
        };
        let make = match keyword {
            K::Null => pick(Expr::IsNull, Expr::IsNotNull),
            K::True => pick(Expr::IsTrue, Expr::IsNotTrue),
            K::False => pick(Expr::IsFalse, Expr::IsNotFalse),
            K::Unknown => pick(Expr::IsUnknown, Expr::IsNotUnknown),
            K::Distinct => {
                self.next();
                self.expect(K::From)?;
                let right = self.boxed_above(Bind::Is.above(), form)?;
                let whole = match negated {
                    true => Expr::IsNotDistinctFrom(expr, right),
                    false => Expr::IsDistinctFrom(expr, right),
                };
                return Ok((whole, true));
            }
            K::Normalized | K::Nfc | K::Nfd | K::Nfkc | K::Nfkd => {
                let form = match keyword {
                    K::Nfc => Some(NormalizationForm::NFC),
                    K::Nfd => Some(NormalizationForm::NFD),
                    K::Nfkc => Some(NormalizationForm::NFKC),
                    K::Nfkd => Some(NormalizationForm::NFKD),
                    _ => None,
                };
                if form.is_some() {
                    self.next();
                }
                self.expect(K::Normalized)?;
                let whole = Expr::IsNormalized {
                    expr,
                    form,
                    negated,
                };
                return Ok((whole, false));
            }
            K::Document => {
                self.next();
                return Ok((crate::xml::is_document(*expr, negated), false));
            }
            K::Json => return Ok((self.json_test(*expr, negated)?, false)),
            _ => return Err(self.unexpected()),
        };
        self.next();
        Ok((make(expr), false))
    }
}

/// `((SELECT …))` is a query like `(SELECT …)`, and no list of one value.
fn bare_query(expr: Expr) -> Expr {
    match expr {
        Expr::Nested(inner) => match bare_query(*inner) {
            query @ Expr::Subquery(_) => query,
            other => Expr::Nested(Box::new(other)),
        },
        other => other,
    }
}
