//! The record of a conflict: what met, and what became of it.
//!
//! Records travel with the rows. One is named by the writes that it is about, so two clusters that both find a conflict make one record
//! of it; of two records with one name the greater encoding stays, which is the settled one if there is one.

use crate::resolve::Resolution;
use crate::rules::{Rule, Rules};
use crate::state::State;
use crate::version::{Cell, ColumnId, Dot, Life, Origin, Version, put_text, text};
use bytes::Bytes;
use types::codec::{Reader, put_varint};
use types::{Error, Result};
use xxhash_rust::xxh3::xxh3_64;

/// See the module.
#[derive(Clone, Debug, PartialEq)]
pub struct Conflict {
    pub status: Status,
    pub kind: Kind,
    /// The versions that met, or the one row that a constraint was about.
    pub state: State,
    /// The place among them of the one that was shown.
    pub kept: Option<usize>,
    /// The end of its story.
    pub outcome: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// By its rule.
    Resolved,
    /// It waits for a person, and does not expire.
    Open,
    Settled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Writes of one row that have not seen each other.
    Writes,
    /// What the rules made of such writes breaks a constraint.
    Check,
    /// Two rows have one unique value.
    Unique,
    /// A row's parent is gone.
    ForeignKey,
    /// A version does not fit the table as one cluster has defined it.
    Rejected,
}

const STATUSES: [Status; 3] = [Status::Resolved, Status::Open, Status::Settled];
const KINDS: [Kind; 5] = [
    Kind::Writes,
    Kind::Check,
    Kind::Unique,
    Kind::ForeignKey,
    Kind::Rejected,
];

impl Status {
    pub fn name(self) -> &'static str {
        ["resolved", "open", "settled"][self as usize]
    }
}

impl Conflict {
    /// `None`: nothing was lost or merged, because only one version counts or all say the same.
    pub fn of_writes(
        state: &State,
        rules: &Rules,
        shown: Option<&Resolution<'_>>,
        column_name: impl Fn(ColumnId) -> String,
    ) -> Option<Conflict> {
        let rivals = state.rivals();
        rivals.clone().nth(1)?;
        let cells = shown.map_or(&[][..], |it| &it.cells);
        let differs = |cell: &Cell| {
            let mut others = rivals.clone().filter_map(|it| it.cell(cell.column));
            others.any(|other| other.value != cell.value)
        };
        let is_deleted = rivals.clone().any(|it| !it.is_live());
        let mut status = Status::Resolved;
        let mut parts = Vec::new();
        let of_row = |cell: &&Cell| !rules.columns.contains_key(&cell.column);
        if is_deleted && rules.keeps_updates() || cells.iter().filter(of_row).any(differs) {
            parts.push(match is_deleted && rules.keeps_updates() {
                true => "the row stays".to_owned(),
                false => verdict(rules.row).to_owned(),
            });
        } else if is_deleted {
            parts.push(verdict(rules.row).to_owned());
        }
        if !parts.is_empty() && rules.row.stays_open() {
            status = Status::Open;
        }
        for cell in cells.iter().filter(|cell| differs(cell)) {
            let Some(rule) = rules.columns.get(&cell.column) else {
                continue;
            };
            let mut disputes = shown.iter().flat_map(|it| &it.disputes);
            let is_disputed = disputes.any(|(column, _)| *column == cell.column);
            if is_disputed && rule.stays_open() {
                status = Status::Open;
            }
            let what = match is_disputed || rule.merges() {
                true => verdict(*rule),
                false => "the only change counts",
            };
            parts.push(format!("in column {} {what}", column_name(cell.column)));
        }
        let state = State {
            versions: rivals.clone().cloned().collect(),
        };
        let kept = match shown {
            Some(shown) => shown.winner,
            None => rules.row.choose(rivals.filter(|it| !it.is_live()))?,
        };
        (!parts.is_empty()).then(|| Conflict {
            status,
            kind: Kind::Writes,
            kept: state.versions.iter().position(|it| it == kept),
            state,
            outcome: parts.join("; "),
        })
    }

