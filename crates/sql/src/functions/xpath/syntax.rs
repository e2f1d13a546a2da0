//! Reading an expression of XPath 1.0 (sections 2 and 3).
//!
//! What a word or `*` means depends on whether an operand or an operator is due, so the text is read without tokens.

use super::library::Function;
use types::packed::xml::is_in_name;
use types::{Error, Result, SqlState};

/// Parentheses, predicates and calls within each other. Chains of operators are lists, and have no depth.
const MAX_DEPTH: usize = 64;

pub(super) const XML_NAMESPACE: &str = "http://www.w3.org/XML/1998/namespace";

pub(super) enum Expression {
    Number(f64),
    Text(String),
    Call(Function, Vec<Expression>),
    /// Operators of one precedence, from left to right.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    /// As a number, times this.
    Signed(Box<Expression>, f64),
    Union(Vec<Expression>),
    Root,
    Context,
    /// The nodes of the first that pass the predicates, and the steps from them.
    Path(Box<Expression>, Vec<Expression>, Vec<Step>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

pub(super) struct Step {
    pub axis: Axis,
    pub test: Test,
    pub predicates: Vec<Expression>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Axis {
    Ancestor,
    AncestorOrSelf,
    Attribute,
    Child,
    Descendant,
    DescendantOrSelf,
    Following,
    FollowingSibling,
    Parent,
    Preceding,
    PrecedingSibling,
    Own,
}

pub(super) enum Test {
    Node,
    Text,
    Comment,
    Instruction(Option<String>),
    /// The URI of the namespace, empty for none, and the local name. `None` is any.
    Name(Option<String>, Option<String>),
}

/// By precedence, the lowest first. An operator that begins as another does comes before that.
const OPERATORS: [&[(&str, Operator)]; 6] = [
    &[("or", Operator::Or)],
    &[("and", Operator::And)],
    &[("=", Operator::Equal), ("!=", Operator::NotEqual)],
    &[
        ("<=", Operator::AtMost),
        ("<", Operator::Less),
        (">=", Operator::AtLeast),
        (">", Operator::Greater),
    ],
    &[("+", Operator::Add), ("-", Operator::Subtract)],
    &[
        ("*", Operator::Multiply),
        ("div", Operator::Divide),
        ("mod", Operator::Remainder),
    ],
];

const AXES: [(&str, Axis); 12] = [
    ("ancestor", Axis::Ancestor),
    ("ancestor-or-self", Axis::AncestorOrSelf),
    ("attribute", Axis::Attribute),
    ("child", Axis::Child),
    ("descendant", Axis::Descendant),
    ("descendant-or-self", Axis::DescendantOrSelf),
    ("following", Axis::Following),
    ("following-sibling", Axis::FollowingSibling),
    ("parent", Axis::Parent),
    ("preceding", Axis::Preceding),
    ("preceding-sibling", Axis::PrecedingSibling),
    ("self", Axis::Own),
];

const NODE_TYPES: [&str; 4] = ["node", "text", "comment", "processing-instruction"];

#[derive(Clone, Copy)]
struct Reader<'t> {
    rest: &'t str,
    /// Prefixes and their URIs.
    namespaces: &'t [(&'t str, &'t str)],
    depth: usize,
}

pub(super) fn parse(text: &str, namespaces: &[(&str, &str)]) -> Result<Expression> {
    let mut reader = Reader {
        rest: text,
        namespaces,
        depth: 0,
    };
    let expression = reader.expression()?;
    match reader.ahead().is_empty() {
        true => Ok(expression),
        false => Err(invalid("Invalid expression")),
    }
}

pub(super) fn invalid(detail: impl Into<String>) -> Error {
    Error::new(SqlState(*b"10608"), "invalid XPath expression").detail(detail)
}

pub(super) fn is_blank(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\n' | '\r')
}

/// The number that a text begins with, and what follows it. As in PostgreSQL it may have an exponent.
pub(super) fn leading_number(text: &str) -> Option<(f64, &str)> {
    fn behind_digits(text: &str) -> &str {
        text.trim_start_matches(|it: char| it.is_ascii_digit())
    }
    let mut rest = behind_digits(text);
    rest = rest.strip_prefix('.').map_or(rest, behind_digits);
    if let Some(exponent) = rest.strip_prefix(['e', 'E']) {
        let digits = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        if digits.starts_with(|it: char| it.is_ascii_digit()) {
            rest = behind_digits(digits);
        }
    }
    Some((text[..text.len() - rest.len()].parse().ok()?, rest))
}

impl<'t> Reader<'t> {
    fn ahead(&mut self) -> &'t str {
        self.rest = self.rest.trim_start_matches(is_blank);
        self.rest
    }

    fn eat(&mut self, sign: &str) -> bool {
        let rest = self.ahead().strip_prefix(sign);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn expect(&mut self, sign: &str) -> Result<()> {
        match self.eat(sign) {
            true => Ok(()),
            false => Err(invalid("Invalid expression")),
        }
    }

    /// A name without a prefix.
    fn name(&mut self) -> Option<&'t str> {
        let text = self.ahead();
        let end = (text.char_indices()).find(|(at, it)| *it == ':' || !is_in_name(*it, *at == 0));
        let name;
        (name, self.rest) = text.split_at(end.map_or(text.len(), |(at, _)| at));
        (!name.is_empty()).then_some(name)
    }

    /// Takes a name and the sign behind it, if those come and the name is `wanted`.
    fn name_before(&mut self, sign: &str, wanted: fn(&str) -> bool) -> Option<&'t str> {
        let mut further = *self;
        let name = further
            .name()
            .filter(|it| wanted(it) && further.eat(sign))?;
        *self = further;
        Some(name)
    }

