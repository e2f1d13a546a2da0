//! What people download: an archive with the stripped program, for Linux also a Debian package, and their checksums.
//!
//! All of it goes to one folder, where the files of other targets stay, so that `SHA256SUMS` is for the whole release.

mod debian;
mod notices;
mod optimised;

use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::peer::{quietly, target_folder, workspace_folder};
use crate::report;

const CHECKSUMS: &str = "SHA256SUMS";

/// What a release is made for.
struct Target {
    triple: &'static str,
    /// Debian's name, if there is a package.
    debian: Option<&'static str>,
    /// The first bytes of a program, and where which others name the processor: ELF, or Mach-O.
    magic: &'static [u8],
    machine: (usize, &'static [u8]),
}

const ELF: &[u8] = b"\x7fELF";
const MACH_O: &[u8] = b"\xcf\xfa\xed\xfe";

const TARGETS: [Target; 4] = [
    Target {
        triple: "x86_64-unknown-linux-gnu",
        debian: Some("amd64"),
        magic: ELF,
        machine: (18, &[0x3e, 0]),
    },
    Target {
        triple: "aarch64-unknown-linux-gnu",
        debian: Some("arm64"),
        magic: ELF,
        machine: (18, &[0xb7, 0]),
    },
    Target {
        triple: "x86_64-apple-darwin",
        debian: None,
        magic: MACH_O,
        machine: (4, &[0x07, 0, 0, 1]),
    },
    Target {
        triple: "aarch64-apple-darwin",
        debian: None,
        magic: MACH_O,
        machine: (4, &[0x0c, 0, 0, 1]),
    },
];

#[derive(clap::Args)]
#[command(after_help = "Examples:\n  \
    cargo xtask dist\n  \
    cargo xtask dist --binary target/release/phantomdb --no-deb\n  \
    CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \\\n    \
    cargo xtask dist --target aarch64-unknown-linux-gnu --strip aarch64-linux-gnu-strip")]
pub struct Args {
    /// What it is to run on [default: this machine]. Another one needs `rustup target add` and a C compiler for it.
    #[arg(long, value_parser = TARGETS.map(|target| target.triple))]
    target: Option<String>,
    /// A program that is built already.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Build once, as for another target: half the time, for a slower program.
    #[arg(long, conflicts_with = "binary")]
    no_training: bool,
    /// The program that strips programs of the target.
    #[arg(long, default_value = "strip")]
    strip: PathBuf,
    /// Make no Debian package, which needs dpkg-deb.
    #[arg(long)]
    no_deb: bool,
    /// Where the files go [default: target/dist].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub async fn run(args: Args) -> Result<bool> {
    let about_rustc = said(Command::new("rustc").arg("-vV"))?;
    let host = about_rustc.lines().find_map(|it| it.strip_prefix("host: "));
    let host = host.context("rustc does not name this machine")?;
    let triple = args.target.as_deref().unwrap_or(host);
    let target = TARGETS.iter().find(|target| target.triple == triple);
    let target = target.with_context(|| format!("no release is made for {triple}"))?;
    let binary = match args.binary {
        Some(binary) => binary,
        None if args.no_training || triple != host => optimised::build(triple, None)?,
        None => optimised::build(triple, Some(&optimised::profile(triple).await?))?,
    };
    let mut head = [0; 20];
    let read = File::open(&binary).and_then(|mut file| file.read_exact(&mut head));
    read.with_context(|| format!("no program at {}", binary.display()))?;
    ensure!(
        target.runs(&head),
        "{} is no program for {triple}",
        binary.display()
    );

