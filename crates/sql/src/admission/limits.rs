//! What the settings of a session, its role and its database say about admission, and the errors that follow.

use crate::catalog::Catalog;
use crate::session::settings::Settings;
use admission::{Obstacle, Priority, Quota};
use std::time::Duration;
use types::{Error, SqlState};

pub(crate) const PRIORITY: &str = "phantom.priority";
pub(crate) const MAX_QUEUE_TIME: &str = "phantom.max_queue_time";
pub(crate) const MAX_STATEMENTS: &str = "phantom.max_concurrent_statements";
pub(crate) const MAX_QUERY_MEMORY: &str = "phantom.max_query_memory";

/// Those of one session.
#[derive(Default)]
pub(crate) struct Limits {
    pub priority: Priority,
    /// `None`: a statement waits as long as it takes.
    pub max_queue_time: Option<Duration>,
    pub quotas: Vec<Quota>,
    pub query_memory_bytes: Option<usize>,
    /// The role that has logged in is one.
    pub is_superuser: bool,
}

impl Limits {
    pub fn of(settings: &Settings, catalog: &Catalog) -> Limits {
        let number = |name| positive(&settings.get(name)?);
        let (role, database) = settings.login();
        let is_superuser = catalog.role(role).is_some_and(|role| role.superuser);
        let (role, database) = (Some(role), Some(database));
        // Quotas are shared, so it matters where they are stored, and all of them hold. That of ALTER ROLE ALL is each role's
        // own, unless the role has another.
        let stored = |role, database| {
            let mut settings = catalog.stored_settings(role, database);
            settings.find(|it| it.name == MAX_STATEMENTS)
        };
        let scopes = [
            (role, None, stored(role, None).or(stored(None, None))),
            (None, database, stored(None, database)),
            (role, database, stored(role, database)),
        ];
        let quotas = scopes.into_iter().filter_map(|(role, database, stored)| {
            Some(Quota {
                role,
                database,
                statements: positive(&stored?.value)?,
            })
        });
        Limits {
            priority: match settings.get(PRIORITY).as_deref() {
                Some("low") => Priority::Low,
                Some("high") => Priority::High,
                _ => Priority::Normal,
            },
            max_queue_time: number(MAX_QUEUE_TIME)
                .map(|millis| Duration::from_millis(millis as u64)),
            quotas: quotas.filter(|_| !is_superuser).collect(),
            query_memory_bytes: number(MAX_QUERY_MEMORY).map(|kilobytes| kilobytes << 10),
            is_superuser,
        }
    }
}

fn positive(value: &str) -> Option<usize> {
    value.trim().parse().ok().filter(|number| *number > 0)
}

/// What a statement is told that has waited in vain.
pub(crate) fn refusal(obstacle: Obstacle, catalog: &Catalog) -> Error {
    const RETRY: &str = "Try again after a pause, with fewer statements at a time";
    let error = match obstacle {
        Obstacle::Processor => Error::new(SqlState::TOO_MANY_CONNECTIONS, "the node is overloaded")
            .hint(format!("{RETRY}, or add nodes. See phantom.admission.")),
        Obstacle::Memory => Error::new(
            SqlState::OUT_OF_MEMORY,
            "other statements hold the memory for queries",
        )
        .hint(format!("{RETRY}, or raise --memory-limit.")),
        Obstacle::Quota(quota) => {
            let role = quota
                .role
                .map(|role| format!("role \"{}\"", catalog.role_text(role)));
            let database = quota.database.and_then(|oid| catalog.database(oid));
            let database = database.map(|it| format!("database \"{}\"", it.name));
            let names: Vec<String> = role.into_iter().chain(database).collect();
            let message = format!("too many concurrent statements for {}", names.join(" in "));
            Error::new(SqlState::TOO_MANY_CONNECTIONS, message).hint(format!(
                "{RETRY}, or raise {MAX_STATEMENTS}, which is {}.",
                quota.statements
            ))
        }
    };
    error.detail(format!(
        "The statement could not start within {MAX_QUEUE_TIME}, and has had no effect."
    ))
}
