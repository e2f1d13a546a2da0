//! The trigger functions that are built in (PostgreSQL's manual, section 9.29), and that of the extension `moddatetime`.
//! All are for BEFORE … FOR EACH ROW.

use super::define::{format_context, invalid};
use super::packed::search::{Config, words};
use crate::catalog::Catalog;
use crate::catalog::routines::Trigger;
use crate::context::StatementContext;
use types::packed::regconfig::{ConfigId, REGCONFIG};
use types::packed::{Value, tsvector::TSVECTOR};
use types::routine::Timing;
use types::{Datum, Error, FormatContext, Record, Result, SqlState, SqlType};

pub struct BuiltInTrigger {
    pub oid: u32,
    pub name: &'static str,
    /// From the trigger's arguments, NEW and OLD to the row to write, or NULL.
    run: fn(&[String], &Record, &Datum, &StatementContext) -> Result<Datum>,
}

static ALL: [BuiltInTrigger; 3] = [
    BuiltInTrigger {
        oid: 1291,
        name: "suppress_redundant_updates_trigger",
        run: |_, new, old, _| unless_same(new, old),
    },
    BuiltInTrigger {
        oid: 3752,
        name: "tsvector_update_trigger",
        run: |arguments, new, _, context| {
            with_vector(arguments, new, |name| Config::named(context, name))
        },
    },
    BuiltInTrigger {
        oid: 3753,
        name: "tsvector_update_trigger_column",
        run: |arguments, new, _, context| {
            with_vector(arguments, new, |name| {
                Config::of(context, config_in(new, name)?)
            })
        },
    },
];

/// It has the name of its extension, and in a trigger that one's object id.
pub static MODDATETIME: BuiltInTrigger = BuiltInTrigger {
    oid: 0,
    name: "moddatetime",
    run: with_time,
};

impl BuiltInTrigger {
    pub fn by_oid(catalog: &Catalog, oid: u32) -> Option<&'static BuiltInTrigger> {
        if catalog.routine(oid).is_some() {
            return None;
        }
        let own = ALL.iter().find(|own| own.oid == oid);
        own.or_else(|| catalog.extension(oid).map(|_| &MODDATETIME))
    }

    pub fn named(name: &str) -> Option<&'static BuiltInTrigger> {
        ALL.iter().find(|own| own.name == name)
    }

    pub fn fire(
        &self,
        trigger: &Trigger,
        [new, old]: &[Datum; 2],
        context: &StatementContext,
    ) -> Result<Datum> {
        match new {
            Datum::Record(new) if trigger.timing == Timing::Before => {
                (self.run)(&trigger.arguments, new, old, context)
            }
            _ => Err(Error::new(
                SqlState(*b"39P01"),
                format!("{}: must be fired before a row is written", self.name),
            )),
        }
    }
}

/// The same bytes, not only equal values.
fn unless_same(new: &Record, old: &Datum) -> Result<Datum> {
    let new = Datum::Record(new.clone().into());
    let bytes = |row: &Datum| {
        let mut out = Vec::new();
        row.write_binary(&SqlType::Record, &mut out);
        out
    };
    Ok(if bytes(&new) == bytes(old) {
        Datum::Null
    } else {
        new
    })
}

/// The row with the transaction's time in the column that the argument names.
fn with_time(
    arguments: &[String],
    new: &Record,
    old: &Datum,
    context: &StatementContext,
) -> Result<Datum> {
    let misused = |what: &str| Error::new(SqlState(*b"XX000"), format!("moddatetime: {what}"));
    if old.is_null() {
        return Err(misused("cannot process INSERT events"));
    }
    let [name] = arguments else {
        return Err(misused("A single argument was expected"));
    };
    let unfit = |message: String| Error::new(SqlState(*b"09000"), message);
    let at = new.row_type.position(name);
    let at = at.ok_or_else(|| unfit(format!("the table has no attribute \"{name}\"")))?;
    let sql_type = &new.row_type.fields()[at].1;
    if !matches!(sql_type, SqlType::Timestamp(_) | SqlType::TimestampTz(_)) {
        return Err(unfit(format!(
            "attribute \"{name}\" must be type TIMESTAMP or TIMESTAMPTZ"
        )));
    }
    let mut values = new.values.clone();
    values[at] = Datum::parse_text("now", sql_type, &format_context(context))?;
    Ok(new.row_type.record(values))
}

fn column(row: &Record, name: &str, kind: &str, fits: fn(&SqlType) -> bool) -> Result<usize> {
    match row.row_type.position(name) {
        Some(at) if fits(&row.row_type.fields()[at].1) => Ok(at),
        Some(_) => Err(Error::new(
            SqlState::DATATYPE_MISMATCH,
            format!("column \"{name}\" is not of {kind} type"),
        )),
        None => Err(Error::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" does not exist"),
        )),
    }
}

fn config_in(row: &Record, name: &str) -> Result<ConfigId> {
    match &row.values[column(row, name, "regconfig", |own| REGCONFIG.is(own))?] {
        Datum::Null => Err(Error::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            format!("configuration column \"{name}\" must not be null"),
        )),
        value => ConfigId::unpack(value),
    }
}

fn with_vector<'c>(
    arguments: &[String],
    new: &Record,
    config: impl Fn(&str) -> Result<Config<'c>>,
) -> Result<Datum> {
    let [target, named, sources @ ..] = arguments else {
        return Err(invalid(
            "arguments must be tsvector_field, ts_config, text_field1, ...",
        ));
    };
    let mut texts = Vec::with_capacity(sources.len());
    for name in sources {
        let at = column(new, name, "a character", |own| own.category() == 'S')?;
        texts.push(new.values[at].to_text(&SqlType::Text, &FormatContext::default()));
    }
    let mut values = new.values.clone();
    values[column(new, target, "tsvector", |own| TSVECTOR.is(own))?] =
        words::vector(config(named)?, &texts.join(" "))?.pack();
    Ok(new.row_type.record(values))
}
