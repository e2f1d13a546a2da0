//! Session settings: PostgreSQL's run-time parameters (manual, chapter 19) as `SET` and `SHOW` see
//! them. A name with a dot is a custom setting; any other unknown name is 42704.

mod checks;
mod identity;
mod lent;
mod system;

pub use identity::{may_set, needs_rights};
pub use lent::LentSettings;
pub use system::SystemValues;

use super::settings_table::{Kind, definition, definitions, display_name};
use super::settings_units::{on_off, with_size, with_unit};
use crate::catalog::descriptor::ObjectId;
use crate::instance::Doors;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use syntax::Isolation;
use types::encoding::Encoding;
use types::text::fit_name;
use types::text::style::parse_date_style;
use types::text::{IntervalStyle, Style};
use types::{Error, Result, SqlState};

/// No custom setting begins with it, so that a misspelt one of ours is an error.
const OWN_PREFIX: &str = "phantom.";

/// The settings of one session: defaults, what start-up gave, and what SET changed.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The session's temporary schema, which is on every search path.
    pub temporary_schema: Option<u32>,
    /// Lower-case name → value; absent means default. Shared with savepoints: some drivers set one before each
    /// statement, and release none.
    values: Arc<BTreeMap<String, String>>,
    /// The custom settings that were ever named in SET or RESET. As in PostgreSQL their default is the empty text from then on, whatever
    /// becomes of the transaction.
    custom: Arc<BTreeSet<String>>,
    /// See [`Settings::options`].
    options: Arc<()>,
    /// What RESET returns to: values of the start-up packet.
    startup: BTreeMap<String, String>,
    system: system::System,
    /// Values before each SET of the current transaction, which ROLLBACK restores.
    undo: Vec<(String, Option<String>)>,
    /// The values of those without LOCAL, which COMMIT keeps.
    lasting: Vec<(String, Option<String>)>,
    /// See [`Settings::login`].
    login: (ObjectId, ObjectId),
    /// See [`crate::access::Actor`].
    pub actor: Option<ObjectId>,
    /// Code of another [`crate::access::Actor::Owner`] runs, and must leave nothing in the session.
    pub is_restricted: bool,
    /// Names to tell the client of.
    changed: Vec<&'static str>,
    /// What the client was told last.
    told: BTreeMap<&'static str, String>,
}

/// See [`Settings::override_with`].
pub struct Overridden {
    before: Vec<(String, Option<String>)>,
    undo: usize,
    lasting: usize,
}

/// See [`Settings::mark`].
#[derive(Clone, Debug)]
pub struct SettingsMark {
    values: Arc<BTreeMap<String, String>>,
    undo: usize,
    lasting: usize,
}

impl Settings {
    /// Those of a new session. `max_connections`: how many the node takes.
    pub fn new(max_connections: usize, doors: &Doors) -> Self {
        let mut settings = Settings::default();
        settings.put("listen_addresses".into(), doors.address.clone());
        settings.put("port".into(), Some(doors.port.to_string()));
        settings.put("ssl".into(), doors.has_tls.then(|| "on".into()));
        settings.put(
            "unix_socket_directories".into(),
            doors.socket_folder.clone(),
        );
        settings.put("hba_file".into(), doors.hba_file.clone());
        settings.put("ident_file".into(), doors.ident_file.clone());
        settings.put("max_connections".into(), Some(max_connections.to_string()));
        let reserved = crate::instance::reserved_connections(max_connections).to_string();
        settings.put("superuser_reserved_connections".into(), Some(reserved));
        settings.startup = (*settings.values).clone();
        settings
    }

