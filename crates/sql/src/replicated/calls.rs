//! The bodies of the functions that make and change streams and rules, in the caller's transaction.

use super::end::shape;
use super::states::States;
use super::stored::{self, Stream, Way};
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::replicated::ChosenRule;
use crate::context::StatementContext;
use crate::ddl::{DdlContext, replicated};
use crate::json_rows;
use crate::query::object_names;
use crate::routines::built_in::Arguments;
use futures::future::{Either, select};
use replication::Rule;
use replication::protocol::{self, Progress, Request, Shape};
use replication::stream::Plan;
use std::pin::pin;
use std::sync::Arc;
use txn::Transaction;
use types::{Datum, Error, Result, SqlState, SqlType};

/// Tombstones are kept at least for a minute, which is well above the age of an idle stream's position, and at most for 100 years.
const RETENTION_MICROS: std::ops::RangeInclusive<i128> = 60_000_000..=3_155_760_000_000_000;
const MAX_NAME_BYTES: usize = 63;

/// A stream whose other cluster is ready for it.
pub(crate) struct NewStream {
    stream: Stream,
    tables: Vec<ObjectId>,
    retention_micros: Option<u64>,
    /// Of the other cluster.
    shapes: Vec<Shape>,
}

impl NewStream {
    /// The first half of `phantom.replicate`. No lock is held while the other cluster is waited for.
    pub async fn agree(ctx: &StatementContext, arguments: Arguments<'_>) -> Result<NewStream> {
        let (instance, _) = ctx.effects.session()?;
        let dialer = instance.dialer.get();
        let dialer =
            dialer.ok_or_else(|| Error::unsupported("reaching other clusters in this place"))?;
        let (url, database) = (arguments.text(0)?, ctx.settings.authority.database);
        let peer = dialer.describe(url)?;
        let tables = tables_of(ctx, arguments)?;
        let names = Vec::from_iter(
            tables
                .iter()
                .map(|it| replicated::shared_name(&ctx.catalog, it)),
        );
        let ways = match arguments.text(2)? {
            "pull" => vec![Way::Pull],
            "push" => vec![Way::Push],
            "both" => vec![Way::Pull, Way::Push],
            other => {
                return Err(invalid(format!("there is no direction \"{other}\""))
                    .hint("It is pull, push or both."));
            }
        };
        let retention_micros = match &arguments.values[4] {
            Datum::Interval(it) if RETENTION_MICROS.contains(&it.comparable_micros()) => {
                Some(it.comparable_micros() as u64)
            }
            Datum::Null => None,
            _ => {
                return Err(invalid(
                    "the retention must be between a minute and 100 years".into(),
                ));
            }
        };
        let id = ctx.env.rng.next_u64();
        let name = (arguments.optional_text(3))
            .map_or_else(|| format!("stream_{:04x}", id as u16), String::from);
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) {
            return Err(invalid(format!(
                "the name of a stream has 1 to {MAX_NAME_BYTES} bytes"
            )));
        }
        let request = Request::Enlist {
            tables: names.clone(),
            retention_micros,
        };
        let asked = pin!(async {
            dialer
                .dial(url)
                .await?
                .call(protocol::encode(&request, &[]))
                .await
        });
        let answer = match select(asked, pin!(ctx.cancel.canceled())).await {
            Either::Left((answer, _)) => answer.map_err(|mut error| {
                if error.state == protocol::OPEN_AGAIN {
                    error.state = SqlState::SERIALIZATION_FAILURE;
                }
                error.context(format!("cluster {peer}"))
            })?,
            Either::Right(_) => return Err(ctx.cancel.error()),
        };
        Ok(NewStream {
            stream: Stream {
                database,
                plan: Plan {
                    id,
                    name,
                    tables: names,
                    generation: 0,
                },
                url: url.to_owned(),
                peer,
                ways,
                is_paused: false,
            },
            tables: tables.iter().map(|it| it.oid).collect(),
            retention_micros,
            shapes: protocol::decode(&answer)?.0,
        })
    }

    /// The second half. Returns the stream's name.
    pub async fn create(self, d: &mut DdlContext<'_>) -> Result<String> {
        let (stream, key) = (&self.stream, self.stream.key());
        if json_rows::lock::<Stream>(d.txn, &key, d.wait)
            .await?
            .is_some()
        {
            let message = format!("stream \"{}\" already exists", stream.plan.name);
            return Err(Error::new(SqlState::DUPLICATE_OBJECT, message));
        }
        for (oid, far) in self.tables.iter().zip(&self.shapes) {
            let table = replicated::begin(d, *oid, self.retention_micros).await?;
            let states = States::of(&table).expect("it has begun");
            let near = shape(d.catalog, &states)?;
            match stream.ways[0] {
                Way::Pull => near.require_agreement(far)?,
                Way::Push => far.require_agreement(&near)?,
            }
            if stream.ways.len() > 1 {
                warn_of_sequences(d.statement, &table);
            }
        }
        json_rows::put(d.txn, key, stream)?;
        Ok(self.stream.plan.name)
    }
}

/// `pause_stream`, `resume_stream` and `drop_stream`.
pub(crate) async fn change_stream(
    txn: &mut Transaction,
    ctx: &StatementContext,
    arguments: Arguments<'_>,
) -> Result<()> {
    let (name, database) = (arguments.text(0)?, ctx.settings.authority.database);
    let (key, policy) = (stored::stream_key(database, name), ctx.wait_policy());
    let Some(mut stream) = json_rows::lock::<Stream>(txn, &key, policy).await? else {
        return forget_incoming(txn, ctx, arguments).await;
    };
    match arguments.function() {
        "drop_stream" => return stored::delete(txn, &stream, policy).await,
        "pause_stream" => stream.is_paused = true,
        _ => {
            stream.is_paused = false;
            stream.plan.generation += u64::from(arguments.flag(1)?);
        }
    }
    json_rows::put(txn, key, &stream)
}

