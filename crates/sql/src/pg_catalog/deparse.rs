//! Definitions as SQL text: what `pg_get_indexdef`, `pg_get_constraintdef` and their like show.

use super::expression_text;
use crate::catalog::Catalog;
use crate::catalog::descriptor::*;
use crate::context::ExprSettings;
use crate::ddl::quote_ident;
use crate::query::literals::string_value;
use crate::query::type_names::kept_name;
use sqlparser::ast::{Expr, Value};
use types::SqlType;

fn names(table: &Table, positions: &[usize]) -> String {
    let names: Vec<String> = positions
        .iter()
        .filter_map(|position| table.columns.get(*position))
        .map(|column| quote_ident(&column.name))
        .collect();
    names.join(", ")
}

/// A DEFAULT for [`super::with_types`] to show: sequences by their kept names, string constants with their type.
pub fn default_text(catalog: &Catalog, text: &str, sql_type: &SqlType) -> String {
    match crate::ddl::parse_expression(text) {
        Ok(ref expression)
            if let Expr::Value(value) = crate::query::binder::unnested(expression)
                && let Some(text) = string_value(&value.value) =>
        {
            expression_text::shown_constant(text, &expression_text::read_as(sql_type))
        }
        Ok(Expr::Value(value)) => match &value.value {
            Value::Boolean(flag) => flag.to_string(),
            Value::Number(digits, _) if digits.parse::<i64>().is_err() => {
                expression_text::shown(text, None)
            }
            _ => text.to_string(),
        },
        Ok(expression)
            if matches!(expression, Expr::Function(_))
                || text.to_ascii_lowercase().contains("::regclass") =>
        {
            expression_text::shown(&name_sequences(catalog, expression), None)
        }
        // Behind DEFAULT these need parentheses, also where they are shown as they were written.
        Ok(
            Expr::AnyOp { .. }
            | Expr::AllOp { .. }
            | Expr::AtTimeZone { .. }
            | Expr::Between { .. }
            | Expr::BinaryOp { .. }
            | Expr::ILike { .. }
            | Expr::InList { .. }
            | Expr::IsNotNull(_)
            | Expr::IsNull(_)
            | Expr::Like { .. }
            | Expr::UnaryOp { .. },
        ) => expression_text::shown(&format!("({text})"), None),
        _ => expression_text::shown(text, None),
    }
}

/// `nextval('16400'::regclass)` with the sequence's kept name.
fn name_sequences(catalog: &Catalog, mut expression: Expr) -> String {
    use std::ops::ControlFlow;
    let _ = syntax::walk::expressions_mut(&mut expression, |part| {
        if let Some(text) = crate::ddl::regclass_constant(part)
            && let Ok(oid) = text.parse::<ObjectId>()
            && let Some(sequence) = catalog.sequence(oid)
        {
            *text = kept_name(&sequence.name.replace(['\'', '\\'], "_"), oid);
        }
        ControlFlow::<()>::Continue(())
    });
    let text = syntax::readable(&expression.to_string());
    text.replace("::REGCLASS", "::regclass")
}

/// A relation's name, with its schema if the search path does not find it.
pub fn shown_name(
    catalog: &Catalog,
    settings: &ExprSettings,
    database: ObjectId,
    schema: ObjectId,
    name: &str,
    oid: ObjectId,
) -> String {
    let visible = catalog
        .resolve(database, &settings.search_path, None, name)
        .is_some_and(|found| found.oid() == oid);
    if visible {
        return quote_ident(name);
    }
    match catalog.schema(schema) {
        Some(schema) => format!("{}.{}", quote_ident(&schema.name), quote_ident(name)),
        None => quote_ident(name),
    }
}

/// One key column of an index: its name, or its expression.
pub fn index_column(table: &Table, column: &IndexColumn, pretty: bool) -> String {
    match &column.key {
        IndexKey::Column(position) => names(table, &[*position]),
        IndexKey::Expression(text, _) => expression_text::shown_as(text, Some(table), pretty),
    }
}

/// The same as it stands in CREATE INDEX: an expression that is no function call has parentheses of its own.
pub fn index_key(table: &Table, column: &IndexColumn, pretty: bool) -> String {
    match &column.key {
        IndexKey::Expression(text, _) => match crate::ddl::parse_expression(text) {
            Ok(
                Expr::Function(_)
                | Expr::Ceil { .. }
                | Expr::Extract { .. }
                | Expr::Floor { .. }
                | Expr::Position { .. }
                | Expr::Substring { .. }
                | Expr::Trim { .. },
            ) => index_column(table, column, pretty),
            Ok(Expr::Collate { .. }) => index_column(table, column, true),
            _ => format!("({})", index_column(table, column, pretty)),
        },
        IndexKey::Column(_) => index_column(table, column, pretty),
    }
}

