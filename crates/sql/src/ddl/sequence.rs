//! CREATE SEQUENCE, and the sequences of SERIAL and IDENTITY columns.

use super::DdlContext;
use super::constraints::Pending;
use super::names::{choose_relation_name, object_name};
use crate::catalog::Relation;
use crate::catalog::descriptor::*;
use crate::catalog::store::NameKind;
use crate::query::type_names;
use sqlparser::ast::{
    DataType, DollarQuotedString, Expr, FunctionArg, FunctionArgExpr, FunctionArguments,
    ObjectName, SequenceOptions, UnaryOperator, Value, ValueWithSpan,
};
use std::ops::ControlFlow;
use types::{Error, Result, SqlState, SqlType};

pub(super) struct CreateSequence<'a> {
    pub name: &'a ObjectName,
    pub if_not_exists: bool,
    pub temporary: bool,
    pub data_type: Option<&'a DataType>,
    pub options: &'a [SequenceOptions],
    pub owned_by: Option<&'a ObjectName>,
}

pub(super) async fn create_sequence(
    d: &mut DdlContext<'_>,
    create: CreateSequence<'_>,
) -> Result<&'static str> {
    let (schema, name) = object_name(d, create.name)?;
    let schema = d
        .relation_schema(schema.as_deref(), create.temporary)
        .await?;
    if !d
        .may_create(NameKind::Relation, schema.oid, &name, create.if_not_exists)
        .await?
    {
        return Ok("CREATE SEQUENCE");
    }
    let sql_type = match create.data_type {
        Some(given) => type_names::sql_type(given)?,
        None => SqlType::Int8,
    };
    let oid = d.sequence_id_in(schema.oid).await?;
    let mut sequence = blank(d, oid, schema.oid, name, sql_type)?;
    apply(&mut sequence, create.options, true)?;
    if let Some(column) = create.owned_by {
        sequence.owned_by = owner_column(d, column, schema.oid)?;
    }
    d.claim_name(NameKind::Relation, schema.oid, &sequence.name, oid)
        .await?;
    d.put(Descriptor::Sequence(sequence))?;
    Ok("CREATE SEQUENCE")
}

/// The table and column that `OWNED BY` names; `None` for `OWNED BY NONE`.
pub(super) fn owner_column(
    d: &DdlContext<'_>,
    column: &ObjectName,
    schema: ObjectId,
) -> Result<Option<(ObjectId, usize)>> {
    if column.0.len() == 1 {
        if column.to_string().eq_ignore_ascii_case("none") {
            return Ok(None);
        }
        return Err(Error::syntax("invalid OWNED BY option")
            .hint("Specify OWNED BY table.column or OWNED BY NONE."));
    }
    let mut parts = column.0.clone();
    let last = parts.pop().map(|part| ObjectName(vec![part]));
    let column = super::names::simple_name(&last.unwrap_or_else(|| column.clone()))?;
    let (table_schema, table) = object_name(d, &ObjectName(parts))?;
    let Relation::Table(table) = d.require(table_schema.as_deref(), &table)? else {
        return Err(Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("sequence cannot be owned by relation \"{table}\""),
        ));
    };
    d.owned(table.oid)?;
    if table.schema != schema {
        return Err(Error::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "sequence must be in same schema as table it is linked to",
        ));
    }
    let position = table
        .column_position(&column)
        .ok_or_else(|| super::names::no_column(&table.name, &column))?;
    Ok(Some((table.oid, position)))
}

/// Makes the sequence of a SERIAL or IDENTITY column; it is written with its table.
pub(super) async fn owned_sequence(
    d: &mut DdlContext<'_>,
    table: &Table,
    position: usize,
    sql_type: SqlType,
    options: &[SequenceOptions],
    pending: &mut Pending,
) -> Result<ObjectId> {
    let column = &table.columns[position].name;
    let name = match pending.sequence_name.take() {
        Some(name) => name,
        None => choose_relation_name(
            d,
            table.schema,
            &table.name,
            Some(column),
            "seq",
            &pending.names,
        ),
    };
    let oid = d.sequence_id_in(table.schema).await?;
    let mut sequence = blank(d, oid, table.schema, name, sql_type)?;
    apply(&mut sequence, options, true)?;
    sequence.owned_by = Some((table.oid, position));
    d.claim_name(NameKind::Relation, table.schema, &sequence.name, oid)
        .await?;
    pending.names.insert(sequence.name.clone());
    pending.sequences.push(sequence);
    Ok(oid)
}

