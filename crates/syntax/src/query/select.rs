//! `SELECT … FROM … WHERE … GROUP BY …`

use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind, tokenize};
use crate::names::LABELS;
use crate::parser::Parser;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    AccessExpr, Distinct, Expr, GroupByExpr, Select, SelectFlavor, SelectInto, SelectItem,
    SelectItemQualifiedWildcardKind, WildcardAdditionalOptions,
};
use types::{Error, Result, SqlState};

/// PostgreSQL's bound.
const MAX_GROUPING_SETS: usize = 4096;
/// Of the text of a ROLLUP or CUBE, once for each set that is made of it.
const MAX_COPIED_BYTES: usize = 256 << 10;

/// The tree has no place for the DISTINCT of GROUP BY, so this is its first item. Printed, it means the same.
const DISTINCT: &str = "DISTINCT ()";

/// Whether GROUP BY wants each grouping set once, and its items.
pub fn grouping_items(items: &[Expr]) -> (bool, &[Expr]) {
    match items {
        [first, rest @ ..] if crate::words_of(first) == Some(DISTINCT) => (true, rest),
        all => (false, all),
    }
}

/// `(row).*`
fn ends_in_star(expr: &Expr) -> bool {
    matches!(expr, Expr::CompoundFieldAccess { access_chain, .. }
        if matches!(access_chain.last(), Some(AccessExpr::Dot(Expr::Wildcard(_)))))
}

/// Takes the empty set out of a printed GROUP BY DISTINCT.
pub(crate) fn grouping_in_own_words(text: String) -> String {
    let printed = format!("GROUP BY {DISTINCT}, ");
    let Some(tokens) = text
        .contains(&printed)
        .then(|| tokenize(&text).ok())
        .flatten()
    else {
        return text;
    };
    let mut shown = text.clone();
    for token in tokens.iter().rev() {
        let start = token.start();
        if text[start..].starts_with(&printed) {
            shown.replace_range(start..start + printed.len(), "GROUP BY DISTINCT ");
        }
    }
    shown
}

/// A SELECT without anything.
fn nothing() -> Box<Select> {
    Box::new(Select {
        select_token: AttachedToken::empty(),
        optimizer_hints: Vec::new(),
        distinct: None,
        select_modifiers: None,
        top: None,
        top_before_distinct: false,
        projection: Vec::new(),
        exclude: None,
        into: None,
        from: Vec::new(),
        lateral_views: Vec::new(),
        prewhere: None,
        selection: None,
        connect_by: Vec::new(),
        group_by: GroupByExpr::Expressions(Vec::new(), Vec::new()),
        cluster_by: Vec::new(),
        distribute_by: Vec::new(),
        sort_by: Vec::new(),
        having: None,
        named_window: Vec::new(),
        qualify: None,
        window_before_qualify: false,
        value_table_mode: None,
        flavor: SelectFlavor::Standard,
    })
}

