//! From the words of a path to its tree.
//!
//! Only what stands in parentheses tells whether they hold a predicate. So both are read as expressions, by how tightly their
//! operators bind, and each operator then checks which of the two its operands are.

use super::lexer::{Lexer, Token};
use super::{
    Arithmetic, Comparison, Expr, JsonPath, LAST_LEVEL, MAX_HEIGHT, Method, Predicate, Step,
};
use crate::text::invalid_syntax;
use crate::{Error, Jsonb, Numeric, Result, SqlState, long_work};

/// The canonical text of a level has an operand and parentheses.
const MAX_DEPTH: usize = 2 * MAX_HEIGHT + 2;

/// How tightly an operator binds, loosest first.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Bind {
    Or,
    And,
    Comparison,
    Sum,
    Product,
    Sign,
    Operand,
}

impl Arithmetic {
    pub(super) fn binds(self) -> Bind {
        match self {
            Arithmetic::Add | Arithmetic::Subtract => Bind::Sum,
            _ => Bind::Product,
        }
    }
}

struct Parser<'t> {
    lexer: Lexer<'t>,
    next: Token,
    tokens: usize,
    depth: usize,
    /// Of what was read last.
    height: usize,
    in_filter: bool,
    in_subscript: bool,
}

pub(super) fn parse(text: &str) -> Result<JsonPath> {
    let mut lexer = Lexer::new(text);
    let next = lexer.token()?;
    if next == Token::End {
        return Err(invalid_syntax("jsonpath", text));
    }
    let mut parser = Parser {
        lexer,
        next,
        tokens: 0,
        depth: 0,
        height: 0,
        in_filter: false,
        in_subscript: false,
    };
    let strict = !parser.eat_word("lax")? && parser.eat_word("strict")?;
    let expr = parser.above(Bind::Or)?;
    match parser.next {
        Token::End => Ok(JsonPath { strict, expr }),
        _ => Err(parser.unexpected()),
    }
}

fn too_deep() -> Error {
    Error::new(
        SqlState::STATEMENT_TOO_COMPLEX,
        "stack depth limit exceeded",
    )
    .hint(format!(
        "A path has at most {MAX_HEIGHT} operators and accessors within or behind each other."
    ))
}

fn as_expr(predicate: Predicate) -> Expr {
    Expr::Predicate(Box::new(predicate))
}

