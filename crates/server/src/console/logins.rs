//! Passwords that are checked once, and the tokens that stand for them afterwards.
//!
//! Tokens live in the memory of the node that gave them, which keeps only their hashes.

use crate::wire::scram::wrong_password;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use sql::access::md5_password;
use sql::ddl::scram::{self, Verifier};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use types::Result;

/// How long a token is good: a working day.
const LIFETIME: Duration = Duration::from_secs(8 * 3600);
/// Most tokens of a node. One more ends the oldest one of the same role, or of all if it has none.
const MAX_LOGINS: usize = 1024;
const TOKEN_BYTES: usize = 32;

/// Passwords that are hashed at a time: strangers get no more of the processor.
const CHECKS_AT_ONCE: usize = 1;
/// At the SQL port the client does the rounds of a verifier, here the node; and a role may choose its own. About a second.
const MAX_ITERATIONS: u32 = 1_000_000;

#[derive(Clone)]
pub struct Login {
    pub user: String,
    /// What the password has fitted. `None`: the client was trusted.
    pub verifier: Option<String>,
    ends: Instant,
}

pub struct Logins {
    by_hash: Mutex<BTreeMap<Vec<u8>, Login>>,
    checks: Arc<Semaphore>,
}

impl Default for Logins {
    fn default() -> Self {
        Logins {
            by_hash: Mutex::default(),
            checks: Arc::new(Semaphore::new(CHECKS_AT_ONCE)),
        }
    }
}

impl Logins {
    /// The role's verifier, if the password fits it. A role that does not exist takes as long, and gets the same error.
    pub async fn prove(
        &self,
        user: &str,
        stored: Option<String>,
        password: String,
    ) -> Result<String> {
        let turn = Arc::clone(&self.checks).acquire_owned().await;
        let as_md5 = hash(md5_password::of(&password, user).as_bytes());
        let checking = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            if stored
                .as_ref()
                .is_some_and(|it| hash(it.as_bytes()) == as_md5)
            {
                return stored;
            }
            let known = stored.as_deref().and_then(Verifier::parse);
            let known = known.filter(|known| known.iterations <= MAX_ITERATIONS);
            let made = match &known {
                Some(known) => scram::verifier(&password, &known.salt, known.iterations),
                None => scram::verifier(&password, &[0; scram::SALT_BYTES], scram::ITERATIONS),
            };
            let (made, known) = (Verifier::parse(&made.ok()?)?, known?);
            // How long a comparison of hashes takes says nothing of the keys.
            stored.filter(|_| hash(&made.stored_key) == hash(&known.stored_key))
        });
        checking
            .await
            .ok()
            .flatten()
            .ok_or_else(|| wrong_password(user))
    }

    /// A new token.
    pub fn add(&self, user: String, verifier: Option<String>, now: Instant) -> String {
        let token = URL_SAFE_NO_PAD.encode(rand::random::<[u8; TOKEN_BYTES]>());
        let mut logins = self.by_hash.lock();
        logins.retain(|_, login| login.ends > now);
        if logins.len() >= MAX_LOGINS {
            let all = logins.iter();
            let first = all.min_by_key(|(_, login)| (login.user != user, login.ends));
            if let Some(first) = first.map(|(hash, _)| hash.clone()) {
                logins.remove(&first);
            }
        }
        let login = Login {
            user,
            verifier,
            ends: now + LIFETIME,
        };
        logins.insert(hash(token.as_bytes()), login);
        token
    }

    pub fn get(&self, token: &str, now: Instant) -> Option<Login> {
        let login = self.by_hash.lock().get(&hash(token.as_bytes())).cloned();
        login.filter(|login| login.ends > now)
    }

    pub fn remove(&self, token: &str) {
        self.by_hash.lock().remove(&hash(token.as_bytes()));
    }
}

fn hash(bytes: &[u8]) -> Vec<u8> {
    digest(&SHA256, bytes).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_end_and_a_role_that_logs_in_again_and_again_loses_only_its_own() {
        let (logins, start) = (Logins::default(), Instant::now());
        let at = |seconds: usize| start + Duration::from_secs(seconds as u64);
        let ann = logins.add("ann".to_owned(), None, start);
        let bob: Vec<String> = (1..=MAX_LOGINS)
            .map(|n| logins.add("bob".to_owned(), None, at(n)))
            .collect();
        let user = |token: &str, now| logins.get(token, now).map(|login| login.user);
        assert_eq!(logins.by_hash.lock().len(), MAX_LOGINS);
        assert_eq!(user(&bob[0], at(MAX_LOGINS)), None);
        assert_eq!(user(&ann, at(MAX_LOGINS)).as_deref(), Some("ann"));
        assert_eq!(user(&ann, start + LIFETIME), None);
        assert_eq!(user(&bob[1], start + LIFETIME).as_deref(), Some("bob"));
    }
}
