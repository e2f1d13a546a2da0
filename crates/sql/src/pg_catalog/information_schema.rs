//! The SQL standard's information schema (PostgreSQL manual, chapter 37).

use super::attributes::default_shown;
use super::constraints::referenced_index;
use super::definitions::RowBuilder;
use super::expression_text;
use super::indexes::indexes;
use super::listing::Listing;
use super::relations::is_of_other_session;
use super::relations::{database, role_name, schema_name};
use super::value::{int4, optional_text, text};
use super::with_types;
use crate::catalog::descriptor::*;
use crate::context::StatementContext;
use crate::dml::updatable::{has_instead_trigger, is_replaced, updatable_columns};
use std::sync::Arc;
use types::routine::Event;
use types::{Datum, Result, Row, SqlType};

pub(super) const SCHEMA: &str = "information_schema";

fn yes_no(value: bool) -> Datum {
    text(if value { "YES" } else { "NO" })
}

fn catalog_name(ctx: &StatementContext) -> Datum {
    text(&ctx.settings.database)
}

pub fn catalog_name_rows(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "information_schema_catalog_name")?;
    out.push(&[("catalog_name", catalog_name(ctx))])?;
    Ok(out.rows)
}

pub fn schemata(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "schemata")?;
    let mut add = |name: &str, owner: Datum| {
        out.push(&[
            ("catalog_name", catalog_name(ctx)),
            ("schema_name", text(name)),
            ("schema_owner", owner),
        ])
    };
    let built_in = role_name(&ctx.catalog, crate::catalog::store::BOOTSTRAP_ROLE_OID);
    add("pg_catalog", built_in.clone())?;
    add("information_schema", built_in)?;
    for schema in ctx.catalog.schemas(database(ctx)) {
        add(&schema.name, role_name(&ctx.catalog, schema.owner))?;
    }
    Ok(out.rows)
}

pub fn tables(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "tables")?;
    let mut add =
        |schema: &str, name: &str, kind: &str, insertable: bool, of_type: Option<ObjectId>| {
            let named = of_type.and_then(|it| ctx.catalog.named_type(it));
            out.push(&[
                ("table_catalog", catalog_name(ctx)),
                ("table_schema", text(schema)),
                ("table_name", text(name)),
                (
                    "table_type",
                    text(if crate::catalog::temporary::is_temporary(schema) {
                        "LOCAL TEMPORARY"
                    } else {
                        kind
                    }),
                ),
                ("is_insertable_into", yes_no(insertable)),
                ("is_typed", yes_no(named.is_some())),
                (
                    "user_defined_type_catalog",
                    named.map_or(Datum::Null, |_| catalog_name(ctx)),
                ),
                (
                    "user_defined_type_schema",
                    named.map_or(Datum::Null, |it| {
                        text(&schema_name(&ctx.catalog, it.schema))
                    }),
                ),
                (
                    "user_defined_type_name",
                    named.map_or(Datum::Null, |it| text(&it.name)),
                ),
            ])
        };

    for table in shown_tables(ctx) {
        add(
            &schema_name(&ctx.catalog, table.schema),
            &table.name,
            table.foreign.as_ref().map_or("BASE TABLE", |_| "FOREIGN"),
            true,
            table.of_type,
        )?;
    }
    for view in shown_views(ctx) {
        add(
            &schema_name(&ctx.catalog, view.schema),
            &view.name,
            "VIEW",
            updatable_columns(&ctx.catalog, view).contains(&true)
                || is_replaced(view, Event::Insert, false),
            None,
        )?;
    }
    for definition in ctx.definitions() {
        add(
            definition.schema,
            definition.name,
            if definition.kind == 'v' {
                "VIEW"
            } else {
                "BASE TABLE"
            },
            false,
            None,
        )?;
    }
    Ok(out.rows)
}

