//! The trigger functions that are built in (PostgreSQL's manual, section 9.29). All are for BEFORE … FOR EACH ROW.

use super::define::invalid;
use super::packed::search::words;
use crate::catalog::routines::Trigger;
use types::packed::regconfig::{REGCONFIG, SearchConfig};
use types::packed::{Value, tsvector::TSVECTOR};
use types::routine::Timing;
use types::{Datum, Error, FormatContext, Record, Result, SqlState, SqlType};

pub struct BuiltInTrigger {
    pub oid: u32,
    pub name: &'static str,
    /// From the trigger's arguments, NEW and OLD to the row to write, or NULL.
    run: fn(&[String], &Record, &Datum) -> Result<Datum>,
}

static ALL: [BuiltInTrigger; 3] = [
    BuiltInTrigger {
        oid: 1291,
        name: "suppress_redundant_updates_trigger",
        run: |_, new, old| unless_same(new, old),
    },
    BuiltInTrigger {
        oid: 3752,
        name: "tsvector_update_trigger",
        run: |arguments, new, _| with_vector(arguments, new, SearchConfig::named),
    },
    BuiltInTrigger {
        oid: 3753,
        name: "tsvector_update_trigger_column",
        run: |arguments, new, _| with_vector(arguments, new, |name| config_in(new, name)),
    },
];

impl BuiltInTrigger {
    pub fn by_oid(oid: u32) -> Option<&'static BuiltInTrigger> {
        ALL.iter().find(|own| own.oid == oid)
    }

    pub fn named(name: &str) -> Option<&'static BuiltInTrigger> {
        ALL.iter().find(|own| own.name == name)
    }

    pub fn fire(&self, trigger: &Trigger, [new, old]: &[Datum; 2]) -> Result<Datum> {
        match new {
            Datum::Record(new) if trigger.timing == Timing::Before => {
                (self.run)(&trigger.arguments, new, old)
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

fn config_in(row: &Record, name: &str) -> Result<SearchConfig> {
    match &row.values[column(row, name, "regconfig", |own| REGCONFIG.is(own))?] {
        Datum::Null => Err(Error::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            format!("configuration column \"{name}\" must not be null"),
        )),
        value => SearchConfig::unpack(value),
    }
}

fn with_vector(
    arguments: &[String],
    new: &Record,
    config: impl Fn(&str) -> Result<SearchConfig>,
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
