//! What a definition is about, as far as its syntax says.

use sqlparser::ast::{self, CommentObject, ObjectName, ObjectType};
use syntax::access::{AccessStatement, GrantedKind, PolicyChange};
use syntax::collation::CollationStatement;
use syntax::foreign_data::ForeignStatement;
use syntax::lesser::LesserKind;
use syntax::publication::{PublicationChange, PublicationStatement};
use syntax::rule::RuleChange;
use syntax::{Amendment, DomainChange, ExtraStatement, RoutineStatement, Statement, TriggerChange};
use types::routine::RoutineKind;

/// A definition that fires event triggers.
pub(crate) struct Subject {
    pub tag: String,
    /// The relation that it changes, or the objects that it drops. Empty where the tag says enough.
    pub(super) names: Vec<ObjectName>,
    /// Of GRANT and its kin: on what.
    pub(super) granted: Option<String>,
}

impl Subject {
    /// `None` for other statements, and for definitions of what is not within one database or of event triggers.
    pub fn of(statement: &Statement) -> Option<Subject> {
        Some(match statement {
            Statement::Define(definition) => return of_tree(definition),
            Statement::DefineExtra(definition) => return of_extra(definition),
            Statement::CreateTableAs { .. } | Statement::CreateTableAsExecute { .. } => {
                tagged("CREATE TABLE AS")
            }
            Statement::CreateMaterializedView { .. } => tagged("CREATE MATERIALIZED VIEW"),
            Statement::Refresh { name, .. } => naming("REFRESH MATERIALIZED VIEW", [name]),
            _ => return None,
        })
    }

    /// The first word of its tag.
    pub(super) fn verb(&self) -> &str {
        self.tag.split(' ').next().unwrap_or_default()
    }

    /// Whether its tag stands for objects of this `object_type`.
    pub(super) fn is_about(&self, kind: &str) -> bool {
        match self.tag.split_once(' ').map_or("", |(_, words)| words) {
            "TABLE AS" => kind == "table",
            "DOMAIN" => kind == "type",
            "STATISTICS" => kind == "statistics object",
            "ROUTINE" | "FUNCTION" => matches!(kind, "function" | "procedure" | "aggregate"),
            words => words.eq_ignore_ascii_case(kind),
        }
    }
}

fn tagged(tag: impl Into<String>) -> Subject {
    naming(tag, None)
}

fn naming<'n>(tag: impl Into<String>, names: impl IntoIterator<Item = &'n ObjectName>) -> Subject {
    Subject {
        tag: tag.into(),
        names: names.into_iter().cloned().collect(),
        granted: None,
    }
}

fn of_tree(statement: &ast::Statement) -> Option<Subject> {
    use ast::Statement as S;
    Some(match statement {
        S::CreateTable(_) => tagged("CREATE TABLE"),
        S::CreateIndex(_) => tagged("CREATE INDEX"),
        S::CreateView(_) => tagged("CREATE VIEW"),
        S::CreateSchema { .. } => tagged("CREATE SCHEMA"),
        S::CreateSequence { .. } => tagged("CREATE SEQUENCE"),
        S::CreateExtension(_) => tagged("CREATE EXTENSION"),
        S::CreateType { .. } => tagged("CREATE TYPE"),
        S::AlterSchema(_) => tagged("ALTER SCHEMA"),
        S::AlterTable(alter) => naming("ALTER TABLE", [&alter.name]),
        S::DropExtension(_) => tagged("DROP EXTENSION"),
        S::Drop {
            object_type: ObjectType::Role | ObjectType::User,
            ..
        } => return None,
        S::Drop {
            object_type, names, ..
        } => naming(format!("DROP {object_type}"), names),
        _ => return None,
    })
}