/// What the standard says about a column's type.
pub(crate) fn type_facts(ctx: &StatementContext, sql_type: &SqlType) -> Vec<(&'static str, Datum)> {
    let number = |value: i32| Datum::Int4(value);
    let precision = |digits: Option<u8>| {
        let digits = digits.unwrap_or(types::time_precision::MOST_DIGITS);
        ("datetime_precision", number(i32::from(digits)))
    };
    let mut facts = collation_facts(ctx, sql_type.collation().map(|it| it.oid));
    let sql_type = &sql_type.uncollated();
    let named = ctx.catalog.listed_type(&ctx.settings, sql_type.oid());
    let shown = match sql_type {
        SqlType::Array(_) | SqlType::Int2Vector | SqlType::OidVector => "ARRAY".to_string(),
        _ if named.is_some() => "USER-DEFINED".to_string(),
        other => match other.without_typmod() {
            SqlType::Char(_) => "character".to_string(),
            bare => bare.bare_name(),
        },
    };
    facts.push(("data_type", text(&shown)));
    let schema = match named {
        Some((named, _)) => schema_name(&ctx.catalog, named.schema),
        None => "pg_catalog".into(),
    };
    facts.push(("udt_schema", text(&schema)));
    facts.push(("udt_name", text(&sql_type.internal_name())));
    match sql_type {
        SqlType::Varchar(Some(length)) | SqlType::Char(length) if *length > 0 => {
            let length = i32::try_from(*length).unwrap_or(i32::MAX);
            facts.push(("character_maximum_length", number(length)));
            facts.push(("character_octet_length", number(length.saturating_mul(4))));
        }
        SqlType::Text | SqlType::Varchar(None) => {
            facts.push(("character_octet_length", number(1 << 30)));
        }
        SqlType::Int2 => facts.extend(binary_number(16, Some(0))),
        SqlType::Int4 => facts.extend(binary_number(32, Some(0))),
        SqlType::Int8 => facts.extend(binary_number(64, Some(0))),
        SqlType::Float4 => facts.extend(binary_number(24, None)),
        SqlType::Float8 => facts.extend(binary_number(53, None)),
        SqlType::Numeric(modifier) => {
            facts.push(("numeric_precision_radix", number(10)));
            if let Some((precision, scale)) = modifier {
                facts.push(("numeric_precision", number(i32::from(*precision))));
                facts.push(("numeric_scale", number(i32::from(*scale))));
            }
        }
        SqlType::Packed(own) if own.kind().category == 'V' => facts.extend(
            own.modifier
                .map(|bits| ("character_maximum_length", number(bits as i32))),
        ),
        SqlType::Packed(own) if types::packed::timetz::TIMETZ.is(sql_type) => {
            facts.push(precision(own.modifier.map(|digits| digits as u8)))
        }
        SqlType::Date => facts.push(("datetime_precision", number(0))),
        SqlType::Time(digits) | SqlType::Timestamp(digits) | SqlType::TimestampTz(digits) => {
            facts.push(precision(*digits))
        }
        SqlType::Interval(modifier) => {
            facts.push(precision(modifier.and_then(|it| it.digits())));
            if let Some(modifier) = modifier.filter(|it| it.fields().is_some()) {
                facts.push((
                    "interval_type",
                    text(modifier.to_string().to_uppercase().trim()),
                ));
            }
        }
        _ => {}
    }
    facts
}

pub(super) fn collation_facts(
    ctx: &StatementContext,
    oid: Option<u32>,
) -> Vec<(&'static str, Datum)> {
    let database = super::relations::database(ctx);
    let Some(own) = oid.and_then(|oid| ctx.catalog.collation(database, oid)) else {
        return Vec::new();
    };
    vec![
        ("collation_catalog", catalog_name(ctx)),
        (
            "collation_schema",
            text(&schema_name(&ctx.catalog, own.schema)),
        ),
        ("collation_name", text(&own.name)),
    ]
}

fn binary_number(bits: i32, scale: Option<i32>) -> Vec<(&'static str, Datum)> {
    let mut facts = vec![
        ("numeric_precision", Datum::Int4(bits)),
        ("numeric_precision_radix", Datum::Int4(2)),
    ];
    if let Some(scale) = scale {
        facts.push(("numeric_scale", Datum::Int4(scale)));
    }
    facts
}

