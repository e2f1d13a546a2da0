//! `pg_snapshot` and its older twin `txid_snapshot`: which transactions had ended at some moment (PostgreSQL's manual, section 9.27.8).

use super::{Kind, Reader, Value};
use crate::text::invalid_syntax;
use crate::{FormatContext, Result};

/// The type's row of `pg_type`.
pub static PG_SNAPSHOT: Kind = Kind {
    ordered: false,
    ..Kind::of::<IdSnapshot>("pg_snapshot", 5038, 5039, 'U')
};

/// The same for the functions that take ids as `bigint`.
pub static TXID_SNAPSHOT: Kind = Kind {
    ordered: false,
    ..Kind::of::<IdSnapshot>("txid_snapshot", 2970, 2949, 'U')
};

/// Written `xmin:xmax:running,…`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdSnapshot {
    pub kind: &'static Kind,
    /// All below it have ended.
    pub xmin: u64,
    /// None from here on has.
    pub xmax: u64,
    /// Those in between that have not, ascending.
    pub running: Vec<u64>,
}

impl IdSnapshot {
    pub fn has_ended(&self, id: u64) -> bool {
        id < self.xmax && self.running.binary_search(&id).is_err()
    }

    fn checked(mut self) -> Option<Self> {
        self.running.dedup();
        let is_between = |id| (self.xmin..self.xmax).contains(id);
        let is_valid = (1..=self.xmax).contains(&self.xmin)
            && self.running.is_sorted()
            && self.running.iter().all(is_between);
        is_valid.then_some(self)
    }
}

impl Value for IdSnapshot {
    fn kind(&self) -> &'static Kind {
        self.kind
    }

    fn parse(text: &str, kind: &'static Kind, _: &FormatContext) -> Result<Self> {
        let id = |text: &str| text.trim_start().parse::<u64>().ok();
        let read = || {
            let (xmin, rest) = text.split_once(':')?;
            let (xmax, running) = rest.split_once(':')?;
            let snapshot = IdSnapshot {
                kind,
                xmin: id(xmin)?,
                xmax: id(xmax)?,
                running: (running.split_terminator(',').map(id)).collect::<Option<_>>()?,
            };
            snapshot.checked()
        };
        read().ok_or_else(|| invalid_syntax(PG_SNAPSHOT.name, text))
    }

    fn show(&self, _: &FormatContext) -> String {
        let running = Vec::from_iter(self.running.iter().map(u64::to_string));
        format!("{}:{}:{}", self.xmin, self.xmax, running.join(","))
    }

    fn decode(bytes: &mut Reader<'_>, kind: &'static Kind) -> Result<Self> {
        let count = u32::try_from(bytes.i32()?).map_err(|_| kind.malformed())?;
        let mut id = || bytes.i64().map(i64::cast_unsigned);
        let snapshot = IdSnapshot {
            kind,
            xmin: id()?,
            xmax: id()?,
            running: (0..count).map(|_| id()).collect::<Result<_>>()?,
        };
        snapshot.checked().ok_or_else(|| kind.malformed())
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = (self.running.len() as u32).to_be_bytes().to_vec();
        for id in [self.xmin, self.xmax].iter().chain(&self.running) {
            out.extend_from_slice(&id.to_be_bytes());
        }
        out
    }
}