    /// An open one, of a version that could not be or stay in its table. It has `cells` in the place of its own.
    pub fn of_row(kind: Kind, version: &Version, cells: &[Cell], outcome: String) -> Conflict {
        let mut version = version.clone();
        version.cells = cells.to_vec();
        Conflict {
            status: Status::Open,
            kind,
            state: State {
                versions: vec![version],
            },
            kept: None,
            outcome,
        }
    }

    /// The time of its newest write, then a hash. `key` is that of its row.
    pub fn id(&self, key: &[u8]) -> [u8; 16] {
        let mut named = [&[self.kind as u8], key].concat();
        (self.state.versions.iter()).for_each(|it| it.dot.encode(&mut named));
        (u128::from(self.newest().micros) << 64 | u128::from(xxh3_64(&named))).to_be_bytes()
    }

    pub fn newest(&self) -> Dot {
        let dots = self.state.versions.iter().map(|it| it.dot);
        dots.max().expect("a conflict has a version")
    }

    /// The place of the newest version that was not shown.
    pub fn refused(&self) -> usize {
        let mut places = (0..self.state.versions.len()).rev();
        places.find(|at| Some(*at) != self.kept).unwrap_or(0)
    }

    /// As `phantom.conflicts` shows it.
    pub fn kind_name(&self) -> String {
        match self.kind {
            Kind::Writes => {
                let mut names: Vec<_> = self.state.versions.iter().map(operation).collect();
                names.sort_by_key(|name| {
                    ["insert", "update"].iter().rev().position(|it| it == name)
                });
                names.reverse();
                format!("{}/{}", names[0], names[names.len() - 1])
            }
            Kind::Check => "check".into(),
            Kind::Unique => "unique".into(),
            Kind::ForeignKey => "foreign key".into(),
            Kind::Rejected => "rejected".into(),
        }
    }

    /// One sentence. `row` and `cluster` give the words for the row and for an origin.
    pub fn story(&self, row: &str, cluster: impl Fn(Origin) -> String) -> String {
        let writes = self.state.versions.iter().map(|version| {
            let verb = match operation(version) {
                "insert" => "inserted",
                "update" => "updated",
                _ => "deleted",
            };
            format!("{verb} at {}", cluster(version.dot.origin))
        });
        let writes = writes.collect::<Vec<_>>().join(" and later ");
        let unseen = match self.state.versions.len() {
            1 => "",
            _ => ", without knowledge of each other",
        };
        format!("{row} was {writes}{unseen}: {}.", self.outcome)
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&[self.status as u8, self.kind as u8]);
        self.state.encode(out);
        put_varint(out, self.kept.map_or(0, |at| at as u64 + 1));
        put_text(out, &self.outcome);
    }

    pub fn decode(bytes: Bytes) -> Result<Conflict> {
        let mut reader = Reader::new(bytes);
        let mut read = || {
            Some(Conflict {
                status: *STATUSES.get(usize::from(reader.u8()?))?,
                kind: *KINDS.get(usize::from(reader.u8()?))?,
                state: State::read(&mut reader)?,
                kept: usize::try_from(reader.varint()?).ok()?.checked_sub(1),
                outcome: text(&mut reader)?,
            })
        };
        read().ok_or_else(|| Error::corrupt("the record of a conflict cannot be read"))
    }
}

/// What a version's client did last.
pub fn operation(version: &Version) -> &'static str {
    match version.life {
        Life::Live if version.born == version.dot => "insert",
        Life::Live => "update",
        Life::Deleted | Life::Removed => "delete",
    }
}

fn verdict(rule: Rule) -> &'static str {
    match rule {
        Rule::LastWriterWins => "the later write wins",
        Rule::FirstWriterWins => "the earlier write wins",
        Rule::KeepBoth => "both writes are kept, and the later one is shown until that is settled",
        Rule::DeadLetter => "the later write is refused, and can be replayed",
        Rule::Function => "the function decides",
        Rule::Delta => "all changes are added up",
        Rule::Set => "the elements are merged",
    }
}
