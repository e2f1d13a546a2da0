//! What a client has to prove: by the node's rules ([`crate::hba`]), or else by where it comes from.

use crate::hba::{Attempt, Certificate, Method, Rules};
use crate::tls::Tls;
use crate::wire::frontend::Reader;
use crate::wire::io::Io;
use crate::wire::stream::Transport;
use crate::wire::{WireServer, is_loopback, scram};
use nix::unistd::User;
use sql::access::md5_password;
use sql::instance::StartupParams;
use types::{Error, Result, SqlState};

/// Sets the client's `system_user`. `Ok(false)`: the client has left instead.
pub async fn authenticate<S: Transport>(
    io: &mut Io<S>,
    server: &WireServer,
    tls: Option<&Tls>,
    client: &mut StartupParams,
) -> Result<bool> {
    let (user, peer) = (client.user.as_str(), client.client_addr);
    if server.trusts(peer) {
        return Ok(true);
    }
    let is_safe = io.stream.is_encrypted() || peer.is_none_or(|peer| is_loopback(peer.ip()));
    if server.rules.is_none() && tls.is_some() && !is_safe {
        return Err(refusal("connections from other machines must be encrypted")
            .hint("Connect with sslmode=require."));
    }
    let role = server.instance.role_password(user).await?;
    let role = role.filter(|role| role.can_login);
    let is_certified = role.is_some() && io.stream.certified_role().as_deref() == Some(user);
    let stored = role.and_then(|role| role.verifier);
    let (method, account) = match &server.rules {
        Some(files) => by_rules(io, server, &files.current(), client).await?,
        None if is_certified => (Method::Cert, None),
        None if stored.as_deref().is_some_and(md5_password::is_one) => (Method::Md5, None),
        None => (Method::Scram, None),
    };
    client.system_user = match method {
        Method::Trust | Method::Reject => None,
        Method::Peer => account.map(|name| format!("peer:{name}")),
        Method::Cert => io
            .stream
            .certified_role()
            .map(|name| format!("cert:CN={name}")),
        Method::Md5 => Some(format!("md5:{user}")),
        Method::Scram => Some(format!("scram-sha-256:{user}")),
    };
    match (method, stored.as_deref()) {
        (Method::Trust | Method::Peer | Method::Cert, _) => Ok(true),
        (Method::Md5, Some(stored)) if md5_password::is_one(stored) => {
            by_md5(io, user, stored).await
        }
        (Method::Md5 | Method::Scram, stored) => {
            let certificate = tls.map(|tls| tls.certificate_pem.as_slice());
            scram::authenticate(io, user, stored, certificate).await
        }
        (Method::Reject, _) => unreachable!("a rule that rejects is an error"),
    }
}

/// Checks all that the client's rule asks for but a password. Returns its method, and for `peer` the system's name of the client.
async fn by_rules<S: Transport>(
    io: &mut Io<S>,
    server: &WireServer,
    rules: &Rules,
    client: &StartupParams,
) -> Result<(Method, Option<String>)> {
    let user = &client.user;
    let attempt = Attempt {
        address: client.client_addr.map(|peer| peer.ip()),
        is_encrypted: io.stream.is_encrypted(),
        user,
        database: &client.database,
        is_member_of: &|role| server.instance.is_member(user, role),
    };
    let rule = rules.rule_for(&attempt).await?;
    let failed = |by: &str| refusal(format!("{by} authentication failed for user \"{user}\""));
    if rule.certificate != Certificate::None {
        let name = io.stream.certified_role();
        let name = name.ok_or_else(|| refusal("connection requires a valid client certificate"))?;
        if rule.certificate == Certificate::OfRole && !rules.allows(rule, &name, &attempt) {
            return Err(failed("certificate"));
        }
    }
    if rule.method == Method::Peer {
        let id = io.stream.peer_user_id();
        // The system may ask a directory server.
        let found = tokio::task::spawn_blocking(move || User::from_uid(id?.into()).ok()?).await;
        return match found {
            Ok(Some(peer)) if rules.allows(rule, &peer.name, &attempt) => {
                Ok((rule.method, Some(peer.name)))
            }
            _ => Err(failed("Peer")),
        };
    }
    Ok((rule.method, None))
}

async fn by_md5<S: Transport>(io: &mut Io<S>, user: &str, stored: &str) -> Result<bool> {
    let salt = rand::random();
    io.output.authentication_md5(salt);
    let Some(answer) = scram::exchange(io).await? else {
        return Ok(false);
    };
    // How long the comparison takes is of no use under the next salt.
    match Reader::new(&answer).text()? == md5_password::answer(stored, salt) {
        true => Ok(true),
        false => Err(scram::wrong_password(user)),
    }
}

fn refusal(message: impl Into<String>) -> Error {
    Error::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)
}
