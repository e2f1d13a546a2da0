//! Who may do what: roles, privileges, and policies of row-level security (PostgreSQL manual, sections 5.8 and 5.9, chapter 21).
//!
//! # Where it is checked
//! Privileges and memberships are parts of descriptors, so they are transactional and reach all nodes as other definitions
//! do. A plan belongs to one role and one state of the catalog, and is made again when either changes. So statements are
//! checked when they are planned (`query::permission`, `dml::permission`), and running a plan costs nothing more. Only functions
//! that take objects as values, such as `nextval`, check when they run. Definitions check in `ddl::access`.
//!
//! All of them ask [`Rights`]. CONNECT guards all that is in a database, so no id leads into another one
//! ([`crate::catalog::Catalog::is_elsewhere`]).

pub mod acl;
pub mod logins;
pub mod md5_password;
pub mod object;
pub mod policy;
mod rights;
pub mod roles;

pub use acl::{Acl, Grants, PUBLIC, Privileges};
pub use object::{Object, ObjectKind};
pub use rights::{Actor, Authority, Rights};

use types::{Error, SqlState};

/// 42501.
pub(crate) fn denied(message: impl Into<String>) -> Error {
    Error::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}
