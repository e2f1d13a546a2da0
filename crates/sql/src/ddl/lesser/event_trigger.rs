//! CREATE EVENT TRIGGER, and how its name finds one.

use crate::access::denied;
use crate::catalog::descriptor::PG_CATALOG_OID;
use crate::catalog::event_triggers::{DdlEvent, EventTrigger};
use crate::catalog::lesser::{Definition, Lesser};
use crate::catalog::routines::pseudo;
use crate::ddl::DdlContext;
use crate::ddl::names::simple_name;
use sqlparser::ast::ObjectName;
use syntax::RoutineName;
use types::routine::RoutineKind;
use types::{Error, Result, SqlState};

/// What follows CREATE, ALTER and DROP in the tags of PostgreSQL's commands that fire event triggers. A filter may also have
/// those that are not supported here.
const KINDS: &str = "ACCESS METHOD,AGGREGATE,CAST,COLLATION,CONSTRAINT,CONVERSION,DOMAIN,EXTENSION,FOREIGN DATA WRAPPER,\
    FOREIGN TABLE,FUNCTION,INDEX,LANGUAGE,MATERIALIZED VIEW,OPERATOR,OPERATOR CLASS,OPERATOR FAMILY,POLICY,PROCEDURE,PUBLICATION,\
    ROUTINE,RULE,SCHEMA,SEQUENCE,SERVER,STATISTICS,SUBSCRIPTION,TABLE,TEXT SEARCH CONFIGURATION,TEXT SEARCH DICTIONARY,\
    TEXT SEARCH PARSER,TEXT SEARCH TEMPLATE,TRANSFORM,TRIGGER,TYPE,USER MAPPING,VIEW";
const OTHER_TAGS: &str = "ALTER DEFAULT PRIVILEGES,ALTER LARGE OBJECT,COMMENT,CREATE TABLE AS,DROP OWNED,GRANT,\
    IMPORT FOREIGN SCHEMA,REFRESH MATERIALIZED VIEW,REINDEX,REVOKE,SECURITY LABEL,SELECT INTO";
/// The same two for definitions that fire none.
const SILENT_KINDS: &str = "DATABASE,EVENT TRIGGER,ROLE,TABLESPACE";
const SILENT_TAGS: &str =
    "ALTER SYSTEM,ANALYZE,CLUSTER,GRANT ROLE,REASSIGN OWNED,REVOKE ROLE,TRUNCATE TABLE,VACUUM";
const REWRITING_TAGS: [&str; 3] = ["ALTER TABLE", "ALTER TYPE", "ALTER MATERIALIZED VIEW"];

pub(super) async fn create(
    d: &mut DdlContext<'_>,
    name: String,
    event: &str,
    filters: &[(String, Vec<String>)],
    function: &ObjectName,
) -> Result<()> {
    if !d.is_superuser() {
        let message = format!("permission denied to create event trigger \"{name}\"");
        return Err(denied(message).hint("Must be superuser to create an event trigger."));
    }
    let Some(event) = DdlEvent::ALL.into_iter().find(|it| it.name() == event) else {
        return Err(match event {
            "login" => Error::unsupported("an event trigger on login"),
            _ => Error::syntax(format!("unrecognized event name \"{event}\"")),
        });
    };
    let tags = tags_of(event, filters)?;
    let function = d.require_routine(&RoutineName {
        kind: Some(RoutineKind::Function),
        name: function.clone(),
        parameters: Some(Vec::new()),
    })?;
    if function.returns != pseudo::EVENT_TRIGGER {
        let name = &function.name;
        let message = format!("function {name} must return type event_trigger");
        return Err(super::invalid(message));
    }
    if d.catalog.is_temporary_schema(function.schema) {
        return Err(Error::unsupported(
            "an event trigger with a temporary function",
        ));
    }
    let definition = Definition::EventTrigger(EventTrigger {
        event,
        function: function.oid,
        tags,
        enabled: 'O',
    });
    let own = Lesser {
        oid: d.ids.object_id().await?,
        schema: PG_CATALOG_OID,
        name,
        owner: d.owner(),
        comment: None,
        definition,
    };
    super::put(d, own)
}

/// One that the role may change.
pub(super) fn owned(d: &DdlContext<'_>, name: &ObjectName) -> Result<Lesser> {
    let (name, all) = (simple_name(name)?, d.catalog.event_triggers(d.database));
    let Some((own, _)) = all.into_iter().find(|(it, _)| it.name == name) else {
        let message = format!("event trigger \"{name}\" does not exist");
        return Err(Error::new(SqlState::UNDEFINED_OBJECT, message));
    };
    d.must_own(own.owner, "event trigger", &name)?;
    Ok(own.clone())
}

/// Of one that is given to another role.
pub(super) fn check_owner(d: &DdlContext<'_>, own: &Lesser) -> Result<()> {
    if own.event_trigger().is_none() || d.catalog.role(own.owner).is_some_and(|it| it.superuser) {
        return Ok(());
    }
    let name = &own.name;
    let message = format!("permission denied to change owner of event trigger \"{name}\"");
    Err(denied(message).hint("The owner of an event trigger must be a superuser."))
}

fn tags_of(event: DdlEvent, filters: &[(String, Vec<String>)]) -> Result<Vec<String>> {
    if let Some((other, _)) = filters.iter().find(|(variable, _)| variable != "tag") {
        let message = format!("unrecognized filter variable \"{other}\"");
        return Err(Error::syntax(message));
    }
    if filters.len() > 1 {
        let message = "filter variable \"tag\" specified more than once";
        return Err(Error::syntax(message));
    }
    let checked = |written: &String| {
        let tag = written.to_ascii_uppercase();
        let fires = match event {
            DdlEvent::Rewrite => REWRITING_TAGS.contains(&tag.as_str()),
            _ => is_among(&tag, KINDS, OTHER_TAGS),
        };
        if fires {
            Ok(tag)
        } else if event == DdlEvent::Rewrite || is_among(&tag, SILENT_KINDS, SILENT_TAGS) {
            let message = format!("event triggers are not supported for {written}");
            Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message))
        } else {
            Err(Error::syntax(format!(
                "filter value \"{written}\" not recognized for filter variable \"tag\""
            )))
        }
    };
    filters.iter().flat_map(|it| &it.1).map(checked).collect()
}

fn is_among(tag: &str, kinds: &str, others: &str) -> bool {
    let has = |list: &str, wanted: &str| list.split(',').any(|it| it == wanted);
    has(others, tag)
        || matches!(tag.split_once(' '), Some(("CREATE" | "ALTER" | "DROP", kind)) if has(kinds, kind))
}
