//! Whom a message between nodes is for.

/// Which part of a node a message or a call is for. The first byte says it: each part has sixteen kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Part {
    /// Messages between the replicas of a group, and support between stores.
    Raft = 0x10,
    /// What becomes of transactions over several shards.
    Outcomes = 0x20,
    /// Reads, locks and commits.
    Kv = 0x30,
    /// Joining, and what the cluster manager asks of stores.
    Manager = 0x40,
    /// A replica's data.
    Snapshot = 0x50,
    /// What nodes tell each other of themselves.
    Gossip = 0x60,
    /// Of nodes that look for their cluster.
    Discovery = 0x70,
    /// Notifications, and what sessions ask about those of other nodes.
    Sessions = 0x80,
    /// Where the load of shards lies, and moves that are given up.
    Balance = 0xb0,
    /// A call of any other part, whose spans are wanted with its answer.
    Traced = 0xe0,
}

impl Part {
    const ALL: [Part; 10] = [
        Part::Raft,
        Part::Outcomes,
        Part::Kv,
        Part::Manager,
        Part::Snapshot,
        Part::Gossip,
        Part::Discovery,
        Part::Sessions,
        Part::Balance,
        Part::Traced,
    ];

    /// Whose this message or call is. `None`: of a newer version than this program.
    pub fn of(frame: &[u8]) -> Option<Part> {
        let part = frame.first()? & 0xf0;
        Part::ALL.into_iter().find(|known| *known as u8 == part)
    }
}
