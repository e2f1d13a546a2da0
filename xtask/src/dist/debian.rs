//! The Debian package, of what the archive holds and of `deploy/debian`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::{install, said};
use crate::peer::{quietly, workspace_folder};

const CONFIGURATION: &str = "etc/phantomdb/phantomdb.toml";
const UNIT: &str = "usr/lib/systemd/system/phantomdb.service";
const DOCUMENTS: &str = "usr/share/doc/phantomdb";
const MANUAL: &str = "usr/share/man/man1/phantomdb.1";

/// `release` is the archive's folder. The package is put together beside it, and written to `out`.
pub fn package(release: &Path, version: &str, architecture: &str, out: &Path) -> Result<PathBuf> {
    let (root, own) = (
        release.with_file_name("debian"),
        workspace_folder().join("deploy/debian"),
    );
    let documents = root.join(DOCUMENTS);
    install(
        &release.join("phantomdb"),
        &root.join("usr/bin/phantomdb"),
        0o755,
    )?;
    for (from, to) in [
        (
            release.join("deploy/systemd/phantomdb.toml"),
            root.join(CONFIGURATION),
        ),
        (
            release.join("deploy/systemd/phantomdb.service"),
            root.join(UNIT),
        ),
        (release.join("README.md"), documents.join("README.md")),
        (release.join("CHANGELOG.md"), documents.join("NEWS")),
        (release.join("THIRD-PARTY"), documents.join("THIRD-PARTY")),
        (own.join("copyright"), documents.join("copyright")),
        (own.join("phantomdb.1"), root.join(MANUAL)),
    ] {
        install(&from, &to, 0o644)?;
    }
    quietly(
        Command::new("cp")
            .arg("-R")
            .arg(release.join("docs"))
            .arg(&documents),
    )?;

    // Who has made the last commit answers for it, and its time is the package's.
    let commit = |format: &str| {
        let mut git = Command::new("git");
        said(
            git.current_dir(workspace_folder())
                .args(["log", "-1", format]),
        )
    };
    let (maintainer, date) = (commit("--format=%cn <%ce>")?, commit("--format=%cD")?);
    let entry = format!(
        "phantomdb ({version}) unstable; urgency=medium\n\n  * See NEWS.gz.\n\n -- {maintainer}  {date}\n"
    );
    fs::write(documents.join("changelog"), entry)?;
    let packed = ["changelog", "NEWS", "THIRD-PARTY"].map(|name| documents.join(name));
    quietly(
        Command::new("gzip")
            .arg("-9n")
            .args(packed)
            .arg(root.join(MANUAL)),
    )?;
    // Whatever the umask is.
    quietly(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(&root))?;

    let in_root = |line: &str| said(Command::new("sh").args(["-c", line]).current_dir(&root));
    let sums = in_root("find usr -type f -exec md5sum {} + | sort -k 2")?;
    let versions = said(
        Command::new("readelf")
            .arg("-V")
            .arg(release.join("phantomdb")),
    )?;
    let glibc = newest_glibc(&versions).context("the program names no version of glibc")?;
    let control = fs::read_to_string(own.join("control"))?
        .replace("@VERSION@", version)
        .replace("@ARCHITECTURE@", architecture)
        .replace("@MAINTAINER@", &maintainer)
        .replace("@KIBIBYTES@", &in_root("du -sk . | cut -f 1")?)
        .replace("@GLIBC@", &glibc);
    let about = root.join("DEBIAN");
    for script in ["postinst", "prerm", "postrm"] {
        install(&own.join(script), &about.join(script), 0o755)?;
    }
    fs::write(about.join("control"), control)?;
    fs::write(about.join("md5sums"), sums + "\n")?;
    fs::write(about.join("conffiles"), format!("/{CONFIGURATION}\n"))?;
    quietly(
        Command::new("chmod")
            .args(["-R", "u=rwX,go=rX"])
            .arg(&about),
    )?;

    let package = out.join(format!("phantomdb_{version}_{architecture}.deb"));
    let mut build = Command::new("dpkg-deb");
    build.env("SOURCE_DATE_EPOCH", commit("--format=%ct")?);
    build.args(["--root-owner-group", "-Zxz", "--build"]);
    quietly(build.arg(&root).arg(&package))?;
    Ok(package)
}

/// The least version of the C library that has all symbols which `readelf -V` lists.
fn newest_glibc(versions: &str) -> Option<String> {
    let named = versions
        .split_whitespace()
        .filter_map(|word| word.strip_prefix("GLIBC_"));
    let numbered = named.filter_map(|version| {
        let numbers: Result<Vec<u32>, _> = version.split('.').map(str::parse).collect();
        Some((numbers.ok()?, version))
    });
    numbered.max().map(|(_, version)| version.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        let listed = "Name: GLIBC_2.9 Name: GLIBC_2.34 Name: GLIBC_2.3.4 Name: GLIBC_PRIVATE Name: GCC_4.2.0";
        assert_eq!(newest_glibc(listed).as_deref(), Some("2.34"));
    }
}
