//! Passwords as PostgreSQL stored them before version 14, and as the dumps of upgraded servers still have them: `md5`, then the hash of
//! the password and the role's name (PostgreSQL manual, "pg_authid"). They are taken as they come; none is made for a new password.

use md5::{Digest, Md5};

const PREFIX: &str = "md5";
const DIGITS: usize = 32;

pub fn is_one(text: &str) -> bool {
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    (text.strip_prefix(PREFIX)).is_some_and(|it| it.len() == DIGITS && it.bytes().all(is_digit))
}

pub fn of(password: &str, role: &str) -> String {
    salted(password, role.as_bytes())
}

/// What a client that knows the password answers to AuthenticationMD5Password.
pub fn answer(stored: &str, salt: [u8; 4]) -> String {
    salted(stored.strip_prefix(PREFIX).unwrap_or(stored), &salt)
}

fn salted(text: &str, salt: &[u8]) -> String {
    let hash = Md5::new().chain_update(text).chain_update(salt).finalize();
    format!("{PREFIX}{:0DIGITS$x}", u128::from_be_bytes(hash.into()))
}
