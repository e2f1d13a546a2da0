//! Where in the world the shards of a table are to lie, and which loss they are to survive.
//!
//! A shard's *home* is the region of its lease. Every other region of the database has a replica of it, for reads near the reader.

use bytes::Bytes;
use types::codec::{Reader, put_field, put_number_field};

const REGION: u64 = 1;
const PRIMARY: u64 = 2;
const SURVIVES_REGION: u64 = 3;
const BUCKET_HOME: u64 = 4;

/// The largest loss after which a shard still takes writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Survive {
    /// All voters are in the home region, so a write waits for no other.
    #[default]
    Zone,
    /// No region has half of the voters, so a write waits for a second region.
    Region,
}

/// See the module. Regions are named as in the tier `region` of nodes' localities.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegionRule {
    /// Those of the database.
    pub regions: Vec<String>,
    /// The home of all keys that `bucket_homes` does not speak of.
    pub primary: String,
    pub survive: Survive,
    /// Of a table that is regional by row: the home of each bucket, by its number.
    pub bucket_homes: Vec<String>,
}

impl RegionRule {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for region in &self.regions {
            put_field(&mut out, REGION, region.as_bytes());
        }
        put_field(&mut out, PRIMARY, self.primary.as_bytes());
        let survives_region = self.survive == Survive::Region;
        put_number_field(&mut out, SURVIVES_REGION, survives_region.into());
        for home in &self.bucket_homes {
            put_field(&mut out, BUCKET_HOME, home.as_bytes());
        }
        out
    }

    /// `None`: malformed.
    pub(crate) fn decode(bytes: Bytes) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let mut rule = RegionRule::default();
        while reader.left() > 0 {
            let (name, mut value) = reader.field()?;
            match name {
                REGION => rule.regions.push(value.rest_as_text()?),
                PRIMARY => rule.primary = value.rest_as_text()?,
                SURVIVES_REGION if value.rest_as_number()? != 0 => rule.survive = Survive::Region,
                BUCKET_HOME => rule.bucket_homes.push(value.rest_as_text()?),
                _ => {}
            }
        }
        Some(rule)
    }
}
