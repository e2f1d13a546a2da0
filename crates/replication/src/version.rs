//! One write of one row, and how it is stored.

use bytes::Bytes;
use types::codec::{Reader, put_bytes, put_optional_bytes, put_varint};
use xxhash_rust::xxh3::xxh3_64;

/// Names one cluster's copy of one table. It is drawn at random when the table begins to be replicated there.
pub type Origin = u64;
/// Names a column in all clusters: see [`column_id`].
pub type ColumnId = u32;
/// A value's text; `None` is NULL. Text means the same to a column whose type was widened.
pub type Value = Option<Bytes>;

/// Of the column that clusters know by this name.
pub fn column_id(name: &str) -> ColumnId {
    xxh3_64(name.as_bytes()) as ColumnId
}

/// Names a write of a row. The time is a hybrid clock of that row: the wall's, but above all that the write has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dot {
    /// Unix microseconds.
    pub micros: u64,
    pub origin: Origin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Life {
    Live,
    /// By a client.
    Deleted,
    /// To keep a constraint. It yields to every write that it has not seen, which may have put things right.
    Removed,
}

/// See the module. Versions are ordered by their dots.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    pub dot: Dot,
    /// The newest write of each other origin that it has seen, by origin. With `dot` that is its version vector.
    pub(crate) seen: Vec<Dot>,
    /// The insertion that began this life of the row.
    pub born: Dot,
    pub life: Life,
    /// By column. A tombstone has those of the primary key.
    pub cells: Vec<Cell>,
}

/// A column of a version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cell {
    pub column: ColumnId,
    pub value: Value,
    pub(crate) note: Note,
}

/// What the rule of a column needs to know beside its value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Note {
    None,
    /// The write that gave it its value.
    Changed(Dot),
    /// What each origin has added since the write with that dot, as the text of a number.
    Sums(Vec<(Dot, Value)>),
    /// The elements, each with the write that added it.
    Elements(Vec<(Dot, Value)>),
}

impl Version {
    /// Whether it is that write, or was made with knowledge of it.
    pub fn covers(&self, dot: Dot) -> bool {
        self.newest_of(dot.origin) >= dot.micros
    }

    pub fn is_live(&self) -> bool {
        self.life == Life::Live
    }

    /// `None`: its cluster had no such column.
    pub fn cell(&self, column: ColumnId) -> Option<&Cell> {
        Cell::find(&self.cells, column)
    }

    /// A version without cells that has seen all of these.
    pub(crate) fn after(all: &[Version], origin: Origin, now_micros: u64, life: Life) -> Version {
        let dots = || all.iter().flat_map(Version::vector);
        let newest = dots().map(|dot| dot.micros).max().unwrap_or(0);
        let mut seen: Vec<Dot> = dots().filter(|dot| dot.origin != origin).collect();
        seen.sort_unstable_by_key(|dot| (dot.origin, !dot.micros));
        seen.dedup_by_key(|dot| dot.origin);
        let micros = now_micros.max(newest + 1);
        let dot = Dot { micros, origin };
        Version {
            dot,
            seen,
            born: dot,
            life,
            cells: Vec::new(),
        }
    }

    pub(crate) fn vector(&self) -> impl Iterator<Item = Dot> {
        self.seen.iter().copied().chain([self.dot])
    }

    /// The time of the origin's newest write that it covers; 0: none.
    pub(crate) fn newest_of(&self, origin: Origin) -> u64 {
        let found = self.vector().find(|dot| dot.origin == origin);
        found.map_or(0, |dot| dot.micros)
    }

    /// A strict partial order. Different versions with one vector come only of a cluster that was put back from a copy.
    pub(crate) fn replaces(&self, other: &Version) -> bool {
        let follows = |a: &Version, b: &Version| b.vector().all(|dot| a.covers(dot));
        follows(self, other) && (!follows(other, self) || self > other)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.encode_head(out);
        put_varint(out, self.cells.len() as u64);
        self.cells.iter().for_each(|cell| cell.encode(out));
    }

    /// All but its cells.
    pub(crate) fn encode_head(&self, out: &mut Vec<u8>) {
        self.dot.encode(out);
        self.born.encode(out);
        out.push(self.life as u8);
        put_varint(out, self.seen.len() as u64);
        self.seen.iter().for_each(|dot| dot.encode(out));
    }

    pub(crate) fn decode(reader: &mut Reader) -> Option<Version> {
        let mut version = Version::decode_head(reader)?;
        version.cells = list(reader, Cell::decode)?;
        Some(version)
    }

    pub(crate) fn decode_head(reader: &mut Reader) -> Option<Version> {
        Some(Version {
            dot: Dot::decode(reader)?,
            born: Dot::decode(reader)?,
            life: *[Life::Live, Life::Deleted, Life::Removed].get(usize::from(reader.u8()?))?,
            seen: list(reader, Dot::decode)?,
            cells: Vec::new(),
        })
    }
}

impl Dot {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.micros.to_le_bytes());
        out.extend_from_slice(&self.origin.to_le_bytes());
    }

    fn decode(reader: &mut Reader) -> Option<Dot> {
        let (micros, origin) = (reader.u64()?, reader.u64()?);
        // So that there is always a later time.
        (micros <= i64::MAX as u64).then_some(Dot { micros, origin })
    }
}

impl Cell {
    pub fn new(column: ColumnId, value: Value) -> Cell {
        let note = Note::None;
        Cell {
            column,
            value,
            note,
        }
    }

    /// `cells` are ordered by column.
    pub fn find(cells: &[Cell], column: ColumnId) -> Option<&Cell> {
        let at = cells.binary_search_by_key(&column, |cell| cell.column);
        Some(&cells[at.ok()?])
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let kind = match self.note {
            Note::None => 0,
            Note::Changed(_) => 1,
            Note::Sums(_) => 2,
            Note::Elements(_) => 3,
        };
        put_varint(out, u64::from(self.column) << 2 | kind);
        put_optional_bytes(out, self.value.as_deref());
        match &self.note {
            Note::None => {}
            Note::Changed(dot) => dot.encode(out),
            Note::Sums(pairs) | Note::Elements(pairs) => {
                put_varint(out, pairs.len() as u64);
                for (dot, value) in pairs {
                    dot.encode(out);
                    put_optional_bytes(out, value.as_deref());
                }
            }
        }
    }

    fn decode(reader: &mut Reader) -> Option<Cell> {
        let head = reader.varint()?;
        let pair = |reader: &mut Reader| Some((Dot::decode(reader)?, reader.optional_bytes()?));
        Some(Cell {
            column: (head >> 2).try_into().ok()?,
            value: reader.optional_bytes()?,
            note: match head & 3 {
                0 => Note::None,
                1 => Note::Changed(Dot::decode(reader)?),
                2 => Note::Sums(list(reader, pair)?),
                _ => Note::Elements(list(reader, pair)?),
            },
        })
    }
}

/// A count, and so many items.
pub(crate) fn list<T>(
    reader: &mut Reader,
    item: impl Fn(&mut Reader) -> Option<T>,
) -> Option<Vec<T>> {
    let count = usize::try_from(reader.varint()?).ok();
    let count = count.filter(|count| *count <= reader.left())?;
    let mut items = Vec::with_capacity(count.min(types::row::MAX_COLUMNS));
    for _ in 0..count {
        items.push(item(reader)?);
    }
    Some(items)
}

pub(crate) fn put_text(out: &mut Vec<u8>, text: &str) {
    put_bytes(out, text.as_bytes());
}

pub(crate) fn text(reader: &mut Reader) -> Option<String> {
    String::from_utf8(reader.bytes()?.to_vec()).ok()
}
