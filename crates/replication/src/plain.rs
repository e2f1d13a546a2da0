//! Nearly every state has one version, and is replaced by one. That is done on its bytes, without taking its cells apart.

use crate::state::{FORMAT, State};
use crate::version::{ColumnId, Life, Origin, Version};
use bytes::Bytes;
use types::codec::{Reader, put_optional_bytes, put_varint};

/// Room for the text of a usual value, in bytes.
const TEXT_CAPACITY: usize = 128;

/// An encoded state with one version.
pub struct Plain<'s> {
    bytes: &'s [u8],
    /// Without its cells, which are the reader's next.
    head: Version,
    reader: Reader,
}

impl<'s> Plain<'s> {
    /// `None`: it has several versions, or is none.
    pub fn of(encoded: &'s Bytes) -> Option<Plain<'s>> {
        let mut reader = Reader::new(encoded.clone());
        reader.u8().filter(|format| *format == FORMAT)?;
        reader.varint().filter(|versions| *versions == 1)?;
        let head = Version::decode_head(&mut reader)?;
        Some(Plain {
            bytes: encoded,
            head,
            reader,
        })
    }

    /// Only if [`State::merge`] would find the other one new, and leave just that.
    pub fn yields_to(&self, other: &State) -> bool {
        // Between equal dots the cells would decide.
        matches!(other.versions(), [new] if new.dot != self.head.dot && new.replaces(&self.head))
    }

    /// Appends the state that [`State::write`] makes of an update where no column has a rule. For each of `columns`, `write` gets the
    /// value that the state has, appends the new text to an empty buffer, and says whether there is one rather than NULL.
    ///
    /// `None`: the row is gone, has other columns or notes, or `write` has given up. What was appended is worth nothing then.
    pub fn update<T>(
        self,
        (origin, now_micros): (Origin, u64),
        columns: &[(ColumnId, T)],
        out: &mut Vec<u8>,
        mut write: impl FnMut(&T, Option<&[u8]>, &mut Vec<u8>) -> Option<bool>,
    ) -> Option<()> {
        let Plain {
            bytes,
            head,
            mut reader,
        } = self;
        if !head.is_live() || reader.varint()? != columns.len() as u64 {
            return None;
        }
        let born = head.born;
        let next = Version::after(&[head], origin, now_micros, Life::Live);
        out.extend_from_slice(&[FORMAT, 1]);
        Version { born, ..next }.encode_head(out);
        put_varint(out, columns.len() as u64);
        let mut text = Vec::with_capacity(TEXT_CAPACITY);
        for (id, column) in columns {
            let without_note = u64::from(*id) << 2;
            put_varint(out, reader.varint().filter(|it| *it == without_note)?);
            let before = match reader.varint()? {
                0 => None,
                length => Some(&bytes[reader.skip(usize::try_from(length - 1).ok()?)?]),
            };
            text.clear();
            let has_value = write(column, before, &mut text)?;
            put_optional_bytes(out, has_value.then_some(&text[..]));
        }
        (reader.left() == 0).then_some(())
    }
}
