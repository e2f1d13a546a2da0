//! `XMLTABLE(…)` (manual, section 9.15.3.3). Like the other forms of SQL/XML it is the call of a function, which prints as it was read:
//!
//! ```text
//! xmltable(xmlnamespaces(uri AS prefix, …), path PASSING document COLUMNS column, column, …)
//! ```

use crate::expression::{function_of, words, words_of};
use crate::keywords::Keyword as K;
use crate::lexer::Symbol;
use crate::names::folded;
use crate::parser::Parser;
use crate::xml::{Named, all_named, followed, joined, parts, sides};
use sqlparser::ast::{DataType, Expr, FunctionArg, FunctionArgExpr, ObjectName};
use types::{Error, Result};

const NAME: &str = "xmltable";

pub struct XmlTable<'e> {
    pub namespaces: Named<'e>,
    pub rows: &'e Expr,
    pub document: &'e Expr,
    pub columns: Vec<XmlColumn<'e>>,
}

pub struct XmlColumn<'e> {
    pub name: String,
    /// `None`: FOR ORDINALITY.
    pub data_type: Option<DataType>,
    pub path: Option<&'e Expr>,
    pub default: Option<&'e Expr>,
    pub not_null: bool,
}

impl<'e> XmlTable<'e> {
    /// `None`: the function in FROM is another one.
    pub fn of(name: &ObjectName, arguments: &'e [FunctionArg]) -> Option<XmlTable<'e>> {
        let [name] = &name.0[..] else { return None };
        name.as_ident()
            .filter(|it| it.value == NAME && it.quote_style.is_none())?;
        let mut arguments = arguments.iter().filter_map(|argument| match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
            _ => None,
        });
        let (mut head, mut namespaces) = (arguments.next()?, Vec::new());
        if let Expr::Function(call) = head {
            namespaces = all_named(&parts(call)?.1)?;
            head = arguments.next()?;
        }
        let (source, _, first) = sides(head)?;
        let (rows, _, document) = sides(source)?;
        let columns = [first].into_iter().chain(arguments).map(XmlColumn::of);
        Some(XmlTable {
            namespaces,
            rows,
            document,
            columns: columns.collect::<Option<_>>()?,
        })
    }
}

impl<'e> XmlColumn<'e> {
    fn of(mut written: &'e Expr) -> Option<XmlColumn<'e>> {
        let (mut path, mut default, mut not_null) = (None, None, false);
        while let Some((before, word, value)) = sides(written) {
            match word {
                "PATH" => path = Some(value),
                "DEFAULT" => default = Some(value),
                _ => not_null = true,
            }
            written = before;
        }
        let mut parser = Parser::new(words_of(written)?).ok()?;
        Some(XmlColumn {
            name: folded(&parser.column_id().ok()?),
            data_type: (!parser.at(K::For))
                .then(|| parser.data_type())
                .transpose()
                .ok()?,
            path,
            default,
            not_null,
        })
    }
}

/// Changes the types of the columns, if the function in FROM is an XMLTABLE.
pub fn change_types(
    name: &ObjectName,
    arguments: &mut [FunctionArg],
    change: impl Fn(&mut DataType),
) {
    let Some(table) = XmlTable::of(name, arguments) else {
        return;
    };
    let types = Vec::from_iter(table.columns.into_iter().map(|it| it.data_type));
    let first = arguments.len() - types.len();
    for (at, (argument, data_type)) in arguments[first..].iter_mut().zip(types).enumerate() {
        let (FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)), Some(mut data_type)) =
            (argument, data_type)
        else {
            continue;
        };
        let mut column = match (at, argument) {
            (0, Expr::BinaryOp { right, .. }) => &mut **right,
            (_, other) => other,
        };
        while let Expr::BinaryOp { left, .. } = column {
            column = &mut **left;
        }
        change(&mut data_type);
        if let Some(name) = words_of(column).and_then(|it| Parser::new(it).ok()?.column_id().ok()) {
            *column = words(format!("{name} {data_type}"));
        }
    }
}

impl Parser<'_> {
    /// The name and the arguments of the function that stands for it.
    pub(crate) fn xml_table(&mut self) -> Result<(ObjectName, Vec<FunctionArg>)> {
        self.next();
        self.expect(Symbol::LeftParen)?;
        let mut arguments = Vec::new();
        if self.is(1, Symbol::LeftParen) && self.eat(K::Xmlnamespaces) {
            let namespaces = self.in_parens(Self::xml_namespace)?;
            arguments.push(function_of("xmlnamespaces", namespaces));
            self.expect(Symbol::Comma)?;
        }
        let source = self.xml_passing()?;
        self.expect(K::Columns)?;
        arguments.push(joined(source, "COLUMNS", self.xml_column()?));
        while self.eat(Symbol::Comma) {
            arguments.push(self.xml_column()?);
        }
        self.expect(Symbol::RightParen)?;
        let arguments = arguments.into_iter().map(FunctionArgExpr::Expr);
        let name = vec![sqlparser::ast::Ident::new(NAME)].into();
        Ok((name, arguments.map(FunctionArg::Unnamed).collect()))
    }

    /// `path PASSING document`. How that is passed means nothing.
    pub(crate) fn xml_passing(&mut self) -> Result<Expr> {
        let manner = |p: &mut Self| p.eat_all(&[K::By, K::Ref]) || p.eat_all(&[K::By, K::Value]);
        let path = self.nested(Self::simple_expression)?;
        self.expect(K::Passing)?;
        manner(self);
        let document = self.nested(Self::simple_expression)?;
        manner(self);
        Ok(joined(path, "PASSING", document))
    }

    fn xml_namespace(&mut self) -> Result<Expr> {
        if self.at(K::Default) {
            return Err(Error::unsupported("DEFAULT namespace"));
        }
        let uri = self.restricted_expression()?;
        self.expect(K::As)?;
        Ok(followed(uri, "AS", self.label()?.to_string()))
    }

    fn xml_column(&mut self) -> Result<Expr> {
        let name = self.column_id()?;
        if self.eat_all(&[K::For, K::Ordinality]) {
            return Ok(words(format!("{name} FOR ORDINALITY")));
        }
        let mut column = words(format!("{name} {}", self.data_type()?));
        let mut said = Vec::new();
        loop {
            let first = self.peek();
            let word = if self.eat_word("path") {
                "PATH"
            } else if self.eat(K::Default) {
                "DEFAULT"
            } else if self.eat_all(&[K::Not, K::Null]) {
                column = followed(column, "NOT", "NULL".into());
                "NULL"
            } else if self.eat(K::Null) {
                "NULL"
            } else {
                return Ok(column);
            };
            if said.contains(&word) {
                return Err(self.refuse(first, match word {
                    "PATH" => "only one PATH value per column is allowed".to_string(),
                    "DEFAULT" => "only one DEFAULT value is allowed".to_string(),
                    _ => format!("conflicting or redundant NULL / NOT NULL declarations for column \"{}\"", folded(&name)),
                }));
            }
            said.push(word);
            if word != "NULL" {
                column = joined(column, word, self.restricted_expression()?);
            }
        }
    }
}
