//! CREATE, ALTER and DROP POLICY.

use crate::access::PUBLIC;
use crate::access::policy::Policy;
use crate::catalog::Relation;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::ddl::context::{DdlContext, wrong_kind};
use crate::ddl::names::{ident, object_name};
use crate::ddl::{definition_types, parse_expression, time_literals, view};
use sqlparser::ast::{Expr, ObjectName};
use syntax::access::{PolicyChange, PolicyClauses};
use types::{Error, Result, SqlState};

pub(super) async fn change_policy(
    d: &mut DdlContext<'_>,
    name: &str,
    table: &ObjectName,
    change: &PolicyChange,
) -> Result<&'static str> {
    let (schema, relation) = object_name(d, table)?;
    let may_miss = *change == PolicyChange::Drop { if_exists: true };
    if may_miss && d.resolve(schema.as_deref(), &relation).is_none() {
        d.notice(format!("relation \"{relation}\" does not exist, skipping"));
        return Ok("DROP POLICY");
    }
    let table = match d.require(schema.as_deref(), &relation)? {
        Relation::Table(table) if table.is_ordinary() => table,
        _ => return Err(wrong_kind(&relation, "a table")),
    };
    d.owned(table.oid)?;
    let table = d.lock_named_table(&table).await?;
    let mut changed = (*table).clone();
    let policies = &mut changed.row_security.policies;
    let tag = match (
        change,
        policies.iter().position(|policy| policy.name == name),
    ) {
        (
            PolicyChange::Create {
                permissive,
                command,
                clauses,
            },
            _,
        ) => {
            let mut policy = Policy {
                oid: d.ids.object_id().await?,
                name: free_name(&table, name)?,
                command: *command,
                permissive: *permissive,
                roles: vec![PUBLIC],
                using: None,
                check: None,
                depends_on: Vec::new(),
                comment: None,
            };
            apply(d, &table, &mut policy, clauses).await?;
            policies.push(policy);
            "CREATE POLICY"
        }
        (_, None) if may_miss => {
            d.notice(format!(
                "policy \"{name}\" for relation \"{relation}\" does not exist, skipping"
            ));
            return Ok("DROP POLICY");
        }
        (_, None) => {
            return Err(Error::new(
                SqlState::UNDEFINED_OBJECT,
                format!("policy \"{name}\" for table \"{relation}\" does not exist"),
            ));
        }
        (PolicyChange::Alter(clauses), Some(place)) => {
            apply(d, &table, &mut policies[place], clauses).await?;
            "ALTER POLICY"
        }
        (PolicyChange::Rename(new), Some(place)) => {
            policies[place].name = free_name(&table, &ident(new))?;
            "ALTER POLICY"
        }
        (PolicyChange::Comment(comment), Some(place)) => {
            policies[place].comment = comment.clone().filter(|text| !text.is_empty());
            "COMMENT"
        }
        (PolicyChange::Drop { .. }, Some(place)) => {
            policies.remove(place);
            "DROP POLICY"
        }
    };
    policies.sort_by(|a, b| a.name.cmp(&b.name));
    d.put_table(changed)?;
    Ok(tag)
}

fn free_name(table: &Table, name: &str) -> Result<String> {
    match table
        .row_security
        .policies
        .iter()
        .any(|policy| policy.name == name)
    {
        true => Err(Error::new(
            SqlState::DUPLICATE_OBJECT,
            format!(
                "policy \"{name}\" for table \"{}\" already exists",
                table.name
            ),
        )),
        false => Ok(name.to_string()),
    }
}

async fn apply(
    d: &mut DdlContext<'_>,
    table: &Table,
    policy: &mut Policy,
    clauses: &PolicyClauses,
) -> Result<()> {
    if matches!(policy.command, 'r' | 'd') && clauses.check.is_some() {
        return Err(Error::syntax(
            "WITH CHECK cannot be applied to SELECT or DELETE",
        ));
    }
    if policy.command == 'a' && clauses.using.is_some() {
        return Err(Error::syntax(
            "only WITH CHECK expression allowed for INSERT",
        ));
    }
    match d.grantees(&clauses.roles)? {
        roles if roles.is_empty() => {}
        roles if roles.len() > 1 && roles.contains(&PUBLIC) => {
            d.warning(
                SqlState::INVALID_PARAMETER_VALUE,
                "ignoring specified roles other than PUBLIC",
            );
            policy.roles = vec![PUBLIC];
        }
        roles => policy.roles = roles,
    }
    policy.depends_on.clear();
    for (text, given) in [
        (&mut policy.using, &clauses.using),
        (&mut policy.check, &clauses.check),
    ] {
        let condition = match (given, &text) {
            (Some(given), _) => (**given).clone(),
            (None, Some(text)) => parse_expression(text)?,
            (None, None) => continue,
        };
        let (bound, relations) = bind(d, table, condition)?;
        *text = Some(bound.to_string());
        policy.depends_on.extend(relations);
    }
    for oid in &policy.depends_on {
        d.refresh(*oid, txn::kv::LockMode::Share).await?;
    }
    Ok(())
}

/// The condition as it means the same under every search path, and the relations that it names.
fn bind(d: &DdlContext<'_>, table: &Table, mut condition: Expr) -> Result<(Expr, Vec<ObjectId>)> {
    if crate::dml::highest_parameter(&condition) > 0 {
        return Err(Error::new(
            SqlState::UNDEFINED_PARAMETER,
            "there is no parameter $1",
        ));
    }
    let schema = crate::pg_catalog::relations::schema_name(d.catalog, table.schema);
    crate::dml::qualified::shorten_condition(&mut condition, &schema, &table.name);
    let analyse = |it: &Expr| d.analyser.columns_read(d.catalog, table, it, false);
    analyse(&condition)?;
    let mut condition = time_literals::fixed(d, &condition, analyse);
    definition_types::bind_expression(d, &mut condition);
    view::bind_relations(d, &condition)
}
