//! Names in reach of an expression: the relations of a FROM clause, and those of enclosing queries.
//!
//! Every relation gets a qualifier that is unique in the statement, so a column of the plan means the
//! same thing wherever it stands and nothing is ever resolved by name again after binding.

use crate::catalog::domains::DomainUse;
use datafusion::common::{Column, DFSchema};
use datafusion::logical_expr::Expr;
use sqlparser::ast;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState, SqlType};

use super::provider::ROW_KEY;
use crate::catalog::descriptor::{FIRST_USER_OBJECT_ID, Table};
use crate::catalog::xmin::XMIN;

/// An expression with its SQL type.
#[derive(Clone, Debug)]
pub(crate) struct Typed {
    pub expr: Expr,
    pub ty: SqlType,
    /// The object id of its collation, if that was written with COLLATE, on it or on an operand.
    pub explicit: Option<u32>,
}

impl Typed {
    pub fn new(expr: Expr, ty: SqlType) -> Self {
        Typed {
            expr,
            ty,
            explicit: None,
        }
    }

    /// A parameter of type `void`, which JDBC passes in the place of each output of a function.
    pub fn stands_for_output(&self) -> bool {
        self.ty == SqlType::Void && matches!(self.expr, Expr::Placeholder(_))
    }

    pub fn is_unknown(&self) -> bool {
        matches!(self.ty, SqlType::Unknown)
    }
}

/// A column that an expression can name.
#[derive(Clone, Debug)]
pub(crate) struct Visible {
    pub name: String,
    pub value: Typed,
    /// See [`super::binder::OutputColumn::declared_modifier`].
    pub declared_modifier: bool,
    /// Table object id and attribute number when it is a stored column; else zeros.
    pub table: u32,
    pub attribute: i16,
    pub domain: Option<DomainUse>,
    /// It is in no `*`, whole row or NATURAL join.
    pub hidden: bool,
}

/// Before the name of a derived table's column that is to be hidden, and in the metadata of such a field. No client can write it.
pub(crate) const HIDDEN: &str = "\u{1}hidden ";
/// In the metadata of a field: the object id of its domain.
pub(super) const DOMAIN: &str = "domain";
/// The planner's name for a subquery in FROM that has no alias.
pub(crate) const UNNAMED_SUBQUERY: &str = "unnamed subquery";

/// Before the alias of a relation that may have no row, and whose columns are found by qualified names only. No client can write it.
pub(crate) const QUALIFIED: &str = "\u{1}qualified ";

/// Before the place, a blank and the name of a column whose relation has another of that name. No client can write it.
const PLACED: &str = "\u{1}placed ";

/// The place and the name, if [`Relation::name_at`] has put them together.
pub(super) fn placed_name(name: &str) -> Option<(usize, &str)> {
    let (place, name) = name.strip_prefix(PLACED)?.split_once(' ')?;
    Some((place.parse().ok()?, name))
}

/// One item of a FROM clause.
#[derive(Clone, Debug)]
pub(crate) struct Relation {
    /// The name that queries use.
    pub alias: String,
    /// The schema, when the relation was not given an alias.
    pub schema: Option<String>,
    pub columns: Vec<Visible>,
    pub source: Option<Arc<Table>>,
    /// Of a system catalog: the `attnum`s of its primary key.
    pub catalog_key: &'static [i16],
    /// A function that returns scalars: its name alone means its one column.
    pub scalar: bool,
    pub row: WholeRow,
}

impl Relation {
    /// The `attnum`s of its primary key, if it is a table that has one.
    pub fn primary_key(&self) -> Vec<i16> {
        match self.source.as_ref().and_then(|it| it.primary_key.as_ref()) {
            Some(key) => key.columns.iter().map(|at| (at + 1) as i16).collect(),
            None => self.catalog_key.to_vec(),
        }
    }

    /// What names this column and no other, behind the relation's alias.
    pub fn name_at(&self, place: usize) -> String {
        let name = &self.columns[place].name;
        match self.columns.iter().filter(|it| it.name == *name).count() {
            1 => name.clone(),
            _ => format!("{PLACED}{place} {name}"),
        }
    }

    /// What its `*` stands for.
    pub fn shown(&self) -> impl Iterator<Item = &Visible> {
        self.columns.iter().filter(|column| !column.hidden)
    }
}

/// What a relation's row needs beside its columns to be one value.
#[derive(Clone, Debug, Default)]
pub(crate) struct WholeRow {
    /// The view whose type it has.
    pub view: Option<Arc<crate::catalog::descriptor::View>>,
    /// The named type that its function returns.
    pub returned: Option<types::CompositeType>,
    /// The system catalog whose type it has.
    pub catalog: Option<crate::catalog::descriptor::ObjectId>,
    /// An outer join may find no row.
    pub nullable: bool,
    /// No column tells whether it has: see [`super::presence`].
    pub lacks_witness: bool,
    /// See [`QUALIFIED`].
    pub is_qualified: bool,
}

