//! Statements about who may do what: privileges, members of roles, policies. Roles stand as they are written, so `public`
//! and `current_user` are among them.

use sqlparser::ast::{Expr, Ident, ObjectName};

#[derive(Clone, Debug, PartialEq)]
pub enum AccessStatement {
    Privileges {
        change: PrivilegeChange,
        kind: GrantedKind,
        objects: GrantedObjects,
    },
    DefaultPrivileges {
        change: PrivilegeChange,
        kind: GrantedKind,
        creators: Vec<Ident>,
        schemas: Vec<Ident>,
    },
    Members {
        change: MemberChange,
        tag: &'static str,
    },
    /// ALTER ROLE or DATABASE with SET or RESET. No role or no database: all.
    Setting {
        role: Option<Ident>,
        database: Option<Ident>,
        change: SettingChange,
        tag: &'static str,
    },
    /// ALTER SYSTEM.
    System(SettingChange),
    ReassignOwned {
        roles: Vec<Ident>,
        to: Ident,
    },
    DropOwned {
        roles: Vec<Ident>,
        cascade: bool,
    },
    Policy {
        name: Ident,
        table: ObjectName,
        change: PolicyChange,
    },
}

/// GRANT or REVOKE without its objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PrivilegeChange {
    pub revokes: bool,
    /// In lower case, `None` for ALL; each with the columns that it is limited to.
    pub privileges: Vec<(Option<String>, Vec<Ident>)>,
    pub grantees: Vec<Ident>,
    /// WITH GRANT OPTION, or GRANT OPTION FOR.
    pub grant_option: bool,
    pub granted_by: Option<Ident>,
    pub cascade: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantedKind {
    Table,
    Sequence,
    Schema,
    Database,
    Type,
    Function,
    Procedure,
    Routine,
    Wrapper,
    Server,
    Language,
}

#[derive(Clone, Debug, PartialEq)]
pub enum GrantedObjects {
    Named(Vec<ObjectName>),
    Routines(Vec<crate::RoutineName>),
    AllInSchemas(Vec<Ident>),
}

/// GRANT or REVOKE of roles. Options that are not named stay; a REVOKE that names none ends the membership.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemberChange {
    pub revokes: bool,
    pub roles: Vec<Ident>,
    pub members: Vec<Ident>,
    pub admin: Option<bool>,
    pub inherit: Option<bool>,
    pub set: Option<bool>,
    pub granted_by: Option<Ident>,
    pub cascade: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum SettingChange {
    Set { name: String, value: String },
    Reset(String),
    ResetAll,
}

#[derive(Clone, Debug, PartialEq)]
pub enum PolicyChange {
    Create {
        permissive: bool,
        /// As in `pg_policy.polcmd`.
        command: char,
        clauses: PolicyClauses,
    },
    Alter(PolicyClauses),
    Rename(Ident),
    Comment(Option<String>),
    Drop {
        if_exists: bool,
    },
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct PolicyClauses {
    pub roles: Vec<Ident>,
    pub using: Option<Box<Expr>>,
    pub check: Option<Box<Expr>>,
}

impl From<AccessStatement> for crate::Statement {
    fn from(statement: AccessStatement) -> Self {
        super::define_extra(super::ExtraStatement::Access(Box::new(statement)))
    }
}