    let out = args.out.unwrap_or_else(|| target_folder().join("dist"));
    fs::create_dir_all(&out)?;
    let scratch = tempfile::tempdir_in(&out)?;
    let program = scratch.path().join("phantomdb");
    quietly(
        Command::new(&args.strip)
            .arg("-o")
            .arg(&program)
            .arg(&binary),
    )?;
    // Where it can be run, that shows that it still does.
    let version = match triple == host {
        true => said(Command::new(&program).arg("version"))?.replace("phantomdb ", ""),
        false => env!("CARGO_PKG_VERSION").to_owned(),
    };
    let name = format!("phantomdb-{version}-{triple}");
    let folder = scratch.path().join(&name);
    gather(&program, triple, &folder)?;
    let archive = out.join(format!("{name}.tar.gz"));
    let owner = match cfg!(target_os = "macos") {
        true => ["--uid=0", "--gid=0"],
        false => ["--owner=0", "--group=0"],
    };
    let mut tar = Command::new("tar");
    tar.args(owner)
        .args(["--numeric-owner", "-czf"])
        .arg(&archive);
    quietly(tar.arg("-C").arg(scratch.path()).arg(&name))?;
    let mut made = vec![program, archive];
    if let Some(architecture) = target.debian.filter(|_| !args.no_deb) {
        made.push(debian::package(&folder, &version, architecture, &out)?);
    }
    write_checksums(&out)?;

    let mut table = report::table(&["file", "MB"]);
    for file in made {
        let megabytes = fs::metadata(&file)?.len() as f64 / 1e6;
        let name = file.file_name().unwrap_or_default().display();
        table.add_row([name.to_string(), format!("{megabytes:.1}")]);
    }
    println!("{table}\nwith {CHECKSUMS} in {}", out.display());
    Ok(true)
}

impl Target {
    fn runs(&self, head: &[u8; 20]) -> bool {
        head.starts_with(self.magic) && head[self.machine.0..].starts_with(self.machine.1)
    }
}

/// What the archive holds. Only files that git knows are taken.
fn gather(program: &Path, triple: &str, folder: &Path) -> Result<()> {
    install(program, &folder.join("phantomdb"), 0o755)?;
    let mut listing = Command::new("git");
    listing
        .current_dir(workspace_folder())
        .args(["ls-files", "-z"]);
    listing.args(["LICENSE", "README.md", "CHANGELOG.md", "docs"]);
    listing.args(["deploy", ":!deploy/debian", ":!deploy/container"]);
    for file in said(&mut listing)?.split_terminator('\0') {
        install(&workspace_folder().join(file), &folder.join(file), 0o644)?;
    }
    Ok(fs::write(
        folder.join("THIRD-PARTY"),
        notices::text(triple)?,
    )?)
}

fn write_checksums(out: &Path) -> Result<()> {
    let names = fs::read_dir(out)?.flatten().map(|entry| entry.file_name());
    let mut names =
        Vec::from_iter(names.filter(|it| it.as_encoded_bytes().starts_with(b"phantomdb")));
    names.sort();
    let (program, options) = match cfg!(target_os = "macos") {
        true => ("shasum", &["-a", "256"][..]),
        false => ("sha256sum", &[][..]),
    };
    let sums = said(
        Command::new(program)
            .args(options)
            .args(names)
            .current_dir(out),
    )?;
    Ok(fs::write(out.join(CHECKSUMS), sums + "\n")?)
}

/// Copies a file, and makes its folder.
fn install(from: &Path, to: &Path, mode: u32) -> Result<()> {
    fs::create_dir_all(to.parent().context("a file is in a folder")?)?;
    fs::copy(from, to).with_context(|| format!("cannot copy {}", from.display()))?;
    Ok(fs::set_permissions(to, fs::Permissions::from_mode(mode))?)
}

fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(workspace_folder());
    command
}

/// What a program prints, without the last line's end.
pub fn said(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    let output = command.output();
    let output = output.with_context(|| format!("cannot run {name} (is it installed?)"))?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{name} failed: {complaint}");
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_is_for_one_target() {
        let mut head = [0; 20];
        let mut file = File::open(std::env::current_exe().unwrap()).unwrap();
        file.read_exact(&mut head).unwrap();
        let fitting = Vec::from_iter(TARGETS.iter().filter(|target| target.runs(&head)));
        assert_eq!(fitting.len(), 1);
        assert!(fitting[0].triple.starts_with(std::env::consts::ARCH));
    }
}