fn of_extra(statement: &ExtraStatement) -> Option<Subject> {
    use ExtraStatement as E;
    Some(match statement {
        E::Routine(statement) => of_routine(statement),
        E::Access(statement) => return of_access(statement),
        E::Lesser(statement) if statement.kind == LesserKind::EventTrigger => return None,
        E::Lesser(statement) => tagged(statement.tag()),
        E::Foreign(statement) => match &**statement {
            ForeignStatement::DropTables { names, .. } => naming(statement.tag(), names),
            _ => tagged(statement.tag()),
        },
        E::Trigger(statement) => match &statement.change {
            TriggerChange::Create(_) => tagged("CREATE TRIGGER"),
            TriggerChange::Amend(amendment) => amending(amendment, "TRIGGER"),
        },
        E::Rule(statement) => match &statement.change {
            RuleChange::Create(_) | RuleChange::Select { .. } => tagged("CREATE RULE"),
            RuleChange::Amend(amendment) => amending(amendment, "RULE"),
        },
        E::Collation(statement) => tagged(match **statement {
            CollationStatement::Create { .. } => "CREATE COLLATION",
            CollationStatement::Alter { .. } => "ALTER COLLATION",
            CollationStatement::Comment { .. } => "COMMENT",
            CollationStatement::Drop { .. } => "DROP COLLATION",
        }),
        E::Publication(statement) => tagged(match **statement {
            PublicationStatement::Create { .. } => "CREATE PUBLICATION",
            PublicationStatement::Alter {
                change: PublicationChange::Comment(_),
                ..
            } => "COMMENT",
            PublicationStatement::Alter { .. } => "ALTER PUBLICATION",
            PublicationStatement::Drop { .. } => "DROP PUBLICATION",
        }),
        E::CreateSequence { .. } => tagged("CREATE SEQUENCE"),
        E::AlterSequence(alter) => naming("ALTER SEQUENCE", [&alter.name]),
        E::CreateSchema { .. } => tagged("CREATE SCHEMA"),
        E::SetSchema { name, tag, .. } | E::AlterRelation { name, tag, .. } => naming(*tag, [name]),
        E::CreatePartitioned { .. } => tagged("CREATE TABLE"),
        E::CreateComposite { .. } | E::CreateRange { .. } => tagged("CREATE TYPE"),
        E::AlterType { .. } => tagged("ALTER TYPE"),
        E::CreateDomain { .. } => tagged("CREATE DOMAIN"),
        E::Comment {
            kind: CommentObject::Database | CommentObject::Role,
            ..
        } => return None,
        E::Comment { .. }
        | E::CommentOnConstraint { .. }
        | E::AlterDomain {
            change: DomainChange::Comment { .. },
            ..
        } => tagged("COMMENT"),
        E::AlterDomain { .. } => tagged("ALTER DOMAIN"),
        E::DropDomain { names, .. } => naming("DROP DOMAIN", names),
        E::AlterExtension { .. } => tagged("ALTER EXTENSION"),
        E::AlterLanguage { .. } => tagged("ALTER LANGUAGE"),
        E::AlterLargeObject { .. } => tagged("ALTER LARGE OBJECT"),
        E::CreateRole { .. }
        | E::AlterRole { .. }
        | E::CreateDatabase { .. }
        | E::DropDatabase { .. }
        | E::AlterDatabaseOptions { .. }
        | E::AlterDatabase { .. } => return None,
    })
}

fn amending(amendment: &Amendment, kind: &str) -> Subject {
    match amendment {
        Amendment::Rename(_) => tagged(format!("ALTER {kind}")),
        Amendment::Comment(_) => tagged("COMMENT"),
        Amendment::Drop { .. } => tagged(format!("DROP {kind}")),
    }
}

fn of_routine(statement: &RoutineStatement) -> Subject {
    let tag = |verb: &str, kind: Option<RoutineKind>| {
        let kind = kind.map_or("routine", RoutineKind::name);
        format!("{verb} {}", kind.to_uppercase())
    };
    match statement {
        RoutineStatement::Create(create) => tagged(tag("CREATE", Some(create.kind))),
        RoutineStatement::Alter(name, _) => tagged(tag("ALTER", name.kind)),
        RoutineStatement::Comment(..) => tagged("COMMENT"),
        RoutineStatement::Drop { names, .. } => {
            let kind = names.first().and_then(|it| it.kind);
            naming(tag("DROP", kind), names.iter().map(|it| &it.name))
        }
    }
}

fn of_access(statement: &AccessStatement) -> Option<Subject> {
    let granting = |tag: &str, kind: GrantedKind, ending: &str| {
        let word = match kind {
            GrantedKind::Table => "TABLE",
            GrantedKind::Sequence => "SEQUENCE",
            GrantedKind::Schema => "SCHEMA",
            GrantedKind::Type => "TYPE",
            GrantedKind::Function => "FUNCTION",
            GrantedKind::Procedure => "PROCEDURE",
            GrantedKind::Routine => "ROUTINE",
            GrantedKind::Wrapper => "FOREIGN DATA WRAPPER",
            GrantedKind::Server => "FOREIGN SERVER",
            GrantedKind::Language => "LANGUAGE",
            GrantedKind::Database => return None,
        };
        Some(Subject {
            granted: Some(format!("{word}{ending}")),
            ..tagged(tag)
        })
    };
    match statement {
        AccessStatement::Privileges { change, kind, .. } => {
            granting(if change.revokes { "REVOKE" } else { "GRANT" }, *kind, "")
        }
        AccessStatement::DefaultPrivileges { kind, .. } => {
            granting("ALTER DEFAULT PRIVILEGES", *kind, "S")
        }
        AccessStatement::DropOwned { .. } => Some(tagged("DROP OWNED")),
        AccessStatement::Policy { change, .. } => Some(tagged(match change {
            PolicyChange::Create { .. } => "CREATE POLICY",
            PolicyChange::Alter(_) | PolicyChange::Rename(_) => "ALTER POLICY",
            PolicyChange::Comment(_) => "COMMENT",
            PolicyChange::Drop { .. } => "DROP POLICY",
        })),
        AccessStatement::Members { .. }
        | AccessStatement::Setting { .. }
        | AccessStatement::System(_)
        | AccessStatement::ReassignOwned { .. } => None,
    }
}