pub fn columns(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "columns")?;
    let mut add = |schema: &str,
                   table: &str,
                   number: usize,
                   name: &str,
                   sql_type: &SqlType,
                   more: Vec<(&'static str, Datum)>|
     -> Result<()> {
        let mut all = vec![
            ("table_catalog", catalog_name(ctx)),
            ("table_schema", text(schema)),
            ("table_name", text(table)),
            ("column_name", text(name)),
            ("ordinal_position", int4(number)),
            ("is_nullable", yes_no(true)),
            ("udt_catalog", catalog_name(ctx)),
            ("dtd_identifier", text(&number.to_string())),
            ("is_self_referencing", yes_no(false)),
            ("is_identity", yes_no(false)),
            ("identity_cycle", yes_no(false)),
            ("is_generated", text("NEVER")),
            ("is_updatable", yes_no(false)),
        ];
        all.extend(type_facts(ctx, sql_type));
        all.extend(more);
        out.push(&all)
    };

    for table in shown_tables(ctx) {
        let schema = schema_name(&ctx.catalog, table.schema);
        for (position, column) in table.shown_columns() {
            let mut more = vec![
                ("is_nullable", yes_no(!column.not_null)),
                ("is_updatable", yes_no(true)),
            ];
            more.extend(super::domains::column_facts(ctx, column));
            more.extend(collation_facts(ctx, column.written.collation));
            let shown = default_shown(ctx, table, column);
            if column.generated.is_some() {
                more.push(("is_generated", text("ALWAYS")));
                more.push(("generation_expression", optional_text(shown.as_deref())));
            } else {
                more.push(("column_default", optional_text(shown.as_deref())));
            }
            if let Some(identity) = column.identity {
                let kind = match identity {
                    Identity::Always => "ALWAYS",
                    Identity::ByDefault => "BY DEFAULT",
                };
                more.push(("is_identity", yes_no(true)));
                more.push(("identity_generation", text(kind)));
                let sequence = column.owned_sequence.and_then(|s| ctx.catalog.sequence(s));
                if let Some(sequence) = sequence {
                    let number = |value: i64| text(&value.to_string());
                    more.push(("identity_start", number(sequence.start)));
                    more.push(("identity_increment", number(sequence.increment)));
                    more.push(("identity_maximum", number(sequence.max)));
                    more.push(("identity_minimum", number(sequence.min)));
                    more.push(("identity_cycle", yes_no(sequence.cycle)));
                }
            }
            add(
                &schema,
                &table.name,
                position + 1,
                &column.name,
                &column.sql_type,
                more,
            )?;
        }
    }
    for view in shown_views(ctx) {
        let schema = schema_name(&ctx.catalog, view.schema);
        let updatable = updatable_columns(&ctx.catalog, view);
        for (at, (name, sql_type)) in view.columns.iter().enumerate() {
            let column = view.column(at);
            let mut more = Vec::from_iter(super::domains::column_facts(ctx, &column));
            let default = super::attributes::default_shown(ctx, &Default::default(), &column);
            more.push(("column_default", optional_text(default.as_deref())));
            more.push(("is_updatable", yes_no(updatable.get(at) == Some(&true))));
            add(&schema, &view.name, at + 1, name, sql_type, more)?;
        }
    }
    for definition in ctx.definitions() {
        for (at, column) in definition.columns.iter().enumerate() {
            let more = vec![("is_nullable", yes_no(!column.not_null))];
            add(
                definition.schema,
                definition.name,
                at + 1,
                column.name,
                &column.sql_type,
                more,
            )?;
        }
    }
    Ok(out.rows)
}

/// A constraint as the standard sees it.
struct Constraint<'a> {
    name: &'a str,
    kind: &'static str,
    columns: Vec<usize>,
    key: Option<&'a ForeignKey>,
    /// If it is DEFERRABLE: whether it is INITIALLY DEFERRED.
    deferral: Option<bool>,
    not_enforced: bool,
    /// Of UNIQUE only.
    nulls_distinct: Option<bool>,
}

