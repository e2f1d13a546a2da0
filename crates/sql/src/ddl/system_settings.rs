//! ALTER SYSTEM. Its values are the whole cluster's, and are kept by the bootstrap role.

use super::context::DdlContext;
use crate::access::denied;
use crate::admission::limits::MAX_STATEMENTS;
use crate::catalog::descriptor::Descriptor;
use crate::catalog::store::BOOTSTRAP_ROLE_OID;
use crate::session::settings::Settings;
use syntax::access::SettingChange;
use types::{Error, Result, SqlState};

/// What only makes sense for a session, a role or a database.
const NOT_FOR_ALL: [&str; 9] = [
    MAX_STATEMENTS,
    "client_encoding",
    "phantom.as_of",
    "phantom.traceparent",
    "role",
    "session_authorization",
    "transaction_deferrable",
    "transaction_isolation",
    "transaction_read_only",
];

pub(super) async fn alter(d: &mut DdlContext<'_>, change: &SettingChange) -> Result<()> {
    if !d.is_superuser() {
        return Err(denied("permission denied to run ALTER SYSTEM"));
    }
    let mut keeper = (*d.lock_role(BOOTSTRAP_ROLE_OID).await?).clone();
    let stored = &mut keeper.system_settings;
    match change {
        SettingChange::ResetAll => stored.clear(),
        SettingChange::Reset(name) => {
            if stored.remove(&name.to_ascii_lowercase()).is_none() {
                Settings::default().reset(name, false)?;
            }
        }
        SettingChange::Set { name, value } => {
            let name = name.to_ascii_lowercase();
            check(&name, value)?;
            stored.insert(name, value.clone());
        }
    }
    d.put(Descriptor::Role(keeper))
}

fn check(name: &str, value: &str) -> Result<()> {
    if NOT_FOR_ALL.contains(&name) {
        let message = format!("parameter \"{name}\" cannot be set by ALTER SYSTEM");
        return Err(Error::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, message));
    }
    if name == "cron.timezone" {
        // Schedules take fewer spellings of a zone than sessions do.
        saga::Schedule::new("@daily", value, saga::Missed::Skip, 0)?;
    }
    let assigned = Settings::default().assign(name, value, false);
    assigned.map_err(|error| match error.state {
        SqlState::CANT_CHANGE_RUNTIME_PARAM | SqlState::FEATURE_NOT_SUPPORTED if error.fields.hint.is_none() => {
            error.hint("Memory, connections and addresses are options of each node: see phantomdb start --help.")
        }
        _ => error,
    })
}
