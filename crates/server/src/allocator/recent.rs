//! The small blocks that a thread has freed last, which it is given again first.
//!
//! mimalloc hands out all other free blocks of a page before one that was just freed. So short statements, which free all that they
//! take, walk through 64 KiB for each size: together more than a core's cache holds, and their code is pushed out of it, too.

use libmimalloc_sys::mi_free;
use std::cell::Cell;
use std::ptr::null_mut;

/// The largest block that is kept, in bytes. The future of a statement has some thousand.
const MAX_BYTES: usize = 8 << 10;
const CLASSES: usize = 33;
/// Bytes of one class from which on no further block is kept. So a thread keeps less than 200 KiB.
const CLASS_BYTES: usize = 4 << 10;

/// Sizes that get blocks of the same size. They are mimalloc's own, so rounding up takes no memory.
#[derive(Clone, Copy)]
pub struct Class {
    number: usize,
    pub bytes: usize,
}

/// Each block begins with the address of the next one.
struct List {
    first: Cell<*mut u8>,
    bytes: Cell<usize>,
}

thread_local! {
    static LISTS: [List; CLASSES] = const {
        [const { List { first: Cell::new(null_mut()), bytes: Cell::new(0) } }; CLASSES]
    };
}

impl Class {
    /// `None`: blocks of this size are not kept.
    #[inline]
    pub fn of(size: usize) -> Option<Class> {
        if size <= 8 {
            return Some(Class {
                number: 0,
                bytes: 8,
            });
        }
        // Steps of 16 bytes up to 128, then four steps to each power of two.
        let shift = ((size - 1) | 64).ilog2() as usize - 2;
        let steps = ((size - 1) >> shift) + 1;
        (size <= MAX_BYTES).then(|| Class {
            number: 4 * (shift - 4) + steps,
            bytes: steps << shift,
        })
    }

    /// A block of this class, if the thread has one.
    #[inline]
    pub fn take(self) -> Option<*mut u8> {
        let take = |lists: &[List; CLASSES]| {
            let list = &lists[self.number];
            let block = list.pop()?;
            list.bytes.set(list.bytes.get() - self.bytes);
            Some(block)
        };
        LISTS.try_with(take).ok()?
    }

    /// `false`: the block is still to be freed.
    ///
    /// # Safety
    /// The block is one of mimalloc's with at least `self.bytes`, and is not used any more.
    #[inline]
    pub unsafe fn keep(self, block: *mut u8) -> bool {
        let keep = |lists: &[List; CLASSES]| {
            let list = &lists[self.number];
            let has_room = list.bytes.get() < CLASS_BYTES;
            if has_room {
                // SAFETY: the smallest class has the size and the alignment of an address.
                unsafe { block.cast::<*mut u8>().write(list.first.replace(block)) };
                list.bytes.set(list.bytes.get() + self.bytes);
            }
            has_room
        };
        LISTS.try_with(keep) == Ok(true)
    }
}

impl List {
    #[inline]
    fn pop(&self) -> Option<*mut u8> {
        let block = Some(self.first.get()).filter(|block| !block.is_null())?;
        // SAFETY: `keep` has written it, and the block has been the list's since.
        self.first.set(unsafe { block.cast::<*mut u8>().read() });
        Some(block)
    }
}

impl Drop for List {
    fn drop(&mut self) {
        while let Some(block) = self.pop() {
            // SAFETY: see `keep`.
            unsafe { mi_free(block.cast()) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_size_has_one_class_which_holds_it_and_wastes_no_more_than_mimalloc() {
        let mut sizes = [None; CLASSES];
        for size in 1..=MAX_BYTES {
            let Class { number, bytes } = Class::of(size).unwrap();
            assert_eq!(*sizes[number].get_or_insert(bytes), bytes);
            // SAFETY: it only computes.
            let given = unsafe { libmimalloc_sys::mi_good_size(size) };
            assert!((size..=given).contains(&bytes), "{size}");
        }
        assert!(Class::of(MAX_BYTES + 1).is_none());
    }
}