/// What follows a key column of an index: operator class and order.
pub fn key_options(
    catalog: &Catalog,
    path: &[String],
    table: &Table,
    index: &Index,
    at: usize,
) -> String {
    let order = index_order(&index.columns[at]);
    let Some(class) = index.tuning.classes.get(&at) else {
        return order.to_string();
    };
    // Older descriptors have the schema that the statement named.
    let name = class.rsplit('.').next().unwrap_or(class);
    match catalog.extension_of_class(table.database, &index.method, name) {
        Some(extension) => format!(" {}{order}", catalog.member_name(extension, path, name)),
        None => format!(" {class}{order}"),
    }
}

fn index_order(column: &IndexColumn) -> &'static str {
    match (column.descending, column.nulls_first) {
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    }
}

/// `CREATE INDEX …` for any index of the table, the primary key's included.
/// `pretty` has parentheses only where they are needed.
pub fn index_definition(
    catalog: &Catalog,
    path: &[String],
    table: &Table,
    oid: ObjectId,
    pretty: bool,
) -> Option<String> {
    let schema = catalog
        .schema(table.schema)
        .filter(|schema| {
            let found = catalog.resolve(schema.database, path, None, &table.name);
            !pretty || found.is_none_or(|found| found.oid() != table.oid)
        })
        .map(|schema| format!("{}.", quote_ident(&schema.name)))
        .unwrap_or_default();
    let only = if table.partitioning.is_some() {
        "ONLY "
    } else {
        ""
    };
    let on = format!("{only}{schema}{}", quote_ident(&table.name));
    if let Some(key) = table.primary_key.as_ref().filter(|key| key.oid == oid) {
        return Some(format!(
            "CREATE UNIQUE INDEX {} ON {on} USING btree ({})",
            quote_ident(&key.name),
            names(table, &key.columns)
        ));
    }
    let index = table.indexes.iter().find(|index| index.oid == oid)?;
    let columns = key_texts(catalog, path, table, index, pretty);
    let mut out = format!(
        "CREATE {}INDEX {} ON {on} USING {} ({})",
        match index.is_shown_unique() {
            true => "UNIQUE ",
            false => "",
        },
        quote_ident(&index.name),
        index.method,
        columns.join(", ")
    );
    out.push_str(&after_keys(table, index));
    if let Some(predicate) = &index.predicate {
        out.push_str(&format!(
            " WHERE {}",
            expression_text::shown_as(predicate, Some(table), pretty)
        ));
    }
    Some(out)
}

/// The key columns of an index with their options.
fn key_texts(
    catalog: &Catalog,
    path: &[String],
    table: &Table,
    index: &Index,
    pretty: bool,
) -> Vec<String> {
    let index = &*index.as_written();
    index
        .columns
        .iter()
        .enumerate()
        .map(|(at, column)| {
            let key = index_key(table, column, pretty);
            format!("{key}{}", key_options(catalog, path, table, index, at))
        })
        .collect()
}

/// The INCLUDE of an index with a blank before it, or nothing.
pub fn included(table: &Table, index: &Index) -> String {
    match index.include.is_empty() {
        true => String::new(),
        false => format!(" INCLUDE ({})", names(table, &index.include)),
    }
}

/// What stands between the keys of an index and its predicate.
pub fn after_keys(table: &Table, index: &Index) -> String {
    let mut out = included(table, index);
    if index.nulls_not_distinct {
        out.push_str(" NULLS NOT DISTINCT");
    }
    if !index.tuning.options.is_empty() {
        let options =
            index
                .tuning
                .options
                .iter()
                .map(|(name, value)| match quote_ident(value) == *value {
                    true => format!("{name}={value}"),
                    false => format!("{name}='{}'", value.replace('\'', "''")),
                });
        out.push_str(&format!(
            " WITH ({})",
            options.collect::<Vec<_>>().join(", ")
        ));
    }
    out
}

/// `EXCLUDE USING …`, or a key WITHOUT OVERLAPS; `None` if the index has no such constraint.
pub fn exclusion_definition(
    catalog: &Catalog,
    path: &[String],
    table: &Table,
    index: &Index,
    pretty: bool,
) -> Option<String> {
    let exclusion = index.exclusion()?;
    if exclusion.is_key {
        let keys = Vec::from_iter(
            index
                .columns
                .iter()
                .map(|it| index_column(table, it, pretty)),
        );
        let (kind, keys, rest) = (
            index.constraint_kind(),
            keys.join(", "),
            after_keys(table, index),
        );
        return Some(format!(
            "{kind} ({keys} WITHOUT OVERLAPS){rest}{}",
            deferral(index)
        ));
    }
    let keys = key_texts(catalog, path, table, index, pretty).into_iter();
    let operators = index
        .columns
        .iter()
        .zip(&exclusion.operators)
        .map(|(column, symbol)| {
            let sql_type = column.sql_type(table);
            match catalog.extension_of_type(table.database, sql_type.oid()) {
                Some(extension) => catalog.member_name(extension, path, symbol),
                None => symbol.clone(),
            }
        });
    let keys = keys.zip(exclusion.as_written(&Vec::from_iter(operators)));
    let keys: Vec<String> = keys
        .map(|(key, operator)| format!("{key} WITH {operator}"))
        .collect();
    let predicate = index.predicate.as_ref().map_or_else(String::new, |text| {
        format!(
            " WHERE ({})",
            expression_text::shown_as(text, Some(table), pretty)
        )
    });
    Some(format!(
        "EXCLUDE USING {} ({}){}{predicate}{}",
        index.method,
        keys.join(", "),
        after_keys(table, index),
        deferral(index)
    ))
}