fn constraints(table: &Table) -> Vec<Constraint<'_>> {
    let mut out = Vec::new();
    for index in indexes(table) {
        let constraint = index.primary
            || index
                .index
                .is_some_and(|i| i.constraint_oid.is_some() && i.is_shown_unique());
        if !constraint {
            continue;
        }
        out.push(Constraint {
            name: index.name,
            kind: if index.primary {
                "PRIMARY KEY"
            } else {
                "UNIQUE"
            },
            columns: index
                .columns
                .iter()
                .filter_map(|column| match column.key {
                    IndexKey::Column(position) => Some(position),
                    IndexKey::Expression(..) => None,
                })
                .collect(),
            key: None,
            deferral: index.index.and_then(|it| it.deferral()),
            not_enforced: false,
            nulls_distinct: index
                .index
                .filter(|_| !index.primary)
                .map(|it| !it.nulls_not_distinct),
        });
    }
    for key in &table.foreign_keys {
        out.push(Constraint {
            name: &key.name,
            kind: "FOREIGN KEY",
            columns: key.columns.clone(),
            key: Some(key),
            deferral: key.deferrable.then_some(key.initially_deferred),
            not_enforced: key.not_enforced,
            nulls_distinct: None,
        });
    }
    for check in &table.checks {
        out.push(Constraint {
            name: &check.name,
            kind: "CHECK",
            columns: Vec::new(),
            key: None,
            deferral: None,
            not_enforced: check.not_enforced,
            nulls_distinct: None,
        });
    }
    out
}

pub fn table_constraints(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "table_constraints")?;
    for table in shown_tables(ctx) {
        let schema = text(&schema_name(&ctx.catalog, table.schema));
        for constraint in constraints(table) {
            out.push(&[
                ("constraint_catalog", catalog_name(ctx)),
                ("constraint_schema", schema.clone()),
                ("constraint_name", text(constraint.name)),
                ("table_catalog", catalog_name(ctx)),
                ("table_schema", schema.clone()),
                ("table_name", text(&table.name)),
                ("constraint_type", text(constraint.kind)),
                ("is_deferrable", yes_no(constraint.deferral.is_some())),
                (
                    "initially_deferred",
                    yes_no(constraint.deferral == Some(true)),
                ),
                ("enforced", yes_no(!constraint.not_enforced)),
                (
                    "nulls_distinct",
                    constraint.nulls_distinct.map_or(Datum::Null, yes_no),
                ),
            ])?;
        }
    }
    Ok(out.rows)
}

pub fn key_column_usage(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "key_column_usage")?;
    for table in shown_tables(ctx) {
        let schema = text(&schema_name(&ctx.catalog, table.schema));
        for constraint in constraints(table) {
            for (at, position) in constraint.columns.iter().enumerate() {
                let within = match constraint.key {
                    Some(key) => int4(place_in_unique_key(ctx, key, at).unwrap_or(at) + 1),
                    None => Datum::Null,
                };
                out.push(&[
                    ("constraint_catalog", catalog_name(ctx)),
                    ("constraint_schema", schema.clone()),
                    ("constraint_name", text(constraint.name)),
                    ("table_catalog", catalog_name(ctx)),
                    ("table_schema", schema.clone()),
                    ("table_name", text(&table.name)),
                    ("column_name", text(&table.columns[*position].name)),
                    ("ordinal_position", int4(at + 1)),
                    ("position_in_unique_constraint", within),
                ])?;
            }
        }
    }
    Ok(out.rows)
}

/// A foreign key may name the columns of the key that it refers to in another order.
fn place_in_unique_key(ctx: &StatementContext, key: &ForeignKey, at: usize) -> Option<usize> {
    let (parent, index) = (
        ctx.catalog.table(key.referenced_table)?,
        referenced_index(&ctx.catalog, key),
    );
    let index = indexes(parent).into_iter().find(|it| it.oid == index)?;
    let wanted = *key.referenced_columns.get(at)?;
    (index.columns.iter()).position(|it| matches!(it.key, IndexKey::Column(own) if own == wanted))
}