fn blank(
    d: &DdlContext<'_>,
    oid: ObjectId,
    schema: ObjectId,
    name: String,
    sql_type: SqlType,
) -> Result<Sequence> {
    let (_, max) = type_bounds(&sql_type)?;
    Ok(Sequence {
        oid,
        database: d.database,
        schema,
        name,
        owner: d.owner(),
        grants: Default::default(),
        version: 1,
        sql_type,
        start: 1,
        increment: 1,
        min: 1,
        max,
        cache: 1,
        cycle: false,
        owned_by: None,
        comment: None,
        generation: 0,
        restart: None,
    })
}

pub(super) fn type_bounds(sql_type: &SqlType) -> Result<(i64, i64)> {
    match sql_type {
        SqlType::Int2 => Ok((i64::from(i16::MIN), i64::from(i16::MAX))),
        SqlType::Int4 => Ok((i64::from(i32::MIN), i64::from(i32::MAX))),
        SqlType::Int8 => Ok((i64::MIN, i64::MAX)),
        _ => Err(invalid(
            "sequence type must be smallint, integer, or bigint".into(),
        )),
    }
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Applies options to a new sequence, or to an old one (then only what is said changes).
pub(super) fn apply(sequence: &mut Sequence, options: &[SequenceOptions], new: bool) -> Result<()> {
    let (type_min, type_max) = type_bounds(&sequence.sql_type)?;
    let mut start = None;
    let (mut min, mut max) = (None, None);
    let (mut min_said, mut max_said) = (new, new);
    for option in options {
        if let Some(value) = syntax::restart_of(option) {
            sequence.restart = Some(integer(value)?);
            continue;
        }
        match option {
            SequenceOptions::IncrementBy(value, _) => {
                sequence.increment = integer(value)?;
                if sequence.increment == 0 {
                    return Err(invalid("INCREMENT must not be zero".into()));
                }
            }
            SequenceOptions::MinValue(value) => {
                min_said = true;
                min = value.as_ref().map(integer).transpose()?;
            }
            SequenceOptions::MaxValue(value) => {
                max_said = true;
                max = value.as_ref().map(integer).transpose()?;
            }
            SequenceOptions::StartWith(value, _) => start = Some(integer(value)?),
            SequenceOptions::Cache(value) => {
                sequence.cache = integer(value)?;
                if sequence.cache <= 0 {
                    return Err(invalid(format!(
                        "CACHE ({}) must be greater than zero",
                        sequence.cache
                    )));
                }
            }
            SequenceOptions::Cycle(no) => sequence.cycle = !*no,
        }
    }
    let ascending = sequence.increment > 0;
    if min_said {
        sequence.min = min.unwrap_or(if ascending { 1 } else { type_min });
    }
    if max_said {
        sequence.max = max.unwrap_or(if ascending { type_max } else { -1 });
    }
    for (label, value) in [("MAXVALUE", sequence.max), ("MINVALUE", sequence.min)] {
        if value < type_min || value > type_max {
            return Err(invalid(format!(
                "{label} ({value}) is out of range for sequence data type {}",
                sequence.sql_type.name()
            )));
        }
    }
    if sequence.min >= sequence.max {
        return Err(invalid(format!(
            "MINVALUE ({}) must be less than MAXVALUE ({})",
            sequence.min, sequence.max
        )));
    }
    match start {
        Some(value) => {
            // One that has given no value stays where it stands: the new START is for the next RESTART.
            let old = std::mem::replace(&mut sequence.start, value);
            if !new && (sequence.min..=sequence.max).contains(&old) {
                sequence.restart.get_or_insert(old);
            }
        }
        None if new => {
            sequence.start = if ascending {
                sequence.min
            } else {
                sequence.max
            }
        }
        None => {}
    }
    check_bounds(sequence, "START", sequence.start)?;
    match sequence.restart {
        Some(value) if new => check_bounds(sequence, "RESTART", value),
        _ => Ok(()),
    }
}

pub(super) fn check_bounds(sequence: &Sequence, label: &str, value: i64) -> Result<()> {
    if value < sequence.min {
        return Err(invalid(format!(
            "{label} value ({value}) cannot be less than MINVALUE ({})",
            sequence.min
        )));
    }
    if value > sequence.max {
        return Err(invalid(format!(
            "{label} value ({value}) cannot be greater than MAXVALUE ({})",
            sequence.max
        )));
    }
    Ok(())
}

/// An integer written as a literal, with or without a sign.
pub(super) fn integer(expr: &Expr) -> Result<i64> {
    let text = match expr {
        Expr::Value(value) => match &value.value {
            Value::Number(number, _) => number.to_string(),
            _ => value.to_string(),
        },
        Expr::UnaryOp {
            op: UnaryOperator::Minus,
            expr,
        } => format!("-{expr}"),
        Expr::UnaryOp {
            op: UnaryOperator::Plus,
            expr,
        } => expr.to_string(),
        Expr::Nested(inner) => return integer(inner),
        other => other.to_string(),
    };
    text.parse().map_err(|_| {
        Error::syntax(format!("syntax error at or near \"{text}\""))
            .detail("A whole number is needed here.")
    })
}

/// The DEFAULT of a SERIAL column. The sequence stands as its object id, so renaming or moving it
/// changes nothing.
pub(super) fn nextval_text(sequence: ObjectId) -> String {
    format!("nextval('{sequence}'::regclass)")
}

/// Turns `nextval('name')` into `nextval('oid'::regclass)`, as PostgreSQL resolves the name when the
/// default is declared. `currval` and `setval` likewise.
pub(super) fn bind_sequence_names(d: &DdlContext<'_>, expr: &Expr) -> Result<Expr> {
    let mut bound = expr.clone();
    let outcome = syntax::walk::expressions_mut(&mut bound, |part| {
        match sequence_argument(part).map(|(argument, name)| bind_argument(d, argument, &name)) {
            Some(Err(error)) => ControlFlow::Break(error),
            _ => ControlFlow::Continue(()),
        }
    });
    match outcome {
        ControlFlow::Break(error) => Err(error),
        ControlFlow::Continue(()) => Ok(bound),
    }
}

fn bind_argument(d: &DdlContext<'_>, argument: &mut Expr, text: &str) -> Result<()> {
    let (schema, name) = crate::pg_catalog::names::split_qualified(text)?;
    // Old dumps name a sequence as `text` before they make it.
    let is_text = is_cast_to(argument, &SqlType::Text);
    if is_text && d.resolve(schema.as_deref(), &name).is_none() {
        return Ok(());
    }
    let oid = match d.require(schema.as_deref(), &name)? {
        Relation::Sequence(sequence) => sequence.oid,
        _ => return Err(super::context::wrong_kind(&name, "a sequence")),
    };
    *argument = super::constraints::parse_expression(&format!("'{oid}'::regclass"))?;
    Ok(())
}

/// The argument of `nextval`, `currval` or `setval` that is a sequence's name as a constant, and that name.
fn sequence_argument(call: &mut Expr) -> Option<(&mut Expr, String)> {
    let Expr::Function(function) = call else {
        return None;
    };
    let name = crate::query::names::object_name(&function.name).join(".");
    let name = name.strip_prefix("pg_catalog.").unwrap_or(&name);
    let ("nextval" | "currval" | "setval", FunctionArguments::List(list)) =
        (name, &mut function.args)
    else {
        return None;
    };
    let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = list.args.first_mut()? else {
        return None;
    };
    let text = constant_text(argument)?.clone();
    // Texts are searched for the name without quotes.
    function.name = vec![sqlparser::ast::Ident::new(name)].into();
    (!text.bytes().all(|b| b.is_ascii_digit())).then_some((argument, text))
}

/// Of a string, with or without a cast.
fn constant_text(argument: &mut Expr) -> Option<&mut String> {
    let literal = match argument {
        Expr::Cast { expr, .. } => &mut **expr,
        other => other,
    };
    match literal {
        Expr::Value(ValueWithSpan {
            value:
                Value::SingleQuotedString(text)
                | Value::EscapedStringLiteral(text)
                | Value::DollarQuotedString(DollarQuotedString { value: text, .. }),
            ..
        }) => Some(text),
        _ => None,
    }
}

/// The name or number in `'orders'::regclass`.
pub(crate) fn regclass_constant(expr: &mut Expr) -> Option<&mut String> {
    is_cast_to(expr, &SqlType::Regclass)
        .then_some(expr)
        .and_then(constant_text)
}

fn is_cast_to(expr: &Expr, wanted: &SqlType) -> bool {
    let Expr::Cast { data_type, .. } = expr else {
        return false;
    };
    type_names::sql_type(data_type).is_ok_and(|it| it == *wanted)
}

/// Built-in functions whose first argument is a `regclass`, other than those of sequences.
const OF_RELATIONS: [&str; 9] = [
    "pg_get_replica_identity_index",
    "pg_indexes_size",
    "pg_partition_ancestors",
    "pg_partition_root",
    "pg_partition_tree",
    "pg_relation_size",
    "pg_sequence_last_value",
    "pg_table_size",
    "pg_total_relation_size",
];

/// Writes `::regclass` behind a string that such a function takes as one, so that it counts as a constant of that type.
pub(super) fn cast_relation_argument(
    d: &DdlContext<'_>,
    function: &ObjectName,
    arguments: &mut [FunctionArg],
) {
    let name = crate::query::names::object_name(function).join(".");
    let name = name.strip_prefix("pg_catalog.").unwrap_or(&name);
    if let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(argument @ Expr::Value(_)))) =
        arguments.first_mut()
        && OF_RELATIONS.contains(&name)
        && d.catalog.routines_named(d.database, name).next().is_none()
        && constant_text(argument).is_some()
        && let Ok(cast) = super::constraints::parse_expression(&format!("{argument}::regclass"))
    {
        *argument = cast;
    }
}

