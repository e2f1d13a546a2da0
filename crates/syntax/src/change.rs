//! INSERT, UPDATE and DELETE (manual, chapter 6).
//!
//! Clauses that the tree does not know stand in it as names that no user writes: they begin with [`MARK`].

mod printed;

pub use printed::changes_in_own_words;

use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, TokenKind};
use crate::names::folded;
use crate::parser::Parser;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    Assignment, AssignmentTarget, ConflictTarget, Delete, DoUpdate, Expr, FromTable, Ident, Insert,
    ObjectName, OnConflict, OnConflictAction, OnInsert, Query, SelectItem, SetExpr, Statement,
    Subscript, TableAliasWithoutColumns, TableFactor, TableObject, TableWithJoins, Update,
    UpdateTableFromKind,
};
use types::{Error, Result};

/// Begins the names of what stands for a clause; no name that a user writes begins so.
pub const MARK: char = '\u{1}';
/// The column of an INSERT that stands for OVERRIDING SYSTEM VALUE.
pub const OVERRIDING_SYSTEM: &str = "\u{1}overriding system value";
/// The column of an INSERT that stands for OVERRIDING USER VALUE.
pub const OVERRIDING_USER: &str = "\u{1}overriding user value";
/// The function that stands for an assignment to an element: of the whole, the new value, and the subscripts.
pub const WITH_ELEMENT: &str = "\u{1}with element";
/// The same for a slice, with two bounds for each subscript. The least and the greatest integer stand for those that are left out.
pub const WITH_SLICE: &str = "\u{1}with slice";
/// What the cursor's name of WHERE CURRENT OF is qualified with.
const CURRENT_OF: &str = "\u{1}current of";

/// The cursor if a condition is `CURRENT OF cursor`.
pub fn current_of(condition: Option<&Expr>) -> Option<String> {
    match condition? {
        Expr::CompoundIdentifier(parts) => match parts.as_slice() {
            [mark, cursor] if mark.value == CURRENT_OF => Some(folded(cursor)),
            _ => None,
        },
        _ => None,
    }
}

/// The images of a row that RETURNING may rename.
const IMAGES: [&str; 2] = ["old", "new"];

/// The names that `RETURNING WITH (…)` gives to the old and the new row, which stand before the items; and these.
pub fn image_names(mut items: &[SelectItem]) -> ([Option<String>; 2], &[SelectItem]) {
    let mut names = [None, None];
    while let [SelectItem::ExprWithAlias { expr, alias }, rest @ ..] = items
        && let Expr::Identifier(mark) = expr
        && let Some(word) = mark.value.strip_prefix(MARK)
        && let Some(at) = IMAGES.iter().position(|image| *image == word)
    {
        names[at] = Some(folded(alias));
        items = rest;
    }
    (names, items)
}

/// A name that stands for a clause: its text after [`MARK`].
pub(crate) fn marked(clause: &str) -> Ident {
    Ident::with_quote('"', format!("{MARK}{clause}"))
}

