//! The regions of a database, and where in them a table lies.
//!
//! Every table of a database with regions has a [`TableLocality`], which holds a copy of the database's [`Regions`]. So a table's
//! descriptor alone says where its rows and its locks are, and what its shards are asked for. `ALTER DATABASE` renews the copies
//! under the tables' locks (`ddl::locality`).

use super::descriptor::Table;
use super::sharding::Sharding;
use serde::{Deserialize, Serialize};
use sharding::{RegionRule, Survive};
use std::fmt;
use types::{Datum, Error, FormatContext, Result, SqlState};

/// The name under which the region column of a table is hidden.
pub const HIDDEN_REGION_COLUMN: &str = "phantom_region";

/// Parameters of databases.
pub const REGIONS: &str = "phantom.regions";
pub const PRIMARY_REGION: &str = "phantom.primary_region";
pub const SURVIVE: &str = "phantom.survive";

/// Whether it is one of these parameters, which only a database has.
pub fn is_region_parameter(name: &str) -> bool {
    let mut all = [REGIONS, PRIMARY_REGION, SURVIVE].into_iter();
    all.any(|known| known.eq_ignore_ascii_case(name))
}

/// Options of tables.
pub const LOCALITY: &str = "locality";
pub const REGION_COLUMN: &str = "region_column";

/// What `ALTER DATABASE` has said of regions. The other parameters may be set before there are any.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Regions {
    pub names: Vec<String>,
    /// `None`: the first one.
    pub primary: Option<String>,
    /// Else it survives the loss of a zone.
    pub survives_region: bool,
}

impl Regions {
    /// `None`: there are no regions.
    pub fn primary(&self) -> Option<&str> {
        let first = self.names.first()?;
        Some(self.primary.as_ref().unwrap_or(first))
    }

    pub fn has(&self, region: &str) -> bool {
        self.names.iter().any(|name| name == region)
    }

    /// The region that counts as its own for a gateway that stands in `region`.
    pub fn nearest<'r>(&'r self, region: Option<&'r str>) -> Option<&'r str> {
        region.filter(|it| self.has(it)).or(self.primary())
    }

    /// The value of `phantom.survive`.
    pub fn survives(&self) -> &'static str {
        match self.survives_region {
            true => "region",
            false => "zone",
        }
    }

    /// The parameters that are set. In this order they can be set one by one, as a dump does.
    pub fn parameters(&self) -> Vec<(&'static str, String)> {
        let survive = self.survives_region.then(|| self.survives().to_owned());
        let names = (!self.names.is_empty()).then(|| self.names.join(", "));
        let all = [
            (SURVIVE, survive),
            (PRIMARY_REGION, self.primary.clone()),
            (REGIONS, names),
        ];
        let set = all.into_iter();
        set.filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }

    /// What is asked for a table that says nothing of its own.
    pub fn rule(&self) -> Option<RegionRule> {
        Some(RegionRule {
            regions: self.names.clone(),
            primary: self.primary()?.to_owned(),
            survive: match self.survives_region {
                true => Survive::Region,
                false => Survive::Zone,
            },
            ..RegionRule::default()
        })
    }

    pub(crate) fn listed(&self) -> String {
        format!(
            "The regions of the database are: {}.",
            self.names.join(", ")
        )
    }
}

/// The option `locality`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocalityKind {
    /// At home in the primary region.
    #[default]
    Regional,
    RegionalIn(String),
    /// Each row is at home in the region that it names: see [`Sharding::Regions`].
    RegionalByRow,
    /// Written in the primary region, and read in all.
    Global,
}

impl fmt::Display for LocalityKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LocalityKind::Regional => f.write_str("regional"),
            LocalityKind::RegionalIn(region) => write!(f, "regional in {region}"),
            LocalityKind::RegionalByRow => f.write_str("regional by row"),
            LocalityKind::Global => f.write_str("global"),
        }
    }
}

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableLocality {
    pub kind: LocalityKind,
    /// Those of the database: at least one.
    pub regions: Regions,
}

