//! What a subscriber receives: version 1 of `pgoutput`, with values as text (PostgreSQL's manual, sections 55.4 and 55.9).

use crate::frames::EPOCH_MICROS;
use types::packed::lsn::Lsn;
use types::{Error, Result, SqlState};

/// The contents of one CopyData message. Tables are named by the publisher's object ids.
#[derive(Debug, PartialEq, Eq)]
pub enum Received<'m> {
    Keepalive {
        /// All transactions that commit before it have been sent.
        sent: Lsn,
        wants_reply: bool,
    },
    Begin {
        commit: Lsn,
    },
    Commit {
        /// From here a stream goes on with the next transaction.
        end: Lsn,
        unix_micros: i64,
    },
    /// Comes before the first change of a table, and again when its definition has changed.
    Table(u32, PublishedTable),
    Change(u32, Change<'m>),
    Truncate {
        tables: Vec<u32>,
        restarts_identity: bool,
    },
    /// The name of a type or of an origin, which values as text do not need.
    Name,
}

#[derive(Debug, PartialEq, Eq)]
pub struct PublishedTable {
    pub schema: String,
    pub name: String,
    /// REPLICA IDENTITY FULL: all columns are in the identity, and several rows may have the same.
    pub is_full: bool,
    /// Each name, and whether the column is in the replica identity.
    pub columns: Vec<(String, bool)>,
}

/// An insertion has no old row, and a deletion no new one.
#[derive(Debug, PartialEq, Eq)]
pub struct Change<'m> {
    /// Only the values of the replica identity count.
    pub old: Option<Vec<Field<'m>>>,
    pub new: Option<Vec<Field<'m>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field<'m> {
    Null,
    /// A long value that an update has left alone is not sent.
    Unchanged,
    Text(&'m str),
}

impl Received<'_> {
    /// 08P01 for all else.
    pub fn decode(message: &[u8]) -> Result<Received<'_>> {
        Reader(message).frame().ok_or_else(|| {
            let message = "invalid logical replication message";
            Error::new(SqlState::PROTOCOL_VIOLATION, message)
        })
    }
}

struct Reader<'m>(&'m [u8]);

impl<'m> Reader<'m> {
    fn frame(&mut self) -> Option<Received<'m>> {
        match self.byte()? {
            b'k' => {
                let (sent, _time) = (self.position()?, self.time()?);
                let wants_reply = self.byte()? != 0;
                Some(Received::Keepalive { sent, wants_reply })
            }
            b'w' => {
                let _header = (self.position()?, self.position()?, self.time()?);
                self.message()
            }
            _ => None,
        }
    }

    fn message(&mut self) -> Option<Received<'m>> {
        const RESTART_IDENTITY: u8 = 2;
        Some(match self.byte()? {
            b'B' => Received::Begin {
                commit: self.position()?,
            },
            b'C' => {
                let (_flags, _commit) = (self.byte()?, self.position()?);
                let (end, unix_micros) = (self.position()?, self.time()?);
                Received::Commit { end, unix_micros }
            }
            b'R' => Received::Table(self.number()?, self.table()?),
            tag @ (b'I' | b'U' | b'D') => Received::Change(self.number()?, self.change(tag)?),
            b'T' => {
                let (count, flags) = (self.number()?, self.byte()?);
                Received::Truncate {
                    tables: (0..count).map(|_| self.number()).collect::<Option<_>>()?,
                    restarts_identity: flags & RESTART_IDENTITY != 0,
                }
            }
            b'Y' | b'O' => Received::Name,
            _ => return None,
        })
    }

    fn table(&mut self) -> Option<PublishedTable> {
        Some(PublishedTable {
            schema: self.name()?,
            name: self.name()?,
            is_full: self.byte()? == b'f',
            columns: self.list(|it| {
                let (flags, name) = (it.byte()?, it.name()?);
                let (_type, _modifier) = (it.number()?, it.number()?);
                Some((name, flags & 1 != 0))
            })?,
        })
    }

    fn change(&mut self, tag: u8) -> Option<Change<'m>> {
        let (kind, row) = (self.byte()?, self.list(Self::field)?);
        let (old, new) = match (tag, kind) {
            (b'I', b'N') => (None, Some(row)),
            // Its identity is the same as before.
            (b'U', b'N') => (Some(row.clone()), Some(row)),
            (b'U', b'K' | b'O') if self.byte()? == b'N' => {
                (Some(row), Some(self.list(Self::field)?))
            }
            (b'D', b'K' | b'O') => (Some(row), None),
            _ => return None,
        };
        Some(Change { old, new })
    }

    fn field(&mut self) -> Option<Field<'m>> {
        match self.byte()? {
            b'n' => Some(Field::Null),
            b'u' => Some(Field::Unchanged),
            b't' => {
                let length = self.number()?;
                self.text(length as usize).map(Field::Text)
            }
            _ => None,
        }
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = u16::from_be_bytes(self.bytes()?);
        (0..count).map(|_| item(self)).collect()
    }

    fn name(&mut self) -> Option<String> {
        let name = self.text(self.0.iter().position(|byte| *byte == 0)?)?;
        self.byte().map(|_| name.to_owned())
    }

    fn text(&mut self, length: usize) -> Option<&'m str> {
        std::str::from_utf8(self.0.split_off(..length)?).ok()
    }

    fn position(&mut self) -> Option<Lsn> {
        self.bytes().map(u64::from_be_bytes).map(Lsn)
    }

    fn time(&mut self) -> Option<i64> {
        i64::from_be_bytes(self.bytes()?).checked_add(EPOCH_MICROS)
    }

    fn number(&mut self) -> Option<u32> {
        self.bytes().map(u32::from_be_bytes)
    }

    fn byte(&mut self) -> Option<u8> {
        self.bytes().map(u8::from_be_bytes)
    }

    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Field::{Null, Text, Unchanged};

    #[test]
    fn an_update_of_a_key_beside_a_long_value_is_read_only_when_it_is_whole() {
        let body = b"U\0\0\0\x07K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x0222u";
        let message = [&b"w"[..], &[0; 24], body].concat();
        let change = Change {
            old: Some(vec![Text("1"), Null]),
            new: Some(vec![Text("22"), Unchanged]),
        };
        assert_eq!(
            Received::decode(&message).ok(),
            Some(Received::Change(7, change))
        );
        assert!((0..message.len()).all(|end| Received::decode(&message[..end]).is_err()));
    }
}