/// The columns a constraint is about: of a foreign key, the referenced ones.
fn used_columns(
    ctx: &StatementContext,
    table: &Arc<Table>,
    constraint: &Constraint<'_>,
) -> Option<(Arc<Table>, Vec<usize>)> {
    if let Some(key) = constraint.key {
        let referenced = ctx.catalog.table(key.referenced_table)?;
        return Some((referenced.clone(), key.referenced_columns.clone()));
    }
    if constraint.kind == "CHECK" {
        let check = table.checks.iter().find(|c| c.name == constraint.name)?;
        let expression = crate::ddl::parse_expression(&check.expression).ok()?;
        let used = crate::ddl::columns_used(table, &expression);
        return Some((table.clone(), used.into_iter().collect()));
    }
    Some((table.clone(), constraint.columns.clone()))
}

pub fn constraint_column_usage(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "constraint_column_usage")?;
    for table in shown_tables(ctx) {
        for constraint in constraints(table) {
            let Some((used, positions)) = used_columns(ctx, table, &constraint) else {
                continue;
            };
            for position in positions {
                out.push(&[
                    ("table_catalog", catalog_name(ctx)),
                    (
                        "table_schema",
                        text(&schema_name(&ctx.catalog, used.schema)),
                    ),
                    ("table_name", text(&used.name)),
                    ("column_name", text(&used.columns[position].name)),
                    ("constraint_catalog", catalog_name(ctx)),
                    (
                        "constraint_schema",
                        text(&schema_name(&ctx.catalog, table.schema)),
                    ),
                    ("constraint_name", text(constraint.name)),
                ])?;
            }
        }
    }
    Ok(out.rows)
}

pub fn constraint_table_usage(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "constraint_table_usage")?;
    for table in shown_tables(&Listing::all(ctx)) {
        for constraint in constraints(table)
            .into_iter()
            .filter(|it| it.kind != "CHECK")
        {
            let Some((used, _)) = used_columns(ctx, table, &constraint) else {
                continue;
            };
            out.push(&[
                ("table_catalog", catalog_name(ctx)),
                (
                    "table_schema",
                    text(&schema_name(&ctx.catalog, used.schema)),
                ),
                ("table_name", text(&used.name)),
                ("constraint_catalog", catalog_name(ctx)),
                (
                    "constraint_schema",
                    text(&schema_name(&ctx.catalog, table.schema)),
                ),
                ("constraint_name", text(constraint.name)),
            ])?;
        }
    }
    Ok(out.rows)
}

fn action(action: ReferentialAction) -> Datum {
    text(match action {
        ReferentialAction::NoAction => "NO ACTION",
        ReferentialAction::Restrict => "RESTRICT",
        ReferentialAction::Cascade => "CASCADE",
        ReferentialAction::SetNull => "SET NULL",
        ReferentialAction::SetDefault => "SET DEFAULT",
    })
}

pub fn referential_constraints(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "referential_constraints")?;
    for table in shown_tables(ctx) {
        let schema = text(&schema_name(&ctx.catalog, table.schema));
        for key in &table.foreign_keys {
            let index = referenced_index(&ctx.catalog, key);
            let referenced = ctx.catalog.table(key.referenced_table);
            let unique = referenced.and_then(|referenced| {
                let found = indexes(referenced).into_iter().find(|i| i.oid == index)?;
                let schema = schema_name(&ctx.catalog, referenced.schema);
                Some((text(&schema), text(found.name)))
            });
            let (unique_schema, unique_name) = unique.unwrap_or((Datum::Null, Datum::Null));
            out.push(&[
                ("constraint_catalog", catalog_name(ctx)),
                ("constraint_schema", schema.clone()),
                ("constraint_name", text(&key.name)),
                ("unique_constraint_catalog", catalog_name(ctx)),
                ("unique_constraint_schema", unique_schema),
                ("unique_constraint_name", unique_name),
                (
                    "match_option",
                    text(if key.match_full { "FULL" } else { "NONE" }),
                ),
                ("update_rule", action(key.on_update)),
                ("delete_rule", action(key.on_delete)),
            ])?;
        }
    }
    Ok(out.rows)
}

