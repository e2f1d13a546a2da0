//! `phantom.check_abandon` and `phantom.abandon_nodes`. Stores know which keys are lost; here they become the tables of all databases.

use super::actions::{Call, node};
use super::loss;
use crate::catalog::Catalog;
use crate::ddl::quote_ident;
use crate::pg_catalog::relations::schema_name;
use crate::{large_objects, replicated, sagas, subscriptions};
use sharding::LostSpan;
use types::key::table_prefix;
use types::{Datum, Error, Result, SqlState, StoreId};

/// What has rows outside of the system shard and is no table.
const OTHER_DATA: [(u32, &str); 4] = [
    (large_objects::DATA_ID, "large objects"),
    (sagas::keys::DATA_ID, "sagas"),
    (replicated::stored::DATA_ID, "streams between clusters"),
    (subscriptions::stored::DATA_ID, "subscriptions"),
];

const NOTHING_LOST: &str =
    "Every shard has a majority without these nodes. Abandoned nodes can never come back.";

const RISK: &str = "\
Commits that only the lost nodes had are lost, also acknowledged ones. Transactions may be left in part.
If the nodes can be started again, do that instead. Once they are abandoned, they can never come back.";

const AFTERWARDS: &str = "\
Transactions may be left in part. For the tables above:
  1. Run REINDEX TABLE (without CONCURRENTLY), and add foreign keys from and to them again, which checks them.
  2. Check the application's own rules, and finish what pg_prepared_xacts shows.
  3. Take a backup, and copy the tables again to their subscribers: their change streams have stopped.";

/// The plan, in lines.
pub(super) async fn check(call: Call) -> Result<Datum> {
    let spans = call.cluster()?.check_abandon(nodes(&call)?).await?;
    Ok(Datum::Text(
        report(&call.context.catalog, &spans, RISK).into(),
    ))
}

/// What was done, in lines. The second argument allows shards of tables to start empty.
pub(super) async fn abandon(call: Call) -> Result<Datum> {
    let (cluster, lost, catalog) = (call.cluster()?, nodes(&call)?, &call.context.catalog);
    let (instance, _) = call.context.effects.session()?;
    let planned = cluster.check_abandon(lost.clone()).await?;
    if !matches!(call.arguments.get(1), Some(Datum::Bool(true))) {
        refuse_to_empty(catalog, &planned)?;
    }
    loss::record(&instance.coordinator, &planned).await?;
    let spans = cluster.abandon_nodes(lost, planned.clone()).await?;
    let mut unplanned = spans.clone();
    unplanned.retain(|span| !planned.iter().any(|it| it.contains(span)));
    loss::record(&instance.coordinator, &unplanned).await?;
    let text = format!(
        "The nodes are abandoned.\n{}",
        report(catalog, &spans, AFTERWARDS)
    );
    Ok(Datum::Text(text.into()))
}

fn refuse_to_empty(catalog: &Catalog, spans: &[LostSpan]) -> Result<()> {
    let emptied =
        (spans.iter()).filter(|it| it.survivor.is_none() && !contents(catalog, it).is_empty());
    let lines: Vec<String> = emptied.map(|span| line(catalog, span)).collect();
    if lines.is_empty() {
        return Ok(());
    }
    Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, "some rows have no replica on the other nodes")
        .detail(lines.join("\n"))
        .hint("Nothing was changed. To give these rows up, pass true as the second argument (--allow-empty on the command line)."))
}

fn nodes(call: &Call) -> Result<Vec<StoreId>> {
    match call.arguments.first() {
        Some(Datum::Array(array)) if !array.elements.is_empty() => {
            array.elements.iter().map(|it| node(Some(it))).collect()
        }
        _ => Err(Error::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "no node is named",
        )),
    }
}

fn report(catalog: &Catalog, spans: &[LostSpan], advice: &str) -> String {
    let mut lines: Vec<String> = spans.iter().map(|span| line(catalog, span)).collect();
    lines.push(
        if spans.is_empty() {
            NOTHING_LOST
        } else {
            advice
        }
        .to_owned(),
    );
    lines.join("\n")
}

fn line(catalog: &Catalog, span: &LostSpan) -> String {
    let shards: Vec<String> = span.shards.iter().map(|it| it.0.to_string()).collect();
    let fate = match span.survivor {
        Some((store, age)) => format!(
            "goes on from node {store}, whose last commit there is {} s old",
            age.as_secs()
        ),
        None => "has no replica left and starts EMPTY".to_owned(),
    };
    let contents = match &contents(catalog, span)[..] {
        [] => "no table".to_owned(),
        names => names.join(", "),
    };
    format!("Shard {} {fate}: {contents}", shards.join("+"))
}

/// The names of all that may have rows or index entries there.
fn contents(catalog: &Catalog, span: &LostSpan) -> Vec<String> {
    let is_there = |data_id| span.has_keys_under(&table_prefix(data_id));
    let mut names = Vec::new();
    for database in catalog.databases() {
        for table in catalog.tables(database.oid) {
            if is_there(table.data_id)
                || table
                    .successor
                    .as_ref()
                    .is_some_and(|it| is_there(it.data_id))
            {
                let schema = schema_name(catalog, table.schema);
                names.push(format!(
                    "{}.{}.{}",
                    quote_ident(&database.name),
                    quote_ident(&schema),
                    quote_ident(&table.name)
                ));
            }
        }
    }
    names.sort();
    let others = OTHER_DATA.iter().filter(|it| is_there(it.0));
    names.extend(others.map(|it| format!("any {}", it.1)));
    names
}
