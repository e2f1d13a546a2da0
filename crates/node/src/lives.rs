//! The lives of this store and of its peers: [`membership::lives`], on disk and between connections and the loop.
//!
//! Connections are judged wherever they come about; what a peer's admission changes is written by the store's loop, in the
//! batch of the turn that takes the peer's first messages, or earlier: before anything leaves that follows from them.

use crate::identity::Identity;
use crate::liveness_record;
use bytes::Bytes;
use membership::lives::{self, Acquaintances, Life, Lineage};
use parking_lot::Mutex;
use storage::{Engine, Keyspace, WriteBatch};
use types::env::{Doubt, Rng};
use types::{Error, Result, SqlState, StoreId, Timestamp};

const LINEAGE_KEY: &[u8] = b"slineage";
const PEERS_KEY: &[u8] = b"slives";
const COPY_KEY: &[u8] = b"scopy";

const HINT: &str = "Another process has gone on as this node, or this disk was put back from an older copy, and has forgotten what the \
                    node acknowledged. To use this machine as a new node, start it with --join ADDRS --replace-damaged-store.";

/// See the module.
#[derive(Default)]
pub(crate) struct Lives(Mutex<State>);

#[derive(Default)]
struct State {
    /// `None`: of a store that has no disk, in tests.
    own: Option<Lineage>,
    /// Until when this store has asked for support, by what is on its disk.
    asked: Timestamp,
    peers: Acquaintances,
    unwritten: Unwritten,
    is_copy: bool,
    /// A known bug, to prove that the simulator finds it: every store is taken for the one that is known.
    trusts_all: bool,
}

/// What is not on disk yet of what is remembered of peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Unwritten {
    #[default]
    Nothing,
    /// They asked for more. It goes with the next record of the liveness protocol, which says the same.
    Requests,
    /// One was let in.
    Admissions,
}

impl Lives {
    /// Begins the next life of the store, durably. `asked`: until when it has ever asked for support.
    pub(crate) fn begin(&self, engine: &dyn Engine, rng: &dyn Rng, asked: Timestamp) -> Result<()> {
        if engine.get(Keyspace::Raft, COPY_KEY)?.is_some() {
            return Err(copied("its peers refused it when it ran last"));
        }
        let damaged =
            || storage::Error::Corrupt("a record of the store's lives is damaged".to_owned());
        let read = |key| engine.get(Keyspace::Raft, key);
        let before = match read(LINEAGE_KEY)? {
            Some(record) => Some(Lineage::decode(&record).ok_or_else(damaged)?),
            None => None,
        };
        let peers = match read(PEERS_KEY)? {
            Some(record) => Acquaintances::decode(&record).ok_or_else(damaged)?,
            None => Acquaintances::default(),
        };
        let next = Lineage::begin(before.clone(), asked, rng.next_u64());
        let mut batch = WriteBatch::default();
        batch.put(
            Keyspace::Raft,
            Bytes::from_static(LINEAGE_KEY),
            next.encode(),
        );
        let own = match (engine.write(batch), before) {
            (Ok(()), _) => {
                engine.sync()?;
                next
            }
            // A full disk must not keep a node from serving. It goes on in its last life: its peers still see whether it
            // has forgotten anything.
            (Err(storage::Error::DiskFull(_)), Some(before)) => before,
            (Err(error), _) => return Err(error.into()),
        };
        *self.0.lock() = State {
            own: Some(own),
            asked,
            peers,
            ..State::default()
        };
        Ok(())
    }

    pub(crate) fn trust_all(&self) {
        self.0.lock().trusts_all = true;
    }

    /// It is on disk that this store asks for support until then.
    pub(crate) fn asks(&self, until: Timestamp) {
        let mut state = self.0.lock();
        state.asked = state.asked.max(until);
    }

    /// A peer asks for support until then.
    pub(crate) fn asked_by(&self, peer: StoreId, until: Timestamp) {
        let mut state = self.0.lock();
        if state.peers.asked(peer, until) {
            state.unwritten = state.unwritten.max(Unwritten::Requests);
        }
    }

    pub(crate) fn challenge(&self, from: StoreId) -> Bytes {
        let state = self.0.lock();
        lives::encode_challenge(state.peers.of(from).filter(|_| !state.trusts_all))
    }

