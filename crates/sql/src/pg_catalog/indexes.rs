//! Indexes: pg_index, and the primary key seen as one.

use super::definitions::RowBuilder;
use super::expression_text;
use super::listing::Listing;
use super::operator_classes;
use super::value::{bool, int2, int2_vector, oid, oid_vector, text};
use crate::catalog::descriptor::*;
use crate::catalog::extensions::{ExtensionClass, extension_classes};
use sqlparser::ast::Expr;
use types::{Datum, Result, Row, SqlType};

/// An index as catalogs see it, the primary key's like any other.
pub struct IndexView<'a> {
    pub oid: ObjectId,
    pub name: &'a str,
    pub columns: Vec<IndexColumn>,
    pub unique: bool,
    pub primary: bool,
    pub index: Option<&'a Index>,
}

impl IndexView<'_> {
    /// The object id of its access method.
    pub fn method(&self) -> u32 {
        self.index
            .and_then(|index| operator_classes::method_oid(&index.method))
            .unwrap_or(operator_classes::BTREE)
    }

    fn class(&self, at: usize, sql_type: &SqlType) -> u32 {
        let name = self
            .index
            .and_then(|it| it.as_written().tuning.classes.get(&at).cloned());
        let method = operator_classes::method_name(self.method());
        let mut of_extensions = extension_classes().filter(|it| Some(it.method) == method);
        let fits = |class: &ExtensionClass| match &name {
            Some(name) => class.name == name,
            None => class.is_default && class.input == sql_type.oid(),
        };
        if let Some(class) = of_extensions.find(fits) {
            return class.oid;
        }
        let given = name.and_then(|name| operator_classes::by_name(self.method(), &name));
        let class = given.or_else(|| operator_classes::default_for(self.method(), sql_type));
        class.map_or_else(|| operator_class(sql_type), |class| class.oid)
    }
}

pub fn indexes(table: &Table) -> Vec<IndexView<'_>> {
    let mut out = Vec::with_capacity(table.indexes.len() + 1);
    if let Some(key) = &table.primary_key {
        let columns = key.columns.iter().map(|position| IndexColumn {
            key: IndexKey::Column(*position),
            descending: false,
            nulls_first: false,
        });
        out.push(IndexView {
            oid: key.oid,
            name: &key.name,
            columns: columns.collect(),
            unique: true,
            primary: true,
            index: None,
        });
    }
    for index in &table.indexes {
        out.push(IndexView {
            oid: index.oid,
            name: &index.name,
            columns: index.as_written().columns.clone(),
            unique: index.is_shown_unique(),
            primary: index.tuning.is_primary,
            index: Some(index),
        });
    }
    out
}

/// The default B-tree operator class of a type.
pub(super) fn operator_class(sql_type: &SqlType) -> u32 {
    match sql_type {
        SqlType::Bool => 10003,
        SqlType::Int2 => 1979,
        SqlType::Int4 => 1978,
        SqlType::Int8 => 3124,
        SqlType::Float4 => 10012,
        SqlType::Float8 => 3123,
        SqlType::Numeric(_) => 3125,
        SqlType::Char(_) => 10004,
        SqlType::Name => 10028,
        SqlType::InternalChar => 10007,
        SqlType::Bytea => 10006,
        SqlType::Date => 3122,
        SqlType::Time(_) => 10038,
        SqlType::Timestamp(_) => 3128,
        SqlType::TimestampTz(_) => 3127,
        SqlType::Interval(_) => 10022,
        SqlType::Uuid => 10065,
        SqlType::Enum(_) => 10069,
        SqlType::Jsonb => 10088,
        SqlType::Array(_) => 10000,
        t if t.is_oid() => 1981,
        _ => 3126,
    }
}

/// The position of a key that is a column with COLLATE: an expression here, and a plain column in PostgreSQL.
fn collated_column(table: &Table, key: &str) -> Option<usize> {
    let key = crate::ddl::parse_expression(key).ok()?;
    let mut inner = &key;
    while let Expr::Collate { expr, .. } | Expr::Nested(expr) = inner {
        inner = expr;
    }
    match inner {
        Expr::Identifier(name) => table.column_position(&crate::query::names::fold(name)),
        _ => None,
    }
}

pub fn pg_index(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_index")?;
    for table in ctx.tables() {
        for view in indexes(table) {
            let mut keys = Vec::new();
            let mut classes = Vec::new();
            let mut collations = Vec::new();
            let mut options = Vec::new();
            let mut expressions = Vec::new();
            for column in &view.columns {
                let mut written = None;
                let sql_type = match &column.key {
                    IndexKey::Column(position) => {
                        keys.push((position + 1) as i16);
                        written = table.columns[*position].written.collation;
                        table.columns[*position].sql_type.clone()
                    }
                    IndexKey::Expression(text, sql_type) => {
                        let column = collated_column(table, text);
                        keys.push(column.map_or(0, |position| (position + 1) as i16));
                        if column.is_none() {
                            expressions.push(expression_text::shown(text, Some(table)));
                        }
                        sql_type.clone()
                    }
                };
                classes.push(view.class(classes.len(), &sql_type.uncollated()));
                let collation = crate::catalog::collations::collation_oid(&sql_type);
                collations.push(written.unwrap_or(collation));
                options.push(i16::from(column.descending) | (i16::from(column.nulls_first) << 1));
            }
            let key_columns = keys.len();
            let include = view.index.map_or(&[][..], |index| &index.include);
            keys.extend(include.iter().map(|position| (position + 1) as i16));
            let predicate = view.index.and_then(|index| index.predicate.as_ref());
            let optional = |shown: Option<String>| shown.map_or(Datum::Null, |s| text(&s));
            out.push(&[
                ("indexrelid", oid(view.oid)),
                ("indrelid", oid(table.oid)),
                ("indnatts", int2(keys.len())),
                ("indnkeyatts", int2(key_columns)),
                ("indisunique", bool(view.unique)),
                (
                    "indnullsnotdistinct",
                    bool(view.index.is_some_and(|index| index.nulls_not_distinct)),
                ),
                ("indisprimary", bool(view.primary)),
                (
                    "indisexclusion",
                    bool(view.index.is_some_and(|i| i.exclusion().is_some())),
                ),
                (
                    "indimmediate",
                    bool(view.index.is_none_or(|i| i.deferral().is_none())),
                ),
                (
                    "indisvalid",
                    bool(
                        view.index.is_none_or(|i| i.valid)
                            && ctx.catalog.is_index_complete(table, view.oid),
                    ),
                ),
                ("indisready", bool(view.index.is_none_or(|i| i.valid))),
                ("indislive", bool(true)),
                ("indisclustered", bool(table.clustered_on == Some(view.oid))),
                (
                    "indisreplident",
                    bool(
                        table.streamed.identity
                            == crate::catalog::publications::ReplicaIdentity::Index(view.oid),
                    ),
                ),
                ("indkey", int2_vector(keys)),
                ("indcollation", oid_vector(collations)),
                ("indclass", oid_vector(classes)),
                ("indoption", int2_vector(options)),
                (
                    "indexprs",
                    optional((!expressions.is_empty()).then(|| expressions.join(", "))),
                ),
                (
                    "indpred",
                    optional(predicate.map(|text| expression_text::shown(text, Some(table)))),
                ),
            ])?;
        }
    }
    Ok(out.rows)
}
