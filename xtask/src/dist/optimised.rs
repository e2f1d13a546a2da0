//! The program of a release: optimised as a whole, by counts of what it does under load (decision 45).
//!
//! ```text
//! build with counters ──► bench::training ──► llvm-profdata merge ──► build by the profile
//! ```
//! A profile knows functions by their symbols, and cargo puts a hash of its settings into those. So both builds have the settings
//! `dist`, and differ only in flags that cargo hands to the compiler unread.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{cargo, said};
use crate::bench::training;
use crate::peer::{quietly, target_folder};

/// The counters are placed before the program is optimised as a whole, so that time is spared.
const COUNTING: [&str; 4] = [
    "-Cprofile-generate",
    "-Clto=off",
    "-Clinker-plugin-lto=no",
    "-Cembed-bitcode=no",
];

/// In millionths of all counts: the code that is inlined freely, and the code that is optimised for speed rather than size. LLVM's own
/// 99 and 95 % are reached by loops over rows and bytes, and leave out what runs once for a commit.
const CUTOFFS: [&str; 2] = [
    "-Cllvm-args=-profile-summary-cutoff-hot=999900",
    "-Cllvm-args=-pgso-cutoff-instr-prof=999990",
];

/// Builds and trains the program with counters, which must be able to run here. Returns the file of its profile.
pub async fn profile(triple: &str) -> Result<PathBuf> {
    let merger = profdata()?;
    let counting = compile(triple, "instrumented", &COUNTING)?;
    let counts = tempfile::tempdir_in(target_folder())?;
    training::run(&counting, counts.path()).await?;
    let profile = target_folder().join("phantomdb.profdata");
    let mut merge = Command::new(merger);
    quietly(merge.args(["merge", "-o"]).arg(&profile).arg(counts.path()))?;
    Ok(profile)
}

/// Returns the program.
pub fn build(triple: &str, profile: Option<&Path>) -> Result<PathBuf> {
    let profile = profile.map(|it| format!("-Cprofile-use={}", it.display()));
    let flags = profile
        .iter()
        .flat_map(|it| [it.as_str()].into_iter().chain(CUTOFFS));
    compile(triple, "optimised", &Vec::from_iter(flags))
}

/// With a target named, cargo keeps the flags from build scripts and procedural macros.
fn compile(triple: &str, name: &str, flags: &[&str]) -> Result<PathBuf> {
    let folder = target_folder().join(name);
    let mut command = cargo();
    command.args(["build", "--profile=dist", "--locked", "--package=server"]);
    command
        .args(["--target", triple, "--target-dir"])
        .arg(&folder);
    command.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
    let status = command.status().context("cannot run cargo")?;
    ensure!(status.success(), "the {name} build failed ({status})");
    Ok(folder.join(triple).join("dist/phantomdb"))
}

/// That of the toolchain, else one of the same LLVM on the path: the format of the counts changes.
fn profdata() -> Result<PathBuf> {
    let major = |program: &Path, option: &str| {
        let about = said(Command::new(program).arg(option)).ok()?;
        let (_, version) = about.split_once("LLVM version")?;
        version
            .trim_start_matches([':', ' '])
            .split('.')
            .next()?
            .parse::<u32>()
            .ok()
    };
    let wanted = major(Path::new("rustc"), "-vV").context("rustc does not name its LLVM")?;
    let libraries = said(Command::new("rustc").arg("--print=target-libdir"))?;
    let own = Path::new(&libraries).with_file_name("bin/llvm-profdata");
    let mut programs = [own, "llvm-profdata".into()].into_iter();
    programs.find(|it| major(it, "--version") == Some(wanted)).with_context(|| {
        format!("llvm-profdata {wanted} is missing: run `rustup component add llvm-tools`, or pass --no-training for a slower program")
    })
}
