//! The allocator of the program: mimalloc, asked for an alignment only where `malloc` does not give it anyway, behind a few
//! blocks that each thread has just freed (`recent`).
//!
//! The crate `mimalloc` (0.1.52) asks for the alignment of every block. mimalloc 3.3 then takes a slow path for sizes that are no power of two,
//! and a block of the next larger size: 64 bytes for 48 (`findings/mimalloc-aligned-sizes.sh`).

#![expect(unsafe_code, reason = "an allocator cannot be written without it")]

mod recent;

use libmimalloc_sys::{mi_malloc, mi_realloc, mi_zalloc};
use mimalloc::MiMalloc;
use recent::Class;
use std::alloc::{GlobalAlloc, Layout};

/// The alignment that `malloc` gives to blocks that are at least as large, in bytes.
const MALLOC_ALIGNMENT: usize = 16;

/// See the module.
pub struct Allocator;

#[inline]
fn is_given(alignment: usize, size: usize) -> bool {
    alignment <= MALLOC_ALIGNMENT.min(size)
}

/// All blocks that may be kept have the whole size of their class.
#[inline]
fn rounded(size: usize) -> usize {
    Class::of(size).map_or(size, |class| class.bytes)
}

// SAFETY: all blocks are mimalloc's, whose functions take each other's blocks. Each has its alignment: see `is_given`.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are passed on.
        unsafe {
            match is_given(layout.align(), layout.size()) {
                true => match Class::of(layout.size()) {
                    Some(class) => class
                        .take()
                        .unwrap_or_else(|| mi_malloc(class.bytes).cast()),
                    None => mi_malloc(layout.size()).cast(),
                },
                false => MiMalloc.alloc(layout),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        unsafe {
            match is_given(layout.align(), layout.size()) {
                true => mi_zalloc(rounded(layout.size())).cast(),
                false => MiMalloc.alloc_zeroed(layout),
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as above.
        unsafe {
            match is_given(layout.align(), size) {
                true if Class::of(size).is_none() => mi_realloc(block.cast(), size).cast(),
                true if is_given(layout.align(), layout.size())
                    && rounded(layout.size()) == rounded(size) =>
                {
                    block
                }
                true => {
                    let new = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                    if !new.is_null() {
                        new.copy_from_nonoverlapping(block, size.min(layout.size()));
                        self.dealloc(block, layout);
                    }
                    new
                }
                false => MiMalloc.realloc(block, layout, size),
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let class = Class::of(layout.size()).filter(|_| is_given(layout.align(), layout.size()));
        // SAFETY: as above; and such a block was asked for with the size of its class.
        unsafe {
            if !class.is_some_and(|class| class.keep(block)) {
                MiMalloc.dealloc(block, layout);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_have_their_alignment_also_after_they_have_grown() {
        for alignment in [1, 2, 4, 8, 16, 32, 64, 4096] {
            let layouts = (1..600).map(|size| Layout::from_size_align(size, alignment).unwrap());
            // SAFETY: no size is zero, and each block is freed once, with its layout.
            unsafe {
                let blocks: Vec<_> = layouts.map(|it| (Allocator.alloc_zeroed(it), it)).collect();
                for (block, layout) in blocks {
                    assert_eq!(block.addr() % alignment, 0, "{layout:?}");
                    let larger = Layout::from_size_align(layout.size() + 24, alignment).unwrap();
                    let block = Allocator.realloc(block, layout, larger.size());
                    assert_eq!(block.addr() % alignment, 0, "{larger:?}");
                    Allocator.dealloc(block, larger);
                }
            }
        }
    }

    #[test]
    fn the_block_that_was_freed_last_comes_first_and_a_grown_one_keeps_its_bytes() {
        let layout = Layout::new::<[u8; 100]>();
        // SAFETY: each block is freed once, with its layout.
        unsafe {
            let freed = Allocator.alloc(layout);
            Allocator.dealloc(freed, layout);
            let (mut block, mut layout) = (Allocator.alloc(layout), layout);
            assert_eq!(block, freed);
            block.write_bytes(7, 100);
            for size in [110, 3000, 20_000, 100] {
                block = Allocator.realloc(block, layout, size);
                layout = Layout::array::<u8>(size).unwrap();
                assert_eq!(std::slice::from_raw_parts(block, 100), [7; 100]);
            }
            Allocator.dealloc(block, layout);
        }
    }

    #[test]
    fn a_block_of_48_bytes_takes_no_more() {
        let layout = Layout::new::<[u64; 6]>();
        // SAFETY: the block is freed once, with its layout.
        unsafe {
            let block = Allocator.alloc(layout);
            assert_eq!(libmimalloc_sys::mi_usable_size(block.cast()), 48);
            Allocator.dealloc(block, layout);
        }
    }
}
