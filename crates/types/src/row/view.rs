//! Single columns of a stored row, read in place.

use super::{
    HEADER_LEN, NAN_8, NAN_16, RowLayout, Slot, VERSION, WIDE_OFFSETS, decode_fixed,
    decode_variable, encode_value, fixed_width, interval_from, mismatch,
};
use crate::packed::xid::Xid;
use crate::{Datum, Error, Interval, Result, SqlState, SqlType};

/// A stored row, with its columns still in bytes.
#[derive(Clone, Copy)]
pub struct RowView<'a> {
    layout: &'a RowLayout,
    columns: usize,
    bitmap: &'a [u8],
    fixed: &'a [u8],
    offsets: &'a [u8],
    wide: bool,
    variable: &'a [u8],
}

fn wrong_type(index: usize, sql_type: &SqlType) -> Error {
    Error::internal(format!(
        "column {index} of type {sql_type} read as another type"
    ))
}

impl<'a> RowView<'a> {
    /// Checks the row's frame; XX001 if it does not hold what it says. An empty one held something, until its table was
    /// dropped and the space was needed.
    #[inline]
    pub fn new(bytes: &'a [u8], layout: &'a RowLayout) -> Result<RowView<'a>> {
        let bad = || match bytes.is_empty() {
            true => Error::new(
                SqlState::SNAPSHOT_TOO_OLD,
                "the table was dropped since the query began, and its rows are deleted",
            ),
            false => Error::corrupt("malformed row"),
        };
        let (header, rest) = bytes.split_first_chunk::<HEADER_LEN>().ok_or_else(bad)?;
        let wide = header[0] & WIDE_OFFSETS != 0;
        let columns = usize::from(u16::from_le_bytes([header[1], header[2]]));
        if header[0] & !WIDE_OFFSETS != VERSION || columns > layout.types.len() {
            return Err(bad());
        }
        let (bitmap, rest) = rest.split_at_checked(columns.div_ceil(8)).ok_or_else(bad)?;
        let (fixed, rest) = rest
            .split_at_checked(layout.fixed_len[columns] as usize)
            .ok_or_else(bad)?;
        let width = if wide { 4 } else { 2 };
        let (offsets, variable) = rest
            .split_at_checked(layout.variable_count[columns] as usize * width)
            .ok_or_else(bad)?;
        Ok(RowView {
            layout,
            columns,
            bitmap,
            fixed,
            offsets,
            wide,
            variable,
        })
    }

    /// Columns of the layout, absent ones included.
    pub fn len(&self) -> usize {
        self.layout.types.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// What [`super::put_writer`] has left behind the last column.
    pub fn writer(&self) -> Xid {
        let end = match self.layout.variable_count[self.columns] as usize {
            0 => Some(0),
            count => self.offset(count - 1),
        };
        let rest = end.and_then(|end| self.variable.get(end..)?.first_chunk());
        rest.map_or(Xid::FROZEN, |bytes| Xid(u32::from_le_bytes(*bytes)))
    }

    /// The column was added to the table after this row was written.
    #[inline]
    pub fn is_absent(&self, i: usize) -> bool {
        i >= self.columns
    }

    /// NULL is stored in the column. Absent columns are not NULL.
    #[inline]
    pub fn is_null(&self, i: usize) -> bool {
        self.bitmap
            .get(i / 8)
            .is_some_and(|byte| byte & (1 << (i % 8)) != 0)
    }

    #[inline]
    fn fixed_bytes<const N: usize>(&self, i: usize) -> Result<[u8; N]> {
        match self.layout.slots.get(i) {
            Some(Slot::Fixed(offset)) if i < self.columns => self
                .fixed
                .get(*offset as usize..)
                .and_then(|b| b.first_chunk::<N>())
                .copied()
                .ok_or_else(|| Error::corrupt("malformed row")),
            _ => Err(Error::internal(format!("column {i} has no fixed slot"))),
        }
    }

    /// The bytes of a variable-width column.
    #[inline]
    pub fn bytes(&self, i: usize) -> Result<&'a [u8]> {
        let bad = || Error::corrupt("malformed row");
        match self.layout.slots.get(i) {
            Some(Slot::Variable(n)) if i < self.columns => {
                let n = *n as usize;
                let end = self.offset(n).ok_or_else(bad)?;
                let start = if n == 0 {
                    0
                } else {
                    self.offset(n - 1).ok_or_else(bad)?
                };
                self.variable.get(start..end).ok_or_else(bad)
            }
            _ => Err(Error::internal(format!("column {i} has no variable slot"))),
        }
    }

    #[inline]
    fn offset(&self, n: usize) -> Option<usize> {
        if self.wide {
            let raw = self.offsets.get(n * 4..)?.first_chunk::<4>()?;
            Some(u32::from_le_bytes(*raw) as usize)
        } else {
            let raw = self.offsets.get(n * 2..)?.first_chunk::<2>()?;
            Some(usize::from(u16::from_le_bytes(*raw)))
        }
    }

    // The typed getters read a column that is neither NULL nor absent: ask first.

    #[inline]
    pub fn bool(&self, i: usize) -> Result<bool> {
        Ok(self.fixed_bytes::<1>(i)?[0] != 0)
    }

    #[inline]
    pub fn i16(&self, i: usize) -> Result<i16> {
        Ok(i16::from_le_bytes(self.fixed_bytes(i)?))
    }

    /// `int4` and `date`.
    #[inline]
    pub fn i32(&self, i: usize) -> Result<i32> {
        Ok(i32::from_le_bytes(self.fixed_bytes(i)?))
    }

    /// `int8`, `time`, `timestamp`, `timestamptz`, an enum's position, and the mantissa of a short numeric.
    #[inline]
    pub fn i64(&self, i: usize) -> Result<i64> {
        Ok(i64::from_le_bytes(self.fixed_bytes(i)?))
    }

    /// `oid` and its kin.
    #[inline]
    pub fn oid(&self, i: usize) -> Result<u32> {
        Ok(u32::from_le_bytes(self.fixed_bytes(i)?))
    }

    #[inline]
    pub fn f32(&self, i: usize) -> Result<f32> {
        Ok(f32::from_le_bytes(self.fixed_bytes(i)?))
    }

    #[inline]
    pub fn f64(&self, i: usize) -> Result<f64> {
        Ok(f64::from_le_bytes(self.fixed_bytes(i)?))
    }

    #[inline]
    pub fn uuid(&self, i: usize) -> Result<[u8; 16]> {
        self.fixed_bytes(i)
    }

    pub fn interval(&self, i: usize) -> Result<Interval> {
        Ok(interval_from(self.fixed_bytes(i)?))
    }

    /// Text, varchar, char(n), json.
    #[inline]
    pub fn str(&self, i: usize) -> Result<&'a str> {
        std::str::from_utf8(self.bytes(i)?)
            .map_err(|_| Error::corrupt("stored text is not valid UTF-8"))
    }

    /// The mantissa of a `numeric(p ≤ 38, s)` at the type's scale; `None` for NaN.
    #[inline]
    pub fn decimal128(&self, i: usize) -> Result<Option<i128>> {
        let sql_type = self.sql_type(i)?;
        match (sql_type, fixed_width(sql_type)) {
            (SqlType::Numeric(_), Some(8)) => {
                let m = self.i64(i)?;
                Ok((m != NAN_8).then_some(i128::from(m)))
            }
            (SqlType::Numeric(_), Some(_)) => {
                let m = i128::from_le_bytes(self.fixed_bytes(i)?);
                Ok((m != NAN_16).then_some(m))
            }
            _ => Err(wrong_type(i, sql_type)),
        }
    }

    fn sql_type(&self, i: usize) -> Result<&'a SqlType> {
        self.layout
            .types
            .get(i)
            .ok_or_else(|| Error::internal(format!("row has no column {i}")))
    }

    /// The value of a column; NULL also for absent ones, so ask [`RowView::is_absent`] first where
    /// the difference matters.
    pub fn datum(&self, i: usize) -> Result<Datum> {
        let sql_type = self.sql_type(i)?;
        if self.is_absent(i) || self.is_null(i) {
            return Ok(Datum::Null);
        }
        match self.layout.slots[i] {
            Slot::Fixed(offset) => {
                let mut bytes = self
                    .fixed
                    .get(offset as usize..)
                    .ok_or_else(|| Error::corrupt("malformed row"))?;
                decode_fixed(&mut bytes, sql_type)
            }
            Slot::Variable(_) => decode_variable(self.bytes(i)?, sql_type),
        }
    }

    /// In `copy`, which has this row's bytes, replaces the value of a column that is neither NULL nor absent by one as long.
    pub fn overwrite(&self, i: usize, datum: &Datum, copy: &mut [u8]) -> Result<()> {
        let (sql_type, mut new) = (self.sql_type(i)?, Vec::new());
        encode_value(datum, sql_type, &mut new)?;
        let start = match self.layout.slots[i] {
            Slot::Fixed(offset) => HEADER_LEN + self.bitmap.len() + offset as usize,
            Slot::Variable(n) => match self.offset(n as usize) {
                Some(end) if self.bytes(i)?.len() == new.len() => {
                    copy.len() - self.variable.len() + end - new.len()
                }
                _ => return Err(mismatch(datum, sql_type)),
            },
        };
        copy[start..start + new.len()].copy_from_slice(&new);
        Ok(())
    }

    /// All columns, absent ones as NULL.
    pub fn to_row(&self) -> Result<Vec<Datum>> {
        let mut row = Vec::with_capacity(self.len());
        for i in 0..self.len() {
            row.push(self.datum(i)?);
        }
        Ok(row)
    }
}
