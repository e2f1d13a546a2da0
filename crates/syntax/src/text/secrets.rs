//! Statement text as it may be logged and shown to others: without passwords and credentials.
//!
//! Grammar cannot tell where a secret stands: the text may not parse, and a password may be an argument of a function, a value
//! of a row, or inside of a routine's body. So this errs on the safe side. A text that speaks of a secret anywhere loses all of its
//! strings and comments.

use super::constants::is_string;
use crate::backup::{BEGINNINGS, shown_location};
use crate::keywords::Keyword as K;
use crate::lexer::{Symbol, Token, TokenKind as T, tokens};
use std::borrow::Cow;

/// Parts of words that speak of secrets.
const SIGNS: [&str; 12] = [
    "passw",
    "passphrase",
    "secret",
    "crypt",
    "credential",
    "token",
    "authorization",
    "hmac",
    "api_key",
    "api-key",
    "access_key",
    // MySQL's and Oracle's way to give a password, which fails here and so is logged.
    "identified by",
];

const HIDDEN: &str = "'***'";

/// Whether it has one of some words, or a URL with a user or parameters.
pub fn may_hold_secret(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    SIGNS.iter().any(|sign| lower.contains(sign)) || url_with_secret(text).is_some()
}

/// The text itself, unless it [`may_hold_secret`] or has options of a backup. It may be cut off, or no SQL at all.
pub fn without_secrets(sql: &str) -> Cow<'_, str> {
    match without_backup_options(sql) {
        Cow::Borrowed(sql) => without_strings(sql),
        Cow::Owned(sql) => Cow::Owned(without_strings(&sql).into_owned()),
    }
}

/// The text of one or several statements without the credentials and options of backups. Their locations stay.
pub(super) fn without_backup_options(sql: &str) -> Cow<'_, str> {
    let has = |word: &str| {
        let mut parts = sql.as_bytes().windows(word.len());
        parts.any(|part| part.eq_ignore_ascii_case(word.as_bytes()))
    };
    // All other texts must cost next to nothing.
    if !(sql.contains(":/") || has("passphrase")) || !(has("backup") || has("restore")) {
        return Cow::Borrowed(sql);
    }
    let Ok((tokens, _)) = tokens(sql) else {
        return Cow::Borrowed("");
    };
    let (mut shown, mut copied) = (String::new(), 0);
    for statement in tokens.split(|token| token.kind == T::Symbol(Symbol::Semicolon)) {
        let is_word = |token: &Token, word: &str| token.text(sql).eq_ignore_ascii_case(word);
        let begins = |words: &&[&str]| {
            let mut pairs = statement.iter().zip(*words);
            statement.len() > words.len() && pairs.all(|(token, word)| is_word(token, word))
        };
        if !BEGINNINGS.iter().any(begins) {
            continue;
        }
        let mut has_options = false;
        for pair in statement.windows(2) {
            let (before, token) = (pair[0], pair[1]);
            has_options |= is_word(&before, "with");
            let is_value = has_options
                && (before.kind == T::Symbol(Symbol::Equal) || is_word(&before, "passphrase"));
            // A location without its quotes may be any number of tokens.
            if token.kind != T::String && token.text(sql).contains(':') {
                shown.push_str(&sql[copied..token.start()]);
                return Cow::Owned(shown + HIDDEN);
            }
            let hidden = match token.kind {
                T::String if !has_options => {
                    format!("'{}'", shown_location(token.text(sql).trim_matches('\'')))
                }
                T::End | T::Symbol(_) => continue,
                T::Keyword(_) | T::Name | T::QuotedName | T::Integer if !is_value => {
                    continue;
                }
                _ => HIDDEN.to_owned(),
            };
            // A broken token stands at the text's end, and is all that follows the one before it.
            let start = match token.kind {
                T::Broken => before.end(),
                _ => token.start(),
            };
            shown.push_str(&sql[copied..start]);
            shown.push_str(&hidden);
            copied = token.end();
        }
    }
    Cow::Owned(shown + &sql[copied..])
}

/// Whether ALTER of this can store a setting.
pub(super) fn has_settings(kind: T) -> bool {
    use K::{Database, Group, Role, System, User};
    matches!(kind, T::Keyword(Role | User | Group | Database | System))
}

