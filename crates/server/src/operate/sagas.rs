//! `phantomdb saga`: sagas as a list, one saga's story with its timeline, and a person's decisions.

use super::client::{Client, Rows};
use super::draw::table;
use super::timeline::{self, Bar};
use crate::cli::{SagaCommand, SagaId};
use std::process::ExitCode;

/// Runs the command.
pub fn saga(command: &SagaCommand) -> Result<ExitCode, String> {
    match command {
        SagaCommand::Ls {
            reach,
            name,
            state,
            limit,
        } => super::run(reach, async |client| {
            print!(
                "{}",
                list(client, name.as_deref(), state.as_deref(), *limit).await?
            );
            Ok(ExitCode::SUCCESS)
        }),
        SagaCommand::Show(saga) => super::run(&saga.reach, async |client| {
            print!("{}", show(client, saga.id).await?);
            Ok(ExitCode::SUCCESS)
        }),
        SagaCommand::Retry(saga) => decide(
            saga,
            &format!("retry_saga({})", saga.id),
            "is tried again",
            "has no step that is stuck or waits for its next attempt",
        ),
        SagaCommand::Cancel { saga, reason } => decide(
            saga,
            &format!("cancel_saga({}, {})", saga.id, literal(reason.as_deref())),
            "is being undone",
            "is not running",
        ),
        SagaCommand::Skip { saga, reason } => decide(
            saga,
            &format!("skip_undo({}, {})", saga.id, literal(reason.as_deref())),
            "goes on without that compensation",
            "has no compensation that fails",
        ),
    }
}

/// Calls a function that says whether it had an effect.
fn decide(saga: &SagaId, call: &str, done: &str, refused: &str) -> Result<ExitCode, String> {
    let id = saga.id;
    super::run(&saga.reach, async |client| {
        // Not sent again: a second `skip_undo` could give up the next compensation too.
        let answer = client.query_once(&format!("SELECT phantom.{call}")).await?;
        if cell(&answer, 0) != "t" {
            let story = client
                .query(&format!("SELECT story FROM phantom.show_saga({id})"))
                .await?;
            return Err(format!("saga {id} {refused}. {}", cell(&story, 0)));
        }
        println!("saga {id} {done}; follow it with: phantomdb saga show {id}");
        Ok(ExitCode::SUCCESS)
    })
}

async fn list(
    client: &mut Client,
    name: Option<&str>,
    state: Option<&str>,
    limit: u32,
) -> Result<String, String> {
    let (name, state) = (literal(name), literal(state));
    let wanted = format!(
        "phantom.sagas WHERE name = coalesce({name}, name) AND state = coalesce({state}, state)"
    );
    let counts =
        format!("SELECT count(*) || ' ' || state FROM {wanted} GROUP BY state ORDER BY state");
    let counts: Vec<String> = client
        .query(&counts)
        .await?
        .into_iter()
        .flatten()
        .flatten()
        .collect();
    if counts.is_empty() {
        return Ok("no such sagas in this database\n".to_owned());
    }
    let newest = format!(
        "SELECT id, name, key, state, date_trunc('second', started), story FROM {wanted} ORDER BY started DESC, id DESC LIMIT {limit}"
    );
    let mut table = table(&["id", "saga", "key", "state", "started", "story"]);
    for row in client.query(&newest).await? {
        table.add_row(row.into_iter().map(Option::unwrap_or_default));
    }
    Ok(format!("{table}\n{}\n", counts.join(", ")))
}

async fn show(client: &mut Client, id: i64) -> Result<String, String> {
    let saga = format!(
        "SELECT format('Saga %s: %s, version %s%s, started by %s at %s', id, name, version, ', key ' || key, started_by, \
         date_trunc('second', started)), story, input FROM phantom.show_saga({id})"
    );
    let saga = client.query(&saga).await?;
    if saga.is_empty() {
        return Err(format!(
            "saga {id} does not exist in this database, or this role may not see it"
        ));
    }
    let steps = format!(
        "SELECT CASE WHEN s.undo THEN 'undo ' ELSE '' END || s.step, s.state, s.story, extract(epoch FROM s.started - g.started), \
         extract(epoch FROM coalesce(s.ended, g.ended, now()) - g.started) \
         FROM phantom.show_steps({id}) s, phantom.show_saga({id}) g ORDER BY s.started NULLS LAST, s.undo, s.position"
    );
    let steps = client.query(&steps).await?;
    let seconds = |cell: &Option<String>| cell.as_deref()?.parse::<f64>().ok();
    let bars: Vec<Bar<'_>> = steps
        .iter()
        .map(|step| Bar {
            name: step[0].as_deref().unwrap_or_default(),
            state: step[1].as_deref().unwrap_or_default(),
            seconds: seconds(&step[3]).zip(seconds(&step[4])),
        })
        .collect();
    let stories: Vec<&str> = steps.iter().filter_map(|step| step[2].as_deref()).collect();
    Ok(format!(
        "{}\nInput: {}\n\n{}\n{}\n\n{}\n",
        cell(&saga, 0),
        cell(&saga, 2),
        timeline::draw(&bars),
        stories.join("\n"),
        cell(&saga, 1)
    ))
}

/// A value of the first row.
fn cell(rows: &Rows, column: usize) -> &str {
    let value = rows.first().and_then(|row| row.get(column));
    value.and_then(Option::as_deref).unwrap_or_default()
}

/// A text in SQL, whatever `standard_conforming_strings` is.
pub(super) fn literal(text: Option<&str>) -> String {
    text.map_or_else(
        || "NULL::text".to_owned(),
        |text| format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''")),
    )
}
