//! Where to connect and as whom: a URL or `keyword=value` pairs, then the `PG*` variables, then the defaults of a fresh node.
//!
//! No error repeats a value that could be a password.

use crate::listener::socket_path;
use percent_encoding::percent_decode_str;
use sql::dblink::Destination;
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

const DEFAULT_HOST: &str = "127.0.0.1";
const DEFAULT_PORT: u16 = 5450;
/// The role and the database that a fresh node has.
const DEFAULT_NAME: &str = "phantom";
const POSTGRES_PORT: u16 = 5432;
/// Of one message from a server that any role may have chosen. It is read before it can count as memory of a query.
const MAX_LINK_MESSAGE_BYTES: usize = 64 << 20;

/// libpq's keywords that are followed, each with its variable.
const KEYWORDS: [(&str, &str); 16] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("user", "PGUSER"),
    ("dbname", "PGDATABASE"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("application_name", "PGAPPNAME"),
    ("options", "PGOPTIONS"),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("channel_binding", "PGCHANNELBINDING"),
];

/// Variables that would send the client elsewhere or have it check more. To overlook one would be unsafe.
const REFUSED_VARIABLES: [&str; 5] = [
    "PGSERVICE",
    "PGSSLCRL",
    "PGSSLCRLDIR",
    "PGREQUIREAUTH",
    "PGREQUIREPEER",
];

/// See the module.
#[derive(Clone)]
pub struct Settings {
    /// Tried in this order.
    pub hosts: Vec<Host>,
    pub user: String,
    pub database: String,
    pub password: Option<String>,
    pub application_name: Option<String>,
    /// For one host, until the session is ready.
    pub connect_timeout: Option<Duration>,
    pub(super) passfile: Option<PathBuf>,
    pub(super) options: Option<String>,
    pub(super) ssl_mode: SslMode,
    /// TLS begins without a request.
    pub(super) is_direct: bool,
    pub(super) roots: Roots,
    /// A certificate and its key.
    pub(super) identity: Option<(PathBuf, PathBuf)>,
    pub(super) channel_binding: Binding,
    /// The connection is for logical replication.
    pub(super) replicates: bool,
    pub(super) max_message_bytes: usize,
    /// The notices of a login go to the standard error. That of a node is its log.
    pub(super) prints_notices: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// What its certificate and the password file must say. With a slash in front: the folder of a Unix socket.
    pub name: String,
    /// What is dialled instead of the name.
    pub address: Option<String>,
    pub port: u16,
}

/// From the least to the most that is demanded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd)]
pub(super) enum SslMode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// Who must have signed the server's certificate.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Roots {
    Anybody,
    File(PathBuf),
    System,
}

/// Whether the proof of a password is tied to the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binding {
    Disable,
    Prefer,
    Require,
}

type Pairs = BTreeMap<String, String>;

impl Settings {
    /// Of a URL, of `keyword=value` pairs or of a database's name, and of this process's environment.
    pub fn parse(text: &str) -> Result<Settings, String> {
        Settings::within(text, &|name| std::env::var(name).ok())
    }

    /// The same without a look at the environment.
    pub fn parse_alone(text: &str) -> Result<Settings, String> {
        Settings::within(text, &|_| None)
    }

    /// For logical replication, and with PostgreSQL's port as the default.
    pub fn of_subscription(text: &str) -> Result<Settings, String> {
        Ok(Settings {
            replicates: true,
            ..Settings::within(text, &|name| {
                (name == "PGPORT").then(|| POSTGRES_PORT.to_string())
            })?
        })
    }

    /// For dblink. Without a port, this machine stands for the node at `own`, and any other one for a PostgreSQL.
    pub fn of_link(to: &Destination<'_>, own: SocketAddr) -> Result<Settings, String> {
        let text = to.connection.trim();
        if !(text.is_empty() || text.contains('=') || text.contains("://")) {
            return Err(
                "neither the name of an open connection or a server nor a connection string".into(),
            );
        }
        let mut settings = Settings::within(text, &|name| match name {
            "PGUSER" => Some(to.user.into()),
            "PGDATABASE" => Some(to.database.into()),
            "PGPORT" => Some("0".into()),
            _ => None,
        })?;
        for host in &mut settings.hosts {
            let is_loopback = [DEFAULT_HOST, "localhost", "::1"]
                .contains(&host.address.as_deref().unwrap_or(&host.name));
            if host.port == 0 {
                host.port = if is_loopback || host.socket().is_some() {
                    own.port()
                } else {
                    POSTGRES_PORT
                };
            }
            if is_loopback && host.port == own.port() && !own.ip().is_unspecified() {
                host.address = Some(own.ip().to_string());
            }
        }
        settings.max_message_bytes = MAX_LINK_MESSAGE_BYTES;
        settings.prints_notices = false;
        Ok(settings)
    }