/// For texts that keep relations by their names: if `expr` is a call that names a sequence, or a constant of `regclass`, `rename` may
/// give that a schema and a name. A name that is cast to `text` is looked up when the call is made, as in PostgreSQL.
pub(super) fn rename_in_constant(
    expr: &mut Expr,
    rename: impl FnOnce(Option<&str>, &str) -> Option<[String; 2]>,
) {
    let text = match expr {
        // An argument with a cast is visited by itself.
        Expr::Function(_) => match sequence_argument(expr) {
            Some((literal @ Expr::Value(_), _)) => constant_text(literal),
            _ => None,
        },
        _ => regclass_constant(expr),
    };
    if let Some(text) = text
        && let Ok((schema, name)) = crate::pg_catalog::names::split_qualified(text)
        && let Some(parts) = rename(schema.as_deref(), &name)
    {
        *text = parts.map(|it| super::names::quote_ident(&it)).join(".");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sequence(sql_type: SqlType) -> Sequence {
        Sequence {
            oid: 1,
            database: 1,
            schema: 1,
            name: "s".into(),
            owner: 1,
            grants: Default::default(),
            version: 1,
            max: type_bounds(&sql_type).map_or(0, |bounds| bounds.1),
            sql_type,
            start: 1,
            increment: 1,
            min: 1,
            cache: 1,
            cycle: false,
            owned_by: None,
            comment: None,
            generation: 0,
            restart: None,
        }
    }

    fn number(value: &str) -> Expr {
        super::super::constraints::parse_expression(value).unwrap()
    }

    #[test]
    fn defaults_follow_type_and_direction() {
        let mut down = sequence(SqlType::Int4);
        let options = [SequenceOptions::IncrementBy(number("-2"), false)];
        apply(&mut down, &options, true).unwrap();
        assert_eq!(
            (down.min, down.max, down.start),
            (i64::from(i32::MIN), -1, -1)
        );
    }

    #[test]
    fn refusals() {
        let check = |options: &[SequenceOptions], message: &str| {
            let error = apply(&mut sequence(SqlType::Int2), options, true).unwrap_err();
            assert_eq!(error.message, message);
        };
        check(
            &[SequenceOptions::IncrementBy(number("0"), false)],
            "INCREMENT must not be zero",
        );
        check(
            &[SequenceOptions::MaxValue(Some(number("40000")))],
            "MAXVALUE (40000) is out of range for sequence data type smallint",
        );
        check(
            &[
                SequenceOptions::MinValue(Some(number("5"))),
                SequenceOptions::MaxValue(Some(number("5"))),
            ],
            "MINVALUE (5) must be less than MAXVALUE (5)",
        );
        check(
            &[SequenceOptions::StartWith(number("0"), false)],
            "START value (0) cannot be less than MINVALUE (1)",
        );
        check(
            &[SequenceOptions::Cache(number("0"))],
            "CACHE (0) must be greater than zero",
        );
    }
}