impl Parser<'_> {
    pub fn insert(&mut self) -> Result<Statement> {
        self.expect(K::Insert)?;
        self.expect(K::Into)?;
        let table = self.qualified_name()?;
        let mut table_alias = None;
        if self.eat(K::As) {
            table_alias = Some(TableAliasWithoutColumns {
                explicit: true,
                alias: self.column_id()?,
            });
        }
        let mut columns = Vec::new();
        let (mut source, mut values) = (None, true);
        if self.at(Symbol::LeftParen) && !self.begins_query_in_parens() {
            columns = self.in_parens(Self::changed_column)?;
        } else if self.eat(K::Default) {
            self.expect(K::Values)?;
            values = false;
        }
        if values {
            columns.extend(self.overriding()?);
            if !self.at_query_or_paren() {
                return Err(self.unexpected());
            }
            source = Some(without_parens(self.query()?));
        }
        let on = match self.at_all(&[K::On, K::Conflict]) {
            true => Some(OnInsert::OnConflict(
                self.on_conflict(
                    &table_alias
                        .as_ref()
                        .map_or(table.clone(), |given| vec![given.alias.clone()].into()),
                )?,
            )),
            false => None,
        };
        Ok(Statement::Insert(Insert {
            insert_token: AttachedToken::empty(),
            optimizer_hints: Vec::new(),
            or: None,
            ignore: false,
            into: true,
            table: TableObject::TableName(table),
            table_alias,
            columns,
            overwrite: false,
            source,
            assignments: Vec::new(),
            partitioned: None,
            after_columns: Vec::new(),
            has_table_keyword: false,
            on,
            returning: self.returning()?,
            output: None,
            replace_into: false,
            priority: None,
            insert_alias: None,
            settings: None,
            format_clause: None,
            multi_table_insert_type: None,
            multi_table_into_clauses: Vec::new(),
            multi_table_when_clauses: Vec::new(),
            multi_table_else_clause: None,
        }))
    }

    /// The column that stands for OVERRIDING … VALUE, if that comes next.
    pub fn overriding(&mut self) -> Result<Option<ObjectName>> {
        if !self.eat(K::Overriding) {
            return Ok(None);
        }
        let mark = match self.eat(K::User) {
            true => OVERRIDING_USER,
            false => self.expect(K::System).map(|_| OVERRIDING_SYSTEM)?,
        };
        self.expect(K::Value)?;
        Ok(Some(vec![Ident::with_quote('"', mark)].into()))
    }

    /// After the SET of an UPDATE.
    pub fn assignments_of(&mut self, table: &TableWithJoins) -> Result<Vec<Assignment>> {
        match &table.relation {
            TableFactor::Table {
                alias: Some(alias), ..
            } => self.assignments(&vec![alias.name.clone()].into(), false),
            TableFactor::Table { name, .. } => self.assignments(name, false),
            _ => Err(Error::internal("a target that is no table")),
        }
    }

    /// Whether the parentheses after a table's name hold a query and not its columns.
    fn begins_query_in_parens(&self) -> bool {
        match self.peek_at(1).kind {
            TokenKind::Symbol(Symbol::LeftParen)
            | TokenKind::Keyword(K::Select | K::With | K::Table) => true,
            TokenKind::Keyword(K::Values) => self.is(2, Symbol::LeftParen),
            _ => false,
        }
    }

    /// A column, or a field of one.
    pub fn changed_column(&mut self) -> Result<ObjectName> {
        let name = self.qualified_name()?;
        match self.at(Symbol::LeftBracket) {
            true => Err(Error::unsupported(
                "an element of an array in a list of columns",
            )),
            false => Ok(name),
        }
    }

    fn on_conflict(&mut self, table: &ObjectName) -> Result<OnConflict> {
        self.next();
        self.next();
        let conflict_target = if self.eat_all(&[K::On, K::Constraint]) {
            Some(ConflictTarget::OnConstraint(vec![self.column_id()?].into()))
        } else if self.at(Symbol::LeftParen) {
            Some(ConflictTarget::Columns(self.conflict_columns()?))
        } else {
            None
        };
        self.expect(K::Do)?;
        let action = if self.eat(K::Nothing) {
            OnConflictAction::DoNothing
        } else {
            self.expect_all(&[K::Update, K::Set])?;
            OnConflictAction::DoUpdate(DoUpdate {
                assignments: self.assignments(table, true)?,
                selection: match self.eat(K::Where) {
                    true => Some(self.expression()?),
                    false => None,
                },
            })
        };
        Ok(OnConflict {
            conflict_target,
            action,
        })
    }

    /// What is more than columns becomes one that is called like the whole clause.
    fn conflict_columns(&mut self) -> Result<Vec<Ident>> {
        let start = self.peek();
        let elements = self.index_elements()?;
        let mut plain = Vec::with_capacity(elements.len());
        for element in &elements {
            let only_name = element.operator_class.is_none()
                && element.column.options.asc.is_none()
                && element.column.options.nulls_first.is_none();
            match &element.column.expr {
                Expr::Identifier(name) if only_name => plain.push(name.clone()),
                _ => {}
            }
        }
        let conditional = self.eat(K::Where);
        if conditional {
            self.expression()?;
        }
        if !conditional && plain.len() == elements.len() {
            return Ok(plain);
        }
        Ok(vec![marked(self.text_from(start))])
    }

    pub fn returning(&mut self) -> Result<Option<Vec<SelectItem>>> {
        if !self.eat(K::Returning) {
            return Ok(None);
        }
        let items = match self.eat(K::With) {
            true => self.in_parens(Self::image_name)?,
            false => Vec::new(),
        };
        for (at, (image, _)) in items.iter().enumerate() {
            if items[..at].iter().any(|(earlier, _)| earlier == image) {
                let word = image.to_ascii_uppercase();
                return Err(Error::syntax(format!(
                    "{word} cannot be specified multiple times"
                )));
            }
        }
        let names = items
            .into_iter()
            .map(|(image, alias)| SelectItem::ExprWithAlias {
                expr: Expr::Identifier(marked(image)),
                alias,
            });
        Ok(Some(names.chain(self.select_list()?).collect()))
    }

    /// `OLD AS name` or `NEW AS name`.
    fn image_name(&mut self) -> Result<(&'static str, Ident)> {
        let image = IMAGES.into_iter().find(|word| self.at_word(word));
        let image = image.ok_or_else(|| self.unexpected())?;
        self.next();
        self.expect(K::As)?;
        Ok((image, self.column_id()?))
    }

    pub fn update(&mut self) -> Result<Statement> {
        self.expect(K::Update)?;
        let table = self.changed_table()?;
        self.expect(K::Set)?;
        let assignments = self.assignments_of(&table)?;
        let from = match self.eat(K::From) {
            true => Some(UpdateTableFromKind::AfterSet(self.tables()?)),
            false => None,
        };
        let mut update = Statement::Update(Update {
            update_token: AttachedToken::empty(),
            optimizer_hints: Vec::new(),
            table,
            assignments,
            from,
            selection: self.condition_or_cursor()?,
            returning: self.returning()?,
            output: None,
            or: None,
            order_by: Vec::new(),
            limit: None,
        });
        crate::query::tell_apart_in_change(&mut update);
        Ok(update)
    }

    pub fn delete(&mut self) -> Result<Statement> {
        self.expect(K::Delete)?;
        self.expect(K::From)?;
        let from = FromTable::WithFromKeyword(vec![self.changed_table()?]);
        let using = match self.eat(K::Using) {
            true => Some(self.tables()?),
            false => None,
        };
        let mut delete = Statement::Delete(Delete {
            delete_token: AttachedToken::empty(),
            optimizer_hints: Vec::new(),
            tables: Vec::new(),
            from,
            using,
            selection: self.condition_or_cursor()?,
            returning: self.returning()?,
            output: None,
            order_by: Vec::new(),
            limit: None,
        });
        crate::query::tell_apart_in_change(&mut delete);
        Ok(delete)
    }

    /// `WHERE condition` or `WHERE CURRENT OF cursor`, which is a column of a table called [`CURRENT_OF`].
    fn condition_or_cursor(&mut self) -> Result<Option<Expr>> {
        if !self.eat(K::Where) {
            return Ok(None);
        }
        if self.eat_all(&[K::Current, K::Of]) {
            let cursor = self.column_id()?;
            let mark = Ident::with_quote('"', CURRENT_OF);
            return Ok(Some(Expr::CompoundIdentifier(vec![mark, cursor])));
        }
        self.expression().map(Some)
    }

    /// `a = 1, (b, c) = (2, 3)`. `after_insert` says that a row stands without its word.
    fn assignments(&mut self, table: &ObjectName, after_insert: bool) -> Result<Vec<Assignment>> {
        let mut of_elements = Vec::new();
        let mut depth = 0;
        let whole = self.list(|p| {
            if p.is(1, Symbol::LeftBracket) {
                // Each may nest the earlier ones.
                depth += 1;
                if depth > crate::MAX_DEPTH {
                    return Err(Error::unsupported("this many assignments to elements"));
                }
                return p.element_assignment(table, &mut of_elements).map(|()| None);
            }
            let target = match p.at(Symbol::LeftParen) {
                true => AssignmentTarget::Tuple(p.in_parens(Self::changed_column)?),
                false => AssignmentTarget::ColumnName(p.changed_column()?),
            };
            p.expect(Symbol::Equal)?;
            let needs_row = !after_insert && matches!(target, AssignmentTarget::Tuple(_));
            let value = match needs_row && p.at(K::Row) && p.is(1, Symbol::LeftParen) {
                true => p.row_call()?,
                false => p.expression()?,
            };
            Ok(Some(Assignment { target, value }))
        })?;
        let of_elements = of_elements.into_iter().map(|(column, value)| Assignment {
            target: AssignmentTarget::ColumnName(vec![column].into()),
            value,
        });
        Ok(whole.into_iter().flatten().chain(of_elements).collect())
    }

    /// `a[1] = 2`, on top of the earlier ones for its column: see [`WITH_ELEMENT`].
    fn element_assignment(
        &mut self,
        table: &ObjectName,
        earlier: &mut Vec<(Ident, Expr)>,
    ) -> Result<()> {
        let column = self.column_id()?;
        let mut subscripts = Vec::new();
        while self.eat(Symbol::LeftBracket) {
            subscripts.push(self.subscript()?);
        }
        let is_slice = subscripts
            .iter()
            .any(|it| matches!(it, Subscript::Slice { .. }));
        let number = |number: i32| Expr::value(crate::string_constant(number.to_string()));
        let subscripts = subscripts
            .into_iter()
            .flat_map(|subscript| match subscript {
                Subscript::Index { index } if is_slice => vec![number(1), index],
                Subscript::Index { index } => vec![index],
                Subscript::Slice {
                    lower_bound,
                    upper_bound,
                    ..
                } => vec![
                    lower_bound.unwrap_or(number(i32::MIN)),
                    upper_bound.unwrap_or(number(i32::MAX)),
                ],
            });
        let function = if is_slice { WITH_SLICE } else { WITH_ELEMENT };
        if self.at(Symbol::Dot) {
            return Err(Error::unsupported(
                "assignment to a field of an array's element",
            ));
        }
        self.expect(Symbol::Equal)?;
        let whole = match earlier
            .iter()
            .position(|(name, _)| folded(name) == folded(&column))
        {
            Some(at) => earlier.remove(at).1,
            None => {
                let table = table.0.last().and_then(|part| part.as_ident());
                Expr::CompoundIdentifier(table.into_iter().chain([&column]).cloned().collect())
            }
        };
        let arguments = [whole, self.expression()?].into_iter().chain(subscripts);
        let mut call = crate::expression::function_of(function, arguments.collect());
        if let Expr::Function(call) = &mut call {
            call.name = vec![Ident::with_quote('"', function)].into();
        }
        earlier.push((column, call));
        Ok(())
    }
}

