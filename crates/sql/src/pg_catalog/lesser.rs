//! Operators, casts, event triggers and extended statistics: their catalogs, `regoperator`, and what all lesser objects have in `pg_depend`.

use super::definitions::{self, RowBuilder};
use super::relations::{PG_CLASS, PG_NAMESPACE, PG_TYPE, database, schema_name};
use super::value::{array, bool, character, int2_vector, oid, optional_text, text};
use super::{expression_text, function_names, with_types};
use crate::catalog::Catalog;
use crate::catalog::lesser::{Backing, Lesser, LesserKind, STATISTICS_KINDS};
use crate::catalog::row_types::DERIVED_ID_STEP;
use crate::context::{ExprSettings, StatementContext};
use crate::ddl::quote_ident;
use std::sync::LazyLock;
use syntax::lesser::LesserName;
use syntax::procedural::Declared;
use types::{CastContext, Datum, Error, Result, Row, SqlState, SqlType};

/// The built-in operators that `pg_operator` lists: object id, symbol, and the types of the operands.
static BUILT_IN: LazyLock<Vec<(u32, &str, Vec<u32>)>> = LazyLock::new(|| {
    let lines = include_str!("data/pg_operator.tsv").lines();
    let rows = lines.filter_map(|line| {
        let fields: Vec<&'static str> = line.split('\t').collect();
        let types = fields.get(7..9)?.iter().filter_map(|it| it.parse().ok());
        Some((
            fields[0].parse().ok()?,
            fields[1],
            types.filter(|it| *it != 0).collect(),
        ))
    });
    rows.collect()
});

/// The object id and the name of the catalog that lists a kind.
pub fn class_of(kind: LesserKind) -> (u32, &'static str) {
    match kind {
        LesserKind::Operator => (2617, "pg_operator"),
        LesserKind::Cast => (2605, "pg_cast"),
        LesserKind::Statistics => (3381, "pg_statistic_ext"),
        LesserKind::Configuration => (3602, "pg_ts_config"),
        LesserKind::Dictionary => (3600, "pg_ts_dict"),
        LesserKind::EventTrigger => (3466, "pg_event_trigger"),
        LesserKind::Wrapper => (2328, "pg_foreign_data_wrapper"),
        LesserKind::Server => (1417, "pg_foreign_server"),
        LesserKind::UserMapping => (1418, "pg_user_mapping"),
    }
}

pub(super) fn all(ctx: &StatementContext) -> &[Lesser] {
    ctx.catalog.lesser_objects(database(ctx))
}

/// The built-in operator for two values of a type, if `pg_operator` lists it.
pub(super) fn operator_of(symbol: &str, sql_type: &SqlType) -> Option<u32> {
    const INET: u32 = 869;
    const ANY_RANGE: u32 = 3831;
    const ANY_MULTIRANGE: u32 = 4537;
    let operand = match sql_type.category() {
        'R' if types::packed::range::is_range(sql_type) => ANY_RANGE,
        'R' => ANY_MULTIRANGE,
        'I' => INET,
        _ => super::operator_classes::input_for(&sql_type.uncollated()),
    };
    let found = BUILT_IN
        .iter()
        .find(|(_, own, types)| *own == symbol && *types == [operand; 2]);
    found.map(|(oid, ..)| *oid)
}

