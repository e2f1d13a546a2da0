//! Following a node that gives away what it has.

use super::client::Client;
use super::picture::{self, Node};
use super::progress::Progress;
use indicatif::HumanBytes;
use std::time::{Duration, Instant};
use types::words::counted;

/// Between two looks.
const POLL: Duration = Duration::from_millis(300);
/// For a node that replaces another: as long as a person needs to start it.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// For the other copies of a drained node's shards: the node that was restarted before it may be just coming back.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(10);
/// To move an empty replica takes about as long as to copy so many bytes.
const MOVE_BYTES: u64 = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// No leases and no sessions, or silent for so long that others take its leases.
    Drained,
    /// It has left the cluster.
    Gone,
}

impl Goal {
    fn is_reached(self, node: &Node) -> bool {
        match self {
            Goal::Drained => match node.leases.zip(node.sessions) {
                Some(left) => left == (0, 0),
                None => ["suspect", "dead"].contains(&node.state.as_str()) || node.wanted == "gone",
            },
            Goal::Gone => node.wanted == "gone",
        }
    }

    /// The work that is left, and the same in words.
    async fn left(self, client: &mut Client, node: &Node) -> Result<(u64, String), String> {
        let leases = node.leases.unwrap_or(0);
        if self == Goal::Drained {
            let sessions = node.sessions.unwrap_or(0);
            let words = format!("{leases} leases and {sessions} sessions left");
            return Ok((leases + sessions, words));
        }
        let (replicas, bytes) = picture::held(client, node.id).await?;
        let words = format!(
            "{leases} leases and {replicas} replicas ({}) left",
            HumanBytes(bytes)
        );
        Ok((bytes + replicas * MOVE_BYTES, words))
    }
}

/// Waits until a node is live that has this number or address and is not `old`. Its number.
pub async fn until_joined(client: &mut Client, name: &str, old: u64) -> Result<u64, String> {
    let (began, mut told) = (Instant::now(), false);
    loop {
        let nodes = picture::nodes(client).await?;
        let is_named = |node: &&Node| {
            let is_there = node.rpc_address == name && node.id != old && node.wanted != "gone";
            is_there || name.parse() == Ok(node.id)
        };
        // The newest one at an address.
        match nodes.iter().rfind(is_named) {
            Some(node) if node.state != "joining" => return Ok(node.id),
            _ if began.elapsed() > JOIN_TIMEOUT => {
                return Err(format!(
                    "node {name} has not joined within {JOIN_TIMEOUT:?}: start it with --join, and name it as \
                     `phantomdb node status` does"
                ));
            }
            _ if !std::mem::replace(&mut told, true) => {
                println!("waiting for node {name} to join");
            }
            _ => {}
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until the node is there. An error if somebody else wants something else of it meanwhile.
pub async fn until(client: &mut Client, number: u64, goal: Goal) -> Result<(), String> {
    let began = Instant::now();
    let (wanted, done) = match goal {
        Goal::Drained => ("drain", "is drained"),
        Goal::Gone => ("decommission", "is decommissioned"),
    };
    let mut progress = Progress::new();
    loop {
        let nodes = picture::nodes(client).await?;
        let node = nodes.iter().find(|node| node.id == number);
        let node = node.ok_or_else(|| format!("node {number} is not there any more"))?;
        if goal.is_reached(node) {
            drop(progress);
            if goal == Goal::Drained {
                until_dispensable(client, number).await?;
            }
            let seconds = began.elapsed().as_secs_f64();
            println!("node {number} {done} ({seconds:.1} s)");
            return Ok(());
        }
        if node.wanted != wanted && node.wanted != "gone" {
            return Err(format!(
                "node {number} was told to {} meanwhile",
                node.wanted
            ));
        }
        let (left, words) = goal.left(client, node).await?;
        progress.show(began.elapsed(), left, &words);
        tokio::time::sleep(POLL).await;
    }
}

/// A node is drained in order to be stopped, so an error says that it must not be.
async fn until_dispensable(client: &mut Client, number: u64) -> Result<(), String> {
    let began = Instant::now();
    loop {
        let shards = picture::shards_that_need(client, number).await?;
        let Some(first) = shards.first() else {
            return Ok(());
        };
        if began.elapsed() > MAJORITY_TIMEOUT {
            return Err(format!(
                "do not stop node {number}: {} no majority without it (shard {first} first), as other copies do not answer\n\
                 HINT: See `phantomdb cluster status`. The node stays drained until `phantomdb node cancel {number}`.",
                counted(shards.len(), "shard has", "shards have")
            ));
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_drained_without_leases_and_sessions_and_gone_when_the_cluster_says_so() {
        let mut node = Node {
            replicas: Some(3),
            leases: Some(1),
            sessions: Some(2),
            wanted: "drain".to_owned(),
            ..Node::default()
        };
        assert!(!Goal::Drained.is_reached(&node));
        (node.leases, node.sessions) = (Some(0), Some(0));
        assert!(Goal::Drained.is_reached(&node));
        // One look that it does not answer says nothing.
        (node.leases, node.sessions) = (None, None);
        node.state = "draining".to_owned();
        assert!(!Goal::Drained.is_reached(&node));
        node.state = "suspect".to_owned();
        assert!(Goal::Drained.is_reached(&node));
        // It holds nothing and has not left yet.
        node.replicas = None;
        assert!(!Goal::Gone.is_reached(&node));
        node.wanted = "gone".to_owned();
        assert!(Goal::Gone.is_reached(&node));
    }
}