pub fn deferral(index: &Index) -> &'static str {
    match index.deferral() {
        None => "",
        Some(false) => " DEFERRABLE",
        Some(true) => " DEFERRABLE INITIALLY DEFERRED",
    }
}

fn action(action: ReferentialAction) -> &'static str {
    match action {
        ReferentialAction::NoAction => "NO ACTION",
        ReferentialAction::Restrict => "RESTRICT",
        ReferentialAction::Cascade => "CASCADE",
        ReferentialAction::SetNull => "SET NULL",
        ReferentialAction::SetDefault => "SET DEFAULT",
    }
}

/// The constraint with this object id, as in `ALTER TABLE … ADD CONSTRAINT`.
pub fn constraint_definition(
    catalog: &Catalog,
    settings: &ExprSettings,
    table: &Table,
    oid: ObjectId,
    pretty: bool,
) -> Option<String> {
    if let Some(key) = &table.primary_key
        && key.constraint_oid == oid
    {
        return Some(format!("PRIMARY KEY ({})", names(table, &key.columns)));
    }
    if let Some(index) = table
        .indexes
        .iter()
        .find(|index| index.constraint_oid == Some(oid))
    {
        if index.exclusion().is_some() {
            return exclusion_definition(catalog, &settings.search_path, table, index, pretty);
        }
        let columns: Vec<String> = index
            .columns
            .iter()
            .map(|column| index_column(table, column, pretty))
            .collect();
        let distinct = if index.nulls_not_distinct {
            " NULLS NOT DISTINCT"
        } else {
            ""
        };
        let (included, deferral) = (included(table, index), deferral(index));
        return Some(format!(
            "{}{distinct} ({}){included}{deferral}",
            index.constraint_kind(),
            columns.join(", ")
        ));
    }
    if let Some(check) = table.checks.iter().find(|check| check.oid == oid) {
        return Some(format!(
            "CHECK ({}){}{}",
            expression_text::shown_as(&check.expression, Some(table), pretty),
            if table.inheritance.withheld.contains(&oid) {
                " NO INHERIT"
            } else {
                ""
            },
            validity(check.not_enforced, check.not_valid)
        ));
    }
    let key = table.foreign_keys.iter().find(|key| key.oid == oid)?;
    let referenced = catalog.table(key.referenced_table)?;
    let side = |table: &Table, columns: &[usize]| match columns {
        [equal @ .., period] if key.has_period => format!(
            "{}, PERIOD {}",
            names(table, equal),
            names(table, &[*period])
        ),
        all => names(table, all),
    };
    let mut out = format!(
        "FOREIGN KEY ({}) REFERENCES {}({})",
        side(table, &key.columns),
        shown_name(
            catalog,
            settings,
            referenced.database,
            referenced.schema,
            &referenced.name,
            referenced.oid
        ),
        side(referenced, &key.referenced_columns)
    );
    if key.match_full {
        out.push_str(" MATCH FULL");
    }
    if key.on_update != ReferentialAction::NoAction {
        out.push_str(&format!(" ON UPDATE {}", action(key.on_update)));
    }
    if key.on_delete != ReferentialAction::NoAction {
        out.push_str(&format!(" ON DELETE {}", action(key.on_delete)));
    }
    if !key.set_on_delete.is_empty() {
        out.push_str(&format!(
            " ({})",
            names(table, &key.columns_set_on_delete())
        ));
    }
    if key.deferrable {
        out.push_str(" DEFERRABLE");
    }
    if key.initially_deferred {
        out.push_str(" INITIALLY DEFERRED");
    }
    Some(out + validity(key.not_enforced, key.not_valid))
}

fn validity(not_enforced: bool, not_valid: bool) -> &'static str {
    match (not_enforced, not_valid) {
        (true, _) => " NOT ENFORCED",
        (_, true) => " NOT VALID",
        _ => "",
    }
}

/// The table whose constraint has this object id.
pub fn table_of_constraint(
    catalog: &Catalog,
    database: ObjectId,
    oid: ObjectId,
) -> Option<&std::sync::Arc<Table>> {
    catalog
        .table_of_constraint(oid)
        .filter(|table| table.database == database)
}
