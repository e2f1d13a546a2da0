//! Where in the world the shards of a table are to lie, and which loss they are to survive.
//!
//! A shard's *home* is the region of its lease. Every other region of the database has a replica of it, for reads near the reader.

use bytes::Bytes;
use std::collections::BTreeSet;
use types::codec::{Reader, put_field, put_number_field};
use types::key::{bucket_prefix, table_prefix};
use types::{Error, Locality, SqlState};

/// The fewest zones or regions of which one can be lost while a majority of the voters stays.
const FEWEST_PLACES: usize = 3;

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

impl Survive {
    /// As `phantom.survive` says it.
    pub fn name(self) -> &'static str {
        match self {
            Survive::Zone => "zone",
            Survive::Region => "region",
        }
    }
}

/// What holds for one shard. Keys with different goals do not share one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegionGoal {
    pub home: String,
    pub survive: Survive,
    /// Each has a replica, and no other has a voter. Sorted.
    pub regions: Vec<String>,
    /// So has every other region that has nodes: all gateways read the system shard.
    pub everywhere: bool,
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
    /// Says why nodes at these places cannot do what the rule asks: 22023 if no nodes could, 55000 if others could.
    ///
    /// Only homes need zones to lose: the primary region, and those of `bucket_homes`. A node that names no zone counts
    /// as a zone of its own.
    pub fn check(&self, nodes: &[Locality]) -> Result<(), Error> {
        self.check_itself()?;
        let nodes_of = |region: &str| -> Vec<&Locality> {
            let there = nodes.iter().filter(|node| node.region() == Some(region));
            there.collect()
        };
        if let Some(empty) = self.regions.iter().find(|it| nodes_of(it).is_empty()) {
            let known: BTreeSet<&str> = nodes.iter().filter_map(Locality::region).collect();
            let detail = match Vec::from_iter(known).join(", ") {
                known if known.is_empty() => "No node of the cluster names a region.".to_owned(),
                known => format!("The cluster has nodes in: {known}."),
            };
            return Err(too_few(format!("region \"{empty}\" has no node"))
                .detail(detail)
                .hint(format!("Start a node with --locality region={empty}.")));
        }
        match self.survive {
            Survive::Region => Ok(()),
            Survive::Zone => self
                .homes()
                .try_for_each(|home| check_zones(home, &nodes_of(home))),
        }
    }

    fn check_itself(&self) -> Result<(), Error> {
        let invalid = |why: String| Error::new(SqlState::INVALID_PARAMETER_VALUE, why);
        if let Some(home) = self.homes().find(|home| !self.regions.contains(home)) {
            return Err(
                invalid(format!("region \"{home}\" is not a region of the database"))
                    .hint("Add it to phantom.regions."),
            );
        }
        let count = BTreeSet::from_iter(&self.regions).len();
        if self.survive == Survive::Region && count < FEWEST_PLACES {
            let regions = counted(count, "region");
            return Err(invalid(format!("{regions} can't survive the loss of one"))
                .detail("A majority of each shard's voters must lie outside of any one region.")
                .hint("Name at least 3 regions, or set phantom.survive = 'zone'."));
        }
        Ok(())
    }

    fn homes(&self) -> impl Iterator<Item = &String> {
        [&self.primary].into_iter().chain(&self.bucket_homes)
    }

    pub(crate) fn goal(&self, home: &str) -> RegionGoal {
        let mut regions = self.regions.clone();
        regions.sort_unstable();
        RegionGoal {
            home: home.to_owned(),
            survive: self.survive,
            regions,
            everywhere: false,
        }
    }

    /// The home of a table's keys, each from a key on, in order.
    pub(crate) fn homes_by_key(&self, table: u32) -> Vec<(Bytes, &str)> {
        let start = |bucket: u16| match bucket {
            0 => Bytes::copy_from_slice(&table_prefix(table)),
            _ => Bytes::copy_from_slice(&bucket_prefix(table, bucket)),
        };
        // What follows the last bucket are the indexes beside the buckets.
        let homes = self.bucket_homes.iter().chain([&self.primary]);
        let homes = (0..=u16::MAX).zip(homes);
        homes
            .map(|(bucket, home)| (start(bucket), &**home))
            .collect()
    }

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

fn check_zones(home: &str, nodes: &[&Locality]) -> Result<(), Error> {
    let named: BTreeSet<&str> = nodes.iter().filter_map(|node| node.zone()).collect();
    let zones = named.len() + nodes.iter().filter(|node| node.zone().is_none()).count();
    let has = match (nodes.len(), zones) {
        (nodes, _) if nodes < FEWEST_PLACES => counted(nodes, "node"),
        (_, zones) if zones < FEWEST_PLACES => counted(zones, "zone"),
        _ => return Ok(()),
    };
    Err(too_few(format!(
        "region \"{home}\" has {has}, and {FEWEST_PLACES} are needed to survive the loss of a zone"
    ))
    .hint(format!(
        "Start nodes in other zones with --locality region={home},zone=..., \
         or set phantom.survive = 'region', for which one node in each of 3 regions is enough."
    )))
}

fn too_few(why: String) -> Error {
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, why)
}

fn counted(count: usize, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes are written `region` or `region/zone`.
    fn complaint(regions: &str, homes: &str, survive: Survive, nodes: &str) -> String {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let rule = RegionRule {
            regions: words(regions),
            primary: words(homes).remove(0),
            survive,
            bucket_homes: words(homes).split_off(1),
        };
        let place = |node: &str| format!("region={}", node.replace('/', ",zone=")).parse();
        let nodes: Result<Vec<Locality>, _> = nodes.split(' ').map(place).collect();
        let checked = rule.check(&nodes.expect("localities"));
        checked.map_or_else(|error| error.message.clone(), |()| String::new())
    }

    #[test]
    fn a_region_can_be_lost_of_three_that_have_a_node() {
        let of = |regions, nodes| complaint(regions, "eu", Survive::Region, nodes);
        assert_eq!(of("eu us asia", "eu us asia"), "");
        assert_eq!(
            of("eu us", "eu us asia"),
            "2 regions can't survive the loss of one"
        );
        assert_eq!(of("eu us asia", "eu eu asia"), "region \"us\" has no node");
        assert_eq!(
            of("us asia", "eu us asia"),
            "region \"eu\" is not a region of the database"
        );
    }

    #[test]
    fn a_zone_can_be_lost_of_three_in_each_home() {
        let of = |homes, nodes| complaint("eu us", homes, Survive::Zone, nodes);
        assert_eq!(of("eu", "eu/a eu/b eu/c us"), "");
        assert_eq!(of("eu", "eu eu eu us"), "");
        assert_eq!(
            of("eu eu us", "eu eu eu us"),
            "region \"us\" has 1 node, and 3 are needed to survive the loss of a zone"
        );
        assert_eq!(
            of("eu", "eu/a eu/a eu/b us"),
            "region \"eu\" has 2 zones, and 3 are needed to survive the loss of a zone"
        );
    }
}
