//! `ALTER DATABASE … SET (phantom.regions = …, phantom.primary_region = …, phantom.survive = …)`.
//!
//! All tables of the database are locked and get their new locality in the same transaction. No row is moved by it: a table that
//! is regional by row gets an empty bucket for a new region, and gives up the bucket of another only if that is empty.

use super::{DdlContext, rows};
use crate::catalog::descriptor::{Database, ObjectId, Table};
use crate::catalog::locality::{LocalityKind, PRIMARY_REGION, REGIONS, Regions, TableLocality};
use crate::catalog::sharding::Sharding;
use crate::catalog::store;
use sharding::RegionRule;
use sharding::strategy::MAX_BUCKETS;
use types::{Error, Result, SqlState};

/// The value that resets a parameter.
pub(super) const DEFAULT: &str = "default";

/// Sets one of the parameters.
pub(super) fn assign(regions: &mut Regions, name: &str, value: &str) -> Result<()> {
    let name = name.to_ascii_lowercase();
    let invalid = |hint: String| {
        let message = format!("invalid value for parameter \"{name}\": \"{value}\"");
        Error::new(SqlState::INVALID_PARAMETER_VALUE, message).hint(hint)
    };
    let given = Some(value.trim()).filter(|it| !it.eq_ignore_ascii_case(DEFAULT));
    match name.as_str() {
        REGIONS => {
            regions.names.clear();
            for region in given.iter().flat_map(|it| it.split(',')).map(str::trim) {
                if region.is_empty() || regions.has(region) {
                    return Err(invalid("Name each region once: 'eu, us, asia'.".into()));
                }
                if regions.names.len() == usize::from(MAX_BUCKETS) {
                    return Err(invalid(format!("There may be {MAX_BUCKETS} regions.")));
                }
                regions.names.push(region.to_owned());
            }
        }
        PRIMARY_REGION => regions.primary = given.map(str::to_owned),
        _ => {
            regions.survives_region = match given.map(str::to_ascii_lowercase).as_deref() {
                None | Some("zone") => false,
                Some("region") => true,
                _ => return Err(invalid("Valid values are \"zone\" and \"region\".".into())),
            }
        }
    }
    Ok(())
}

/// Brings the tables of a locked database in line with its changed regions, if the nodes can do what those ask.
pub(super) async fn follow(d: &mut DdlContext<'_>, database: &Database) -> Result<()> {
    let mut rules = Vec::from_iter(database.regions.rule());
    let nodes = crate::cluster::localities(d.statement).await?;
    rules.iter().try_for_each(|rule| rule.check(&nodes))?;
    for oid in tables_of(d, database).await? {
        let table = d.lock_table(oid).await?;
        let changed = with_regions(d, &table, &database.regions).await?;
        if let Some(rule) = changed.region_rule().filter(|it| !rules.contains(it)) {
            rule.check(&nodes)?;
            rules.push(rule);
        }
        if changed != *table {
            d.put_table(changed)?;
        }
    }
    Ok(())
}

/// An error if the nodes cannot do what a rule asks.
pub(super) async fn check_nodes(d: &DdlContext<'_>, rule: &RegionRule) -> Result<()> {
    rule.check(&crate::cluster::localities(d.statement).await?)
}

/// 40001 if the working copy lacks a table that was made while the database's lock was waited for.
async fn tables_of(d: &DdlContext<'_>, database: &Database) -> Result<Vec<ObjectId>> {
    let newest = store::load(&d.newest_view().await?).await?;
    let tables: Vec<ObjectId> = newest.tables(database.oid).map(|it| it.oid).collect();
    match tables.iter().all(|oid| d.catalog.table(*oid).is_some()) {
        true => Ok(tables),
        false => Err(Error::new(
            SqlState::SERIALIZATION_FAILURE,
            format!(
                "a table was created in database \"{}\" by another transaction",
                database.name
            ),
        )),
    }
}

async fn with_regions(d: &DdlContext<'_>, table: &Table, regions: &Regions) -> Result<Table> {
    let kind = table.locality_kind().cloned().unwrap_or_default();
    let in_use = |message: String| Error::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message);
    let is_homeless = match &kind {
        LocalityKind::Regional => false,
        LocalityKind::RegionalIn(region) => !regions.has(region),
        LocalityKind::RegionalByRow | LocalityKind::Global => regions.names.is_empty(),
    };
    if is_homeless {
        let name = &table.name;
        return Err(in_use(format!(
            "cannot take regions away while table \"{name}\" is {kind}"
        ))
        .hint(format!(
            "First: ALTER TABLE {} SET (locality = 'regional').",
            super::quote_ident(name)
        )));
    }
    let mut changed = table.clone();
    changed.locality = (!regions.names.is_empty()).then(|| {
        let regions = regions.clone();
        Box::new(TableLocality { kind, regions })
    });
    let Sharding::Regions { column, homes } = &mut changed.sharding else {
        return Ok(changed);
    };
    for (bucket, home) in (0..).zip(homes.iter_mut()) {
        if let Some(region) = home.take_if(|region| !regions.has(region))
            && !rows::is_bucket_empty(d, table, bucket).await?
        {
            return Err(in_use(format!(
                "cannot take region \"{region}\" away because table \"{}\" has rows there",
                table.name
            ))
            .hint(format!(
                "Delete them, or move them with an UPDATE of column \"{}\".",
                table.columns[*column].name
            )));
        }
    }
    for region in &regions.names {
        if !homes.iter().flatten().any(|home| home == region) {
            match homes.iter_mut().find(|home| home.is_none()) {
                Some(vacant) => *vacant = Some(region.clone()),
                None => homes.push(Some(region.clone())),
            }
        }
    }
    Ok(changed)
}