    fn literal(&mut self) -> Result<Option<String>> {
        let Some(quote) = ["'", "\""].into_iter().find(|it| self.eat(it)) else {
            return Ok(None);
        };
        let text;
        (text, self.rest) =
            (self.rest.split_once(quote)).ok_or_else(|| invalid("Unfinished literal"))?;
        Ok(Some(text.to_string()))
    }

    fn expression(&mut self) -> Result<Expression> {
        if self.depth == MAX_DEPTH {
            let message = "XPath expression is nested too deeply";
            return Err(Error::new(SqlState::STATEMENT_TOO_COMPLEX, message));
        }
        self.depth += 1;
        let expression = self.chain(0)?;
        self.depth -= 1;
        Ok(expression)
    }

    fn chain(&mut self, level: usize) -> Result<Expression> {
        let Some(operators) = OPERATORS.get(level) else {
            return self.signed_union();
        };
        let (first, mut others) = (self.chain(level + 1)?, Vec::new());
        while let Some((_, operator)) = operators.iter().find(|(sign, _)| self.eat(sign)) {
            others.push((*operator, self.chain(level + 1)?));
        }
        Ok(match others.is_empty() {
            true => first,
            false => Expression::Chain(Box::new(first), others),
        })
    }

    fn signed_union(&mut self) -> Result<Expression> {
        let mut sign: Option<f64> = None;
        while self.eat("-") {
            sign = Some(-sign.unwrap_or(1.0));
        }
        let mut paths = vec![self.path()?];
        while self.eat("|") {
            paths.push(self.path()?);
        }
        let union = match paths.len() {
            1 => paths.remove(0),
            _ => Expression::Union(paths),
        };
        Ok(match sign {
            Some(sign) => Expression::Signed(Box::new(union), sign),
            None => union,
        })
    }