fn without_strings(sql: &str) -> Cow<'_, str> {
    if !may_hold_secret(sql) {
        return Cow::Borrowed(sql);
    }
    let Ok((tokens, _)) = tokens(sql) else {
        return Cow::Borrowed(HIDDEN);
    };
    let (mut out, mut end) = (String::with_capacity(sql.len()), 0);
    // What the statement is, and where it begins.
    let (mut is_of_role, mut may_set, mut sets) = (false, false, false);
    let (mut first, mut before) = (0, T::End);
    for (at, token) in tokens.into_iter().enumerate() {
        if token.kind != T::End && token.start() > end && at > 0 {
            out.push(' ');
        }
        if before == T::Symbol(Symbol::Semicolon) {
            (is_of_role, may_set, sets, first) = (false, false, false, at);
        }
        is_of_role |=
            at == first + 1 && matches!(token.kind, T::Keyword(K::Role | K::User | K::Group));
        may_set |= at == first + 1 && before == T::Keyword(K::Alter) && has_settings(token.kind);
        sets |= token.kind == T::Keyword(K::Set) && (at == first || is_of_role || may_set);
        // Whoever has forgotten the quotes may have written any number of tokens.
        let is_value = matches!(before, T::Symbol(Symbol::Equal) | T::Keyword(K::To));
        let is_bare = (is_of_role && before == T::Keyword(K::Password) || sets && is_value)
            && !is_string(token.kind)
            && !matches!(token.kind, T::Keyword(K::Null) | T::End);
        if is_bare || token.kind == T::Broken {
            out.push_str(HIDDEN);
            break;
        }
        out.push_str(match is_string(token.kind) {
            true => HIDDEN,
            false => token.text(sql),
        });
        (before, end) = (token.kind, token.end());
    }
    Cow::Owned(out)
}

/// The message of an error in `sql`, which may quote from it or from a parameter. `None`: the whole text is not known.
pub fn message_without_secrets<'m>(message: &'m str, sql: Option<&str>) -> Cow<'m, str> {
    if !sql.is_none_or(may_hold_secret) && url_with_secret(message).is_none() {
        return Cow::Borrowed(message);
    }
    match message
        .find(['"', '\''])
        .into_iter()
        .chain(message.find("://"))
        .min()
    {
        Some(at) => Cow::Owned(format!("{}{HIDDEN}", &message[..at])),
        None => Cow::Borrowed(message),
    }
}

/// Where the first such URL has its `://`.
fn url_with_secret(text: &str) -> Option<usize> {
    let at = text.find("://")?;
    text[at..].contains(['@', '?']).then_some(at)
}

#[cfg(test)]
mod tests {
    use super::without_backup_options;

    #[test]
    fn secrets_are_hidden_and_other_texts_stay() {
        for (sql, shown) in [
            (
                "SELECT 'a'; backup TO 's3://b/p?secret_access_key=k' WITH (passphrase = $$p$$, incremental)",
                "SELECT 'a'; backup TO 's3://b/p' WITH (passphrase = '***', incremental)",
            ),
            (
                "RESTORE FROM 's3://id:k/k@b' AS OF '2026-01-01' WITH (passphrase word)",
                "RESTORE FROM '***' AS OF '2026-01-01' WITH (passphrase '***')",
            ),
            ("SHOW BACKUPS IN 's3://b?token=cut", "SHOW BACKUPS IN'***'"),
            (
                "DROP BACKUP 'a' IN 's3://b?token=k'",
                "DROP BACKUP 'a' IN 's3://b'",
            ),
            ("BACKUP TO \"az://c?sas=k\"", "BACKUP TO '***'"),
            ("BACKUP TO 'az://c/p&sas=k'", "BACKUP TO '***'"),
            ("BACKUP TO 's3://b/r&d'", "BACKUP TO 's3://b/r&d'"),
            ("BACKUP TO az://c?sas=k", "BACKUP TO az'***'"),
            (
                "BACKUP TO '/a' WITH (passphrase = \"p\")",
                "BACKUP TO '/a' WITH (passphrase = '***')",
            ),
            ("SELECT 'http://backup?a'", "SELECT 'http://backup?a'"),
        ] {
            assert_eq!(without_backup_options(sql), shown);
        }
    }
}