    /// An error that is no [`Doubt::NotYet`]: this store is a copy, and must stop.
    pub(crate) fn prove(
        &self,
        peer: StoreId,
        challenge: Bytes,
    ) -> std::result::Result<Bytes, Doubt> {
        let mut state = self.0.lock();
        let Some(own) = &state.own else {
            return Ok(Bytes::new());
        };
        if state.is_copy {
            // A new node would take this one for the store, and the real one for the copy.
            return Err(Doubt::Stranger("another node has said so".to_owned()));
        }
        // What cannot be read is of a later version, which will judge for itself.
        let known = lives::decode_challenge(challenge).flatten();
        if let Some(known) = known
            && !own.remembers(known, state.asked)
        {
            state.is_copy = true;
            let number = known.life.number;
            return Err(Doubt::Stranger(format!(
                "node {peer} knows more of it than its own disk: a start with number {number}"
            )));
        }
        Ok(lives::encode_proof(
            own.present(),
            known.map(|known| known.life),
        ))
    }

    /// Whether that is news which the loop has to write.
    pub(crate) fn admit(
        &self,
        from: StoreId,
        proof: Option<Bytes>,
    ) -> std::result::Result<bool, Doubt> {
        // Older programs have none.
        let Some(proof) = proof else {
            return Ok(false);
        };
        let mut state = self.0.lock();
        let read: Option<(Life, Option<Life>)> = lives::decode_proof(proof);
        let admitted = read.and_then(|(life, remembers)| {
            let known = state.peers.of(from).map(|known| known.life);
            let remembers = if state.trusts_all { known } else { remembers };
            state.peers.admit(from, life, remembers)
        });
        match admitted {
            Some(is_news) => {
                if is_news {
                    state.unwritten = Unwritten::Admissions;
                }
                Ok(is_news)
            }
            // Something was learned of the store since the question, or this node was about to start then. The next
            // question says so, and a copy finds out by it.
            None => Err(Doubt::NotYet),
        }
    }

    /// Puts what has to be written now into the batch, and says whether there was something. `asks`: a record of the liveness
    /// protocol is written.
    pub(crate) fn put(&self, asks: bool, batch: &mut WriteBatch) -> bool {
        let mut state = self.0.lock();
        let least = match asks {
            true => Unwritten::Requests,
            false => Unwritten::Admissions,
        };
        if state.unwritten < least {
            return false;
        }
        batch.put(
            Keyspace::Raft,
            Bytes::from_static(PEERS_KEY),
            state.peers.encode(),
        );
        state.unwritten = Unwritten::Nothing;
        true
    }

    /// The last batch was not written.
    pub(crate) fn put_again(&self) {
        self.0.lock().unwritten = Unwritten::Admissions;
    }
}

/// Notes durably that the store on this engine must not start again.
pub(crate) fn note_copy(engine: &dyn Engine) -> storage::Result<()> {
    let mut batch = WriteBatch::default();
    batch.put(Keyspace::Raft, Bytes::from_static(COPY_KEY), vec![1]);
    engine.write(batch)?;
    engine.sync()
}

/// Whether the store on this engine was found to be a copy of another one, and must not start again.
pub fn is_copy(engine: &dyn Engine) -> storage::Result<bool> {
    Ok(engine.get(Keyspace::Raft, COPY_KEY)?.is_some())
}

/// Whether the store on the engine `by` remembers more of the store on `copy` than that one does itself. For those who
/// break things on purpose.
pub fn is_outdated(copy: &dyn Engine, by: &dyn Engine) -> storage::Result<bool> {
    let (Some((identity, _)), Some(own)) = (
        Identity::load(copy)?,
        copy.get(Keyspace::Raft, LINEAGE_KEY)?,
    ) else {
        return Ok(false);
    };
    let peers = by.get(Keyspace::Raft, PEERS_KEY)?;
    let peers = peers.and_then(|record| Acquaintances::decode(&record));
    let known = peers.and_then(|peers| peers.of(identity.store));
    let asked = liveness_record::load(copy)?.requested;
    let own = Lineage::decode(&own);
    Ok(known
        .zip(own)
        .is_some_and(|(known, own)| !own.remembers(known, asked)))
}

pub(crate) fn copied(why: &str) -> Error {
    let message = format!("this node is a copy of another one: {why}");
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(HINT)
}