    /// Whether a login would read a password file, a certificate or a key.
    pub fn names_files(&self) -> bool {
        self.passfile.is_some() || self.identity.is_some() || matches!(self.roots, Roots::File(_))
    }

    /// For another database or role at the same hosts, by `keyword=value` pairs. The password stays with its role.
    pub fn change(&mut self, text: &str) -> Result<(), String> {
        for (keyword, value) in pairs(text)? {
            match keyword.as_str() {
                "dbname" => self.database = value,
                "user" => self.change_user(value),
                _ => {
                    return Err(format!(
                        "to change only \"{keyword}\" of a connection is not supported"
                    ));
                }
            }
        }
        Ok(())
    }

    pub fn change_user(&mut self, user: String) {
        if user != self.user {
            (self.user, self.password) = (user, None);
        }
    }

    fn within(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Settings, String> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let mut given = match text.split_once("://") {
            Some(("postgres" | "postgresql", rest)) => url(rest)?,
            _ if text.contains('=') => pairs(text)?,
            Some(_) => return Err("a URL must begin with postgres://".to_owned()),
            None => Pairs::from([("dbname".to_owned(), text.to_owned())]),
        };
        let is_known = |keyword: &str| KEYWORDS.iter().any(|known| known.0 == keyword);
        if let Some(keyword) = given.keys().find(|keyword| !is_known(keyword)) {
            return Err(format!("connection option \"{keyword}\" is not supported"));
        }
        if let Some(name) = REFUSED_VARIABLES.iter().find(|it| variable(it).is_some()) {
            return Err(format!("the variable {name} is not supported"));
        }
        given.retain(|_, value| !value.is_empty());
        for (keyword, name) in KEYWORDS {
            if let Some(value) = variable(name) {
                given.entry(keyword.to_owned()).or_insert(value);
            }
        }
        Settings::of(given, variable("HOME").map(PathBuf::from))
    }

    fn of(mut given: Pairs, home: Option<PathBuf>) -> Result<Settings, String> {
        let mut take = |keyword: &str| given.remove(keyword);
        let at_home = |name: &str| Some(home.as_ref()?.join(name)).filter(|file| file.exists());
        let root = take("sslrootcert");
        let trusts_system = root.as_deref() == Some("system");
        let ssl_mode = match take("sslmode").as_deref() {
            None if trusts_system => SslMode::VerifyFull,
            Some("disable") => SslMode::Disable,
            None | Some("allow" | "prefer") => SslMode::Prefer,
            Some("require") => SslMode::Require,
            Some("verify-ca") => SslMode::VerifyCa,
            Some("verify-full") => SslMode::VerifyFull,
            Some(other) => return Err(format!("invalid sslmode value: \"{other}\"")),
        };
        let is_direct = match take("sslnegotiation").as_deref() {
            None | Some("postgres") => false,
            Some("direct") if ssl_mode >= SslMode::Require => true,
            Some("direct") => {
                return Err("sslnegotiation=direct needs sslmode=require or more".to_owned());
            }
            Some(other) => return Err(format!("invalid sslnegotiation value: \"{other}\"")),
        };
        let usual_root = at_home(".postgresql/root.crt").filter(|_| ssl_mode >= SslMode::Require);
        let roots = match root.map(PathBuf::from).or(usual_root) {
            // Anybody can have a public authority sign some name.
            _ if trusts_system && ssl_mode != SslMode::VerifyFull => {
                return Err("sslrootcert=system needs sslmode=verify-full".to_owned());
            }
            _ if trusts_system => Roots::System,
            Some(file) => Roots::File(file),
            None if ssl_mode >= SslMode::VerifyCa => {
                return Err(
                    "to verify the server, give its ca.crt as sslrootcert, or sslrootcert=system"
                        .to_owned(),
                );
            }
            None => Roots::Anybody,
        };
        let mut file = |keyword, usual| take(keyword).map(PathBuf::from).or_else(|| at_home(usual));
        let passfile = file("passfile", ".pgpass");
        let certificate = file("sslcert", ".postgresql/postgresql.crt");
        let identity = match (certificate, file("sslkey", ".postgresql/postgresql.key")) {
            (Some(_), None) => return Err("sslcert needs sslkey".to_owned()),
            (certificate, key) => certificate.zip(key),
        };
        let connect_timeout = match take("connect_timeout").map(|it| it.parse::<u32>()) {
            None => None,
            Some(Ok(0)) => Some(Duration::MAX),
            Some(Ok(seconds)) => Some(Duration::from_secs(seconds.into())),
            Some(Err(_)) => return Err("connect_timeout must be a number of seconds".to_owned()),
        };
        Ok(Settings {
            hosts: hosts(take("host"), take("hostaddr"), take("port"))?,
            user: take("user").unwrap_or_else(|| DEFAULT_NAME.to_owned()),
            database: take("dbname").unwrap_or_else(|| DEFAULT_NAME.to_owned()),
            password: take("password"),
            application_name: take("application_name"),
            connect_timeout,
            passfile,
            options: take("options"),
            ssl_mode,
            is_direct,
            roots,
            identity,
            replicates: false,
            max_message_bytes: usize::MAX,
            prints_notices: true,
            channel_binding: match take("channel_binding").as_deref() {
                Some("disable") => Binding::Disable,
                None | Some("prefer") => Binding::Prefer,
                Some("require") => Binding::Require,
                Some(other) => return Err(format!("invalid channel_binding value: \"{other}\"")),
            },
        })
    }
}