    fn path(&mut self) -> Result<Expression> {
        let (mut predicates, mut steps) = (Vec::new(), Vec::new());
        let start = if let Some(primary) = self.primary()? {
            predicates = self.predicates()?;
            primary
        } else if let Some(behind) = self.ahead().strip_prefix('/') {
            let begins_step = |it: char| "/.@*".contains(it) || is_in_name(it, true);
            if !behind.trim_start_matches(is_blank).starts_with(begins_step) {
                self.rest = behind;
            }
            Expression::Root
        } else {
            steps.push(self.step()?);
            Expression::Context
        };
        loop {
            if self.eat("//") {
                steps.push(any_node(Axis::DescendantOrSelf));
            } else if !self.eat("/") {
                break;
            }
            steps.push(self.step()?);
        }
        Ok(match predicates.is_empty() && steps.is_empty() {
            true => start,
            false => Expression::Path(Box::new(start), predicates, steps),
        })
    }

    fn primary(&mut self) -> Result<Option<Expression>> {
        if let Some(text) = self.literal()? {
            return Ok(Some(Expression::Text(text)));
        }
        if let Some((number, rest)) = leading_number(self.ahead()) {
            self.rest = rest;
            return Ok(Some(Expression::Number(number)));
        }
        if self.eat("$") {
            return Err(invalid("Undefined variable"));
        }
        if self.eat("(") {
            let inner = self.expression()?;
            return self.expect(")").map(|()| Some(inner));
        }
        let Some(name) = self.name_before("(", |it| !NODE_TYPES.contains(&it)) else {
            return Ok(None);
        };
        let mut arguments = Vec::new();
        while !self.eat(")") {
            if !arguments.is_empty() {
                self.expect(",")?;
            }
            arguments.push(self.expression()?);
        }
        let function = Function::named(name, arguments.len())?;
        Ok(Some(Expression::Call(function, arguments)))
    }

    fn step(&mut self) -> Result<Step> {
        if self.eat("..") {
            return Ok(any_node(Axis::Parent));
        }
        if self.eat(".") {
            return Ok(any_node(Axis::Own));
        }
        let axis = match self.name_before("::", |_| true) {
            Some("namespace") => return Err(Error::unsupported("the axis namespace of XPath")),
            Some(name) => {
                let found = AXES.iter().find(|(known, _)| *known == name);
                found.ok_or_else(|| invalid("Invalid expression"))?.1
            }
            None if self.eat("@") => Axis::Attribute,
            None => Axis::Child,
        };
        Ok(Step {
            axis,
            test: self.test()?,
            predicates: self.predicates()?,
        })
    }

    fn test(&mut self) -> Result<Test> {
        if let Some(name) = self.name_before("(", |it| NODE_TYPES.contains(&it)) {
            let test = match name {
                "node" => Test::Node,
                "text" => Test::Text,
                "comment" => Test::Comment,
                _ => Test::Instruction(self.literal()?),
            };
            return self.expect(")").map(|()| test);
        }
        let prefix = self.name_before(":", |_| true);
        let uri = prefix.map(|it| self.uri_of(it)).transpose()?;
        if self.eat("*") {
            return Ok(Test::Name(uri, None));
        }
        let name = self.name().ok_or_else(|| invalid("Invalid expression"))?;
        Ok(Test::Name(uri.or(Some(String::new())), Some(name.into())))
    }

    fn uri_of(&self, prefix: &str) -> Result<String> {
        let mut known = self.namespaces.iter().chain(&[("xml", XML_NAMESPACE)]);
        let found = known.rfind(|(own, _)| *own == prefix);
        let (_, uri) = found.ok_or_else(|| invalid("Undefined namespace prefix"))?;
        Ok(uri.to_string())
    }

    fn predicates(&mut self) -> Result<Vec<Expression>> {
        let mut all = Vec::new();
        while self.eat("[") {
            all.push(self.expression()?);
            self.expect("]")?;
        }
        Ok(all)
    }
}

fn any_node(axis: Axis) -> Step {
    Step {
        axis,
        test: Test::Node,
        predicates: Vec::new(),
    }
}
