//! The settings that a job has from the session that waits for it: a check must mean the same for a large table as for a small one.

use super::{OWN_PREFIX, Settings};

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
#[derive(Clone, Default)]
pub struct LentSettings(Vec<(String, String)>);

impl Settings {
    /// What another session needs to evaluate expressions as this one does.
    pub fn of_expressions(&self) -> LentSettings {
        let is_lent = |name: &str| {
            OF_EXPRESSIONS.contains(&name) || name.contains('.') && !name.starts_with(OWN_PREFIX)
        };
        let values = self.values.iter().filter(|(name, _)| is_lent(name));
        let values = values.map(|(name, value)| (name.clone(), value.clone()));
        LentSettings(values.collect())
    }

    /// Takes them over.
    pub fn adopt(&mut self, lent: &LentSettings) {
        for (name, value) in &lent.0 {
            self.put(name.clone(), Some(value.clone()));
        }
    }
}