impl Host {
    /// Of `host:port`, as nodes tell it of each other.
    pub fn parse(text: &str) -> Option<Host> {
        let (name, port) = host_and_port(text);
        Some(Host {
            name: name.to_owned(),
            address: None,
            port: port.parse().ok()?,
        })
    }

    pub(super) fn socket(&self) -> Option<PathBuf> {
        let is_folder = self.address.is_none() && self.name.starts_with('/');
        is_folder.then(|| socket_path(self.name.as_ref(), self.port))
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.socket() {
            Some(path) => write!(f, "socket {}", path.display()),
            None => write!(f, "{}, port {}", self.name, self.port),
        }
    }
}

/// Of three lists with commas. One port is for all.
fn hosts(
    names: Option<String>,
    addresses: Option<String>,
    ports: Option<String>,
) -> Result<Vec<Host>, String> {
    let [names, addresses, ports] = [&names, &addresses, &ports]
        .map(|list| Vec::from_iter(list.iter().flat_map(|it| it.split(',')).map(str::trim)));
    let count = names.len().max(addresses.len()).max(1);
    if ![0, count].contains(&names.len())
        || ![0, count].contains(&addresses.len())
        || ![0, 1, count].contains(&ports.len())
    {
        return Err("host, hostaddr and port must be lists of one length".to_owned());
    }
    let host = |at: usize| {
        let [name, address] =
            [&names, &addresses].map(|list| list.get(at).copied().filter(|it| !it.is_empty()));
        let name = name.or(address).unwrap_or(DEFAULT_HOST);
        if name.starts_with('@') {
            return Err(format!(
                "the host is {name}, and nodes have no abstract sockets: give a folder, a name or an address"
            ));
        }
        let port = match ports.get(at).or(ports.first()).copied() {
            None | Some("") => DEFAULT_PORT,
            Some(port) => port.parse().map_err(|_| "invalid port number")?,
        };
        Ok(Host {
            name: name.to_owned(),
            address: address.map(str::to_owned),
            port,
        })
    };
    (0..count).map(host).collect()
}

