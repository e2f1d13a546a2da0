//! Who a store is: written on its first open, and again when its cluster's version rises.

use bytes::{Buf, Bytes};
use storage::{Engine, Keyspace, WriteBatch};
use types::env::Rng;
use types::{Error, Release, SqlState, StoreId};

const KEY: &[u8] = b"sidentity";
/// The format of release 0.1, which has no cluster version in it. That release reads no other.
const PLAIN: u8 = 1;
const WITH_VERSION: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Of the cluster that the store belongs to. A node refuses stores of another.
    pub cluster: u128,
    pub store: StoreId,
}

impl Identity {
    /// The first store of a new cluster.
    pub(crate) fn found(rng: &dyn Rng) -> Self {
        Identity {
            cluster: (u128::from(rng.next_u64()) << 64) | u128::from(rng.next_u64()),
            store: StoreId(1),
        }
    }

    /// With the cluster version that the store has heard of.
    pub(crate) fn load(engine: &dyn Engine) -> storage::Result<Option<(Self, Release)>> {
        let Some(record) = engine.get(Keyspace::Raft, KEY)? else {
            return Ok(None);
        };
        let damaged = || storage::Error::Corrupt("the store's identity is damaged".to_owned());
        Self::decode(&record).map(Some).ok_or_else(damaged)
    }

    pub(crate) fn put(&self, version: Release, batch: &mut WriteBatch) {
        let is_plain = version == Release::V0_1;
        let mut record = vec![if is_plain { PLAIN } else { WITH_VERSION }];
        record.extend_from_slice(&self.cluster.to_le_bytes());
        record.extend_from_slice(&self.store.0.to_le_bytes());
        if !is_plain {
            record.extend_from_slice(&version.major.to_le_bytes());
            record.extend_from_slice(&version.minor.to_le_bytes());
        }
        let sum = checksum(&record);
        record.extend_from_slice(&sum.to_le_bytes());
        batch.put(Keyspace::Raft, Bytes::from_static(KEY), record);
    }

    fn decode(record: &[u8]) -> Option<(Self, Release)> {
        let (mut body, sum) = record.split_last_chunk()?;
        if u64::from_le_bytes(*sum) != checksum(body) {
            return None;
        }
        let format = body.try_get_u8().ok()?;
        let identity = Identity {
            cluster: body.try_get_u128_le().ok()?,
            store: StoreId(body.try_get_u64_le().ok()?),
        };
        let version = match format {
            PLAIN => Release::V0_1,
            WITH_VERSION => Release {
                major: body.try_get_u16_le().ok()?,
                minor: body.try_get_u16_le().ok()?,
            },
            _ => return None,
        };
        Some((identity, version))
    }
}

/// 55000 unless this program runs with data of this cluster version.
pub(crate) fn check_version(version: Release) -> types::Result<()> {
    let (previous, own) = (Release::PREVIOUS, Release::OWN);
    if (previous..=own).contains(&version) {
        return Ok(());
    }
    let message = format!(
        "the data is of cluster version {version}, and this program runs with {previous} and {own}"
    );
    let hint = match version > own {
        true => format!("The upgrade was finalized. Start release {version}."),
        false => "Upgrade one release at a time, and finalize each upgrade.".to_owned(),
    };
    Err(Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(hint))
}

/// FNV-1a, 64 bits: enough for 30 bytes that are read once.
fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}
