//! All that a cluster knows of one row.

use crate::merging;
use crate::rules::{Rule, Rules};
use crate::version::{Cell, ColumnId, Life, Origin, Value, Version, list};
use bytes::Bytes;
use types::codec::{Reader, put_varint};
use types::{Error, Result};

/// First byte of an encoded state.
pub(crate) const FORMAT: u8 = 1;

/// The versions that no other one replaces, in their order. The default is that of a row which was never heard of.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub(crate) versions: Vec<Version>,
}

/// What a write does to one column.
pub struct Written {
    pub column: ColumnId,
    /// As the table had it; NULL in a new row. It is looked at only in columns with a rule.
    pub old: Value,
    pub new: Value,
}

impl State {
    pub fn versions(&self) -> &[Version] {
        &self.versions
    }

    /// Whether all its versions say that the row is gone.
    pub fn is_tombstone(&self) -> bool {
        !self.versions.iter().any(Version::is_live)
    }

    /// Takes in what another cluster knows. `false`: there was nothing new in it.
    pub fn merge(&mut self, other: &State) -> bool {
        let mut has_changed = false;
        for new in &other.versions {
            if !(self.versions.iter()).any(|own| own == new || own.replaces(new)) {
                self.versions.retain(|own| !new.replaces(own));
                let place = self.versions.partition_point(|own| own < new);
                self.versions.insert(place, new.clone());
                has_changed = true;
            }
        }
        has_changed
    }

    /// A write at `origin`, whose clock shows `now_micros`. `columns` ascend. An update keeps the columns that only other clusters have.
    pub fn write(
        &mut self,
        (origin, now_micros): (Origin, u64),
        rules: &Rules,
        is_insert: bool,
        columns: impl Iterator<Item = Written>,
    ) {
        let mut version = Version::after(&self.versions, origin, now_micros, Life::Live);
        let shown = (!is_insert).then(|| self.resolve(rules)).flatten();
        let mut before: &[Cell] = &[];
        if let Some(shown) = &shown {
            version.born = shown.winner.born;
            before = &shown.cells;
        }
        let cells = columns.map(|written| match rules.columns.get(&written.column) {
            None => Cell::new(written.column, written.new),
            Some(rule) => {
                let before = Cell::find(before, written.column);
                let unseen = before.filter(|_| *rule == Rule::Delta && self.versions.len() == 1);
                let written = match unseen {
                    Some(state) => merging::on_top_of(state, written),
                    None => written,
                };
                merging::write(*rule, before, written, version.dot)
            }
        });
        let mut cells: Vec<Cell> = cells.collect();
        for cell in before {
            if let Err(place) = cells.binary_search_by_key(&cell.column, |it| it.column) {
                cells.insert(place, cell.clone());
            }
        }
        version.cells = cells;
        self.versions = vec![version];
    }

    /// The same for a row that goes. `key`: the cells of its primary key, by column.
    pub fn delete(&mut self, (origin, now_micros): (Origin, u64), life: Life, key: Vec<Cell>) {
        let mut version = Version::after(&self.versions, origin, now_micros, life);
        version.cells = key;
        self.versions = vec![version];
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(FORMAT);
        put_varint(out, self.versions.len() as u64);
        self.versions.iter().for_each(|it| it.encode(out));
    }

    pub fn decode(bytes: Bytes) -> Result<State> {
        let mut reader = Reader::new(bytes);
        let state = State::read(&mut reader).filter(|_| reader.left() == 0);
        state.ok_or_else(|| Error::corrupt("the state of a replicated row cannot be read"))
    }

    /// It has at least one version.
    pub(crate) fn read(reader: &mut Reader) -> Option<State> {
        reader.u8().filter(|format| *format == FORMAT)?;
        let versions = list(reader, Version::decode).filter(|it| !it.is_empty())?;
        Some(State { versions })
    }
}