    pub fn get(&self, name: &str) -> Option<String> {
        if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
            return self.get(&name.to_ascii_lowercase());
        }
        if let Some(value) = self.values.get(name) {
            return Some(value.clone());
        }
        let default = definition(name).map(|d| d.default.to_string());
        default.or_else(|| self.custom.contains(name).then(String::new))
    }

    /// Stands for all values but the search path, the roles and custom settings, which routines and applications change all the time.
    /// Settings that give the same allocation agree in all the rest.
    pub fn options(&self) -> &Arc<()> {
        &self.options
    }

    /// Like [`Settings::get`], with PostgreSQL's error.
    pub fn show(&self, name: &str) -> Result<String> {
        self.shown(name).ok_or_else(|| unknown(name))
    }

    /// The value as SHOW prints it: times with the largest unit that holds them whole.
    pub fn shown(&self, name: &str) -> Option<String> {
        if name.eq_ignore_ascii_case(crate::functions::random::SEED_PARAMETER) {
            return Some("unavailable".into());
        }
        let value = self.get(name)?;
        let kind = definition(&name.to_ascii_lowercase()).map(|d| d.kind);
        Some(match (kind, value.parse::<u64>()) {
            (Some(Kind::Milliseconds | Kind::Threshold), Ok(millis)) => with_unit(millis),
            (Some(Kind::Seconds), Ok(seconds)) => with_unit(seconds * 1000),
            (Some(Kind::Memory(_) | Kind::SizeLimit), Ok(size)) => with_size(size),
            _ => value,
        })
    }

    /// Name and value of all, by name.
    pub fn all(&self) -> Vec<(&'static str, String)> {
        let mut rows: Vec<_> = definitions()
            .map(|d| (display_name(d.name), self.shown(d.name).unwrap_or_default()))
            .collect();
        rows.sort_by_key(|(name, _)| name.to_ascii_lowercase());
        rows
    }

    /// `SET [LOCAL] name = value`.
    pub fn assign(&mut self, name: &str, value: &str, local: bool) -> Result<()> {
        let lower = name.to_ascii_lowercase();
        let value = match definition(&lower) {
            Some(definition) => self.checked(definition, value)?,
            None if crate::catalog::locality::is_region_parameter(name) => {
                let message = format!("parameter \"{name}\" cannot be set for a session");
                return Err(Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message)
                    .hint("Use ALTER DATABASE."));
            }
            None if lower.starts_with(OWN_PREFIX) => return Err(reserved(name)),
            None if lower.contains('.') => value.to_string(),
            None => return Err(unknown(name)),
        };
        if !local && !self.system.set.contains(&lower) {
            self.system.set.insert(lower.clone());
        }
        self.replace(lower, Some(value), local);
        Ok(())
    }

    pub fn reset(&mut self, name: &str, local: bool) -> Result<()> {
        let lower = name.to_ascii_lowercase();
        if definition(&lower).is_none() && !lower.contains('.') {
            return Err(unknown(name));
        }
        let value = self.startup.get(&lower).cloned();
        if !local {
            self.system.set.remove(&lower);
        }
        self.replace(lower, value, local);
        Ok(())
    }

    pub fn reset_all(&mut self) {
        self.system.set.clear();
        let names: Vec<String> = self.values.keys().cloned().collect();
        for name in names
            .into_iter()
            .filter(|name| !identity::KEYS.contains(&name.as_str()))
        {
            let value = self.startup.get(&name).cloned();
            self.replace(name, value, false);
        }
    }

    /// The end of a transaction: SET LOCAL ends, and after a rollback SET is undone too.
    /// Returns whether anything changed, or waits for [`Settings::follow_system`].
    pub fn end_transaction(&mut self, committed: bool) -> bool {
        if self.undo.is_empty() {
            return self.system.next.is_some();
        }
        let lasting = std::mem::take(&mut self.lasting)
            .into_iter()
            .filter(|_| committed);
        for (name, value) in std::mem::take(&mut self.undo)
            .into_iter()
            .rev()
            .chain(lasting)
        {
            self.put(name, value);
        }
        true
    }

    /// What ROLLBACK TO a savepoint set now returns to.
    pub fn mark(&self) -> SettingsMark {
        SettingsMark {
            values: Arc::clone(&self.values),
            undo: self.undo.len(),
            lasting: self.lasting.len(),
        }
    }

    pub fn undo_to(&mut self, mark: &SettingsMark) {
        self.undo.truncate(mark.undo);
        self.lasting.truncate(mark.lasting);
        let mut names: Vec<String> = self.values.keys().cloned().collect();
        names.extend(mark.values.keys().cloned());
        for name in names {
            let before = mark.values.get(&name);
            if self.values.get(&name) != before {
                self.put(name, before.cloned());
            }
        }
    }

    /// Reported settings with their values, for the end of start-up.
    pub fn reported(&mut self) -> Vec<(String, String)> {
        self.tell(definitions().filter(|d| d.reported).map(|d| d.name))
    }

    /// Reported settings that changed since the last call.
    pub fn take_changed(&mut self) -> Vec<(String, String)> {
        if self.changed.is_empty() {
            return Vec::new();
        }
        let changed = std::mem::take(&mut self.changed);
        self.tell(changed.into_iter())
    }

    /// How values are written and read.
    pub fn style(&self) -> Style {
        let word = |name: &str| self.values.get(name).map_or("", String::as_str);
        let (date, order) =
            parse_date_style(word("datestyle"), Default::default()).unwrap_or_default();
        Style {
            date,
            order,
            interval: IntervalStyle::named(word("intervalstyle")).unwrap_or_default(),
            extra_float_digits: word("extra_float_digits").parse().unwrap_or(1),
            bytea_escape: word("bytea_output") == "escape",
        }
    }

    /// The client's encoding; `None` if it is the server's.
    pub fn client_encoding(&self) -> Option<&'static Encoding> {
        let name = self.values.get("client_encoding")?;
        let known = Encoding::named(name).ok().flatten();
        known.filter(|encoding| !encoding.is_utf8())
    }

    pub fn timeout(&self, name: &str) -> Option<Duration> {
        let millis: u64 = self.values.get(name)?.parse().ok()?;
        (millis > 0).then(|| Duration::from_millis(millis))
    }

    /// The SET clauses of a routine, until [`Settings::restore`].
    pub fn override_with(
        &mut self,
        catalog: &crate::catalog::Catalog,
        values: &[(String, String)],
    ) -> Result<Overridden> {
        let (undo, lasting) = (self.undo.len(), self.lasting.len());
        for (name, value) in values {
            match name.eq_ignore_ascii_case("role") {
                true => self.set(catalog, name, Some(value), true)?,
                false => self.assign(name, value, true)?,
            }
        }
        Ok(Overridden {
            before: self.undo.split_off(undo),
            undo,
            lasting,
        })
    }

    /// SET LOCAL of those settings ends here, too. A plain SET goes on.
    pub fn restore(&mut self, overridden: Overridden) {
        for (name, before) in overridden.before.into_iter().rev() {
            if let Some((_, undone)) = self
                .undo
                .iter_mut()
                .skip(overridden.undo)
                .find(|(set, _)| *set == name)
            {
                undone.clone_from(&before);
            }
            let lasting = self
                .lasting
                .iter()
                .skip(overridden.lasting)
                .rfind(|(set, _)| *set == name);
            let value = lasting.map_or(before, |(_, value)| value.clone());
            self.put(name, value);
        }
    }

    /// Whether `client_min_messages` lets a notice pass.
    pub fn sends(&self, severity: &str) -> bool {
        let rank = |level: &str| {
            ["log", "notice", "warning", "error", "info"]
                .iter()
                .position(|it| it.eq_ignore_ascii_case(level))
        };
        let least = self
            .values
            .get("client_min_messages")
            .filter(|it| *it != "info");
        rank(severity) >= rank(least.map_or("notice", String::as_str))
    }

    pub fn is_replica(&self) -> bool {
        self.values
            .get("session_replication_role")
            .is_some_and(|role| role == "replica")
    }

    pub fn flag(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value == "on")
    }

    pub fn default_isolation(&self) -> Isolation {
        let level = self.values.get("default_transaction_isolation");
        level.and_then(|level| isolation(level)).unwrap_or_default()
    }

    /// The search path's schemas; `$user` stands for the role's name.
    pub fn search_path(&self, user: &str) -> Vec<String> {
        let path = self.get("search_path").unwrap_or_default();
        let path = split_identifiers(&path)
            .into_iter()
            .map(|name| {
                if name == "$user" {
                    user.to_string()
                } else {
                    name
                }
            })
            .collect();
        crate::catalog::temporary::on_path(path, self.temporary_schema)
    }

    fn replace(&mut self, name: String, value: Option<String>, local: bool) {
        if !local {
            self.lasting.push((name.clone(), value.clone()));
        }
        let before = self.put(name.clone(), value);
        self.undo.push((name, before));
    }

    fn put(&mut self, name: String, value: Option<String>) -> Option<String> {
        let definition = definition(&name);
        let is_option = name != "search_path" && !identity::KEYS.contains(&name.as_str());
        if definition.is_some() && is_option {
            self.options = Arc::default();
        }
        match definition {
            Some(it) if it.reported && !self.changed.contains(&it.name) => {
                self.changed.push(it.name)
            }
            None if name.contains('.')
                && !name.starts_with(OWN_PREFIX)
                && !self.custom.contains(&name) =>
            {
                Arc::make_mut(&mut self.custom).insert(name.clone());
            }
            _ => {}
        }
        match value {
            Some(value) => Arc::make_mut(&mut self.values).insert(name, value),
            None => Arc::make_mut(&mut self.values).remove(&name),
        }
    }

    /// Those of the settings that have other values than the client knows.
    fn tell(&mut self, names: impl Iterator<Item = &'static str>) -> Vec<(String, String)> {
        let mut news = Vec::new();
        for name in names {
            let value = self.get(name).unwrap_or_default();
            if self.told.get(name) != Some(&value) {
                self.told.insert(name, value.clone());
                news.push((display_name(name).to_string(), value));
            }
        }
        news
    }
}