impl Table {
    /// `None`: its database has no regions.
    pub fn locality_kind(&self) -> Option<&LocalityKind> {
        self.locality.as_ref().map(|it| &it.kind)
    }

    /// `locality = 'global'`.
    pub fn is_global(&self) -> bool {
        self.locality_kind() == Some(&LocalityKind::Global)
    }

    /// `locality = 'regional by row'`.
    pub fn is_by_row(&self) -> bool {
        self.region_column().is_some()
    }

    /// The position of the column that places the rows of a table that is regional by row.
    pub fn region_column(&self) -> Option<usize> {
        match &self.sharding {
            Sharding::Regions { column, .. } => Some(*column),
            _ => None,
        }
    }

    /// The position of the column that `*` and the table's row type leave out.
    pub fn hidden_column(&self) -> Option<usize> {
        let is_hidden = |at: &usize| self.columns[*at].name == HIDDEN_REGION_COLUMN;
        self.region_column().filter(is_hidden)
    }

    /// Whether the column at a position is in no `*`: that one, or `xmin`.
    pub fn hides(&self, position: usize) -> bool {
        self.columns[position].is_xmin || self.hidden_column() == Some(position)
    }

    /// The live columns but for the hidden ones.
    pub fn shown_columns(&self) -> impl Iterator<Item = (usize, &super::descriptor::Column)> {
        self.live_columns().filter(|it| !self.hides(it.0))
    }

    /// The region of each bucket; `None` for one whose region was taken away. Empty unless it is regional by row.
    pub fn bucket_regions(&self) -> &[Option<String>] {
        match &self.sharding {
            Sharding::Regions { homes, .. } => homes,
            _ => &[],
        }
    }

    /// The bucket in which a gateway that stands in `region` looks first. 0 unless the table is regional by row.
    pub fn near_bucket(&self, region: Option<&str>) -> u16 {
        let near = self.locality.as_ref();
        let near = near.and_then(|it| it.regions.nearest(region));
        let mut homes = self.bucket_regions().iter();
        homes.position(|it| it.as_deref() == near).unwrap_or(0) as u16
    }

    /// What the region column at `position` gets by default at a gateway that stands in `region`.
    pub fn region_value(&self, position: usize, region: Option<&str>) -> Result<Datum> {
        let near = self.locality.as_ref();
        let near = near.and_then(|it| it.regions.nearest(region));
        let near = near.ok_or_else(|| Error::internal("a region column without regions"))?;
        let sql_type = &self.columns[position].sql_type;
        Datum::parse_text(near, sql_type, &FormatContext::default())
    }

    /// 23514 for a row whose region column names no region of the database.
    pub fn check_region(&self, row: &[Datum]) -> Result<()> {
        let (Some(position), Some(locality)) = (self.region_column(), &self.locality) else {
            return Ok(());
        };
        let column = &self.columns[position];
        let region = row[position].to_text(&column.sql_type, &FormatContext::default());
        if locality.regions.has(&region) {
            return Ok(());
        }
        let message = format!(
            "value \"{region}\" in column \"{}\" of relation \"{}\" is not a region",
            column.name, self.name
        );
        Err(Error::new(SqlState::CHECK_VIOLATION, message)
            .hint(locality.regions.listed())
            .table(&self.name)
            .column(&column.name))
    }

    /// Where its shards are to lie.
    pub fn region_rule(&self) -> Option<RegionRule> {
        let locality = self.locality.as_ref()?;
        let mut rule = locality.regions.rule()?;
        if let LocalityKind::RegionalIn(region) = &locality.kind {
            rule.primary.clone_from(region);
        }
        let homes = self.bucket_regions().iter();
        let homes = homes.map(|home| home.as_ref().unwrap_or(&rule.primary).clone());
        rule.bucket_homes = homes.collect();
        Some(rule)
    }

    /// Whether it lies elsewhere, or is read in another way, than the tables of its database that say nothing.
    pub fn has_own_locality(&self) -> bool {
        self.locality_kind()
            .is_some_and(|kind| *kind != LocalityKind::Regional)
    }
}
