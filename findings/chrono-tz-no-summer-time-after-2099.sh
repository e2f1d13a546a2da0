#!/usr/bin/env bash
# chrono-tz 0.10.4: from the year 2100 on, every zone keeps the offset that it has at the end of 2099.
#
# The tz database's last rules for a zone hold without end. chrono-tz expands them into a table that stops with 2099, and gives no
# error beyond it. So Berlin has no summer time in July 2100, and Sydney has summer time in its winter. Far dates are common in
# databases, as "valid until" values.
#
# Seen, as hours east of UTC on 1 July: Berlin 2 in 2099 and 1 in 2100; Sydney 10 in 2099 and 11 in 2100.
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
chrono = { version = "=0.4.45", default-features = false }
chrono-tz = "=0.10.4"

[profile.dev]
debug = false
TOML
cat >src/main.rs <<'RUST'
use chrono::{Offset, TimeZone};

fn main() {
    for zone in [chrono_tz::Europe::Berlin, chrono_tz::Australia::Sydney] {
        for year in [2099, 2100] {
            let noon = zone.with_ymd_and_hms(year, 7, 1, 12, 0, 0).unwrap();
            print!("{} ", noon.offset().fix().local_minus_utc() / 3600);
        }
    }
}
RUST

hours=$(cargo run --quiet --target-dir target)
echo "Berlin 2099, 2100; Sydney 2099, 2100: $hours"
[ "$hours" = "2 1 10 11 " ]
echo "as described"