/// The names of one query level, with those of the enclosing levels behind `parent`.
#[derive(Clone, Default)]
pub(crate) struct Scope<'p> {
    pub relations: Vec<Relation>,
    /// What `*` and unqualified names see, in order: USING columns once, then the others.
    pub visible: Vec<Visible>,
    pub parent: Option<&'p Scope<'p>>,
    /// Subqueries may leave aggregates to this query now: they stand in its select list or after it.
    pub aggregates: bool,
    /// There are none before its select list is bound.
    pub keys: super::written_keys::WrittenKeys,
    /// It has the items to the left of a join, which only the lateral parts of that join see.
    pub is_lateral: bool,
}

impl<'p> Scope<'p> {
    pub fn nested_in(parent: Option<&'p Scope<'p>>) -> Self {
        Scope {
            parent,
            ..Scope::default()
        }
    }

    pub fn add(&mut self, mut relation: Relation) -> Result<()> {
        if let Some(alias) = relation.alias.strip_prefix(QUALIFIED) {
            relation.alias = alias.to_owned();
            (relation.row.nullable, relation.row.is_qualified) = (true, true);
        }
        if self
            .relations
            .iter()
            .any(|r| r.alias == relation.alias && r.schema == relation.schema)
        {
            return Err(named_twice(&relation.alias));
        }
        if !relation.row.is_qualified {
            self.visible.extend(relation.columns.iter().cloned());
        }
        self.relations.push(relation);
        Ok(())
    }

    /// Puts another scope's names beside these, as a join without USING does.
    pub fn append(&mut self, other: Scope<'_>) -> Result<()> {
        for relation in &other.relations {
            if self
                .relations
                .iter()
                .any(|r| r.alias == relation.alias && r.schema == relation.schema)
            {
                return Err(named_twice(&relation.alias));
            }
        }
        self.relations.extend(other.relations);
        self.visible.extend(other.visible);
        Ok(())
    }

    /// 42712 if an alias is also the name of a table beside it.
    pub fn check_aliases(&self) -> Result<()> {
        let named = self.relations.iter().filter(|it| !it.row.is_qualified);
        let mut aliased = named.clone().filter(|it| it.schema.is_none());
        let hides = |own: &&Relation| {
            named
                .clone()
                .any(|it| it.schema.is_some() && it.alias == own.alias)
        };
        aliased
            .find(hides)
            .map_or(Ok(()), |it| Err(named_twice(&it.alias)))
    }

    /// Makes the columns that USING has merged a relation, too.
    pub fn name_first_columns(&mut self, alias: String, count: usize) -> Result<()> {
        if self.find_relation(None, &alias).is_some() {
            return Err(named_twice(&alias));
        }
        let of_no_table = |column: &Visible| Visible {
            table: 0,
            attribute: 0,
            ..column.clone()
        };
        self.relations.push(Relation {
            alias,
            schema: None,
            columns: self.visible[..count].iter().map(of_no_table).collect(),
            source: None,
            catalog_key: &[],
            scalar: false,
            row: WholeRow::default(),
        });
        Ok(())
    }

