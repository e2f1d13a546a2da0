#!/usr/bin/env bash
# mimalloc 0.1.52 (libmimalloc-sys 0.1.49, which builds mimalloc 3.3.2): as Rust's global allocator it gives a value of 48 bytes a block of 64,
# although it has blocks of 48 and every one of them has the alignment that is asked for.
#
# The crate passes each layout's alignment to `mi_malloc_aligned`. Version 3 takes only blocks whose size is a power of two for aligned by
# nature, so it adds the alignment to the size and uses the next class. It would use a free block of the right class, but this way never makes one.
# With the feature `v2` (mimalloc 2.3.2), or by `mi_malloc`, the sizes are those asked for.
#
# Seen, usable bytes of `Box<[u64; N]>` with 48, 80, 96 and 320 bytes: 64 96 112 384; by `mi_malloc` and with `v2`: 48 80 96 320.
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

[features]
v2 = ["mimalloc/v2"]
TOML
cat >src/main.rs <<'RUST'
use libmimalloc_sys::{mi_malloc, mi_usable_size};

#[global_allocator]
static HEAP: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The size that most of many such values take.
fn boxed<const N: usize>() -> usize {
    let all: Vec<Box<[u64; N]>> = (0..100_000).map(|_| Box::new([0; N])).collect();
    let mut sizes: Vec<usize> = all.iter().map(|it| unsafe { mi_usable_size(it.as_ptr().cast()) }).collect();
    sizes.sort();
    sizes[sizes.len() / 2]
}

fn main() {
    let boxes = [boxed::<6>(), boxed::<10>(), boxed::<12>(), boxed::<40>()];
    let plain = [48, 80, 96, 320].map(|size| unsafe { mi_usable_size(mi_malloc(size)) });
    println!("boxes {boxes:?}, mi_malloc {plain:?}");
}
RUST

v3=$(cargo run --quiet)
v2=$(cargo run --quiet --features v2)
printf 'version 3: %s\nversion 2: %s\n' "$v3" "$v2"
[ "$v3" = "boxes [64, 96, 112, 384], mi_malloc [48, 80, 96, 320]" ]
[ "$v2" = "boxes [48, 80, 96, 320], mi_malloc [48, 80, 96, 320]" ]
