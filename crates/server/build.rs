//! Has the linker put the functions of small statements side by side (decision 75).
//!
//! `hot_functions.txt` has the beginnings of their symbols, and `cargo xtask hot-functions` makes it. Only speed depends on it: a name
//! that no function has any more is passed over.

use std::path::Path;
use std::{env, fs, io};

const LIST: &str = "hot_functions.txt";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    if !is_plain_release() {
        return Ok(());
    }
    println!("cargo::rerun-if-changed={LIST}");
    let list = fs::read_to_string(LIST)?;
    let sections = String::from_iter(list.split("\n\n").filter_map(rule));
    let script = Path::new(&variable("OUT_DIR")).join("hot_functions.ld");
    fs::write(
        &script,
        format!("SECTIONS {{ .text.hot : {{\n{sections}}} }} INSERT BEFORE .text;\n"),
    )?;
    println!("cargo::rustc-link-arg-bins=-T{}", script.display());
    Ok(())
}

/// One rule for all names of a load, which are a paragraph of the list: the linker goes through all sections for each rule.
fn rule(paragraph: &str) -> Option<String> {
    let names = paragraph
        .lines()
        .filter(|it| !it.is_empty() && !it.starts_with('#'));
    let patterns = String::from_iter(names.map(|name| format!(".text.{name}*\n")));
    (!patterns.is_empty()).then(|| format!("*(\n{patterns})\n"))
}

/// On this target Rust brings its own linker; another one may not read the script. A build by a profile has an order of its own.
fn is_plain_release() -> bool {
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    variable("PROFILE") == "release"
        && variable("TARGET") == "x86_64-unknown-linux-gnu"
        && ["RUSTC_LINKER", "MOLD_PATH"]
            .iter()
            .all(|it| variable(it).is_empty())
        && ["link", "profile-"].iter().all(|it| !flags.contains(it))
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}
