//! The actuators: what starts and stops nodes when a scaling policy says so (`docs/scaling.md`).
//!
//! Which one a node has is its configuration (`--scale-with`) and never comes from SQL: a superuser of the database can
//! say how many nodes there are to be, and cannot have a program run or a URL called.

mod command;
mod kubernetes;
mod local;
mod webhook;

pub use command::Command;
pub use kubernetes::Kubernetes;
pub use local::Local;
pub(crate) use local::until_all_ended;
pub use webhook::Webhook;

use crate::config::Config;
use crate::step_client::StepClient;
use cluster::scaling::{Actuator, Member, Order};
use saga::http::{Client, Request};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

/// Of what a program or a server says about a failure, in a decision's row.
const MAX_COMPLAINT_CHARS: usize = 300;

/// The value of `--scale-with`.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(try_from = "String")]
pub enum ScaleWith {
    /// `local:FOLDER`
    Local(PathBuf),
    /// `command:LINE`
    Command(String),
    /// `http://…`, `https://…`
    Webhook(String),
    /// `kubernetes:STATEFULSET`
    Kubernetes(String),
}

impl FromStr for ScaleWith {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_label = |name: &str| {
            name.bytes()
                .all(|it| it.is_ascii_alphanumeric() || it == b'-')
        };
        let is_url = || {
            let authority = text.parse::<hyper::Uri>().ok()?.into_parts().authority?;
            Some(!authority.as_str().contains('@'))
        };
        match text.split_once(':').filter(|(_, rest)| !rest.is_empty()) {
            Some(("local", folder)) => Ok(ScaleWith::Local(folder.into())),
            Some(("command", line)) => Ok(ScaleWith::Command(line.to_owned())),
            Some(("http" | "https", _)) if is_url() == Some(true) => {
                Ok(ScaleWith::Webhook(text.to_owned()))
            }
            Some(("kubernetes", name)) if is_label(name) => {
                Ok(ScaleWith::Kubernetes(name.to_owned()))
            }
            _ => Err(
                "it is local:FOLDER, command:LINE, kubernetes:STATEFULSET, or a webhook's URL without credentials"
                    .to_owned(),
            ),
        }
    }
}

impl TryFrom<String> for ScaleWith {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

/// The one that the configuration names. An error if it cannot work here.
pub(crate) fn actuator(config: &Config) -> Result<Option<Arc<dyn Actuator>>, String> {
    Ok(Some(match &config.scale_with {
        None => return Ok(None),
        Some(ScaleWith::Local(folder)) => Arc::new(Local::new(folder, config)?),
        Some(ScaleWith::Command(line)) => Arc::new(Command::new(line)),
        Some(ScaleWith::Webhook(url)) => Arc::new(Webhook::new(url)),
        Some(ScaleWith::Kubernetes(name)) => Arc::new(Kubernetes::in_pod(name)?),
    }))
}

/// An order as commands and webhooks get it. `leaving`: the node to remove.
fn describe(order: &Order, leaving: Option<&Member>) -> Value {
    let member = |member: &Member| {
        let locality = member.locality.to_string();
        json!({"id": member.id.0, "address": member.address, "locality": locality})
    };
    json!({
        "action": if leaving.is_some() { "remove" } else { "add" },
        "decision": order.decision,
        "reason": order.reason,
        "nodes": order.nodes,
        "missing": order.missing(),
        "node": leaving.map(member),
        "members": Vec::from_iter(order.members.iter().map(member)),
    })
}

/// As `--join` takes them. A cluster is found by a few of its nodes, and the newest are the likeliest to live.
fn join_list(order: &Order) -> String {
    let members = order.members.iter().rev();
    let members = members.take(membership::discovery::join_address::MAX_JOIN_ADDRESSES);
    Vec::from_iter(members.map(|member| &member.address[..])).join(",")
}

/// The body of an answer that says yes.
async fn send(client: &StepClient, request: Request) -> Result<Vec<u8>, String> {
    let host = request.endpoint.host().to_owned();
    let response = client.send(request).await?;
    match response.status {
        200..300 => Ok(response.body),
        status => Err(complaint(
            format!("{host} answered with HTTP status {status}"),
            &response.body,
        )),
    }
}

/// What went wrong, and the beginning of what the other side said about it.
fn complaint(what: String, said: &[u8]) -> String {
    let said = String::from_utf8_lossy(said);
    let said = said.trim().chars().take(MAX_COMPLAINT_CHARS);
    match String::from_iter(said.map(|it| if it.is_control() { ' ' } else { it })) {
        said if said.is_empty() => what,
        said => format!("{what}: {said}"),
    }
}
