//! The settings that a job has from the session that waits for it: a check must mean the same for a large table as for a small one.

use super::{OWN_PREFIX, Settings};
use serde::{Deserialize, Serialize};

/// Those that expressions and the bodies of routines depend on. So they do on custom ones.
const OF_EXPRESSIONS: &[&str] = &[
    "bytea_output",
    "datestyle",
    "default_text_search_config",
    "extra_float_digits",
    "intervalstyle",
    "search_path",
    "timezone",
];

/// Names and values. None of them gives a right, or changes how a transaction runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LentSettings {
    built_in: Vec<(String, String)>,
    /// Applications keep keys in these, so they do not go to the disk, and only a job's first owner has them.
    #[serde(skip)]
    custom: Vec<(String, String)>,
}

impl Settings {
    /// What another session needs to evaluate expressions as this one does.
    pub fn of_expressions(&self) -> LentSettings {
        let those = |is_lent: fn(&str) -> bool| {
            let values = self.values.iter().filter(|(name, _)| is_lent(name));
            Vec::from_iter(values.map(|(name, value)| (name.clone(), value.clone())))
        };
        LentSettings {
            built_in: those(|name| OF_EXPRESSIONS.contains(&name)),
            custom: those(|name| name.contains('.') && !name.starts_with(OWN_PREFIX)),
        }
    }

    /// Takes them over.
    pub fn adopt(&mut self, lent: &LentSettings) {
        for (name, value) in lent.built_in.iter().chain(&lent.custom) {
            self.put(name.clone(), Some(value.clone()));
        }
    }
}
