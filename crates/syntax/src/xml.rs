//! The forms of SQL/XML (manual, section 9.15): `XMLELEMENT(…)`, `XMLPARSE(…)` and their kin.
//!
//! Each is the call of a function of its name, whose arguments have the form's [`words`] in them. [`XmlForm::of`] reads that.

use crate::expression::{function_of, prefixed, words, words_of};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::names::folded;
use crate::parser::Parser;
use sqlparser::ast::{
    BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments,
    Ident, ObjectNamePart,
};
use types::{Error, Result};

/// Values with the names of their attributes or elements.
pub type Named<'e> = Vec<(String, &'e Expr)>;

pub enum XmlForm<'e> {
    Concat(Vec<&'e Expr>),
    Element {
        name: String,
        attributes: Named<'e>,
        content: Vec<&'e Expr>,
    },
    Exists {
        path: &'e Expr,
        document: &'e Expr,
    },
    Forest(Named<'e>),
    Instruction {
        name: String,
        content: Option<&'e Expr>,
    },
    Parse {
        is_document: bool,
        text: &'e Expr,
    },
    Serialize {
        is_document: bool,
        value: &'e Expr,
        to: DataType,
    },
}

impl<'e> XmlForm<'e> {
    /// `None`: the call is an ordinary one.
    pub fn of(call: &'e Function) -> Option<XmlForm<'e>> {
        let (name, arguments) = parts(call)?;
        Some(match (name, arguments.as_slice()) {
            ("xmlconcat", _) => XmlForm::Concat(arguments),
            ("xmlforest", all) => XmlForm::Forest(all_named(all)?),
            ("xmlpi", [name, content @ ..]) => XmlForm::Instruction {
                name: name_in(words_of(name)?.strip_prefix("NAME ")?)?,
                content: content.first().copied(),
            },
            ("xmlelement", [name, rest @ ..]) => {
                let attributes = match rest.first() {
                    Some(Expr::Function(first)) => {
                        parts(first).filter(|(name, _)| *name == "xmlattributes")
                    }
                    _ => None,
                };
                XmlForm::Element {
                    name: name_in(words_of(name)?.strip_prefix("NAME ")?)?,
                    content: rest[usize::from(attributes.is_some())..].to_vec(),
                    attributes: all_named(&attributes.unwrap_or_default().1)?,
                }
            }
            ("xmlexists", [only]) => {
                let (path, _, document) = sides(only)?;
                XmlForm::Exists { path, document }
            }
            ("xmlparse", [only]) => {
                let (_, form, text) = sides(only)?;
                let is_document = form == "DOCUMENT";
                XmlForm::Parse { is_document, text }
            }
            ("xmlserialize", [only]) => {
                let (_, form, rest) = sides(only)?;
                let (value, _, to) = sides(rest)?;
                XmlForm::Serialize {
                    is_document: form == "DOCUMENT",
                    value,
                    to: crate::data_type(words_of(to)?).ok()?,
                }
            }
            _ => return None,
        })
    }
}

/// Of `value IS [NOT] DOCUMENT`, by what stands at the right: whether it has the NOT.
pub fn document_test(right: &Expr) -> Option<bool> {
    let negation = words_of(right)?.strip_suffix("DOCUMENT")?;
    Some(!negation.is_empty())
}

pub(crate) fn is_document(value: Expr, negated: bool) -> Expr {
    let test = if negated { "NOT DOCUMENT" } else { "DOCUMENT" };
    followed(value, "IS", test.to_string())
}

pub(crate) fn parts(call: &Function) -> Option<(&str, Vec<&Expr>)> {
    let ([ObjectNamePart::Identifier(name)], FunctionArguments::List(list)) =
        (&call.name.0[..], &call.args)
    else {
        return None;
    };
    if name.quote_style.is_some() || !name.value.starts_with("xml") {
        return None;
    }
    let arguments = list.args.iter().map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    Some((&name.value, arguments.collect::<Option<_>>()?))
}

pub(crate) fn sides(expr: &Expr) -> Option<(&Expr, &str, &Expr)> {
    match expr {
        Expr::BinaryOp {
            left,
            op: BinaryOperator::Custom(word),
            right,
        } => Some((left, word, right)),
        _ => None,
    }
}

pub(crate) fn all_named<'e>(arguments: &[&'e Expr]) -> Option<Named<'e>> {
    let named = |argument: &&'e Expr| {
        let (value, _, name) = sides(argument)?;
        Some((name_in(words_of(name)?)?, value))
    };
    arguments.iter().map(named).collect()
}

