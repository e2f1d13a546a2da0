//! An actuator that runs a line of the shell, with the order in its environment.

use super::{MAX_COMPLAINT_CHARS, complaint, describe, join_list};
use cluster::scaling::{Actuator, Member, Order};
use std::io::{self, Read, Seek};
use std::process::Stdio;
use types::env::BoxFuture;

/// See the module. The exit code 0 says that the order is taken.
pub struct Command {
    line: String,
}

impl Command {
    pub fn new(line: &str) -> Command {
        let line = line.to_owned();
        Command { line }
    }

    fn run(&self, order: &Order, leaving: Option<&Member>) -> BoxFuture<Result<(), String>> {
        let mut command = tokio::process::Command::new("sh");
        let action = if leaving.is_some() { "remove" } else { "add" };
        command
            .args(["-c", &self.line])
            .env("SCALE_ACTION", action)
            .env("SCALE_NODES", order.nodes.to_string())
            .env("SCALE_MISSING", order.missing().to_string())
            .env("SCALE_JOIN", join_list(order))
            .env("SCALE_ADDRESS", leaving.map_or("", |node| &node.address))
            .env("SCALE_ORDER", describe(order, leaving).to_string());
        Box::pin(async move {
            let ran = until_exit(command).await;
            ran.map_err(|error| format!("the command cannot be run: {error}"))?
        })
    }
}

async fn until_exit(mut command: tokio::process::Command) -> io::Result<Result<(), String>> {
    // Not a pipe, which a node that the command leaves running would hold open.
    let mut errors = tempfile::tempfile()?;
    command.stdin(Stdio::null()).stdout(Stdio::null());
    command.stderr(errors.try_clone()?).kill_on_drop(true);
    let status = command.status().await?;
    if status.success() {
        return Ok(Ok(()));
    }
    let mut said = Vec::new();
    errors.rewind()?;
    let most_bytes = MAX_COMPLAINT_CHARS * size_of::<char>();
    errors.take(most_bytes as u64).read_to_end(&mut said)?;
    Ok(Err(complaint(
        format!("the command failed ({status})"),
        &said,
    )))
}

impl Actuator for Command {
    fn add(&self, order: Order) -> BoxFuture<Result<(), String>> {
        self.run(&order, None)
    }

    fn remove(&self, order: Order, node: Member) -> BoxFuture<Result<(), String>> {
        self.run(&order, Some(&node))
    }
}
