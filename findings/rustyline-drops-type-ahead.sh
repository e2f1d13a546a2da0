#!/usr/bin/env bash
# rustyline 17.0.2: with its default features, lines that were typed ahead are lost.
#
# A terminal keeps what is typed while a program is busy, and readline hands it out line by line. rustyline reads up to 1,024 bytes
# into a buffer that lives for one call, so all behind the first line end is dropped. The optional dependency `buffer-redux` keeps
# the buffer between calls; the README does not mention it. Three lines reach a pseudo-terminal in one write, and
# "end" follows once the program has asked again.
#
# Seen: "one end" with the default features, "one two three end" with buffer-redux.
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
rustyline = "=17.0.2"

[profile.dev]
debug = false
TOML
cat >src/main.rs <<'RUST'
fn main() -> rustyline::Result<()> {
    let mut editor = rustyline::DefaultEditor::new()?;
    let mut lines: Vec<String> = Vec::new();
    while lines.last().is_none_or(|last| last != "end") {
        lines.push(editor.readline(&format!("line {}> ", lines.len() + 1))?);
    }
    std::fs::write("lines", lines.join(" "))?;
    Ok(())
}
RUST
cat >typist.py <<'PYTHON'
import os, pty, signal

signal.alarm(30)
child, terminal = pty.fork()
if child == 0:
    os.execve("target/debug/finding", ["finding"], {"TERM": "xterm"})
shown = b""
for prompt, typed in [(b"line 1> ", b"one\rtwo\rthree\r"), (b"line 2> ", b"end\r")]:
    while prompt not in shown:
        shown += os.read(terminal, 4096)
    os.write(terminal, typed)
os.waitpid(child, 0)
PYTHON

lines_with() {
    cargo build --quiet --target-dir target --features "$1"
    python3 typist.py
    cat lines
}
default=$(lines_with "")
kept=$(lines_with rustyline/buffer-redux)
echo "default features: $default"
echo "buffer-redux: $kept"
[ "$default" = "one end" ] && [ "$kept" = "one two three end" ]
echo "as described"
