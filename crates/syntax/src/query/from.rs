//! What stands after FROM: tables, functions, queries and joins.

use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::parser::Parser;
use sqlparser::ast::{
    Expr, Ident, Join, JoinConstraint, JoinOperator, LimitClause, ObjectName, ObjectNamePart,
    Query, SetExpr, TableAlias, TableAliasColumnDef, TableFactor, TableFunctionArgs, TableSample,
    TableSampleKind, TableSampleMethod, TableSampleModifier, TableSampleQuantity, TableSampleSeed,
    TableSampleSeedModifier, TableWithJoins,
};
use types::{Error, Result};

/// What parentheses in FROM hold.
enum Inner {
    Query(Box<Query>),
    Tables(Box<TableWithJoins>),
}

const JOINS: &[K] = &[
    K::Join,
    K::Inner,
    K::Left,
    K::Right,
    K::Full,
    K::Cross,
    K::Natural,
];

/// The name of the function in FROM that stands for `ROWS FROM`. No text has such a name without quotes.
pub const ROWS_FROM: &str = "ROWS FROM";

/// The first part of a relation's name that stood after ONLY. So it is still there when a tree is printed and read again.
pub(crate) const ONLY: &str = "\u{1}only";

/// Whether ONLY stood before a relation's name.
pub fn is_only(name: &ObjectName) -> bool {
    name_parts(name).len() < name.0.len()
}

/// A relation's name, with or without ONLY.
pub fn relation_name(parts: impl IntoIterator<Item = Ident>, only: bool) -> ObjectName {
    let mark = only.then(|| Ident::with_quote('"', ONLY));
    Vec::from_iter(mark.into_iter().chain(parts)).into()
}

/// The parts of a name, without the one that stands for ONLY.
pub fn name_parts(name: &ObjectName) -> &[ObjectNamePart] {
    match &name.0[..] {
        [ObjectNamePart::Identifier(first), rest @ ..] if first.value == ONLY => rest,
        all => all,
    }
}