/// `[user[:password]@][host[:port][,…]][/database][?keyword=value[&…]]`
fn url(text: &str) -> Result<Pairs, String> {
    let authority_end = text.find('/').unwrap_or(text.len());
    let (login, rest) = match text[..authority_end].rfind('@') {
        // Else it is in a parameter's value.
        Some(at) if !text[..at].contains('?') => (&text[..at], &text[at + 1..]),
        _ => ("", text),
    };
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (places, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (names, ports): (Vec<_>, Vec<_>) = places.split(',').map(host_and_port).unzip();
    let (names, ports) = (names.join(","), ports.join(","));
    let mut found = vec![
        ("user", user),
        ("password", password),
        ("host", names.as_str()),
        ("port", ports.as_str()),
        ("dbname", database),
    ];
    for parameter in query.split('&').filter(|it| !it.is_empty()) {
        let pair = parameter.split_once('=');
        found.push(pair.ok_or("a parameter of the URL lacks its \"=\"")?);
    }
    let decoded = |text: &str| match percent_decode_str(text).decode_utf8() {
        Ok(text) => Ok(text.into_owned()),
        Err(_) => Err("the URL has percent-encoded bytes that are not UTF-8".to_owned()),
    };
    let found = found.into_iter();
    found
        .map(|(keyword, value)| Ok((decoded(keyword)?, decoded(value)?)))
        .collect()
}

/// An IPv6 address stands in brackets.
fn host_and_port(text: &str) -> (&str, &str) {
    match text.strip_prefix('[').and_then(|it| it.split_once(']')) {
        Some((address, port)) => (address, port.strip_prefix(':').unwrap_or(port)),
        None => text.split_once(':').unwrap_or((text, "")),
    }
}

/// `keyword = value`, the value in single quotes if it has blanks. A backslash takes the meaning from what follows.
fn pairs(text: &str) -> Result<Pairs, String> {
    let mut found = Pairs::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let pair = rest.split_once('=');
        let pair = pair.filter(|(keyword, _)| !keyword.trim().contains([' ', ':']));
        let (keyword, after) = pair.ok_or("a connection option lacks its \"=\"")?;
        let after = after.trim_start();
        let is_quoted = after.starts_with('\'');
        let mut chars = after[usize::from(is_quoted)..].chars();
        let mut value = String::new();
        loop {
            match chars.next() {
                None if is_quoted => return Err("unterminated quoted string".to_owned()),
                None => break,
                Some('\'') if is_quoted => break,
                Some(c) if c.is_whitespace() && !is_quoted => break,
                Some('\\') => value.extend(chars.next()),
                Some(c) => value.push(c),
            }
        }
        found.insert(keyword.trim().to_owned(), value);
        rest = chars.as_str().trim_start();
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn read(text: &str, variables: &[(&str, &str)]) -> Result<Settings, String> {
        Settings::within(text, &|name| {
            let found = variables.iter().find(|it| it.0 == name);
            found.map(|it| it.1.to_owned())
        })
    }

    fn told(text: &str, variables: &[(&str, &str)]) -> String {
        let it = read(text, variables).unwrap_or_else(|error| panic!("{text}: {error}"));
        let hosts = Vec::from_iter(it.hosts.iter().map(|it| format!("{} {}", it.name, it.port)));
        let password = it.password.unwrap_or_default();
        format!("{}:{password}@{}/{}", it.user, hosts.join(","), it.database)
    }

    #[test]
    fn a_url_wins_over_variables_and_those_over_defaults() {
        assert_eq!(told("", &[]), "phantom:@127.0.0.1 5450/phantom");
        let variables = [("PGHOST", "h"), ("PGPORT", "7"), ("PGPASSWORD", "p")];
        for (text, expected) in [
            ("postgres://", "phantom:p@h 7/phantom"),
            ("shop", "phantom:p@h 7/shop"),
            ("postgres://%2Frun:9/x", "phantom:p@/run 9/x"),
            ("postgresql://a:b%40%2F@db/x", "a:b@/@db 7/x"),
            ("postgres://a@[::1]:1,db/x", "a:p@::1 1,db 5450/x"),
            ("postgres://db?user=a@b&port=9", "a@b:p@db 9/phantom"),
            (
                r"host = a,b password='x \' y'",
                "phantom:x ' y@a 7,b 7/phantom",
            ),
        ] {
            assert_eq!(told(text, &variables), expected);
        }
    }

    #[test]
    fn what_cannot_be_followed_is_refused_without_telling_secrets() {
        for (text, expected) in [
            ("sslmode=verify-full", "sslrootcert"),
            ("sslmode=require sslrootcert=system", "verify-full"),
            ("sslmode=yes", "invalid sslmode"),
            ("sslcrl=a", "\"sslcrl\" is not supported"),
            ("host=@db", "abstract sockets"),
            ("sslnegotiation=direct", "sslmode=require"),
            ("host=a,b port=1,2,3", "one length"),
            ("password='secret", "unterminated"),
            ("postgres://ann:secret/x@db", "invalid port"),
            ("mysql://ann:secret@db?a=b", "lacks"),
        ] {
            let error = read(text, &[]).err().expect(text);
            assert!(error.contains(expected), "{text}: {error}");
            assert!(!error.contains("secret"), "{error}");
        }
        assert!(read("", &[("PGSERVICE", "a")]).is_err());
    }

    proptest! {
        #[test]
        fn no_text_is_a_panic(text in "(postgres://)?[a=é'\\\\ :@/?&%,1\\[\\]]{0,20}") {
            let _ = read(&text, &[]);
        }
    }
}