/// Of a stream that another cluster runs, only the position is here. It can be dropped.
async fn forget_incoming(
    txn: &mut Transaction,
    ctx: &StatementContext,
    arguments: Arguments<'_>,
) -> Result<()> {
    let name = arguments.text(0)?;
    let span = stored::progresses(ctx.settings.authority.database);
    let mut all = json_rows::all::<Progress>(&ctx.view, span).await?;
    all.retain(|(_, it, _)| it.name == name);
    if all.is_empty() {
        return Err(Error::new(
            SqlState::UNDEFINED_OBJECT,
            format!("stream \"{name}\" does not exist"),
        ));
    }
    if arguments.function() != "drop_stream" {
        let message = format!("stream \"{name}\" is run by another cluster");
        return Err(
            Error::new(SqlState::WRONG_OBJECT_TYPE, message).hint("Call this where it was made.")
        );
    }
    for (key, ..) in all {
        json_rows::lock::<Progress>(txn, &key, ctx.wait_policy()).await?;
        txn.delete(key)?;
    }
    Ok(())
}

/// `set_conflict_rule` and `stop_replicating`, which a table's owner may call.
pub(crate) async fn change_table(
    d: &mut DdlContext<'_>,
    arguments: Arguments<'_>,
) -> Result<Datum> {
    let table = table_of(d.catalog, d.statement, arguments.number(0)? as ObjectId)?;
    require_owner(d.statement, &table)?;
    if arguments.function() == "stop_replicating" {
        return replicated::end(d, table.oid).await.map(Datum::Bool);
    }
    let rule = arguments.optional_text(1).map(Rule::named).transpose()?;
    let function = arguments.values[3].as_i64().map(|oid| oid as ObjectId);
    if (rule == Some(Rule::Function)) != function.is_some() {
        return Err(invalid(
            "the rule \"function\" needs a function, and no other rule takes one".into(),
        ));
    }
    let rule = rule.map(|rule| ChosenRule { rule, function });
    replicated::set_rule(d, table.oid, arguments.optional_text(2), rule).await?;
    Ok(Datum::Null)
}

/// For another cluster: has the tables with these shared names replicated.
pub(crate) async fn enlist(
    d: &mut DdlContext<'_>,
    names: &[String],
    retention_micros: Option<u64>,
) -> Result<()> {
    for name in names {
        let oid = match d.catalog.replicated_table(d.database, name) {
            Some(table) => table.oid,
            None => named(d.catalog, d.statement, name)?.oid,
        };
        replicated::begin(d, oid, retention_micros).await?;
    }
    Ok(())
}

/// 42501 unless the role owns the table.
pub(super) fn require_owner(ctx: &StatementContext, table: &Table) -> Result<()> {
    match ctx.rights().inherits(table.owner) {
        true => Ok(()),
        false => Err(crate::access::denied(format!(
            "must be owner of table {}",
            table.name
        ))),
    }
}

/// Older tables first: mostly they are the ones that foreign keys refer to.
fn tables_of(ctx: &StatementContext, arguments: Arguments<'_>) -> Result<Vec<Arc<Table>>> {
    let names = arguments.required(1, |value| match value {
        Datum::Array(names) => names
            .elements
            .iter()
            .map(Datum::as_str)
            .collect::<Option<Vec<_>>>(),
        _ => None,
    })?;
    let tables = names.into_iter().map(|name| named(&ctx.catalog, ctx, name));
    let mut tables = tables.collect::<Result<Vec<_>>>()?;
    tables.sort_by_key(|it| it.oid);
    tables.dedup_by_key(|it| it.oid);
    tables
        .iter()
        .try_for_each(|it| replicated::check(&ctx.catalog, it))?;
    match tables.is_empty() {
        true => Err(invalid("a stream needs at least one table".into())),
        false => Ok(tables),
    }
}

fn named(catalog: &Catalog, ctx: &StatementContext, name: &str) -> Result<Arc<Table>> {
    let oid = object_names::parse(name, &SqlType::Regclass, catalog, &ctx.settings)?;
    table_of(catalog, ctx, oid.as_i64().unwrap_or(0) as ObjectId)
}

fn table_of(catalog: &Catalog, ctx: &StatementContext, oid: ObjectId) -> Result<Arc<Table>> {
    let table = catalog
        .table(oid)
        .filter(|it| it.database == ctx.settings.authority.database);
    table.cloned().ok_or_else(|| {
        let name = object_names::show(oid, &SqlType::Regclass, catalog, &ctx.settings);
        Error::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{name}\" is not a table"),
        )
    })
}

/// Two clusters that count up one by one give different rows one key, and one of them is lost to the table's rule.
fn warn_of_sequences(ctx: &StatementContext, table: &Table) {
    let key = table.primary_key.iter().flat_map(|key| &key.columns);
    let columns = key.map(|position| &table.columns[*position]);
    let sequences =
        columns.flat_map(|it| it.owned_sequence.into_iter().chain(it.default_sequences()));
    let mut sequences = sequences.filter_map(|oid| ctx.catalog.sequence(oid));
    if let Some(sequence) = sequences.find(|it| it.increment.abs() == 1) {
        let message = format!(
            "both clusters may give new rows of table \"{}\" the same key",
            table.name
        );
        ctx.effects.warn(Error::new(SqlState::WARNING, message).hint(format!(
            "Let them take turns: ALTER SEQUENCE {} INCREMENT BY 10 RESTART WITH a number whose last digit differs in each cluster.",
            sequence.name
        )));
    }
}

fn invalid(message: String) -> Error {
    Error::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
