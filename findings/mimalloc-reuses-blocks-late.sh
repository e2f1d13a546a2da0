#!/usr/bin/env bash
# mimalloc 0.1.52 (libmimalloc-sys 0.1.49, which builds mimalloc 3.3.2) does not hand out the block that was freed last, as glibc does.
#
# A freed block joins a second list of its page, which is used only when the first is empty. So a loop that allocates and frees one
# block at a time walks through all free blocks of a page, and finds each one cold in the processor's cache.
#
# Seen, distinct addresses in 10,000 such rounds with 64 bytes, after 1,000 blocks were live at once and all but one freed: over 500; glibc: 1.
set -euo pipefail

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
mkdir src
cat >Cargo.toml <<'TOML'
[package]
name = "finding"
edition = "2021"

[dependencies]
mimalloc = "=0.1.52"
libmimalloc-sys = { version = "=0.1.49", features = ["extended"] }

TOML
cat >src/main.rs <<'RUST'
use std::alloc::{GlobalAlloc, Layout, System};

unsafe fn addresses(heap: &dyn GlobalAlloc) -> usize {
    let layout = Layout::new::<[u64; 8]>();
    let mut seen = Vec::with_capacity(10_000);
    let blocks: Vec<_> = (0..1000).map(|_| heap.alloc(layout)).collect();
    blocks[1..].iter().for_each(|block| heap.dealloc(*block, layout));
    for _ in 0..10_000 {
        let block = heap.alloc(layout);
        seen.push(block);
        heap.dealloc(block, layout);
    }
    seen.sort();
    seen.dedup();
    seen.len()
}

fn main() {
    unsafe { println!("{} {}", addresses(&mimalloc::MiMalloc), addresses(&System)) }
}
RUST

read -r mimalloc system <<<"$(cargo run --quiet)"
echo "distinct addresses: mimalloc $mimalloc, the system's allocator $system"
[ "$mimalloc" -gt 500 ]
[ "$system" -eq 1 ]