impl Parser<'_> {
    pub(super) fn select(&mut self) -> Result<Box<Select>> {
        self.expect(K::Select)?;
        let mut select = nothing();
        select.distinct = match self.eat_any(&[K::All, K::Distinct]) {
            Some(K::All) | None => None,
            Some(_) if self.eat(K::On) => Some(Distinct::On(self.in_parens(Self::expression)?)),
            Some(_) => Some(Distinct::Distinct),
        };
        if select.distinct.is_some() || !self.at_end_of_select_list() {
            select.projection = self.select_list()?;
        }
        if self.eat(K::Into) {
            select.into = Some(self.select_into()?);
        }
        if self.eat(K::From) {
            select.from = self.tables()?;
        }
        if self.eat(K::Where) {
            select.selection = Some(self.expression()?);
        }
        if self.eat_all(&[K::Group, K::By]) {
            select.group_by = self.group_by()?;
        }
        if self.eat(K::Having) {
            select.having = Some(self.expression()?);
        }
        if self.eat(K::Window) {
            select.named_window = self.list(Self::named_window)?;
            select.window_before_qualify = true;
        }
        Ok(select)
    }

    /// `TABLE t` is `SELECT * FROM t`.
    pub(super) fn whole_table(&mut self) -> Result<Box<Select>> {
        self.expect(K::Table)?;
        let mut select = nothing();
        select.projection = vec![SelectItem::Wildcard(WildcardAdditionalOptions::default())];
        select.from = vec![self.plain_table()?];
        Ok(select)
    }

    /// PostgreSQL lets a SELECT have no columns.
    fn at_end_of_select_list(&self) -> bool {
        match self.peek().kind {
            TokenKind::End | TokenKind::Symbol(Symbol::RightParen | Symbol::Semicolon) => true,
            _ => {
                self.at_rest_of_query()
                    || self.at_any(&[K::Into, K::From, K::Where, K::Group, K::Having, K::Window])
            }
        }
    }

    /// The items after SELECT and RETURNING.
    pub fn select_list(&mut self) -> Result<Vec<SelectItem>> {
        self.list(|p| {
            if p.eat(Symbol::Star) {
                return Ok(SelectItem::Wildcard(WildcardAdditionalOptions::default()));
            }
            let expr = p.expression()?;
            let labelled = match p.peek().kind {
                TokenKind::Keyword(K::As) => {
                    p.next();
                    true
                }
                TokenKind::Keyword(keyword) => keyword.is_bare_label(),
                _ => p.is_name(0, LABELS),
            };
            let alias = labelled.then(|| p.label()).transpose()?;
            Ok(match (expr, alias) {
                // The label of a star names nothing.
                (Expr::QualifiedWildcard(name, _), _) => SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    WildcardAdditionalOptions::default(),
                ),
                (expr, Some(alias)) if !ends_in_star(&expr) => {
                    SelectItem::ExprWithAlias { expr, alias }
                }
                (expr, _) => SelectItem::UnnamedExpr(expr),
            })
        })
    }

    fn select_into(&mut self) -> Result<SelectInto> {
        if self.at_any(&[K::Local, K::Global]) && (self.is(1, K::Temporary) || self.is(1, K::Temp))
        {
            self.next();
        }
        let temporary = self.eat_any(&[K::Temporary, K::Temp]).is_some();
        let unlogged = !temporary && self.eat(K::Unlogged);
        let table = self.eat(K::Table);
        Ok(SelectInto {
            temporary,
            unlogged,
            table,
            name: self.qualified_name()?,
        })
    }

    fn group_by(&mut self) -> Result<GroupByExpr> {
        let is_distinct = self.eat_any(&[K::All, K::Distinct]) == Some(K::Distinct);
        let mut items = self.list(|p| {
            if p.at_all(&[K::Grouping, K::Sets]) {
                p.next();
                p.next();
                return p.grouping_sets().map(Expr::GroupingSets);
            }
            if p.at(Symbol::LeftParen) && p.is(1, Symbol::RightParen) {
                p.next();
                p.next();
                return Ok(Expr::Tuple(Vec::new()));
            }
            match p.is(1, Symbol::LeftParen) {
                true if p.eat(K::Cube) => p.in_parens(Self::grouping_item).map(Expr::Cube),
                true if p.eat(K::Rollup) => p.in_parens(Self::grouping_item).map(Expr::Rollup),
                _ => p.expression(),
            }
        })?;
        let is_set =
            |it: &Expr| matches!(it, Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_));
        if is_distinct && items.iter().any(is_set) {
            items.retain(|it| !matches!(it, Expr::Tuple(keys) if keys.is_empty()));
            items.insert(0, crate::words(DISTINCT));
        }
        Ok(GroupByExpr::Expressions(items, Vec::new()))
    }

    /// `(a, (b, c), (), ROLLUP (d, e))`. The tree has no sets within others, so these are spelled out.
    fn grouping_sets(&mut self) -> Result<Vec<Vec<Expr>>> {
        let mut all = Vec::new();
        self.in_parens(|p| {
            all.extend(p.nested(Self::sets_of_item)?);
            match all.len() <= MAX_GROUPING_SETS {
                true => Ok(()),
                false => Err(too_many_sets()),
            }
        })?;
        Ok(all)
    }

    fn sets_of_item(&mut self) -> Result<Vec<Vec<Expr>>> {
        if self.at_all(&[K::Grouping, K::Sets]) {
            self.next();
            self.next();
            return self.grouping_sets();
        }
        if self.at(Symbol::LeftParen) && self.is(1, Symbol::RightParen) {
            self.next();
            self.next();
            return Ok(vec![Vec::new()]);
        }
        let is_call = self.is(1, Symbol::LeftParen);
        let is_cube = is_call && self.eat(K::Cube);
        if !(is_cube || is_call && self.eat(K::Rollup)) {
            return Ok(vec![self.grouping_item()?]);
        }
        let first = self.peek();
        let items = self.in_parens(Self::grouping_item)?;
        let sets = match is_cube {
            true => 2usize.saturating_pow(items.len() as u32),
            false => items.len() + 1,
        };
        if sets > MAX_GROUPING_SETS || sets * self.text_from(first).len() > MAX_COPIED_BYTES {
            return Err(too_many_sets());
        }
        if !is_cube {
            return Ok((0..=items.len())
                .rev()
                .map(|n| items[..n].concat())
                .collect());
        }
        let subset = |left_out: usize| {
            let kept = (0..items.len()).filter(|at| left_out >> at & 1 == 0);
            kept.flat_map(|at| items[at].clone()).collect()
        };
        Ok((0..sets).map(subset).collect())
    }

    /// `a` or `(b, c)`
    fn grouping_item(&mut self) -> Result<Vec<Expr>> {
        Ok(match self.expression()? {
            Expr::Tuple(items) => items,
            Expr::Nested(only) => vec![*only],
            other => vec![other],
        })
    }
}

fn too_many_sets() -> Error {
    Error::new(
        SqlState::STATEMENT_TOO_COMPLEX,
        format!("too many grouping sets present (maximum {MAX_GROUPING_SETS})"),
    )
}
