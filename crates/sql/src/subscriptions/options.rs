//! The options of CREATE and ALTER SUBSCRIPTION. A statement takes those that it knows; any that is left is an error.

use super::stored::Subscription;
use std::collections::BTreeMap;
use types::packed::lsn::Lsn;
use types::{Error, Result, SqlState};

/// The longest name of a slot in PostgreSQL.
const MAX_SLOT_BYTES: usize = 63;

/// See the module.
pub(crate) struct Options<'s>(BTreeMap<&'s str, &'s str>);

impl<'s> Options<'s> {
    pub fn new(given: &'s [(String, Option<String>)]) -> Result<Self> {
        let pairs = given.iter();
        let options =
            BTreeMap::from_iter(pairs.map(|it| (&*it.0, it.1.as_deref().unwrap_or("true"))));
        match options.len() == given.len() {
            true => Ok(Options(options)),
            false => Err(Error::syntax("conflicting or redundant options")),
        }
    }

    pub fn flag(&mut self, name: &str, default: bool) -> Result<bool> {
        match self.0.remove(name).map(str::to_ascii_lowercase).as_deref() {
            None => Ok(default),
            Some("true" | "on" | "1") => Ok(true),
            Some("false" | "off" | "0") => Ok(false),
            Some(_) => Err(Error::syntax(format!("{name} requires a Boolean value"))),
        }
    }

    /// One that is on unless `connect` is off, and cannot be on then.
    pub fn connected_flag(&mut self, name: &str, connects: bool) -> Result<bool> {
        match self.flag(name, connects)? {
            true if !connects => Err(Error::syntax(format!(
                "connect = false and {name} = true are mutually exclusive options"
            ))),
            value => Ok(value),
        }
    }

    /// Takes those that CREATE and SET have in common.
    pub fn configure(&mut self, subscription: &mut Subscription) -> Result<()> {
        if let Some(slot) = self.0.remove("slot_name") {
            subscription.slot = (!slot.eq_ignore_ascii_case("none")).then(|| slot.to_owned());
        }
        subscription.slot.as_deref().map(check_slot).transpose()?;
        subscription.disables_on_error =
            self.flag("disable_on_error", subscription.disables_on_error)?;
        for name in ["two_phase", "failover"] {
            if self.flag(name, false)? {
                return Err(Error::unsupported(format!("a subscription with {name}")));
            }
        }
        if (self.0.remove("origin")).is_some_and(|it| !it.eq_ignore_ascii_case("any")) {
            return Err(
                Error::unsupported("a subscription with an origin other than any")
                    .hint("phantom.replicate() replicates in both directions between clusters."),
            );
        }
        // From version 16 on, `pg_dump` turns it on for each subscription here. A restore must not give rights to the owners of tables.
        self.flag("run_as_owner", false)?;
        // These choose how changes travel, or concern owners who are no superusers. The rows are the same.
        for name in [
            "binary",
            "streaming",
            "synchronous_commit",
            "password_required",
        ] {
            self.0.remove(name);
        }
        Ok(())
    }

    /// That of SKIP, which must lie ahead.
    pub fn skipped(&mut self, position: u64) -> Result<Option<u64>> {
        let Some(text) = (self.0.remove("lsn")).filter(|it| !it.eq_ignore_ascii_case("none"))
        else {
            return Ok(None);
        };
        let message = match Lsn::read(text) {
            None | Some(Lsn(0)) => format!("invalid WAL location (LSN): {text}"),
            Some(Lsn(skipped)) if skipped >= position => return Ok(Some(skipped)),
            Some(skipped) => format!(
                "skip WAL location (LSN {skipped}) must be greater than origin LSN {}",
                Lsn(position)
            ),
        };
        Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
    }

    pub fn end(self) -> Result<()> {
        match self.0.keys().next() {
            Some(name) => Err(Error::syntax(format!(
                "unrecognized subscription parameter: \"{name}\""
            ))),
            None => Ok(()),
        }
    }
}

fn check_slot(name: &str) -> Result<()> {
    let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
    if (1..=MAX_SLOT_BYTES).contains(&name.len()) && name.bytes().all(is_plain) {
        return Ok(());
    }
    let message = format!("invalid replication slot name \"{name}\"");
    Err(Error::new(SqlState::INVALID_NAME, message)
        .hint("Give a slot_name of up to 63 lower case letters, digits and underscores."))
}
