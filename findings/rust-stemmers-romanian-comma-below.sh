#!/usr/bin/env bash
# rust-stemmers 1.2.0: the Romanian stemmer does not know Romanian's own letters ș and ț, and English "added" becomes "ad".
#
# The crate is generated from Snowball, as PostgreSQL's stemmers and the Python package snowballstemmer are, so one expects the same
# stems. But it has the algorithms of an older Snowball. Romanian endings are cut only if they are spelt with the cedilla letters ş and ţ
# of old code pages: a word in today's spelling keeps its ending, and does not match its other forms. "added" does not match "add".
#
# Seen:              rust-stemmers 1.2.0   snowballstemmer 3.0.1
#   vorbește         vorbeșt               vorb
#   vorbeşte         vorb                  vorb
#   added            ad                    add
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
rust-stemmers = "=1.2.0"
TOML
cat >src/main.rs <<'RUST'
use rust_stemmers::{Algorithm, Stemmer};

fn main() {
    let (romanian, english) = (Stemmer::create(Algorithm::Romanian), Stemmer::create(Algorithm::English));
    println!("{} {} {}", romanian.stem("vorbește"), romanian.stem("vorbeşte"), english.stem("added"));
}
RUST
of_crate=$(cargo run --quiet)
python3 -m pip install --quiet --disable-pip-version-check --root-user-action ignore --target . snowballstemmer==3.0.1
of_snowball=$(python3 -c '
from snowballstemmer import stemmer
print(*stemmer("romanian").stemWords(["vorbește", "vorbeşte"]), stemmer("english").stemWord("added"))')
printf 'rust-stemmers: %s\nsnowballstemmer: %s\n' "$of_crate" "$of_snowball"
[ "$of_crate" = "vorbeșt vorb ad" ]
[ "$of_snowball" = "vorb vorb add" ]
echo "as described"
