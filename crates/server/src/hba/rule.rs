//! A line of `pg_hba.conf`.

use super::Attempt;
use super::hosts::Hosts;
use super::lines::{Field, list, single};
use super::name::Name;
use sql::access::logins::Cell;

/// What a client has to prove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Trust,
    Reject,
    Scram,
    /// SCRAM too, unless the role's password is stored as MD5.
    Md5,
    /// Its user of the operating system.
    Peer,
    Cert,
}

/// The first name of a method is the one that is shown. No password is asked for in the clear.
const METHODS: [(&str, Method); 7] = [
    ("trust", Method::Trust),
    ("reject", Method::Reject),
    ("scram-sha-256", Method::Scram),
    ("md5", Method::Md5),
    ("password", Method::Md5),
    ("peer", Method::Peer),
    ("cert", Method::Cert),
];

const UNSUPPORTED_METHODS: [&str; 8] = [
    "bsd", "gss", "ident", "ldap", "oauth", "pam", "radius", "sspi",
];

/// The certificate that a client has to show, beside what the method asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Certificate {
    None,
    Any,
    OfRole,
}

pub struct Rule {
    /// One of [`KINDS`].
    kind: &'static str,
    databases: Vec<Name>,
    roles: Vec<Name>,
    /// `None`: the Unix socket.
    hosts: Option<Hosts>,
    pub method: Method,
    pub certificate: Certificate,
    pub(super) map: Option<String>,
}

const KINDS: [&str; 6] = [
    "local",
    "host",
    "hostssl",
    "hostnossl",
    "hostgssenc",
    "hostnogssenc",
];

impl Rule {
    pub(super) fn parse(mut fields: &[Field]) -> Result<Rule, String> {
        let fields = &mut fields;
        let given = &single(fields, "connection type")?.text;
        let kind = KINDS.into_iter().find(|kind| kind == given);
        let kind = kind.ok_or_else(|| format!("invalid connection type \"{given}\""))?;
        let mut names = |what| -> Result<Vec<Name>, String> {
            list(fields, what)?.iter().map(Name::parse).collect()
        };
        let mut rule = Rule {
            kind,
            databases: names("database specification")?,
            roles: names("role specification")?,
            hosts: (kind != "local")
                .then(|| Hosts::parse(fields))
                .transpose()?,
            method: method(&single(fields, "authentication method")?.text, kind)?,
            certificate: Certificate::None,
            map: None,
        };
        if rule.method == Method::Cert {
            rule.certificate = Certificate::OfRole;
        }
        for option in fields.iter().flatten() {
            rule.set(&option.text)?;
        }
        if rule.certificate != Certificate::None && kind != "hostssl" {
            return Err("certificates can only be asked of hostssl connections".to_owned());
        }
        if rule.method == Method::Peer && kind != "local" {
            return Err("peer authentication is only supported on local sockets".to_owned());
        }
        Ok(rule)
    }

    fn set(&mut self, option: &str) -> Result<(), String> {
        match option.split_once('=') {
            Some(("map", map)) if matches!(self.method, Method::Peer | Method::Cert) => {
                self.map = Some(map.to_owned());
            }
            Some(("clientcert", "verify-full")) => self.certificate = Certificate::OfRole,
            Some(("clientcert", "verify-ca")) if self.method != Method::Cert => {
                self.certificate = Certificate::Any;
            }
            Some(("clientname", "CN")) => {}
            Some(("map" | "clientcert" | "clientname", _)) => {
                return Err(format!("\"{option}\" is not supported with this method"));
            }
            // Its value may be a secret.
            Some((name, _)) => {
                return Err(format!(
                    "unrecognized authentication option name: \"{name}\""
                ));
            }
            None => return Err("authentication option not in name=value format".to_owned()),
        }
        Ok(())
    }

    pub(super) async fn is_for(&self, attempt: &Attempt<'_>) -> bool {
        let is_its_kind = match self.kind {
            "hostssl" => attempt.is_encrypted,
            "hostnossl" => !attempt.is_encrypted,
            "hostgssenc" => false,
            _ => true,
        };
        is_its_kind
            && self.databases.iter().any(|it| it.is_database_of(attempt))
            && self.roles.iter().any(|it| it.is_role_of(attempt))
            && match (&self.hosts, attempt.address) {
                (None, None) => true,
                (Some(hosts), Some(ip)) => hosts.contains(ip).await.unwrap_or_else(|error| {
                    tracing::info!(%error, hosts = hosts.texts().0, "a rule's addresses are not known");
                    // A failure of DNS must not let in a client that is to be kept out.
                    self.method == Method::Reject
                }),
                _ => false,
            }
    }

    /// For `pg_hba_file_rules`.
    pub(super) fn cells(&self) -> Vec<(&'static str, Cell)> {
        let names = |all: &[Name]| Cell::List(all.iter().map(|it| it.word.text.clone()).collect());
        let mut cells = vec![
            ("type", Cell::Text(self.kind.to_owned())),
            ("database", names(&self.databases)),
            ("user_name", names(&self.roles)),
        ];
        if let Some((address, mask)) = self.hosts.as_ref().map(Hosts::texts) {
            cells.push(("address", Cell::Text(address)));
            cells.extend(mask.map(|mask| ("netmask", Cell::Text(mask))));
        }
        let method = METHODS.iter().find(|(_, method)| *method == self.method);
        cells.extend(method.map(|(name, _)| ("auth_method", Cell::Text(name.to_string()))));
        let mut options = Vec::from_iter(self.map.as_ref().map(|map| format!("map={map}")));
        match self.certificate {
            Certificate::None => {}
            Certificate::Any => options.push("clientcert=verify-ca".to_owned()),
            Certificate::OfRole => options.push("clientcert=verify-full".to_owned()),
        }
        if !options.is_empty() {
            cells.push(("options", Cell::List(options)));
        }
        cells
    }
}

fn method(name: &str, kind: &str) -> Result<Method, String> {
    match METHODS.iter().find(|(known, _)| *known == name) {
        Some((_, method)) => Ok(*method),
        None if name == "ident" && kind == "local" => Ok(Method::Peer),
        None if UNSUPPORTED_METHODS.contains(&name) => {
            Err(format!("authentication method \"{name}\" is not supported"))
        }
        None => Err(format!("invalid authentication method \"{name}\"")),
    }
}