pub fn pg_operator(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_operator")?;
    out.rows = definitions::pg_operator(ctx)?;
    for (own, operator) in all(ctx).iter().filter_map(|it| Some((it, it.operator()?))) {
        // Either of the two may have named the other.
        let partner = |types: Vec<u32>, is_negator: bool| {
            let names = |one: &Lesser, other: &Lesser| {
                let named = one.operator().map(|it| {
                    if is_negator {
                        &it.negator
                    } else {
                        &it.commutator
                    }
                });
                named.is_some_and(|it| it.as_ref() == Some(&other.name))
            };
            let fitting = |it: &&Lesser| {
                it.schema == own.schema && it.operator().is_some() && it.signature() == types
            };
            let found = all(ctx)
                .iter()
                .filter(fitting)
                .find(|it| names(own, it) || names(it, own));
            oid(found.map_or(0, |it| it.oid))
        };
        let function = match &operator.backing {
            Backing::Own { function } => *function,
            Backing::BuiltIn(name) => function_names::built_in(name).unwrap_or(0),
        };
        out.push(&[
            ("oid", oid(own.oid)),
            ("oprname", text(&own.name)),
            ("oprnamespace", oid(own.schema)),
            ("oprowner", oid(own.owner)),
            (
                "oprkind",
                character(operator.left_type.map_or('l', |_| 'b')),
            ),
            ("oprcanmerge", bool(operator.merges)),
            ("oprcanhash", bool(operator.hashes)),
            ("oprleft", oid(operator.left_type.unwrap_or(0))),
            ("oprright", oid(operator.right_type)),
            ("oprresult", oid(operator.returns)),
            (
                "oprcom",
                partner(own.signature().into_iter().rev().collect(), false),
            ),
            ("oprnegate", partner(own.signature(), true)),
            ("oprcode", oid(function)),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_cast(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_cast")?;
    out.rows = definitions::pg_cast(ctx)?;
    for (own, cast) in all(ctx).iter().filter_map(|it| Some((it, it.cast()?))) {
        let context = match cast.context {
            CastContext::Implicit => 'i',
            CastContext::Assignment => 'a',
            CastContext::Explicit => 'e',
        };
        out.push(&[
            ("oid", oid(own.oid)),
            ("castsource", oid(cast.source_type)),
            ("casttarget", oid(cast.target_type)),
            ("castfunc", oid(cast.function.unwrap_or(0))),
            ("castcontext", character(context)),
            ("castmethod", character(cast.function.map_or('i', |_| 'f'))),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_event_trigger(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_event_trigger")?;
    for (own, trigger) in ctx.catalog.event_triggers(database(ctx)) {
        let tags = match trigger.tags.is_empty() {
            true => Datum::Null,
            false => array(
                SqlType::Text,
                trigger.tags.iter().map(|it| text(it)).collect(),
            ),
        };
        out.push(&[
            ("oid", oid(own.oid)),
            ("evtname", text(&own.name)),
            ("evtevent", text(trigger.event.name())),
            ("evtowner", oid(own.owner)),
            ("evtfoid", oid(trigger.function)),
            ("evtenabled", character(trigger.enabled)),
            ("evttags", tags),
        ])?;
    }
    Ok(out.rows)
}

pub fn pg_statistic_ext(ctx: &StatementContext) -> Result<Vec<Row>> {
    let mut out = RowBuilder::new("pg_catalog", "pg_statistic_ext")?;
    for (own, statistics) in all(ctx)
        .iter()
        .filter_map(|it| Some((it, it.statistics()?)))
    {
        if ctx.catalog.table(statistics.of_table).is_none() {
            continue;
        }
        let expressions = Vec::from_iter(
            statistics
                .expressions
                .iter()
                .map(|it| it.expression.as_str()),
        );
        let expressions = (!expressions.is_empty()).then(|| expressions.join(", "));
        let kinds = statistics
            .kinds
            .iter()
            .copied()
            .chain(expressions.as_ref().map(|_| 'e'));
        out.push(&[
            ("oid", oid(own.oid)),
            ("stxrelid", oid(statistics.of_table)),
            ("stxname", text(&own.name)),
            ("stxnamespace", oid(own.schema)),
            ("stxowner", oid(own.owner)),
            ("stxstattarget", Datum::Int4(statistics.target)),
            (
                "stxkeys",
                int2_vector(statistics.columns.iter().map(|at| *at as i16 + 1).collect()),
            ),
            (
                "stxkind",
                array(SqlType::InternalChar, kinds.map(character).collect()),
            ),
            ("stxexprs", optional_text(expressions.as_deref())),
        ])?;
    }
    Ok(out.rows)
}

/// `pg_get_statisticsobjdef_columns`
pub fn statistics_keys(ctx: &StatementContext, id: u32) -> Option<String> {
    let statistics = ctx.catalog.lesser(id)?.statistics()?;
    let table = ctx.catalog.table(statistics.of_table)?;
    let columns = statistics
        .columns
        .iter()
        .filter_map(|at| Some(quote_ident(&table.columns.get(*at)?.name)));
    let expressions = statistics.expressions.iter().map(|key| {
        let shown = expression_text::shown_as(&key.expression, Some(table), true);
        match crate::ddl::parse_expression(&shown) {
            Ok(sqlparser::ast::Expr::Function(_)) => shown,
            _ => format!("({shown})"),
        }
    });
    Some(with_types(
        ctx,
        &Vec::from_iter(columns.chain(expressions)).join(", "),
    ))
}

/// `pg_get_statisticsobjdef`
pub fn statistics_definition(ctx: &StatementContext, id: u32) -> Option<String> {
    let own = ctx.catalog.lesser(id)?;
    let statistics = own.statistics()?;
    let kinds = STATISTICS_KINDS
        .iter()
        .filter(|(_, letter)| statistics.kinds.contains(letter));
    let kinds = Vec::from_iter(kinds.map(|(name, _)| *name));
    let kinds = match (1..STATISTICS_KINDS.len()).contains(&kinds.len()) {
        true => format!(" ({})", kinds.join(", ")),
        false => String::new(),
    };
    Some(format!(
        "CREATE STATISTICS {}.{}{kinds} ON {} FROM {}",
        quote_ident(&schema_name(&ctx.catalog, own.schema)),
        quote_ident(&own.name),
        statistics_keys(ctx, id)?,
        crate::query::object_names::show(
            statistics.of_table,
            &SqlType::Regclass,
            &ctx.catalog,
            &ctx.settings
        ),
    ))
}

/// Reads a `regoperator`, or without the types of the operands a `regoper`.
pub fn operator_oid(
    text: &str,
    with_types: bool,
    catalog: &Catalog,
    settings: &ExprSettings,
) -> Result<u32> {
    let database = catalog
        .database_by_name(&settings.database)
        .map_or(0, |it| it.oid);
    let path = &settings.search_path;
    let missing = || {
        Error::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("operator does not exist: {text}"),
        )
    };
    let (name, types) = match (syntax::lesser::operator_name(text)?, with_types) {
        (LesserName::Operator(name, left, right), true) => {
            let types = left.into_iter().chain([right]);
            let types = types.map(|it| catalog.declared_oid(database, path, &Declared::Named(it)));
            (name, Some(types.collect::<Result<Vec<_>>>()?))
        }
        (LesserName::Plain(name), false) => (name, None),
        (_, true) => {
            return Err(Error::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                "expected a left parenthesis",
            ));
        }
        (_, false) => return Err(missing()),
    };
    let mut parts = crate::query::names::object_name(&name);
    let (symbol, schema) = (parts.pop().unwrap_or_default(), parts.pop());
    let is_in_catalog = schema.as_deref().is_none_or(|it| it == "pg_catalog");
    let built_in = BUILT_IN.iter().filter(|it| is_in_catalog && it.1 == symbol);
    let own = catalog.resolve_lesser(
        database,
        path,
        LesserKind::Operator,
        (schema.as_deref(), &symbol),
    );
    let mut found = (built_in.map(|it| (it.0, it.2.clone())))
        .chain(own.into_iter().map(|it| (it.oid, it.signature())))
        .filter(|(_, own)| types.as_ref().is_none_or(|it| it == own));
    let (first, operands) = found.next().ok_or_else(missing)?;
    match found.any(|(_, other)| other != operands) {
        true => Err(Error::new(
            SqlState::AMBIGUOUS_FUNCTION,
            format!("more than one operator named {text}"),
        )),
        false => Ok(first),
    }
}

/// Shows one of those two.
pub fn operator_name(
    id: u32,
    with_types: bool,
    catalog: &Catalog,
    settings: &ExprSettings,
) -> Option<String> {
    let path = &settings.search_path;
    let (schema, symbol) = match catalog.lesser(id).filter(|it| it.operator().is_some()) {
        Some(own) if with_types => return Some(catalog.operator_signature(path, own)),
        Some(own) => (own.schema, own.name.as_str()),
        None => {
            let (_, symbol, types) = BUILT_IN.iter().find(|it| it.0 == id)?;
            if with_types {
                let absent = (types.len() == 1).then(|| "NONE".to_string());
                let types = absent
                    .into_iter()
                    .chain(types.iter().map(|it| catalog.declared_name(path, *it)));
                return Some(format!("{symbol}({})", Vec::from_iter(types).join(",")));
            }
            (crate::catalog::descriptor::PG_CATALOG_OID, *symbol)
        }
    };
    Some(
        match operator_oid(symbol, false, catalog, settings) == Ok(id) {
            true => symbol.to_string(),
            false => format!("{}.{symbol}", quote_ident(&schema_name(catalog, schema))),
        },
    )
}

/// Their rows of `pg_depend`, by which pg_dump orders them.
pub(super) fn dependencies(ctx: &StatementContext, out: &mut RowBuilder) -> Result<()> {
    let catalog = &ctx.catalog;
    for own in all(ctx) {
        let needs = own.needs().into_iter().filter_map(|id| {
            let (class, id) = match (catalog.routine(id), catalog.lesser(id)) {
                (Some(_), _) => (super::routines::PG_PROC, id),
                (_, Some(other)) => (class_of(other.kind()).0, id),
                _ if catalog.extension(id).is_some() => (super::extensions::PG_EXTENSION, id),
                _ => {
                    let named = catalog.listed_type(&ctx.settings, id)?.0.type_oids().0;
                    named
                        .checked_sub(DERIVED_ID_STEP)
                        .map_or((PG_TYPE, named), |it| (PG_CLASS, it))
                }
            };
            Some((class, id, own.wrapper().map_or('n', |_| 'e')))
        });
        let schema = own
            .kind()
            .has_schema()
            .then_some((PG_NAMESPACE, own.schema, 'n'));
        let table = own.statistics().map(|it| (PG_CLASS, it.of_table, 'a'));
        for (class, id, kind) in needs.chain(schema).chain(table) {
            out.push(&[
                ("classid", oid(class_of(own.kind()).0)),
                ("objid", oid(own.oid)),
                ("refclassid", oid(class)),
                ("refobjid", oid(id)),
                ("deptype", character(kind)),
            ])?;
        }
    }
    super::search::dependencies(ctx, out)
}