    /// A scope over the columns of a plan's schema, for expressions outside queries.
    pub fn of_schema(schema: &DFSchema) -> Scope<'static> {
        let mut scope = Scope::default();
        for (qualifier, field) in schema.iter() {
            let domain = field.metadata().get(DOMAIN);
            let domain = domain.and_then(|it| it.parse().ok());
            let visible = Visible {
                name: field.name().clone(),
                value: Typed::new(
                    Expr::Column(Column::new(qualifier.cloned(), field.name())),
                    crate::arrow_bridge::sql_type_of(field),
                ),
                declared_modifier: true,
                table: 0,
                attribute: 0,
                domain: domain.map(|oid| DomainUse { oid, array: false }),
                hidden: field.metadata().contains_key(HIDDEN),
            };
            if let Some(qualifier) = qualifier {
                let alias = qualifier.table().to_string();
                match scope.relations.iter_mut().find(|r| r.alias == alias) {
                    Some(relation) => relation.columns.push(visible.clone()),
                    None => scope.relations.push(Relation {
                        alias,
                        schema: None,
                        columns: vec![visible.clone()],
                        source: None,
                        catalog_key: &[],
                        scalar: false,
                        row: WholeRow::default(),
                    }),
                }
            }
            scope.visible.push(visible);
        }
        scope
    }

    /// Also by the alias that the parser gives a table beside another of its name.
    pub fn find_relation(&self, schema: Option<&str>, name: &str) -> Option<&Relation> {
        self.relations.iter().find(|r| match schema {
            Some(schema) if r.alias == name => r.schema.as_deref() == Some(schema),
            Some(schema) => r.alias.split_once('.') == Some((schema, name)),
            None => r.alias == name,
        })
    }

    /// Finds a relation here or outside; the columns of an outer one come back as outer references.
    pub fn relation(&self, schema: Option<&str>, name: &str) -> Option<Relation> {
        let mut levels = std::iter::successors(Some(self), |scope| scope.parent).enumerate();
        levels.find_map(|(depth, scope)| {
            let mut found = scope.find_relation(schema, name)?.clone();
            for column in &mut found.columns {
                *column = at_depth(column, depth);
            }
            Some(found)
        })
    }

    /// The relation whose whole row a name means. The parser leaves such a name alone when it gives a table an alias, since it may be a column's.
    pub fn whole_row(&self, name: &str) -> Option<Relation> {
        let mut levels = std::iter::successors(Some(self), |scope| scope.parent);
        let has_name = |it: &&Relation| it.alias.split_once('.').is_some_and(|it| it.1 == name);
        let found = levels.find_map(|scope| {
            let own = scope.find_relation(None, name);
            own.or_else(|| scope.relations.iter().find(has_name))
        })?;
        self.relation(None, &found.alias)
    }

    /// `relation.column` for a value, if one of these relations shows it.
    pub fn long_name(&self, value: &Expr) -> Option<ast::Expr> {
        self.relations.iter().find_map(|relation| {
            let place = relation
                .columns
                .iter()
                .position(|it| !it.hidden && it.value.expr == *value)?;
            let path = [relation.alias.clone(), relation.name_at(place)]
                .map(|it| ast::Ident::with_quote('"', it));
            Some(ast::Expr::CompoundIdentifier(path.into()))
        })
    }

    /// The value of a scalar function in FROM by the name of the FROM item.
    pub fn scalar_row(&self, name: &str) -> Option<Visible> {
        let mut level = Some(self);
        let mut depth = 0;
        while let Some(scope) = level {
            if let Some(relation) = scope.find_relation(None, name) {
                let column = relation.columns.first().filter(|_| relation.scalar);
                return column.map(|column| at_depth(column, depth));
            }
            level = scope.parent;
            depth += 1;
        }
        None
    }

    /// Finds an unqualified column here or outside; outer ones come back as outer references.
    pub fn column(&self, name: &str) -> Result<Option<Visible>> {
        let mut level = Some(self);
        let mut depth = 0;
        while let Some(scope) = level {
            let mut found = scope.visible.iter().filter(|v| v.name == name);
            if let Some(first) = found.next() {
                if found.next().is_some() {
                    return Err(Error::new(
                        SqlState::AMBIGUOUS_COLUMN,
                        format!("column reference \"{name}\" is ambiguous"),
                    ));
                }
                return Ok(Some(at_depth(first, depth)));
            }
            if name == TABLE_OID {
                let named = scope.relations.iter().filter(|it| !it.row.is_qualified);
                let mut found = named.filter_map(table_oid);
                if let Some(first) = found.next() {
                    if found.next().is_some() {
                        return Err(Error::new(
                            SqlState::AMBIGUOUS_COLUMN,
                            format!("column reference \"{name}\" is ambiguous"),
                        ));
                    }
                    return Ok(Some(at_depth(&first, depth)));
                }
            }
            level = scope.parent;
            depth += 1;
        }
        Ok(None)
    }

    /// Finds `relation.column`.
    pub fn qualified_column(
        &self,
        schema: Option<&str>,
        relation: &str,
        name: &str,
    ) -> Result<Visible> {
        let mut level = Some(self);
        let mut depth = 0;
        while let Some(scope) = level {
            if let Some(found) = scope.find_relation(schema, relation) {
                if let Some(column) = placed_name(name).and_then(|(at, _)| found.columns.get(at)) {
                    return Ok(at_depth(column, depth));
                }
                let mut columns = found.columns.iter().filter(|v| v.name == name);
                let Some(first) = columns.next() else {
                    if name == ROW_KEY
                        && let Some(visible) = row_key(found)
                    {
                        return Ok(at_depth(&visible, depth));
                    }
                    if name == TABLE_OID
                        && let Some(visible) = table_oid(found)
                    {
                        return Ok(at_depth(&visible, depth));
                    }
                    if name == XMIN
                        && let Some(visible) = catalog_xmin(found)
                    {
                        return Ok(at_depth(&visible, depth));
                    }
                    if let Some(refusal) = super::missing::column(name) {
                        return Err(refusal);
                    }
                    return Err(Error::new(
                        SqlState::UNDEFINED_COLUMN,
                        format!("column {relation}.{name} does not exist"),
                    ));
                };
                if columns.next().is_some() {
                    return Err(Error::new(
                        SqlState::AMBIGUOUS_COLUMN,
                        format!("column reference \"{name}\" is ambiguous"),
                    ));
                }
                return Ok(at_depth(first, depth));
            }
            level = scope.parent;
            depth += 1;
        }
        let shown = match schema {
            Some(schema) => format!("{schema}.{relation}"),
            None => relation.to_string(),
        };
        Err(Error::new(
            SqlState::UNDEFINED_TABLE,
            format!("missing FROM-clause entry for table \"{shown}\""),
        ))
    }
}

