//! The pages of the reference, of what `phantomdb reference` prints.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Result;
use serde::Deserialize;

use super::{CONTENTS, files, title};

const MANUAL: &str = "https://www.postgresql.org/docs/18";

#[derive(Deserialize)]
struct Reference {
    functions: Vec<Function>,
    settings: Vec<Setting>,
    /// The name in SQL, and in the catalog.
    types: Vec<[String; 2]>,
    /// Name, version, what it is.
    extensions: Vec<[String; 3]>,
    /// Each with the names and types of its columns.
    views: Vec<(String, Vec<[String; 2]>)>,
    /// Each with its help.
    commands: Vec<[String; 2]>,
}

#[derive(Deserialize)]
struct Function {
    schema: String,
    extension: Option<String>,
    name: String,
    arguments: String,
    result: String,
    kind: String,
}

#[derive(Deserialize)]
struct Setting {
    name: String,
    values: String,
    default: String,
    effect: String,
}

/// File name and text of the pages that people have written.
struct Written(Vec<(String, String)>);

/// Writes them into the folder `reference` beside the other pages.
pub fn write(told: &str, pages: &Path) -> Result<()> {
    let reference: Reference = serde_json::from_str(told)?;
    let mut written = Written(Vec::new());
    for page in files(pages, "md")? {
        let name = page.file_name().unwrap_or_default().display().to_string();
        if ![CONTENTS, "limits.md", "glossary.md"].contains(&name.as_str()) {
            written.0.push((name, fs::read_to_string(page)?));
        }
    }
    fs::create_dir(pages.join("reference"))?;
    for (name, text) in [
        ("types", reference.types()),
        ("functions", reference.functions()),
        ("operators", reference.operators()),
        ("extensions", reference.extensions()),
        ("phantom", reference.phantom(&written)),
        ("settings", reference.settings(&written)),
        ("commands", reference.commands()),
    ] {
        fs::write(pages.join(format!("reference/{name}.md")), text)?;
    }
    Ok(())
}

impl Reference {
    fn types(&self) -> String {
        let rows = self
            .types
            .iter()
            .map(|names| names.each_ref().map(|it| code(it)));
        format!(
            "# Types\n\nThey are [PostgreSQL's]({MANUAL}/datatype.html). Besides there are arrays, enums, composite types, domains, \
             and the types of [extensions](extensions.md). [What differs](../limits.md#types-and-extensions).\n\n{}",
            table(["Type", "In the catalog"], rows)
        )
    }

    fn built_in<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Function> {
        let all = self.functions.iter();
        all.filter(move |it| it.schema == "pg_catalog" && it.extension.is_none() && it.kind == kind)
    }

    fn functions(&self) -> String {
        let names = |kind| Vec::from_iter(self.built_in(kind).map(|it| code(&it.name))).join(", ");
        let mut page = format!(
            "# Functions\n\n[PostgreSQL's manual]({MANUAL}/functions.html) says what they do. Forms with a syntax of their own, such as \
             `COALESCE`, `CASE` and `JSON_TABLE`, are not listed, nor are signatures where the arguments' types decide. \
             In the shell: `\\df NAME`.\n\n## Aggregates\n\n{}\n\n## Window functions\n\n{}\n",
            names("aggregate"),
            names("window")
        );
        let mut by_letter = BTreeMap::<_, Vec<_>>::new();
        for function in self.built_in("function") {
            let letter = function.name.chars().find(char::is_ascii_alphabetic);
            let letter = letter.unwrap_or('_').to_ascii_uppercase();
            by_letter.entry(letter).or_default().push(function);
        }
        for (letter, functions) in by_letter {
            page += &format!("\n## {letter}\n\n{}", signatures(functions.into_iter()));
        }
        page
    }

    fn operators(&self) -> String {
        format!(
            "# Operators\n\nAs [in PostgreSQL]({MANUAL}/functions.html). Most comparisons are not listed.\n\n{}",
            signatures(self.built_in("operator"))
        )
    }

    fn extensions(&self) -> String {
        let mut page = "# Extensions\n\nThey are built in; `CREATE EXTENSION` makes one visible in a database. Others cannot be added.\n".to_owned();
        for [name, version, comment] in &self.extensions {
            let own = self
                .functions
                .iter()
                .filter(|it| it.extension.as_ref() == Some(name));
            page += &format!(
                "\n## {name}\n\nVersion {version}: {comment}.\n\n{}",
                signatures(own)
            );
        }
        page
    }