pub fn check_constraints(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "check_constraints")?;
    super::domains::check_clauses(ctx, &mut out)?;
    for table in shown_tables(&Listing::all(ctx)) {
        let schema = text(&schema_name(&ctx.catalog, table.schema));
        for check in &table.checks {
            out.push(&[
                ("constraint_catalog", catalog_name(ctx)),
                ("constraint_schema", schema.clone()),
                ("constraint_name", text(&check.name)),
                (
                    "check_clause",
                    text(&with_types(
                        ctx,
                        &format!(
                            "({})",
                            expression_text::shown(&check.expression, Some(table))
                        ),
                    )),
                ),
            ])?;
        }
    }
    Ok(out.rows)
}

pub fn views(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "views")?;
    for view in shown_views(ctx) {
        let is_simple = updatable_columns(&ctx.catalog, view).contains(&true);
        let takes = |event| is_simple || is_replaced(view, event, false);
        let by_trigger = |event| yes_no(has_instead_trigger(view, event));
        out.push(&[
            ("table_catalog", catalog_name(ctx)),
            (
                "table_schema",
                text(&schema_name(&ctx.catalog, view.schema)),
            ),
            ("table_name", text(&view.name)),
            ("view_definition", text(&super::rules::view_text(ctx, view))),
            (
                "check_option",
                text(view.check_option().as_deref().unwrap_or("NONE")),
            ),
            (
                "is_updatable",
                yes_no(takes(Event::Update) && takes(Event::Delete)),
            ),
            ("is_insertable_into", yes_no(takes(Event::Insert))),
            ("is_trigger_updatable", by_trigger(Event::Update)),
            ("is_trigger_deletable", by_trigger(Event::Delete)),
            ("is_trigger_insertable_into", by_trigger(Event::Insert)),
        ])?;
    }
    Ok(out.rows)
}

pub fn sequences(ctx: &Listing<'_>) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new(SCHEMA, "sequences")?;
    for sequence in ctx.sequences() {
        let owner = sequence
            .owned_by
            .and_then(|(table, at)| ctx.catalog.table(table)?.columns.get(at));
        if owner.is_some_and(|column| column.identity.is_some()) {
            continue;
        }
        let number = |value: i64| text(&value.to_string());
        let bits = match sequence.sql_type {
            SqlType::Int2 => 16,
            SqlType::Int4 => 32,
            _ => 64,
        };
        out.push(&[
            ("sequence_catalog", catalog_name(ctx)),
            (
                "sequence_schema",
                text(&schema_name(&ctx.catalog, sequence.schema)),
            ),
            ("sequence_name", text(&sequence.name)),
            ("data_type", text(&sequence.sql_type.name())),
            ("numeric_precision", Datum::Int4(bits)),
            ("numeric_precision_radix", Datum::Int4(2)),
            ("numeric_scale", Datum::Int4(0)),
            ("start_value", number(sequence.start)),
            ("minimum_value", number(sequence.min)),
            ("maximum_value", number(sequence.max)),
            ("increment", number(sequence.increment)),
            ("cycle_option", yes_no(sequence.cycle)),
        ])?;
    }
    Ok(out.rows)
}

/// The standard knows neither materialized views nor the temporary objects of other sessions.
pub(super) fn shown_tables<'a>(ctx: &Listing<'a>) -> Vec<&'a Arc<Table>> {
    ctx.plain_tables()
        .filter(|table| !is_of_other_session(ctx, table.schema))
        .collect()
}

pub(super) fn shown_views<'a>(ctx: &Listing<'a>) -> Vec<&'a Arc<View>> {
    let mut views = ctx.plain_views();
    views.retain(|view| !is_of_other_session(ctx, view.schema));
    views
}