fn name_in(text: &str) -> Option<String> {
    Some(folded(&Parser::new(text).ok()?.label().ok()?))
}

pub(crate) fn followed(value: Expr, word: &str, text: String) -> Expr {
    joined(value, word, words(text))
}

pub(crate) fn joined(left: Expr, word: &str, right: Expr) -> Expr {
    Expr::BinaryOp {
        left: Box::new(left),
        op: BinaryOperator::Custom(word.into()),
        right: Box::new(right),
    }
}

impl Parser<'_> {
    /// At the form's keyword.
    pub(crate) fn xml_form(&mut self, keyword: K) -> Result<Expr> {
        let name = self.token_text(self.peek()).to_ascii_lowercase();
        self.next();
        self.expect(Symbol::LeftParen)?;
        let arguments = match keyword {
            K::Xmlconcat => self.expressions()?,
            K::Xmlexists => vec![self.xml_passing()?],
            K::Xmlforest => self.list(|p| p.xml_named("element"))?,
            K::Xmlelement | K::Xmlpi => self.xml_element(keyword)?,
            _ => vec![self.xml_conversion(keyword)?],
        };
        self.expect(Symbol::RightParen)?;
        Ok(function_of(&name, arguments))
    }

    fn xml_element(&mut self, keyword: K) -> Result<Vec<Expr>> {
        self.expect(K::Name)?;
        let mut arguments = vec![words(format!("NAME {}", self.label()?))];
        if keyword == K::Xmlpi {
            if self.eat(Symbol::Comma) {
                arguments.push(self.expression()?);
            }
            return Ok(arguments);
        }
        if self.is(1, K::Xmlattributes) && self.eat(Symbol::Comma) {
            self.next();
            let attributes = self.in_parens(|p| p.xml_named("attribute"))?;
            arguments.push(function_of("xmlattributes", attributes));
        }
        if self.eat(Symbol::Comma) {
            arguments.extend(self.expressions()?);
        }
        Ok(arguments)
    }

    /// `value [AS name]`. A column's name is written out, so that it stays when the column is renamed.
    fn xml_named(&mut self, what: &str) -> Result<Expr> {
        let first = self.peek();
        let value = self.expression()?;
        let column: Option<&Ident> = match &value {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(path) => path.last(),
            _ => None,
        };
        let name = match (self.eat(K::As), column) {
            (true, _) => self.label()?.to_string(),
            (false, Some(column)) => column.to_string(),
            (false, None) => {
                let message = format!("unnamed XML {what} value must be a column reference");
                return Err(self.refuse(first, message));
            }
        };
        Ok(followed(value, "AS", name))
    }

    /// What XMLPARSE and XMLSERIALIZE have between their parentheses.
    fn xml_conversion(&mut self, keyword: K) -> Result<Expr> {
        let form = match self.eat_any(&[K::Document, K::Content]) {
            Some(K::Document) => "DOCUMENT",
            Some(_) => "CONTENT",
            None => return Err(self.unexpected()),
        };
        let mut value = self.expression()?;
        if keyword == K::Xmlserialize {
            self.expect(K::As)?;
            value = followed(value, "AS", self.simple_type()?.to_string());
            if self.eat_word("no") {
                if !self.eat_word("indent") {
                    return Err(self.unexpected());
                }
            } else if self.at_word("indent") {
                return Err(Error::unsupported("INDENT in XMLSERIALIZE"));
            }
        } else if self.eat_any(&[K::Preserve, K::Strip]).is_some() {
            // PostgreSQL keeps it either way.
            self.expect(K::Whitespace)?;
        }
        Ok(prefixed(BinaryOperator::Custom(form.into()), value))
    }
}