    fn phantom(&self, written: &Written) -> String {
        let own = self.functions.iter().filter(|it| it.schema == "phantom");
        let rows = own.map(|it| [it.call(), code(&it.result), written.naming(&it.name)]);
        let mut page = format!(
            "# Schema phantom\n\nWhat PostgreSQL has not. Write `phantom.` before each name.\n\n## Functions\n\n{}\n## Views\n",
            table(["Function", "Result", "See"], rows)
        );
        for (name, columns) in &self.views {
            let rows = columns
                .iter()
                .map(|column| column.each_ref().map(|it| code(it)));
            let pages = written.naming(&format!("phantom.{name}"));
            page += &format!(
                "\n### {name}\n\n{pages}\n\n{}",
                table(["Column", "Type"], rows)
            );
        }
        page
    }

    fn settings(&self, written: &Written) -> String {
        let rows = |effect: &str| {
            let fitting = self.settings.iter().filter(|it| it.effect == effect);
            let rows = fitting.map(|it| {
                let pages = written.naming(&it.name);
                [code(&it.name), code(&it.default), it.values.clone(), pages]
            });
            table(["Setting", "Default", "Values", "See"], rows)
        };
        let others = self.settings.iter().filter(|it| it.effect == "none");
        format!(
            "# Settings\n\nFor `SET`, `ALTER ROLE … SET` and `ALTER DATABASE … SET`. Those without `phantom.` are \
             [PostgreSQL's]({MANUAL}/runtime-config.html). A node's own options are those of [its command](commands.md#phantomdb-start).\n\n\
             ## Those that act\n\n{}\n## Those that tell a fact\n\n{}\n## Those that change nothing\n\n\
             They can be set and shown, since clients and scripts do that.\n\n{}\n",
            rows("acts"),
            rows("tells"),
            Vec::from_iter(others.map(|it| code(&it.name))).join(", ")
        )
    }

    fn commands(&self) -> String {
        let all = self.commands.iter();
        let all =
            all.map(|[name, help]| format!("\n## {name}\n\n```text\n{}\n```\n", help.trim_end()));
        format!("# Commands\n{}", String::from_iter(all))
    }
}

impl Function {
    fn call(&self) -> String {
        code(
            &match (self.kind.as_str(), self.arguments.split_once(", ")) {
                ("operator", Some((left, right))) => format!("{left} {} {right}", self.name),
                ("operator", None) => format!("{} {}", self.name, self.arguments),
                _ => format!("{}({})", self.name, self.arguments),
            },
        )
    }
}

impl Written {
    /// Links to the pages that have this word.
    fn naming(&self, word: &str) -> String {
        let goes_on = |c: char| c.is_alphanumeric() || c == '_';
        let has_word = |text: &str| {
            let mut places = text.match_indices(word).map(|(at, _)| text.split_at(at));
            places.any(|(before, rest)| {
                before.ends_with(['`', '.', ' ']) && !rest[word.len()..].starts_with(goes_on)
                    // A plain word must be marked as a name.
                    && (word.contains(['_', '.']) || !before.ends_with(' '))
            })
        };
        let pages = self.0.iter().filter(|(_, text)| has_word(text));
        let links = pages.map(|(name, text)| format!("[{}](../{name})", title(text)));
        Vec::from_iter(links).join(", ")
    }
}

fn signatures<'a>(functions: impl Iterator<Item = &'a Function>) -> String {
    table(
        ["Call", "Result"],
        functions.map(|it| [it.call(), code(&it.result)]),
    )
}

/// Nothing without rows.
fn table<const WIDTH: usize>(
    header: [&str; WIDTH],
    rows: impl Iterator<Item = [String; WIDTH]>,
) -> String {
    let rows =
        rows.map(|row| format!("| {} |\n", row.map(|it| it.replace('|', "\\|")).join(" | ")));
    match String::from_iter(rows) {
        rows if rows.is_empty() => rows,
        rows => format!(
            "| {} |\n|{}\n{rows}",
            header.join(" | "),
            " --- |".repeat(WIDTH)
        ),
    }
}

fn code(text: &str) -> String {
    match text {
        "" => String::new(),
        text => format!("`{text}`"),
    }
}