/// An isolation level by its lower-case name.
pub fn isolation(level: &str) -> Option<Isolation> {
    match level {
        "read uncommitted" => Some(Isolation::ReadUncommitted),
        "read committed" => Some(Isolation::ReadCommitted),
        "repeatable read" => Some(Isolation::RepeatableRead),
        "serializable" => Some(Isolation::Serializable),
        _ => None,
    }
}

pub fn isolation_name(isolation: Isolation) -> &'static str {
    match isolation {
        Isolation::ReadUncommitted => "read uncommitted",
        Isolation::ReadCommitted => "read committed",
        Isolation::RepeatableRead => "repeatable read",
        Isolation::Serializable => "serializable",
    }
}

fn unknown(name: &str) -> Error {
    // The parameters of PostgreSQL 18 that are not here.
    let mut missing = include_str!("settings/missing.txt").split_whitespace();
    if missing.any(|it| it.eq_ignore_ascii_case(name)) {
        return Error::unsupported(format!("configuration parameter \"{name}\""));
    }
    Error::new(
        SqlState::UNDEFINED_OBJECT,
        format!("unrecognized configuration parameter \"{name}\""),
    )
}

fn reserved(name: &str) -> Error {
    let own = definitions().filter(|it| it.name.starts_with(OWN_PREFIX));
    let own: Vec<&str> = own.map(|it| it.name).collect();
    let message = format!("invalid configuration parameter name \"{name}\"");
    Error::new(SqlState::INVALID_NAME, message)
        .detail("\"phantom\" is a reserved prefix.")
        .hint(format!("There are {}.", own.join(", ")))
}

