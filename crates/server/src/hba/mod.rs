//! Rules for logins in the form of `pg_hba.conf` and `pg_ident.conf` (PostgreSQL manual, sections 20.1 and 20.2).
//!
//! The first rule that fits a client's connection, database and role says what the client has to prove. Without one it is refused.
//! The proof itself is asked for at the SQL port and by the console.
//!
//! Invariant: the rules in use are those of one whole reading without an error. A line that is not understood is never passed over,
//! as a later one might ask for less. For the same reason files are read on request and not, like certificates, whenever they
//! change: half of a file would be a good file.

mod hosts;
mod lines;
mod mapping;
mod name;
mod rule;
#[cfg(test)]
mod tests;

pub use rule::{Certificate, Method, Rule};

use lines::Field;
use mapping::Mapping;
use parking_lot::Mutex;
use sql::access::logins::{Cell, LoginFiles, ShownLine};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::signal::unix::{SignalKind, signal};
use types::{Error, SqlState};

/// The files, and their last good reading.
pub struct RuleFiles {
    hba: PathBuf,
    ident: Option<PathBuf>,
    current: Mutex<Arc<Rules>>,
}

pub struct Rules {
    rules: Vec<Rule>,
    mappings: Vec<Mapping>,
}

/// A client that wants to log in.
pub struct Attempt<'a> {
    /// `None`: by the Unix socket.
    pub address: Option<IpAddr>,
    pub is_encrypted: bool,
    pub user: &'a str,
    /// Empty: the user's name.
    pub database: &'a str,
    /// Whether the user is the role of that name, or has been granted it.
    pub is_member_of: &'a (dyn Fn(&str) -> bool + Sync),
}

impl Attempt<'_> {
    fn database(&self) -> &str {
        match self.database {
            "" => self.user,
            given => given,
        }
    }
}

impl RuleFiles {
    /// The error names the file and the line.
    pub fn load(hba: &Path, ident: Option<&Path>) -> Result<Arc<RuleFiles>, String> {
        Ok(Arc::new(RuleFiles {
            current: Mutex::new(Arc::new(Rules::read(hba, ident)?)),
            hba: hba.to_owned(),
            ident: ident.map(Path::to_owned),
        }))
    }

    pub fn current(&self) -> Arc<Rules> {
        Arc::clone(&self.current.lock())
    }

    pub fn reload_on_hangup(self: Arc<Self>) -> std::io::Result<()> {
        let mut hangups = signal(SignalKind::hangup())?;
        tokio::spawn(async move {
            while hangups.recv().await.is_some() {
                // The log has the error.
                let _ = self.reload();
            }
        });
        Ok(())
    }
}

impl LoginFiles for RuleFiles {
    fn reload(&self) -> Result<(), String> {
        // Locked meanwhile, so that an older reading cannot replace a newer one.
        let mut current = self.current.lock();
        let read = Rules::read(&self.hba, self.ident.as_deref());
        *current = Arc::new(read.inspect_err(|error| {
            tracing::warn!(%error, "the old rules for logins stay in use");
        })?);
        tracing::info!("the rules for logins were read again");
        Ok(())
    }

    fn rules(&self) -> Result<Vec<ShownLine>, String> {
        shown(&self.hba, |fields| Ok(Rule::parse(fields)?.cells()))
    }

    fn mappings(&self) -> Result<Vec<ShownLine>, String> {
        match &self.ident {
            Some(file) => shown(file, |fields| Ok(Mapping::parse(fields)?.cells())),
            None => Ok(Vec::new()),
        }
    }
}

impl Rules {
    fn read(hba: &Path, ident: Option<&Path>) -> Result<Rules, String> {
        let rules = parsed(hba, |fields| match Rule::parse(fields)? {
            rule if rule.map.is_some() && ident.is_none() => Err("a map needs --ident-file".into()),
            rule => Ok(rule),
        })?;
        if rules.is_empty() {
            return Err(format!("{} has no rules", hba.display()));
        }
        let mappings = ident.map_or(Ok(Vec::new()), |file| parsed(file, Mapping::parse))?;
        Ok(Rules { rules, mappings })
    }

    /// 28000 if there is none, or it rejects.
    pub async fn rule_for(&self, attempt: &Attempt<'_>) -> types::Result<&Rule> {
        for rule in &self.rules {
            if rule.is_for(attempt).await {
                return match rule.method {
                    Method::Reject => Err(refusal("pg_hba.conf rejects connection", attempt)),
                    _ => Ok(rule),
                };
            }
        }
        Err(refusal("no pg_hba.conf entry", attempt))
    }

    /// Whether a user of the system, or the owner of a certificate, may be the role that it asks for.
    pub fn allows(&self, rule: &Rule, identity: &str, attempt: &Attempt<'_>) -> bool {
        let Some(map) = &rule.map else {
            return identity == attempt.user;
        };
        (self.mappings.iter()).any(|it| it.map == *map && it.allows(identity, attempt))
    }
}

/// Drivers know these words.
fn refusal(what: &str, attempt: &Attempt<'_>) -> Error {
    let host = (attempt.address).map_or("[local]".to_owned(), |ip| ip.to_canonical().to_string());
    let (user, database) = (attempt.user, attempt.database());
    let encryption = if attempt.is_encrypted { "SSL" } else { "no" };
    Error::new(
        SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
        format!(
            "{what} for host \"{host}\", user \"{user}\", database \"{database}\", {encryption} encryption"
        ),
    )
}

fn parsed<T>(file: &Path, parse: impl Fn(&[Field]) -> Result<T, String>) -> Result<Vec<T>, String> {
    let all = lines::read(file)?.into_iter().map(|line| {
        let parsed = line.fields.and_then(|fields| parse(&fields));
        parsed.map_err(|error| format!("{}, line {}: {error}", line.file.display(), line.number))
    });
    all.collect()
}

fn shown(
    file: &Path,
    cells: impl Fn(&[Field]) -> Result<Vec<(&'static str, Cell)>, String>,
) -> Result<Vec<ShownLine>, String> {
    let all = lines::read(file)?.into_iter().map(|line| ShownLine {
        number: line.number,
        cells: (line.fields.and_then(|fields| cells(&fields)))
            .unwrap_or_else(|error| vec![("error", Cell::Text(error))]),
    });
    Ok(all.collect())
}
