//! DROP SCHEMA.

use super::{Plan, shown};
use crate::catalog::descriptor::*;
use crate::catalog::lesser::Lesser;
use crate::catalog::store::NameKind;
use crate::ddl::context::{is_built_in_schema, schema_missing};
use crate::ddl::{self, DdlContext};
use std::sync::Arc;
use types::{Error, Result, SqlState};

pub(super) async fn drop_schema(
    d: &mut DdlContext<'_>,
    name: &str,
    if_exists: bool,
    cascade: bool,
) -> Result<()> {
    let Some(schema) = d.catalog.schema_by_name(d.database, name).cloned() else {
        if is_built_in_schema(name) {
            return Err(Error::new(
                SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                format!("cannot drop schema {name} because it is required by the database system"),
            ));
        }
        if !if_exists {
            return Err(schema_missing(name));
        }
        d.notice(format!("schema \"{name}\" does not exist, skipping"));
        return Ok(());
    };
    d.must_own(schema.owner, "schema", name)?;
    remove_schema(d, &schema, cascade).await
}

pub(in crate::ddl) async fn remove_schema(
    d: &mut DdlContext<'_>,
    schema: &Schema,
    cascade: bool,
) -> Result<()> {
    let schema = d.lock_schema(schema.oid, txn::kv::LockMode::Update).await?;
    empty_schema(d, &schema, cascade).await?;
    d.free_name(NameKind::Schema, d.database, &schema.name)
        .await?;
    d.remove(schema.oid)
}

pub(in crate::ddl) async fn empty_schema(
    d: &mut DdlContext<'_>,
    schema: &Schema,
    cascade: bool,
) -> Result<()> {
    let name = &schema.name;
    let schema = d.lock_schema(schema.oid, txn::kv::LockMode::Update).await?;
    let mut plan = Plan::default();
    let tables: Vec<Arc<Table>> = d
        .catalog
        .tables(d.database)
        .filter(|table| table.schema == schema.oid)
        .cloned()
        .collect();
    for table in &tables {
        let shown = shown(d, schema.oid, &table.name, table.oid);
        plan.tables.insert(table.oid);
        let kind = table.kind();
        plan.cascaded.push(format!("{kind} {shown}"));
        plan.details
            .push(format!("{kind} {shown} depends on schema {name}"));
    }
    for view in d.catalog.plain_views(d.database) {
        if view.schema == schema.oid {
            plan.add_view(d, view, &format!("schema {name}"));
        }
    }
    for table in &tables {
        plan.depend_on_table(d, table)?;
    }
    let sequences: Vec<Arc<Sequence>> = d
        .catalog
        .sequences(d.database)
        .filter(|sequence| sequence.schema == schema.oid)
        .cloned()
        .collect();
    for sequence in &sequences {
        if plan.sequences.insert(sequence.oid) {
            plan.cascaded.push(format!("sequence {}", sequence.name));
            plan.details.push(format!(
                "sequence {} depends on schema {name}",
                sequence.name
            ));
            plan.depend_on_sequence(d, sequence)?;
        }
    }
    let types: Vec<Arc<NamedType>> = d
        .catalog
        .named_types(d.database)
        .filter(|named| named.schema == schema.oid)
        .cloned()
        .collect();
    plan.add_routines(d, &format!("schema {name}"), |it| it.schema == schema.oid);
    let of_tables = |it: &Lesser| {
        (it.statistics()).is_some_and(|it| tables.iter().any(|own| own.oid == it.of_table))
    };
    plan.add_lesser(d, &format!("schema {name}"), |it| {
        it.schema == schema.oid && !of_tables(it)
    });
    let mut of_types = ddl::drop_type::OfTypes::default();
    for extension in d
        .catalog
        .extensions(d.database)
        .iter()
        .filter(|own| own.schema == schema.oid)
    {
        plan.cascaded.push(format!("extension {}", extension.name));
        plan.details.push(format!(
            "extension {} depends on schema {name}",
            extension.name
        ));
        of_types.add_extension(d, extension, &mut plan)?;
    }
    for own in d
        .catalog
        .collations(d.database)
        .iter()
        .filter(|own| own.schema == schema.oid)
    {
        plan.cascaded.push(format!("collation {}", own.name));
        plan.details
            .push(format!("collation {} depends on schema {name}", own.name));
        of_types.add_collation(d, own, &mut plan)?;
    }
    for named in &types {
        let shown = d
            .catalog
            .type_name(&d.statement.settings.search_path, named);
        plan.cascaded.push(format!("type {shown}"));
        plan.details
            .push(format!("type {shown} depends on schema {name}"));
        of_types.add(d, named, &mut plan)?;
    }
    plan.execute(d, &format!("schema {name}"), cascade).await?;
    of_types.drop(d).await
}
