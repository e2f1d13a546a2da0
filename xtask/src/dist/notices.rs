//! The libraries that are built into the program, with the texts that their licences want passed on.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use serde::Deserialize;

use super::{cargo, said};

/// How the names of such files begin.
const TEXTS: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    name: String,
    version: String,
    license: Option<String>,
    /// Nothing for those of the workspace.
    source: Option<String>,
    manifest_path: PathBuf,
}

/// A list of the libraries; then each text once, after the names of those that have it.
pub fn text(triple: &str) -> Result<String> {
    let mut tree = cargo();
    tree.args([
        "tree",
        "--locked",
        "--package=server",
        "--edges=normal,no-proc-macro",
    ]);
    let tree = said(tree.args(["--prefix=none", "--target", triple]))?;
    let used: BTreeSet<&str> = tree
        .lines()
        .filter_map(|it| it.split(" (").next())
        .collect();
    let mut metadata = cargo();
    metadata.args([
        "metadata",
        "--locked",
        "--format-version=1",
        "--filter-platform",
        triple,
    ]);
    let metadata: Metadata = serde_json::from_str(&said(&mut metadata)?)?;

    let mut page = "PhantomDB has these libraries built in, unchanged. Their sources are at https://crates.io.\n\n".to_owned();
    let mut texts = BTreeMap::<String, Vec<String>>::new();
    for package in metadata.packages {
        let name = format!("{} v{}", package.name, package.version);
        if package.source.is_none() || !used.contains(name.as_str()) {
            continue;
        }
        writeln!(
            page,
            "{name}: {}",
            package.license.as_deref().unwrap_or("see below")
        )?;
        for entry in fs::read_dir(package.manifest_path.with_file_name(""))?.flatten() {
            let file = entry.file_name().to_string_lossy().to_uppercase();
            if TEXTS.iter().any(|start| file.starts_with(start))
                && let Ok(text) = fs::read_to_string(entry.path())
            {
                texts.entry(text).or_default().push(name.clone());
            }
        }
    }
    for (text, names) in texts {
        write!(page, "\n{}\n{}\n\n{text}", "=".repeat(80), names.join(", "))?;
    }
    Ok(page)
}