/// `UPDATE pg_settings SET setting = …` as the query that PostgreSQL's rule on that view makes of it.
pub(crate) fn as_calls_of_set_config(change: &Statement) -> Result<Option<Box<Query>>> {
    let is_named = |name: &ObjectName, all: &[&str]| {
        let parts = name.0.iter().filter_map(|it| it.as_ident().map(folded));
        parts.eq(all.iter().copied())
    };
    let Statement::Update(
        update @ Update {
            from: None,
            returning: None,
            ..
        },
    ) = change
    else {
        return Ok(None);
    };
    let value = match (&update.table.relation, &update.assignments[..]) {
        (
            TableFactor::Table { name, .. },
            [
                Assignment {
                    target: AssignmentTarget::ColumnName(column),
                    value,
                },
            ],
        ) if is_named(column, &["setting"])
            && (is_named(name, &["pg_settings"])
                || is_named(name, &["pg_catalog", "pg_settings"])) =>
        {
            value
        }
        _ => return Ok(None),
    };
    let mut query = crate::query("SELECT pg_catalog.set_config(name, CAST(NULL AS text), false)")?;
    let _ = crate::walk::expressions_mut(&mut *query, |part| match part {
        Expr::Cast { expr, .. } => {
            **expr = value.clone();
            std::ops::ControlFlow::Break(())
        }
        _ => std::ops::ControlFlow::Continue(()),
    });
    if let SetExpr::Select(select) = &mut *query.body {
        select.from = vec![update.table.clone()];
        select.selection.clone_from(&update.selection);
    }
    Ok(Some(query))
}

/// Whether a query is its body and nothing else.
pub fn is_bare(query: &Query) -> bool {
    query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none()
        && query.locks.is_empty()
}

/// The source of an INSERT means the same in parentheses: its literals take the types of their columns.
fn without_parens(query: Box<Query>) -> Box<Query> {
    let is_bare = is_bare(&query);
    match *query.body {
        SetExpr::Query(inner) if is_bare => without_parens(inner),
        _ => query,
    }
}
