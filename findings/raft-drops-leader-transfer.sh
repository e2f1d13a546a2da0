#!/usr/bin/env bash
# raft 0.7.0: a follower drops a leader transfer that arrives right behind the commit of a change of members.
#
# The leader sends MsgTimeoutNow once the follower has the whole log. If the follower knows of a committed change of members that
# its application has not applied yet, as when both messages are stepped before one Ready, it starts no election: not then,
# and not after the apply. step() returns Ok, and the leader gets no refusal. Unapplied ordinary entries do not have that effect.
#
# Seen, the follower's role after it has applied the entry: Candidate behind an ordinary entry, Follower behind a change of members.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "finding"
edition = "2021"

[dependencies]
raft = { version = "=0.7.0", default-features = false, features = ["protobuf-codec"] }
protobuf = "=2.28.0"
slog = "=2.8.2"

[profile.dev]
debug = false
TOML
cat >src/main.rs <<'RUST'
use protobuf::Message as _;
use raft::{prelude::*, storage::MemStorage, StateRole};

fn role_after(entry_type: EntryType) -> raft::Result<StateRole> {
    let log = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let mut follower = RawNode::new(&Config::new(2), log.clone(), &logger)?;
    let change = ConfChange { change_type: ConfChangeType::RemoveNode, node_id: 3, ..Default::default() };
    let entry = Entry { entry_type, term: 1, index: 1, data: change.write_to_bytes()?.into(), ..Default::default() };
    let message = |msg_type| Message { msg_type, from: 1, to: 2, term: 1, ..Default::default() };

    follower.step(Message { entries: vec![entry].into(), ..message(MessageType::MsgAppend) })?;
    let ready = follower.ready();
    log.wl().append(ready.entries())?;
    follower.advance(ready);

    follower.step(Message { commit: 1, ..message(MessageType::MsgHeartbeat) })?;
    follower.step(message(MessageType::MsgTimeoutNow))?;
    let ready = follower.ready();
    if ready.committed_entries()[0].entry_type == EntryType::EntryConfChange {
        follower.apply_conf_change(&change)?;
    }
    follower.advance(ready);
    follower.advance_apply();
    println!("behind {entry_type:?}: {:?}", follower.raft.state);
    Ok(follower.raft.state)
}

fn main() -> raft::Result<()> {
    assert_eq!(role_after(EntryType::EntryNormal)?, StateRole::Candidate);
    assert_eq!(role_after(EntryType::EntryConfChange)?, StateRole::Follower);
    Ok(())
}
RUST
cargo run --quiet
echo "as described"
