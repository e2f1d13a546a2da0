//! Which options there are, where each may stand, and what its value may be (PostgreSQL's manual, "postgres_fdw").

use crate::access::denied;
use crate::catalog::foreign::Options;
use syntax::foreign_data::OptionChange;
use types::{Error, Result, SqlState};

/// What a list of options belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Server,
    UserMapping,
    Table,
    Column,
    Import,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Of libpq. The client refuses those that it cannot follow.
    Connection,
    /// The same, and it names a file of the node.
    File,
    /// Of libpq, and harmless to leave out.
    Tuning,
    Text,
    Flag,
    Count,
    Cost,
}

const KNOWN: &[(&[Place], Kind, &str)] = &[
    (
        &[Place::Server],
        Kind::Connection,
        "host hostaddr port dbname connect_timeout application_name options channel_binding sslmode sslnegotiation \
        service sslcertmode sslcrl sslcrldir requirepeer require_auth ssl_min_protocol_version ssl_max_protocol_version \
        min_protocol_version gssencmode target_session_attrs",
    ),
    (&[Place::Server], Kind::File, "passfile sslrootcert"),
    (
        &[Place::Server],
        Kind::Tuning,
        "keepalives keepalives_idle keepalives_interval keepalives_count tcp_user_timeout sslcompression sslsni \
        max_protocol_version krbsrvname gsslib gssdelegation load_balance_hosts",
    ),
    (
        &[Place::Server, Place::UserMapping],
        Kind::File,
        "sslcert sslkey",
    ),
    (
        &[Place::UserMapping],
        Kind::Connection,
        "user password sslpassword",
    ),
    (&[Place::UserMapping], Kind::Flag, "password_required"),
    (
        &[Place::Server, Place::UserMapping],
        Kind::Flag,
        "use_scram_passthrough",
    ),
    (
        &[Place::Server],
        Kind::Flag,
        "keep_connections parallel_commit parallel_abort",
    ),
    (
        &[Place::Server],
        Kind::Cost,
        "fdw_startup_cost fdw_tuple_cost",
    ),
    (&[Place::Server], Kind::Text, "extensions"),
    (
        &[Place::Server, Place::Table],
        Kind::Flag,
        "updatable truncatable use_remote_estimate async_capable",
    ),
    (
        &[Place::Server, Place::Table],
        Kind::Count,
        "fetch_size batch_size",
    ),
    (
        &[Place::Server, Place::Table],
        Kind::Text,
        "analyze_sampling",
    ),
    (&[Place::Table], Kind::Text, "schema_name table_name"),
    (&[Place::Column], Kind::Text, "column_name"),
    (
        &[Place::Import],
        Kind::Flag,
        "import_collate import_default import_generated import_not_null",
    ),
];

const SAMPLING_METHODS: [&str; 5] = ["off", "auto", "random", "system", "bernoulli"];

/// Makes changes, and checks all options afterwards: a role must not direct what a superuser has allowed to another host or user.
pub(crate) fn change(
    options: &mut Options,
    changes: &[OptionChange],
    place: Place,
    is_superuser: bool,
) -> Result<()> {
    for change in changes {
        let (OptionChange::Add(name, _) | OptionChange::Set(name, _) | OptionChange::Drop(name)) =
            change;
        match (change, options.0.iter().position(|(own, _)| own == name)) {
            (OptionChange::Add(_, value), None) => options.0.push((name.clone(), value.clone())),
            (OptionChange::Set(_, value), Some(at)) => options.0[at].1.clone_from(value),
            (OptionChange::Drop(_), Some(at)) => _ = options.0.remove(at),
            (OptionChange::Add(..), Some(_)) => {
                let message = format!("option \"{name}\" provided more than once");
                return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
            }
            (_, None) => {
                let message = format!("option \"{name}\" not found");
                return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
            }
        }
    }
    for (name, value) in &options.0 {
        let invalid = || Error::new(SqlState(*b"HV00D"), format!("invalid option \"{name}\""));
        let kind = kind_of(name, place).ok_or_else(invalid)?;
        check_value(options, name, value, kind)?;
        if kind == Kind::File && !is_superuser && (name != "sslrootcert" || value != "system") {
            return Err(denied(format!("{name} is superuser-only")));
        }
    }
    match options.flag("password_required") {
        Some(false) if !is_superuser => Err(denied("password_required=false is superuser-only")),
        _ => Ok(()),
    }
}

/// The options of a new object.
pub(crate) fn new(changes: &[OptionChange], place: Place, is_superuser: bool) -> Result<Options> {
    let mut options = Options::default();
    change(&mut options, changes, place, is_superuser)?;
    Ok(options)
}

/// Those that go into a connection string.
pub(super) fn of_connection(
    options: &Options,
    place: Place,
) -> impl Iterator<Item = &(String, String)> {
    options
        .0
        .iter()
        .filter(move |(name, value)| match (name.as_str(), value.as_str()) {
            // They demand nothing.
            ("gssencmode", "disable" | "prefer") | ("target_session_attrs", "any") => false,
            _ => matches!(kind_of(name, place), Some(Kind::Connection | Kind::File)),
        })
}

fn kind_of(name: &str, place: Place) -> Option<Kind> {
    let mut here = KNOWN.iter().filter(|(places, ..)| places.contains(&place));
    let found = here.find(|(.., names)| names.split(' ').any(|it| it == name));
    found.map(|(_, kind, _)| *kind)
}

fn check_value(options: &Options, name: &str, value: &str, kind: Kind) -> Result<()> {
    let malformed = |what: &str| format!("invalid value for {what} option \"{name}\": {value}");
    let message = match kind {
        Kind::Flag if options.flag(name).is_none() => {
            return Err(Error::syntax(format!("{name} requires a Boolean value")));
        }
        Kind::Count => match options.integer(name) {
            None => malformed("integer"),
            Some(..=0) => format!("\"{name}\" must be an integer value greater than zero"),
            Some(_) => return Ok(()),
        },
        Kind::Cost => match value.trim().parse::<f64>() {
            Ok(cost) if cost >= 0.0 => return Ok(()),
            Ok(_) => {
                format!("\"{name}\" must be a floating point value greater than or equal to zero")
            }
            Err(_) => malformed("floating point"),
        },
        _ if name == "analyze_sampling" && !SAMPLING_METHODS.contains(&value) => {
            malformed("string")
        }
        _ => return Ok(()),
    };
    Err(Error::new(SqlState::INVALID_PARAMETER_VALUE, message))
}