fn named_twice(alias: &str) -> Error {
    let message = format!("table name \"{alias}\" specified more than once");
    Error::new(SqlState::DUPLICATE_ALIAS, message)
}

/// The keys of a stored table's rows, if its scan has them.
fn row_key(relation: &Relation) -> Option<Visible> {
    relation.source.as_ref()?;
    let Expr::Column(first) = &relation.columns.first()?.value.expr else {
        return None;
    };
    let column = Column::new(first.relation.clone(), ROW_KEY);
    Some(Visible {
        name: ROW_KEY.into(),
        value: Typed::new(Expr::Column(column), SqlType::Bytea),
        declared_modifier: true,
        table: 0,
        attribute: 0,
        domain: None,
        hidden: false,
    })
}

/// The system column that says which table a row is of.
pub(crate) const TABLE_OID: &str = "tableoid";

/// `tableoid` of a table or a system catalog: the one object id, but NULL where an outer join found no row,
/// which a column that is never NULL tells. The first one of a catalog is such a column; a table without any
/// gets a witness ([`super::presence`]), but not as `old` or `new`.
fn table_oid(relation: &Relation) -> Option<Visible> {
    let first = relation.columns.first()?;
    if let (Some(table), Expr::Column(column)) = (&relation.source, &first.value.expr)
        && table.spans_tables()
    {
        let leaf = Column::new(column.relation.clone(), super::partitions::LEAF);
        return Some(Visible {
            name: TABLE_OID.into(),
            value: Typed::new(Expr::Column(leaf), SqlType::Oid),
            declared_modifier: true,
            table: 0,
            attribute: 0,
            domain: None,
            hidden: false,
        });
    }
    let (table, never_null) = match &relation.source {
        Some(table) => {
            let not_null = |column: &&Visible| {
                let position = usize::try_from(column.attribute - 1).ok();
                let column = position.and_then(|position| table.columns.get(position));
                column.is_some_and(|column| column.not_null)
            };
            (table.oid, relation.columns.iter().find(not_null))
        }
        None if first.table != 0 && first.table < FIRST_USER_OBJECT_ID => {
            (first.table, Some(first))
        }
        None => return None,
    };
    let oid = super::binder::literal(&Datum::Oid(table), &SqlType::Oid).ok()?;
    let value = match never_null.or(relation.witness()) {
        Some(column) => super::presence::if_present(column, oid),
        None if relation.row.is_qualified => return None,
        None => oid,
    };
    Some(Visible {
        name: TABLE_OID.into(),
        value: Typed::new(value, SqlType::Oid),
        declared_modifier: true,
        table: 0,
        attribute: 0,
        domain: None,
        hidden: false,
    })
}

/// `xmin` of a system catalog, which tools select beside the rest. It is NULL: no transaction has written such a row.
fn catalog_xmin(relation: &Relation) -> Option<Visible> {
    let table = relation.columns.first()?.table;
    if relation.source.is_some() || !(1..FIRST_USER_OBJECT_ID).contains(&table) {
        return None;
    }
    let null = super::binder::literal(&Datum::Null, &SqlType::Oid).ok()?;
    Some(Visible {
        name: XMIN.into(),
        value: Typed::new(null, SqlType::Oid),
        declared_modifier: true,
        table: 0,
        attribute: 0,
        domain: None,
        hidden: false,
    })
}

fn at_depth(visible: &Visible, depth: usize) -> Visible {
    let mut visible = visible.clone();
    if depth > 0 {
        visible.value.expr = outer_reference(visible.value.expr, &visible.value.ty);
    }
    visible
}

/// The same value seen from a subquery.
fn outer_reference(expr: Expr, ty: &SqlType) -> Expr {
    use crate::walk::Walk;
    use datafusion::common::tree_node::Transformed;
    let changed = expr.clone().transform_up(|e| {
        Ok(match e {
            Expr::Column(column) => {
                let field = Arc::new(crate::arrow_bridge::field(&column.name, ty, true));
                Transformed::yes(Expr::OuterReferenceColumn(field, column))
            }
            other => Transformed::no(other),
        })
    });
    match changed {
        Ok(changed) => changed.data,
        Err(_) => expr,
    }
}