impl Parser<'_> {
    fn unexpected(&self) -> Error {
        self.lexer.error("syntax error")
    }

    fn take(&mut self) -> Result<Token> {
        self.tokens += 1;
        long_work::check(self.tokens)?;
        Ok(std::mem::replace(&mut self.next, self.lexer.token()?))
    }

    fn eat(&mut self, symbol: &'static str) -> Result<bool> {
        Ok(self.next == Token::Symbol(symbol) && self.take().map(|_| true)?)
    }

    fn at_word(&self, word: &str) -> bool {
        matches!(&self.next, Token::Word(own) if own.eq_ignore_ascii_case(word))
    }

    fn eat_word(&mut self, word: &str) -> Result<bool> {
        Ok(self.at_word(word) && self.take().map(|_| true)?)
    }

    fn expect(&mut self, symbol: &'static str) -> Result<()> {
        self.eat(symbol)?
            .then_some(())
            .ok_or_else(|| self.unexpected())
    }

    fn expect_word(&mut self, word: &str) -> Result<()> {
        self.eat_word(word)?
            .then_some(())
            .ok_or_else(|| self.unexpected())
    }

    fn string(&mut self) -> Result<String> {
        let Token::String(text) = self.next.clone() else {
            return Err(self.unexpected());
        };
        self.take().map(|_| text)
    }

    fn integer(&mut self) -> Result<Numeric> {
        let Token::Integer(number) = self.next.clone() else {
            return Err(self.unexpected());
        };
        self.take().map(|_| number)
    }

    /// Notes a node over what was read last and over something of another height.
    fn grow(&mut self, other: usize) -> Result<()> {
        self.height = self.height.max(other) + 1;
        match self.height > MAX_HEIGHT {
            true => Err(too_deep()),
            false => Ok(()),
        }
    }

    fn value(&self, expr: Expr) -> Result<Expr> {
        match expr {
            Expr::Predicate(_) => Err(self.unexpected()),
            value => Ok(value),
        }
    }

    fn predicate(&self, expr: Expr) -> Result<Box<Predicate>> {
        match expr {
            Expr::Predicate(predicate) => Ok(predicate),
            _ => Err(self.unexpected()),
        }
    }

    fn value_above(&mut self, least: Bind) -> Result<Expr> {
        let expr = self.above(least)?;
        self.value(expr)
    }

    fn predicate_above(&mut self, least: Bind) -> Result<Box<Predicate>> {
        let expr = self.above(least)?;
        self.predicate(expr)
    }

    fn predicate_in_parens(&mut self) -> Result<Box<Predicate>> {
        self.expect("(")?;
        let predicate = self.predicate_above(Bind::Or)?;
        self.expect(")").map(|()| predicate)
    }

    /// An operand and all operators after it that bind at least so tightly. All recursion goes through here.
    fn above(&mut self, least: Bind) -> Result<Expr> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(too_deep());
        }
        let mut left = self.operand()?;
        while self.next_binds().is_some_and(|bind| bind >= least) {
            let height = self.height;
            left = self.infix(left)?;
            self.grow(height)?;
        }
        self.depth -= 1;
        Ok(left)
    }

    fn next_binds(&self) -> Option<Bind> {
        match self.next {
            Token::Symbol("||") => Some(Bind::Or),
            Token::Symbol("&&") => Some(Bind::And),
            Token::Symbol(symbol) if Comparison::written(symbol).is_some() => {
                Some(Bind::Comparison)
            }
            Token::Symbol(symbol) => Arithmetic::written(symbol).map(Arithmetic::binds),
            _ => (self.at_word("starts") || self.at_word("like_regex")).then_some(Bind::Comparison),
        }
    }

    fn infix(&mut self, left: Expr) -> Result<Expr> {
        if let Token::Symbol(symbol @ ("||" | "&&")) = self.next {
            let left = self.predicate(left)?;
            self.take()?;
            return Ok(as_expr(match symbol {
                "||" => Predicate::Or(left, self.predicate_above(Bind::And)?),
                _ => Predicate::And(left, self.predicate_above(Bind::Comparison)?),
            }));
        }
        let left = self.value(left)?;
        let Token::Symbol(symbol) = self.next else {
            return self.test_of_string(left).map(as_expr);
        };
        self.take()?;
        if let Some(comparison) = Comparison::written(symbol) {
            let right = self.value_above(Bind::Sum)?;
            return Ok(as_expr(Predicate::Compare(comparison, left, right)));
        }
        let operator = Arithmetic::written(symbol).ok_or_else(|| self.unexpected())?;
        let right = self.value_above(match operator.binds() {
            Bind::Sum => Bind::Product,
            _ => Bind::Sign,
        })?;
        Ok(Expr::Arithmetic(operator, Box::new(left), Box::new(right)))
    }

    /// `starts with` and `like_regex`.
    fn test_of_string(&mut self, left: Expr) -> Result<Predicate> {
        if self.eat_word("starts")? {
            self.expect_word("with")?;
            let start = match self.next.clone() {
                Token::Variable(name) => self.take().map(|_| Expr::Variable(name))?,
                _ => Expr::Literal(Jsonb::string(&self.string()?)),
            };
            return Ok(Predicate::StartsWith(left, start));
        }
        self.expect_word("like_regex")?;
        let pattern = self.string()?;
        let flags = match self.eat_word("flag")? {
            true => self.string()?,
            false => String::new(),
        };
        const FLAGS: &str = "ismxq";
        if let Some(flag) = flags.chars().find(|flag| !FLAGS.contains(*flag)) {
            return Err(
                Error::syntax("invalid input syntax for type jsonpath").detail(format!(
                    "Unrecognized flag character \"{flag}\" in LIKE_REGEX predicate."
                )),
            );
        }
        if flags.contains('x') && !flags.contains('q') {
            return Err(Error::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "XQuery \"x\" flag (expanded regular expressions) is not implemented",
            ));
        }
        let flags = FLAGS.chars().filter(|flag| flags.contains(*flag));
        Ok(Predicate::LikeRegex(left, pattern, flags.collect()))
    }

    fn operand(&mut self) -> Result<Expr> {
        self.height = 0;
        let operand = if self.eat("(")? {
            let inner = self.above(Bind::Or)?;
            self.expect(")")?;
            if !self.at_word("is") {
                return self.accessed(inner);
            }
            let inner = self.predicate(inner)?;
            self.take()?;
            self.expect_word("unknown")?;
            as_expr(Predicate::IsUnknown(inner))
        } else if self.eat("!")? {
            as_expr(Predicate::Not(match self.at_word("exists") {
                true => Box::new(self.exists()?),
                false => self.predicate_in_parens()?,
            }))
        } else if self.at_word("exists") {
            return self.exists().map(as_expr);
        } else if let Token::Symbol(sign @ ("+" | "-")) = self.next {
            self.take()?;
            match (sign, self.value_above(Bind::Sign)?) {
                ("-", Expr::Literal(Jsonb::Number(n))) => Expr::Literal(Jsonb::Number(n.negate())),
                (_, number @ Expr::Literal(Jsonb::Number(_))) => number,
                ("-", other) => Expr::Minus(Box::new(other)),
                (_, other) => Expr::Plus(Box::new(other)),
            }
        } else {
            let primary = self.primary()?;
            return self.accessed(primary);
        };
        if !matches!(operand, Expr::Literal(_)) {
            self.grow(0)?;
        }
        Ok(operand)
    }

    fn exists(&mut self) -> Result<Predicate> {
        self.take()?;
        self.expect("(")?;
        let inner = self.value_above(Bind::Sum)?;
        self.expect(")")?;
        self.grow(0).map(|()| Predicate::Exists(inner))
    }

    fn primary(&mut self) -> Result<Expr> {
        let primary = match &self.next {
            Token::Symbol("$") => Expr::Root,
            Token::Symbol("@") if self.in_filter => Expr::Current,
            Token::Symbol("@") => {
                return Err(Error::syntax("@ is not allowed in root expressions"));
            }
            Token::Variable(name) => Expr::Variable(name.clone()),
            Token::String(text) => Expr::Literal(Jsonb::string(text)),
            Token::Integer(n) | Token::Decimal(n) => Expr::Literal(Jsonb::Number(n.clone())),
            Token::Word(word) if word == "null" => Expr::Literal(Jsonb::Null),
            Token::Word(word) if word == "true" || word == "false" => {
                Expr::Literal(Jsonb::Bool(word == "true"))
            }
            _ if !self.at_word("last") => return Err(self.unexpected()),
            _ if self.in_subscript => Expr::Last,
            _ => return Err(Error::syntax("LAST is allowed only in array subscripts")),
        };
        self.take().map(|_| primary)
    }

    /// With the accessors that follow it.
    fn accessed(&mut self, start: Expr) -> Result<Expr> {
        let (start, mut steps) = match start {
            Expr::Access(start, steps) => (*start, steps),
            other => (other, Vec::new()),
        };
        while let Token::Symbol(symbol @ ("." | "[" | "?")) = self.next {
            let height = self.height;
            self.take()?;
            steps.push(match symbol {
                "." => self.behind_dot()?,
                "[" => self.subscripts()?,
                _ => {
                    let outside = std::mem::replace(&mut self.in_filter, true);
                    let predicate = self.predicate_in_parens()?;
                    self.in_filter = outside;
                    Step::Filter(*predicate)
                }
            });
            self.grow(height)?;
        }
        Ok(match steps.is_empty() {
            true => start,
            false => Expr::Access(Box::new(start), steps),
        })
    }

    fn subscripts(&mut self) -> Result<Step> {
        if self.eat("*")? {
            return self.expect("]").map(|()| Step::AllElements);
        }
        let outside = std::mem::replace(&mut self.in_subscript, true);
        let (mut subscripts, mut height) = (Vec::new(), 0);
        while subscripts.is_empty() || self.eat(",")? {
            let from = self.value_above(Bind::Sum)?;
            height = height.max(self.height);
            let to = match self.eat_word("to")? {
                true => Some(self.value_above(Bind::Sum)?),
                false => None,
            };
            height = height.max(self.height);
            subscripts.push((from, to));
        }
        (self.in_subscript, self.height) = (outside, height);
        self.expect("]").map(|()| Step::Elements(subscripts))
    }

    fn behind_dot(&mut self) -> Result<Step> {
        if self.eat("*")? {
            return Ok(Step::AllMembers);
        }
        if self.eat("**")? {
            if !self.eat("{")? {
                return Ok(Step::Descendants(0, LAST_LEVEL));
            }
            let first = self.level()?;
            let last = match self.eat_word("to")? {
                true => self.level()?,
                false => first,
            };
            return self.expect("}").map(|()| Step::Descendants(first, last));
        }
        let Token::Word(name) = self.next.clone() else {
            return self.string().map(Step::Member);
        };
        self.take()?;
        match Method::written(&name) {
            Some(method) if self.eat("(")? => {
                let arguments = match self.next == Token::Symbol(")") {
                    true => Vec::new(),
                    false => self.arguments(method)?,
                };
                self.expect(")").map(|()| Step::Method(method, arguments))
            }
            _ => Ok(Step::Member(name)),
        }
    }

    fn level(&mut self) -> Result<u32> {
        if self.eat_word("last")? {
            return Ok(LAST_LEVEL);
        }
        let level = self.integer()?;
        let fitting = level.to_i64().and_then(|level| i32::try_from(level).ok());
        fitting.map(i32::unsigned_abs).ok_or_else(|| {
            Error::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                format!("value \"{level}\" is out of range for type integer"),
            )
        })
    }

    fn arguments(&mut self, method: Method) -> Result<Vec<Jsonb>> {
        match method {
            Method::Datetime => Ok(vec![Jsonb::string(&self.string()?)]),
            Method::Time | Method::TimeTz | Method::Timestamp | Method::TimestampTz => {
                Ok(vec![Jsonb::Number(self.integer()?)])
            }
            Method::Decimal => {
                let mut arguments = Vec::new();
                while arguments.is_empty() || self.eat(",")? {
                    let is_negative = !self.eat("+")? && self.eat("-")?;
                    let number = self.integer()?;
                    arguments.push(Jsonb::Number(if is_negative {
                        number.negate()
                    } else {
                        number
                    }));
                }
                match arguments.len() {
                    1 | 2 => Ok(arguments),
                    _ => Err(Error::syntax("invalid input syntax for type jsonpath")
                        .detail(".decimal() can only have an optional precision[,scale].")),
                }
            }
            _ => Err(self.unexpected()),
        }
    }
}
