//! Values and rows outside of the steps of a plan, counted in the budget of queries (`pool`).

use super::errors::from_datafusion;
use bytes::Bytes;
use datafusion::arrow::array::{Array, ArrayRef, ListArray, make_array};
use datafusion::arrow::buffer::Buffer;
use datafusion::common::Result;
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use std::sync::Arc;
use types::{Datum, Row};

/// Rows that a session collects, counted among what queries hold: beyond the budget the statement fails (53200). By
/// default they are not counted, which is for few rows.
#[derive(Debug, Default)]
pub struct KeptRows {
    budget: LargeValues,
    /// From the first step on.
    reserved: Option<MemoryReservation>,
    /// Bytes of rows that are not reserved yet.
    next: usize,
}

/// What collected rows take of the budget at a time. A statement of few rows takes nothing.
const KEPT_STEP_BYTES: usize = 64 << 10;

impl KeptRows {
    pub(super) fn new(pool: &Arc<dyn MemoryPool>) -> KeptRows {
        LargeValues::new(pool).kept_rows()
    }

    pub fn add(&mut self, rows: &[Row]) -> types::Result<()> {
        let values = rows.iter().flatten().map(Datum::memory_size);
        self.add_bytes(values.sum::<usize>() + size_of_val(rows))?;
        Ok(())
    }

    /// Bytes that were added, in whole steps.
    pub fn bytes(&self) -> usize {
        self.reserved.as_ref().map_or(0, MemoryReservation::size)
    }

    /// The size of the whole budget; `usize::MAX` if there is none.
    pub(crate) fn budget_bytes(&self) -> usize {
        match self.budget.0.as_ref().map(|pool| pool.memory_limit()) {
            Some(MemoryLimit::Finite(bytes)) => bytes,
            _ => usize::MAX,
        }
    }

    /// Whether that was the end of a step, and so a good moment to look whether the work is still wanted.
    pub(crate) fn add_bytes(&mut self, bytes: usize) -> types::Result<bool> {
        self.next += bytes;
        if self.next < KEPT_STEP_BYTES {
            return Ok(false);
        }
        let bytes = std::mem::take(&mut self.next);
        if let Some(pool) = &self.budget.0 {
            let reserved = self
                .reserved
                .get_or_insert_with(|| MemoryConsumer::new("collected values").register(pool));
            reserved.try_grow(bytes).map_err(from_datafusion)?;
        }
        Ok(true)
    }

    /// The values are in `array` now, and nowhere else: they count as long as somebody has that.
    pub(super) fn stay_with(self, array: ArrayRef) -> Result<ArrayRef> {
        let Some(reserved) = self.reserved else {
            return Ok(array);
        };
        let data = array.to_data();
        let mut buffers = data.buffers().to_vec();
        let Some(buffer) = buffers.first_mut() else {
            return Ok(array);
        };
        reserved.try_resize(array.get_array_memory_size())?;
        let counted = Counted {
            buffer: std::mem::take(buffer),
            _reserved: reserved,
        };
        *buffer = Buffer::from(Bytes::from_owner(counted));
        let data = data.into_builder().buffers(buffers).build()?;
        Ok(make_array(data))
    }
}

/// A part of an array that counts what all of it takes.
struct Counted {
    buffer: Buffer,
    _reserved: MemoryReservation,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

/// From this many bytes on, what a function works on is counted.
const LEAST_COUNTED_BYTES: usize = 1 << 20;

/// Counts what functions of large values hold while they compute, among what queries hold: a function that nobody waits
/// for any more may go on for a while, and others may be called meanwhile. By default nothing is counted.
/// Each session has a pointer of its own to the budget, so that statements on different cores do not fight over its counter.
#[derive(Clone, Debug, Default)]
pub struct LargeValues(Option<Arc<Arc<dyn MemoryPool>>>);

impl LargeValues {
    pub(super) fn new(pool: &Arc<dyn MemoryPool>) -> LargeValues {
        LargeValues(Some(Arc::new(Arc::clone(pool))))
    }

    /// The budget, if it is one of the session's own.
    pub(super) fn session_pool(&self) -> Option<&Arc<dyn MemoryPool>> {
        let pool = self.0.as_deref();
        pool.filter(|pool| pool.name() == super::session_pool::NAME)
    }

    /// For rows that a statement collects.
    pub fn kept_rows(&self) -> KeptRows {
        KeptRows {
            budget: self.clone(),
            ..KeptRows::default()
        }
    }

    /// Holds what a column's value takes as a [`Datum`], and its text, until the guard is dropped. Only arrays take so much
    /// more there that it matters.
    pub fn hold_value(
        &self,
        column: &dyn Array,
        row: usize,
    ) -> types::Result<Option<MemoryReservation>> {
        match crate::arrow_bridge::arrays::lists(column)
            .as_any()
            .downcast_ref::<ListArray>()
        {
            Some(lists) => {
                let items = usize::try_from(lists.value_length(row)).unwrap_or(0);
                self.hold(2 * items * size_of::<Datum>())
            }
            None => Ok(None),
        }
    }

    /// Holds so many bytes until the guard is dropped; 53200 if queries have no more.
    #[inline]
    pub fn hold(&self, bytes: usize) -> types::Result<Option<MemoryReservation>> {
        let pool = self.0.as_ref().filter(|_| bytes >= LEAST_COUNTED_BYTES);
        pool.map(|pool| Self::reserve(pool, bytes)).transpose()
    }

    #[cold]
    fn reserve(pool: &Arc<dyn MemoryPool>, bytes: usize) -> types::Result<MemoryReservation> {
        let memory = MemoryConsumer::new("large values").register(pool);
        memory.try_grow(bytes).map_err(from_datafusion)?;
        Ok(memory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::arrow::array::{AsArray, StringArray};
    use datafusion::execution::memory_pool::GreedyMemoryPool;
    use types::SqlState;

    #[test]
    fn values_count_as_long_as_somebody_has_their_array() {
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(4 << 20));
        let text = "x".repeat(1 << 20);
        let mut made = KeptRows::new(&pool);
        assert!(made.add_bytes(2 * text.len()).expect("room"));
        let array: ArrayRef = Arc::new(StringArray::from(vec![&text[..]]));
        let array = made.stay_with(array).expect("one array");
        assert!((1 << 20..2 << 20).contains(&pool.reserved()));
        let part = array.slice(0, 1);
        drop(array);
        assert!(pool.reserved() > 0);
        assert_eq!(part.as_string::<i32>().value(0), text);
        drop(part);
        assert_eq!(pool.reserved(), 0);
    }

    #[test]
    fn large_values_share_one_budget() {
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(4 << 20));
        let values = LargeValues::new(&pool);
        let first = values.hold(3 << 20).expect("room");
        let second = values.hold(2 << 20).map(|_| ());
        assert_eq!(second.expect_err("no room").state, SqlState::OUT_OF_MEMORY);
        assert!(values.hold(100).expect("not counted").is_none());
        drop(first);
        assert!(values.hold(2 << 20).expect("room again").is_some());
    }
}
