//! SEARCH and CYCLE after a recursive WITH query (manual, section 7.8.2).
//!
//! The tree has no place for them. Their text stands where another dialect has a name after the query, behind a mark. That is
//! printed after FROM, and read again from there.

use crate::keywords::Keyword as K;
use crate::names::folded;
use crate::parser::Parser;
use sqlparser::ast::{Cte, Expr, Ident, Value};
use types::{Error, Result};

const MARKED: &str = "\"\u{1}traversal\"";

/// What the tree prints before the clauses.
pub(crate) const BEFORE_TRAVERSAL: &str = " FROM \"\u{1}traversal\"";

#[derive(Clone, Debug, Default)]
pub struct Traversal {
    pub search: Option<Search>,
    pub cycle: Option<Cycle>,
}

/// `SEARCH {BREADTH | DEPTH} FIRST BY columns SET sequence`
#[derive(Clone, Debug)]
pub struct Search {
    pub breadth_first: bool,
    pub columns: Vec<String>,
    pub sequence: String,
}

/// `CYCLE columns SET mark [TO found DEFAULT otherwise] USING path`
#[derive(Clone, Debug)]
pub struct Cycle {
    pub columns: Vec<String>,
    pub mark: String,
    pub found: Expr,
    pub otherwise: Expr,
    pub path: String,
}

impl Traversal {
    /// `None` if the query has neither clause.
    pub fn of(cte: &Cte) -> Result<Option<Traversal>> {
        let text = (cte.from.as_ref()).and_then(|it| it.value.strip_prefix(MARKED));
        text.map(|text| Parser::new(text)?.traversal()).transpose()
    }

    /// As it stands in the tree.
    pub(super) fn kept(&self) -> Option<Ident> {
        if self.search.is_none() && self.cycle.is_none() {
            return None;
        }
        let name = |it: &String| format!("\"{}\"", it.replace('"', "\"\""));
        let names = |all: &[String]| all.iter().map(name).collect::<Vec<_>>().join(", ");
        let mut text = MARKED.to_string();
        if let Some(it) = &self.search {
            let order = if it.breadth_first { "BREADTH" } else { "DEPTH" };
            let (columns, sequence) = (names(&it.columns), name(&it.sequence));
            text += &format!(" SEARCH {order} FIRST BY {columns} SET {sequence}");
        }
        if let Some(it) = &self.cycle {
            let (columns, mark, path) = (names(&it.columns), name(&it.mark), name(&it.path));
            let (found, otherwise) = (&it.found, &it.otherwise);
            text +=
                &format!(" CYCLE {columns} SET {mark} TO {found} DEFAULT {otherwise} USING {path}");
        }
        Some(Ident::new(text))
    }
}

impl Parser<'_> {
    pub(super) fn traversal(&mut self) -> Result<Traversal> {
        if self.at(K::From) && self.token_text(self.peek_at(1)) == MARKED {
            self.next();
            self.next();
        }
        let mut traversal = Traversal::default();
        if self.eat(K::Search) {
            let breadth_first = self.eat(K::Breadth);
            if !breadth_first {
                self.expect(K::Depth)?;
            }
            self.expect_all(&[K::First, K::By])?;
            let (columns, sequence) = self.columns_and_target()?;
            traversal.search = Some(Search {
                breadth_first,
                columns,
                sequence,
            });
        }
        if self.eat(K::Cycle) {
            let (columns, mark) = self.columns_and_target()?;
            let [mut found, mut otherwise] =
                [true, false].map(|it| Expr::Value(Value::Boolean(it).into()));
            if self.eat(K::To) {
                found = self.cycle_mark()?;
                self.expect(K::Default)?;
                otherwise = self.cycle_mark()?;
            }
            self.expect(K::Using)?;
            traversal.cycle = Some(Cycle {
                columns,
                mark,
                found,
                otherwise,
                path: folded(&self.column_id()?),
            });
        }
        Ok(traversal)
    }

    /// `a, b SET c`
    fn columns_and_target(&mut self) -> Result<(Vec<String>, String)> {
        let columns = self.list(|p| Ok(folded(&p.column_id()?)))?;
        self.expect(K::Set)?;
        Ok((columns, folded(&self.column_id()?)))
    }

    fn cycle_mark(&mut self) -> Result<Expr> {
        match self.simple_expression()? {
            Expr::Value(it) if !matches!(it.value, Value::Placeholder(_)) => Ok(Expr::Value(it)),
            _ => Err(Error::unsupported(
                "a mark of CYCLE that is no string, number or Boolean",
            )),
        }
    }
}
