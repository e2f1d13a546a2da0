//! A line of `pg_ident.conf`: which role a user of the system, or the owner of a certificate, may be.

use super::Attempt;
use super::lines::{Field, single};
use super::name::Name;
use sql::access::logins::Cell;

/// In a role's name, what the first parentheses of the pattern have matched.
const CAPTURED: &str = "\\1";

pub struct Mapping {
    pub map: String,
    identity: Name,
    role: Name,
}

impl Mapping {
    pub fn parse(mut fields: &[Field]) -> Result<Mapping, String> {
        Ok(Mapping {
            map: single(&mut fields, "map name")?.text.clone(),
            identity: Name::parse(single(&mut fields, "system user")?)?,
            role: Name::parse(single(&mut fields, "role")?)?,
        })
    }

    pub fn allows(&self, identity: &str, attempt: &Attempt<'_>) -> bool {
        let role = &self.role;
        let is_plain = role.pattern.is_none() && role.group().is_none();
        match &self.identity.pattern {
            // What is captured is a name and nothing else, even if it reads `all`.
            Some(pattern) if is_plain && role.word.text.contains(CAPTURED) => pattern
                .captures(identity)
                .and_then(|groups| groups.get(1))
                .is_some_and(|it| {
                    role.word.text.replacen(CAPTURED, it.as_str(), 1) == attempt.user
                }),
            _ => self.identity.fits(identity) && role.is_role_of(attempt),
        }
    }

    /// For `pg_ident_file_mappings`.
    pub fn cells(&self) -> Vec<(&'static str, Cell)> {
        vec![
            ("map_name", Cell::Text(self.map.clone())),
            ("sys_name", Cell::Text(self.identity.word.text.clone())),
            ("pg_username", Cell::Text(self.role.word.text.clone())),
        ]
    }
}