impl Parser<'_> {
    pub fn tables(&mut self) -> Result<Vec<TableWithJoins>> {
        self.measured(|p| {
            let tables = p.list(Self::joined_tables)?;
            p.rise(tables.len() - 1)?;
            Ok(tables)
        })
    }

    pub fn joined_tables(&mut self) -> Result<TableWithJoins> {
        let relation = self.table_factor()?;
        let joins = self.joins()?;
        Ok(TableWithJoins { relation, joins })
    }

    /// `[ONLY] t [*]`, as changes and `TABLE` name it.
    pub fn plain_table(&mut self) -> Result<TableWithJoins> {
        let name = self.relation()?;
        Ok(TableWithJoins {
            relation: table(name, None),
            joins: Vec::new(),
        })
    }

    /// The same with an alias, which is not SET.
    pub fn changed_table(&mut self) -> Result<TableWithJoins> {
        let mut changed = self.plain_table()?;
        let explicit = self.eat(K::As);
        if explicit || self.at_column_id() && !self.at(K::Set) {
            let name = self.column_id()?;
            if let TableFactor::Table { alias, .. } = &mut changed.relation {
                *alias = Some(TableAlias {
                    explicit,
                    name,
                    columns: Vec::new(),
                    at: None,
                });
            }
        }
        Ok(changed)
    }

    /// A relation's name, which keeps an ONLY before it for [`is_only`].
    pub fn relation(&mut self) -> Result<ObjectName> {
        if self.eat(K::Only) {
            let has_parens = self.eat(Symbol::LeftParen);
            let mut name = self.qualified_name()?;
            if has_parens {
                self.expect(Symbol::RightParen)?;
            }
            name.0
                .insert(0, ObjectNamePart::Identifier(Ident::with_quote('"', ONLY)));
            return Ok(name);
        }
        let name = self.qualified_name()?;
        self.eat(Symbol::Star);
        Ok(name)
    }

    fn joins(&mut self) -> Result<Vec<Join>> {
        let mut joins = Vec::new();
        while self.at_any(JOINS) {
            joins.push(self.join()?);
            self.rise(1)?;
        }
        Ok(joins)
    }

    fn join(&mut self) -> Result<Join> {
        if self.eat(K::Cross) {
            self.expect(K::Join)?;
            return Ok(Join {
                relation: self.table_factor()?,
                global: false,
                join_operator: JoinOperator::CrossJoin(JoinConstraint::None),
            });
        }
        let natural = self.eat(K::Natural);
        let kind = self.eat_any(&[K::Inner, K::Left, K::Right, K::Full]);
        let outer = matches!(kind, Some(K::Left | K::Right | K::Full)) && self.eat(K::Outer);
        self.expect(K::Join)?;
        let make = match (kind, outer) {
            (None, _) => JoinOperator::Join,
            (Some(K::Inner), _) => JoinOperator::Inner,
            (Some(K::Left), false) => JoinOperator::Left,
            (Some(K::Left), true) => JoinOperator::LeftOuter,
            (Some(K::Right), false) => JoinOperator::Right,
            (Some(K::Right), true) => JoinOperator::RightOuter,
            _ => JoinOperator::FullOuter,
        };
        let mut relation = self.table_factor()?;
        if natural {
            return Ok(Join {
                relation,
                global: false,
                join_operator: make(JoinConstraint::Natural),
            });
        }
        // `a JOIN b JOIN c ON … ON …`: the condition of the first one comes last.
        if self.at_any(JOINS) {
            let joins = self.nested(Self::joins)?;
            relation = TableFactor::NestedJoin {
                table_with_joins: Box::new(TableWithJoins { relation, joins }),
                alias: None,
            };
        }
        let constraint = if self.eat(K::On) {
            JoinConstraint::On(self.expression()?)
        } else {
            self.expect(K::Using)?;
            self.using_columns()?
        };
        Ok(Join {
            relation,
            global: false,
            join_operator: make(constraint),
        })
    }

    fn table_factor(&mut self) -> Result<TableFactor> {
        self.nested(Self::one_table_factor)
    }

    fn one_table_factor(&mut self) -> Result<TableFactor> {
        let lateral = self.eat(K::Lateral);
        if self.at(Symbol::LeftParen) {
            return match self.parenthesised_tables()? {
                Inner::Query(subquery) => self.derived(lateral, subquery),
                Inner::Tables(_) if lateral => Err(self.unexpected()),
                Inner::Tables(tables) => Ok(TableFactor::NestedJoin {
                    table_with_joins: tables,
                    alias: self.table_alias(None)?,
                }),
            };
        }
        match self.peek().kind {
            TokenKind::Keyword(K::Rows) if self.is(1, K::From) => {
                return self.rows_from(lateral);
            }
            TokenKind::Keyword(K::Xmltable) if self.is(1, Symbol::LeftParen) => {
                let (name, args) = self.xml_table()?;
                return self.table_function(lateral, name, args);
            }
            TokenKind::Keyword(K::Only) if !lateral => {
                let name = self.relation()?;
                return self.sampled(name);
            }
            _ => {}
        }
        if self.at_json_form() == Some(crate::sql_json::Kind::Table) {
            let (name, args) = self.json_table()?;
            return self.table_function(lateral, name, args);
        }
        if !self.at_column_id() || self.at_json_form().is_some() {
            return self.function_in_from(lateral);
        }
        let first = self.peek();
        let name = self.qualified_name()?;
        if !self.at(Symbol::LeftParen) {
            if lateral {
                return Err(self.unexpected());
            }
            self.eat(Symbol::Star);
            return self.sampled(name);
        }
        if matches!(first.kind, TokenKind::Keyword(k) if k.class() == crate::keywords::Class::ColumnName)
            && name.0.len() == 1
        {
            self.back_to(first.start());
            return self.function_in_from(lateral);
        }
        let args = self.arguments()?.args;
        self.table_function(lateral, name, args)
    }

    fn table_function(
        &mut self,
        lateral: bool,
        name: ObjectName,
        args: Vec<sqlparser::ast::FunctionArg>,
    ) -> Result<TableFactor> {
        use sqlparser::ast::{FunctionArg, FunctionArgExpr};
        let with_ordinality = self.eat_all(&[K::With, K::Ordinality]);
        let alias = self.table_alias(
            name.0
                .last()
                .and_then(|it| it.as_ident())
                .filter(|_| !with_ordinality),
        )?;
        if lateral {
            return Ok(TableFactor::Function {
                lateral,
                name,
                args,
                with_ordinality,
                alias,
            });
        }
        if name.to_string().eq_ignore_ascii_case("unnest") {
            let arrays = args.iter().map(|arg| match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
                _ => None,
            });
            if let Some(array_exprs) = arrays.collect::<Option<Vec<Expr>>>()
                && !array_exprs.is_empty()
            {
                return Ok(TableFactor::UNNEST {
                    alias,
                    array_exprs,
                    with_offset: false,
                    with_offset_alias: None,
                    with_ordinality,
                });
            }
        }
        let mut factor = table(name, alias);
        if let TableFactor::Table {
            args: of,
            with_ordinality: ordinality,
            ..
        } = &mut factor
        {
            *of = Some(TableFunctionArgs {
                args,
                settings: None,
            });
            *ordinality = with_ordinality;
        }
        Ok(factor)
    }

    /// `ROWS FROM (f(…), g(…))` is kept as a call of [`ROWS_FROM`] with the calls as its arguments, which prints the same.
    fn rows_from(&mut self, lateral: bool) -> Result<TableFactor> {
        use sqlparser::ast::{FunctionArg, FunctionArgExpr};
        self.expect_all(&[K::Rows, K::From])?;
        let calls = self.in_parens(|p| {
            let mut call = p.simple_expression()?;
            if p.eat(K::As) {
                call = super::with_definitions(call, &p.column_definitions()?);
            }
            Ok(FunctionArg::Unnamed(FunctionArgExpr::Expr(call)))
        })?;
        self.table_function(
            lateral,
            vec![sqlparser::ast::Ident::new(ROWS_FROM)].into(),
            calls,
        )
    }

    /// A function that the grammar knows by a keyword.
    fn function_in_from(&mut self, lateral: bool) -> Result<TableFactor> {
        let first = self.peek();
        match self.simple_expression()? {
            Expr::Function(function) => {
                let args = match function.args {
                    sqlparser::ast::FunctionArguments::List(list) => list.args,
                    _ => Vec::new(),
                };
                self.table_function(lateral, function.name, args)
            }
            Expr::Identifier(name) if first.kind == TokenKind::Keyword(K::CurrentSchema) => {
                self.table_function(lateral, vec![name].into(), Vec::new())
            }
            // The tree has forms of their own for these.
            form @ (Expr::Cast { .. }
            | Expr::Extract { .. }
            | Expr::Overlay { .. }
            | Expr::Position { .. }
            | Expr::Substring { .. }
            | Expr::Trim { .. }) => {
                let name = vec![sqlparser::ast::Ident::new(ROWS_FROM)].into();
                let call = sqlparser::ast::FunctionArg::Unnamed(form.into());
                self.table_function(lateral, name, vec![call])
            }
            _ => Err(Error::unsupported(format!(
                "{} in FROM",
                self.token_text(first).to_ascii_uppercase()
            ))),
        }
    }

    fn derived(&mut self, lateral: bool, subquery: Box<Query>) -> Result<TableFactor> {
        Ok(TableFactor::Derived {
            lateral,
            subquery,
            alias: self.table_alias(None)?,
            sample: None,
        })
    }

    /// `(SELECT …)`, `(a JOIN b …)`, and both with more parentheses, which only their content tells apart.
    fn parenthesised_tables(&mut self) -> Result<Inner> {
        self.expect(Symbol::LeftParen)?;
        let inner = if self.at_query() {
            Inner::Query(self.query()?)
        } else if self.at(Symbol::LeftParen) {
            match self.nested(Self::parenthesised_tables)? {
                Inner::Query(query) if self.at(Symbol::RightParen) || self.at_rest_of_query() => {
                    let first = SetExpr::Query(query);
                    Inner::Query(self.rest_of_query(None, first)?)
                }
                Inner::Query(subquery) => {
                    let relation = self.derived(false, subquery)?;
                    self.inner_tables(relation)?
                }
                Inner::Tables(tables) => {
                    let relation = TableFactor::NestedJoin {
                        table_with_joins: tables,
                        alias: self.table_alias(None)?,
                    };
                    self.inner_tables(relation)?
                }
            }
        } else {
            let relation = self.table_factor()?;
            self.inner_tables(relation)?
        };
        self.expect(Symbol::RightParen)?;
        Ok(inner)
    }

    /// Parentheses may stand around joins only.
    fn inner_tables(&mut self, relation: TableFactor) -> Result<Inner> {
        let joins = self.joins()?;
        if joins.is_empty() && !matches!(relation, TableFactor::NestedJoin { .. }) {
            return Err(self.unexpected());
        }
        Ok(Inner::Tables(Box::new(TableWithJoins { relation, joins })))
    }

    /// `[AS] t (a, b)`. The columns of a `function` may have types, and need no other name than its own.
    fn table_alias(
        &mut self,
        function: Option<&sqlparser::ast::Ident>,
    ) -> Result<Option<TableAlias>> {
        let (explicit, typed) = (self.eat(K::As), function.is_some());
        if !explicit && !self.at_column_id() {
            return Ok(None);
        }
        let name = match function.filter(|_| explicit && self.at(Symbol::LeftParen)) {
            Some(function) => function.clone(),
            None => self.column_id()?,
        };
        let mut columns = Vec::new();
        if self.at(Symbol::LeftParen) {
            columns = self.in_parens(|p| {
                let name = p.column_id()?;
                let data_type = match !typed || p.at(Symbol::Comma) || p.at(Symbol::RightParen) {
                    true => None,
                    false => Some(p.data_type()?),
                };
                Ok(TableAliasColumnDef { name, data_type })
            })?;
        }
        Ok(Some(TableAlias {
            explicit,
            name,
            columns,
            at: None,
        }))
    }

    /// `TABLESAMPLE SYSTEM_ROWS (n)` as the first rows of a random order.
    fn random_rows(&mut self, name: ObjectName, alias: Option<TableAlias>) -> Result<TableFactor> {
        self.next();
        self.next();
        self.expect(Symbol::LeftParen)?;
        let count = self.expression()?;
        self.expect(Symbol::RightParen)?;
        let alias = alias.or_else(|| {
            Some(TableAlias {
                explicit: true,
                name: name.0.last()?.as_ident()?.clone(),
                columns: Vec::new(),
                at: None,
            })
        });
        let mut subquery = crate::query("SELECT * FROM t ORDER BY pg_catalog.random()")?;
        if let SetExpr::Select(select) = subquery.body.as_mut() {
            select.from[0].relation = table(name, None);
        }
        subquery.limit_clause = Some(LimitClause::LimitOffset {
            limit: Some(count),
            offset: None,
            limit_by: Vec::new(),
        });
        Ok(TableFactor::Derived {
            lateral: false,
            subquery,
            alias,
            sample: None,
        })
    }

    fn sampled(&mut self, name: ObjectName) -> Result<TableFactor> {
        let alias = self.table_alias(None)?;
        if self.at(K::Tablesample) && self.is_word(1, "system_rows") {
            return self.random_rows(name, alias);
        }
        let mut factor = table(name, alias);
        if self.eat(K::Tablesample) {
            let method = self.free_word()?;
            let method = match method.value.to_ascii_lowercase().as_str() {
                "bernoulli" => TableSampleMethod::Bernoulli,
                "system" => TableSampleMethod::System,
                other => return Err(Error::unsupported(format!("TABLESAMPLE {other}"))),
            };
            self.expect(Symbol::LeftParen)?;
            let quantity = TableSampleQuantity {
                parenthesized: true,
                value: self.expression()?,
                unit: None,
            };
            self.expect(Symbol::RightParen)?;
            let mut seed = None;
            if self.eat(K::Repeatable) {
                self.expect(Symbol::LeftParen)?;
                let Expr::Value(value) = self.expression()? else {
                    return Err(Error::unsupported("REPEATABLE with anything but a number"));
                };
                self.expect(Symbol::RightParen)?;
                seed = Some(TableSampleSeed {
                    modifier: TableSampleSeedModifier::Repeatable,
                    value,
                });
            }
            if let TableFactor::Table { sample, .. } = &mut factor {
                *sample = Some(TableSampleKind::AfterTableAlias(Box::new(TableSample {
                    modifier: TableSampleModifier::TableSample,
                    name: Some(method),
                    quantity: Some(quantity),
                    seed,
                    bucket: None,
                    offset: None,
                })));
            }
        }
        Ok(factor)
    }
}

fn table(name: ObjectName, alias: Option<TableAlias>) -> TableFactor {
    TableFactor::Table {
        name,
        alias,
        args: None,
        with_hints: Vec::new(),
        version: None,
        with_ordinality: false,
        partitions: Vec::new(),
        json_path: None,
        sample: None,
        index_hints: Vec::new(),
    }
}
