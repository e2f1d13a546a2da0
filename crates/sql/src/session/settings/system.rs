//! The values that a node's options and ALTER SYSTEM give to all sessions. Those of a database, a role, the client and SET come before them.
//!
//! An open session follows a change after `pg_reload_conf()`, between two of its transactions: then no old value is kept for a rollback or
//! for the end of a routine.

use super::Settings;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// By lower-case names, as a session keeps them.
pub type SystemValues = Arc<BTreeMap<String, String>>;

#[derive(Clone, Debug, Default)]
pub(super) struct System {
    /// Those that the session has taken, and those that wait for it.
    taken: SystemValues,
    pub next: Option<SystemValues>,
    /// The names that got a value at the login, each with its `source` in `pg_settings`, and those that SET has given one since.
    pub set_at_login: BTreeMap<String, &'static str>,
    pub set: BTreeSet<String>,
}

impl Settings {
    /// The later of two wins.
    pub fn system_values<'a>(
        given: impl Iterator<Item = (&'a String, &'a String)>,
    ) -> SystemValues {
        let mut settings = Settings::default();
        for (name, value) in given {
            // It was valid when it was stored. One that is not any more must not lock all clients out.
            if let Err(error) = settings.assign(name, value, false) {
                tracing::warn!("the setting {name} of ALTER SYSTEM is ignored: {error}");
            }
        }
        settings.values
    }

    /// What RESET gives a setting and where that comes from, in the words of `pg_settings`; `None` if it is the default.
    pub fn reset_value(&self, name: &str) -> Option<(String, &'static str)> {
        let source = match self.system.set_at_login.get(name) {
            Some(source) => *source,
            None if self.system.taken.contains_key(name) => "configuration file",
            None if super::identity::KEYS.contains(&name) => "override",
            None => "command line",
        };
        Some((self.startup.get(name)?.clone(), source))
    }

    /// During the login: what was set since the last call came from there.
    pub(super) fn note_source(&mut self, source: &'static str) {
        let names = std::mem::take(&mut self.system.set).into_iter();
        self.system
            .set_at_login
            .extend(names.map(|it| (it, source)));
    }

    /// They hold from the next [`Settings::follow_system`].
    pub fn offer(&mut self, values: SystemValues) {
        self.system.next = Some(values);
    }

    /// Returns whether values were offered.
    pub fn follow_system(&mut self) -> bool {
        let Some(new) = self.system.next.take() else {
            return false;
        };
        let old = std::mem::replace(&mut self.system.taken, Arc::clone(&new));
        for name in old.keys().chain(new.keys()) {
            if self.system.set_at_login.contains_key(name) {
                continue;
            }
            let value = new.get(name).cloned();
            // They differ after a RESET that was rolled back.
            if !self.system.set.contains(name) && self.values.get(name) == self.startup.get(name) {
                self.put(name.clone(), value.clone());
            }
            match value {
                Some(value) => self.startup.insert(name.clone(), value),
                None => self.startup.remove(name),
            };
        }
        true
    }
}
