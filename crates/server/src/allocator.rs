//! The allocator of the program: mimalloc, asked for an alignment only where `malloc` does not give it anyway.
//!
//! The crate `mimalloc` (0.1.52) asks for the alignment of every block. mimalloc 3.3 then takes a slow path for sizes that are no power of two,
//! and a block of the next larger size: 64 bytes for 48 (`findings/mimalloc-aligned-sizes.sh`).

#![expect(unsafe_code, reason = "an allocator cannot be written without it")]

use libmimalloc_sys::{mi_malloc, mi_realloc, mi_zalloc};
use mimalloc::MiMalloc;
use std::alloc::{GlobalAlloc, Layout};

/// The alignment that `malloc` gives to blocks that are at least as large, in bytes.
const MALLOC_ALIGNMENT: usize = 16;

/// See the module.
pub struct Allocator;

#[inline]
fn is_given(alignment: usize, size: usize) -> bool {
    alignment <= MALLOC_ALIGNMENT.min(size)
}

// SAFETY: all blocks are mimalloc's, whose functions take each other's blocks. Each has its alignment: see `is_given`.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are passed on.
        unsafe {
            match is_given(layout.align(), layout.size()) {
                true => mi_malloc(layout.size()).cast(),
                false => MiMalloc.alloc(layout),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above.
        unsafe {
            match is_given(layout.align(), layout.size()) {
                true => mi_zalloc(layout.size()).cast(),
                false => MiMalloc.alloc_zeroed(layout),
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: as above.
        unsafe {
            match is_given(layout.align(), size) {
                true => mi_realloc(block.cast(), size).cast(),
                false => MiMalloc.realloc(block, layout, size),
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { MiMalloc.dealloc(block, layout) }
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