/// `a, "B c", $user` as names: unquoted ones folded to lower case, long ones cut.
pub(crate) fn split_identifiers(list: &str) -> Vec<String> {
    let mut names = Vec::new();
    let mut rest = list.trim();
    while !rest.is_empty() {
        if let Some(quoted) = rest.strip_prefix('"') {
            // Two quotes stand for one.
            let mut end = quoted.find('"').unwrap_or(quoted.len());
            while let Some(behind) = quoted[end..].strip_prefix("\"\"") {
                end += 2 + behind.find('"').unwrap_or(behind.len());
            }
            names.push(fit_name(&quoted[..end].replace("\"\"", "\"")).to_string());
            rest = quoted.get(end + 1..).unwrap_or("");
        } else {
            let end = rest.find(',').unwrap_or(rest.len());
            names.push(fit_name(rest[..end].trim()).to_ascii_lowercase());
            rest = &rest[end..];
        }
        rest = rest
            .trim_start()
            .strip_prefix(',')
            .unwrap_or("")
            .trim_start();
    }
    names.retain(|name| !name.is_empty());
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn set_local_ends_with_the_transaction_and_set_with_a_rollback() {
        let mut settings = Settings::default();
        settings.assign("lock_timeout", "2s", false).unwrap();
        settings.end_transaction(true);
        settings.assign("lock_timeout", "5ms", true).unwrap();
        settings.assign("statement_timeout", "7", false).unwrap();
        assert_eq!(
            settings.timeout("lock_timeout"),
            Some(Duration::from_millis(5))
        );
        settings.end_transaction(false);
        assert_eq!(
            settings.timeout("lock_timeout"),
            Some(Duration::from_secs(2))
        );
        assert_eq!(settings.timeout("statement_timeout"), None);
    }

    #[test]
    fn a_mark_brings_back_what_was_set() {
        let mut settings = Settings::default();
        settings.assign("lock_timeout", "9s", false).unwrap();
        let mark = settings.mark();
        settings.assign("lock_timeout", "2min", true).unwrap();
        settings.assign("statement_timeout", "1500", false).unwrap();
        assert_eq!(settings.show("lock_timeout").unwrap(), "2min");
        assert_eq!(settings.show("statement_timeout").unwrap(), "1500ms");
        settings.undo_to(&mark);
        assert_eq!(settings.show("lock_timeout").unwrap(), "9s");
        assert_eq!(settings.show("statement_timeout").unwrap(), "0");
        settings.end_transaction(false);
        assert_eq!(settings.show("lock_timeout").unwrap(), "0");
    }

    #[test]
    fn the_client_is_told_what_it_does_not_know() {
        let mut settings = Settings::default();
        assert!(
            settings
                .reported()
                .contains(&("DateStyle".into(), "ISO, MDY".into()))
        );
        settings.assign("datestyle", "iso", false).unwrap();
        settings
            .assign("client_encoding", "'utf-8'", false)
            .unwrap();
        assert!(settings.take_changed().is_empty());
        settings.assign("datestyle", "dmy", false).unwrap();
        settings.assign("client_encoding", "latin1", false).unwrap();
        let news = [("DateStyle", "ISO, DMY"), ("client_encoding", "LATIN1")];
        let news = news.map(|(name, value)| (name.to_string(), value.to_string()));
        assert_eq!(settings.take_changed(), news);
    }

    #[test]
    fn errors_carry_their_states() {
        let mut settings = Settings::default();
        let cases = [
            ("no_such", "1", SqlState::UNDEFINED_OBJECT),
            ("server_version", "16", SqlState::CANT_CHANGE_RUNTIME_PARAM),
            ("lock_timeout", "soon", SqlState::INVALID_PARAMETER_VALUE),
            ("extra_float_digits", "9", SqlState::INVALID_PARAMETER_VALUE),
            ("datestyle", "iso, sql", SqlState::INVALID_PARAMETER_VALUE),
            ("client_encoding", "x", SqlState::INVALID_PARAMETER_VALUE),
            ("client_encoding", "johab", SqlState::FEATURE_NOT_SUPPORTED),
        ];
        for (name, value, state) in cases {
            assert_eq!(
                settings.assign(name, value, false).unwrap_err().state,
                state,
                "{name}"
            );
        }
        settings.assign("my.custom", "x", false).unwrap();
        assert_eq!(settings.show("MY.custom").unwrap(), "x");
    }

    #[test]
    fn search_path_splits_names() {
        assert_eq!(split_identifiers(r#""a""b""", c"#), ["a\"b\"", "c"]);
        let mut settings = Settings::default();
        assert_eq!(settings.search_path("ann"), ["ann", "public"]);
        settings.assign("search_path", "A, \"B c\"", false).unwrap();
        assert_eq!(settings.search_path("ann"), ["a", "B c"]);
    }
}
