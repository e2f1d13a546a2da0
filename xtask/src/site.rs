//! The documentation as a site: the pages of `docs`, and a reference that the program tells of itself, bound by mdBook.
//!
//! Nothing that is generated is kept in the repository, so none of it can be out of date. The task fails if a link leads
//! nowhere, or if a statement of the tutorial does not run on the sample shop.

mod reference;

use std::fmt::Write;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::dist::said;
use crate::peer::{phantom_program, quietly, target_folder, workspace_folder};

const CONTENTS: &str = "SUMMARY.md";

const BOOK: &str = r#"[book]
title = "PhantomDB"
language = "en"

[build]
create-missing = false

[output.html.fold]
enable = true
"#;

#[derive(clap::Args)]
#[command(
    after_help = "It needs mdbook (cargo install mdbook, or conda-forge's).\n\nExamples:\n  \
    cargo xtask site\n  \
    cargo xtask site --binary target/debug/phantomdb --no-tutorial"
)]
pub struct Args {
    /// A PhantomDB program to ask instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Do not run the tutorial's statements.
    #[arg(long)]
    no_tutorial: bool,
}

pub fn run(args: Args) -> Result<bool> {
    let program = phantom_program(args.binary.as_deref())?;
    let (root, site) = (workspace_folder(), target_folder().join("site"));
    if site.exists() {
        fs::remove_dir_all(&site)?;
    }
    fs::create_dir_all(&site)?;
    let pages = site.join("src");
    quietly(
        Command::new("cp")
            .arg("-R")
            .arg(root.join("docs"))
            .arg(&pages),
    )?;
    let told = said(Command::new(program.path()).arg("reference"))?;
    reference::write(&told, &pages)?;
    for (from, to) in [
        ("ARCHITECTURE.md", "architecture.md"),
        ("CHANGELOG.md", "changelog.md"),
    ] {
        fs::copy(root.join(from), pages.join(to))?;
    }
    complete_contents(&pages)?;
    fs::write(site.join("book.toml"), BOOK)?;
    quietly(Command::new("mdbook").arg("build").arg(&site))?;

    let book = site.join("book");
    let broken = broken_links(&book)?;
    broken.iter().for_each(|link| println!("{link}"));
    if !args.no_tutorial {
        let script = site.join("tutorial.sql");
        fs::write(
            &script,
            statements(&fs::read_to_string(pages.join("tutorial.md"))?),
        )?;
        let mut demo = Command::new(program.path());
        demo.arg("demo").current_dir(&site);
        said(demo.stdin(File::open(script)?)).context("the tutorial")?;
    }
    println!("{}", book.join("index.html").display());
    Ok(broken.is_empty())
}

/// The files of a folder with this ending, in the order of their names.
fn files(folder: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let all = fs::read_dir(folder)?.flatten().map(|entry| entry.path());
    let mut found =
        Vec::from_iter(all.filter(|it| it.extension().is_some_and(|it| it == extension)));
    found.sort();
    Ok(found)
}

/// Of a page: its first line.
fn title(text: &str) -> &str {
    let line = text.lines().next().unwrap_or_default();
    line.trim_start_matches(['#', ' '])
}

/// Adds the pages that the contents do not name, and the decisions.
fn complete_contents(pages: &Path) -> Result<()> {
    let mut contents = fs::read_to_string(pages.join(CONTENTS))?;
    for (folder, indent) in [("", ""), ("decisions/", "  ")] {
        if !folder.is_empty() {
            contents.push_str("- [Decisions]()\n");
        }
        for page in files(&pages.join(folder), "md")? {
            let name = format!("{folder}{}", page.file_name().unwrap_or_default().display());
            if name != CONTENTS && !contents.contains(&format!("({name})")) {
                let text = fs::read_to_string(&page)?;
                writeln!(contents, "{indent}- [{}]({name})", title(&text))?;
            }
        }
    }
    Ok(fs::write(pages.join(CONTENTS), contents)?)
}

/// Links and pictures of the pages' own text whose file or heading is not there.
fn broken_links(book: &Path) -> Result<Vec<String>> {
    let mut broken = Vec::new();
    for folder in ["", "decisions", "reference"].map(|name| book.join(name)) {
        let pages = files(&folder, "html")?.into_iter();
        for page in pages.filter(|it| !it.ends_with("print.html")) {
            let html = fs::read_to_string(&page)?;
            let text = html.split("<main>").nth(1).unwrap_or_default();
            let text = text.split("</main>").next().unwrap_or_default();
            let starts = [" href=\"", " src=\""].into_iter();
            let links = starts.flat_map(|start| text.split(start).skip(1));
            for link in links.filter_map(|rest| rest.split('"').next()) {
                let (file, heading) = link.split_once('#').unwrap_or((link, ""));
                let target = if file.is_empty() {
                    page.clone()
                } else {
                    folder.join(file)
                };
                let has_heading = |html: String| html.contains(&format!("id=\"{heading}\""));
                let is_there = match heading {
                    "" => target.exists(),
                    _ => fs::read_to_string(&target).is_ok_and(has_heading),
                };
                if !is_there && !link.contains(':') {
                    broken.push(format!("{}: no {link}", page.strip_prefix(book)?.display()));
                }
            }
        }
    }
    Ok(broken)
}

/// What the blocks of SQL in a page hold.
fn statements(page: &str) -> String {
    let blocks = page.split("```sql\n").skip(1);
    blocks.filter_map(|rest| rest.split("```").next()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_needs_its_file_and_its_heading() {
        let book = tempfile::tempdir().unwrap();
        for folder in ["decisions", "reference"] {
            fs::create_dir(book.path().join(folder)).unwrap();
        }
        let links = [
            "#here",
            "a.html#here",
            "https://x/y",
            "a.html#there",
            "b.html",
        ];
        let links = links.map(|link| format!("<a href=\"{link}\">")).concat();
        let page = format!("<main><h1 id=\"here\">{links}</main>");
        fs::write(book.path().join("a.html"), page).unwrap();
        assert_eq!(
            broken_links(book.path()).unwrap(),
            ["a.html: no a.html#there", "a.html: no b.html"]
        );
    }
}
