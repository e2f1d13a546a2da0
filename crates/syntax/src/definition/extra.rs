//! Definitions that `sqlparser`'s tree cannot say.

use sqlparser::ast::{
    ColumnDef, CommentObject, DataType, Expr, Ident, ObjectName, SequenceOptions,
};
use types::enumeration::LabelPlace;

#[derive(Clone, Debug, PartialEq)]
pub enum ExtraStatement {
    Routine(Box<crate::RoutineStatement>),
    Trigger(Box<crate::TriggerStatement>),
    Rule(Box<crate::rule::RuleStatement>),
    Collation(Box<crate::collation::CollationStatement>),
    Lesser(Box<crate::lesser::LesserStatement>),
    Foreign(Box<crate::foreign_data::ForeignStatement>),
    Publication(Box<crate::publication::PublicationStatement>),
    CreateSequence {
        name: ObjectName,
        if_not_exists: bool,
        data_type: Option<DataType>,
        options: Vec<SequenceOptions>,
        owned_by: Option<ObjectName>,
    },
    AlterSequence(AlterSequence),
    /// With the texts of the definitions that are part of it, in the order in which they run.
    CreateSchema {
        schema: Box<sqlparser::ast::Statement>,
        elements: Vec<String>,
    },
    /// `ALTER TABLE | VIEW … SET SCHEMA`.
    SetSchema {
        name: ObjectName,
        if_exists: bool,
        schema: Ident,
        tag: &'static str,
    },
    /// ALTER VIEW, MATERIALIZED VIEW and INDEX, and an ALTER TABLE with actions that the tree cannot say.
    AlterRelation {
        name: ObjectName,
        if_exists: bool,
        changes: Vec<super::TableChange>,
        tag: &'static str,
    },
    AlterType {
        name: ObjectName,
        change: TypeChange,
    },
    /// A CREATE TABLE with PARTITION BY or PARTITION OF.
    CreatePartitioned {
        table: Box<sqlparser::ast::CreateTable>,
        by: Option<super::PartitionBy>,
        of: Option<(ObjectName, super::PartitionBound)>,
    },
    CreateComposite {
        name: ObjectName,
        attributes: Vec<ColumnDef>,
    },
    CreateRange {
        name: ObjectName,
        options: crate::lesser::Options,
    },
    /// The domain is defined as a column called `value`.
    CreateDomain {
        name: ObjectName,
        value: ColumnDef,
    },
    AlterDomain {
        name: ObjectName,
        change: DomainChange,
    },
    /// `SET SCHEMA`, or without a schema `UPDATE`.
    AlterExtension {
        name: Ident,
        schema: Option<Ident>,
    },
    /// `OWNER TO`.
    AlterLanguage {
        name: Ident,
        owner: sqlparser::ast::Owner,
    },
    DropDomain {
        names: Vec<ObjectName>,
        if_exists: bool,
        cascade: bool,
    },
    Comment {
        kind: CommentObject,
        name: ObjectName,
        comment: Option<String>,
    },
    CommentOnConstraint {
        constraint: Ident,
        table: ObjectName,
        comment: Option<String>,
    },

    CreateRole {
        name: Ident,
        change: RoleChange,
    },
    AlterRole {
        name: Ident,
        change: RoleChange,
    },
    CreateDatabase {
        name: Ident,
        owner: Option<Ident>,
        template: Option<Ident>,
        options: DatabaseOptions,
    },
    DropDatabase {
        name: Ident,
        if_exists: bool,
        /// Its sessions are ended.
        force: bool,
    },
    AlterDatabaseOptions {
        name: Ident,
        options: DatabaseOptions,
    },
    AlterDatabase {
        name: Ident,
        rename: Option<Ident>,
        owner: Option<Ident>,
        /// `SET (…)`.
        options: Vec<(String, String)>,
    },
    /// `OWNER TO`.
    AlterLargeObject {
        oid: u32,
        owner: sqlparser::ast::Owner,
    },
    Access(Box<super::access::AccessStatement>),
}

/// What ALTER TYPE asks for.
#[derive(Clone, Debug, PartialEq)]
pub enum TypeChange {
    AddLabel {
        label: String,
        place: LabelPlace,
        if_not_exists: bool,
    },
    RenameLabel {
        old: String,
        new: String,
    },
    Rename(Ident),
    SetSchema(Ident),
    SetOwner(Ident),
    /// Each with whether it says CASCADE.
    Attributes(Vec<(AttributeChange, bool)>),
}

/// What ALTER TYPE asks of a composite type.
#[derive(Clone, Debug, PartialEq)]
pub enum AttributeChange {
    Add(ColumnDef),
    Drop { name: Ident, if_exists: bool },
    SetType(ColumnDef),
    Rename { old: Ident, new: Ident },
}

/// What ALTER DOMAIN asks for.
#[derive(Clone, Debug, PartialEq)]
pub enum DomainChange {
    Default(Option<Box<Expr>>),
    NotNull(bool),
    AddCheck {
        name: Option<Ident>,
        condition: Box<Expr>,
        not_valid: bool,
    },
    DropConstraint {
        name: Ident,
        if_exists: bool,
    },
    RenameConstraint {
        old: Ident,
        new: Ident,
    },
    ValidateConstraint(Ident),
    /// COMMENT ON CONSTRAINT … ON DOMAIN.
    Comment {
        constraint: Ident,
        comment: Option<String>,
    },
    /// What any type can have changed.
    Type(TypeChange),
}

#[derive(Clone, Debug, PartialEq)]
pub struct AlterSequence {
    pub name: ObjectName,
    pub if_exists: bool,
    pub data_type: Option<DataType>,
    pub options: Vec<SequenceOptions>,
    /// `RESTART`, with or without a value.
    pub restart: Option<Option<i64>>,
    pub owned_by: Option<ObjectName>,
    pub owner: Option<Ident>,
    pub rename: Option<Ident>,
    pub schema: Option<Ident>,
}

/// Those of CREATE DATABASE and ALTER DATABASE. `None`: not said.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DatabaseOptions {
    /// -1: no limit.
    pub connection_limit: Option<i64>,
    pub is_template: Option<bool>,
    pub allows_connections: Option<bool>,
    /// LOCALE, LC_COLLATE and their kin by their names in lower case. Only CREATE has them.
    pub locale: std::collections::BTreeMap<String, String>,
}

/// Attributes of a role that a statement sets; what it does not say stays.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RoleChange {
    pub superuser: Option<bool>,
    pub can_login: Option<bool>,
    pub create_database: Option<bool>,
    pub create_role: Option<bool>,
    pub inherit: Option<bool>,
    pub replication: Option<bool>,
    pub bypass_row_security: Option<bool>,
    /// -1 is no limit.
    pub connection_limit: Option<i64>,
    pub valid_until: Option<String>,
    /// IN ROLE, ROLE and ADMIN.
    pub memberships: Vec<super::access::MemberChange>,
    /// `Some(None)` is `PASSWORD NULL`.
    pub password: Option<Option<String>>,
}
