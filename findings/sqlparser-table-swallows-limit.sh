#!/usr/bin/env bash
# sqlparser 0.62.0: `TABLE name` loses the two tokens that follow it, without an error.
#
# In PostgreSQL `TABLE t` is short for `SELECT * FROM t`, and takes LIMIT and OFFSET. The parser reads three tokens in case the name has a
# schema, and does not put the last two back if it has none. So a query that is parsed and printed again gives all rows, not five.
# With a schema the clause stays. A clause of another length is an error.
#
# Seen:   written                                        printed
#   SELECT * FROM (TABLE t LIMIT 5) s                    SELECT * FROM (TABLE t) s
#   SELECT * FROM (TABLE t OFFSET 2 LIMIT 5) s           SELECT * FROM (TABLE t LIMIT 5) s
#   SELECT * FROM (TABLE public.t LIMIT 5) s             the same
#   SELECT * FROM (TABLE t ORDER BY n) s                 an error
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
sqlparser = { version = "=0.62.0", default-features = false, features = ["std"] }
TOML
cat >src/main.rs <<'RUST'
use sqlparser::{dialect::PostgreSqlDialect, parser::Parser};

fn main() {
    for rest in ["t LIMIT 5", "t OFFSET 2 LIMIT 5", "public.t LIMIT 5", "t ORDER BY n"] {
        match Parser::parse_sql(&PostgreSqlDialect {}, &format!("SELECT * FROM (TABLE {rest}) s")) {
            Ok(statements) => println!("{}", statements[0]),
            Err(_) => println!("an error"),
        }
    }
}
RUST
seen=$(cargo run --quiet)
echo "$seen"
[ "$seen" = "SELECT * FROM (TABLE t) s
SELECT * FROM (TABLE t LIMIT 5) s
SELECT * FROM (TABLE public.t LIMIT 5) s
an error" ]
echo "as described"
