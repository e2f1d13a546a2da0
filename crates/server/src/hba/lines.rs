//! The words of `pg_hba.conf` and `pg_ident.conf`: fields, lists, quotes, comments, and other files that they name.

use std::fs;
use std::path::{Path, PathBuf};

/// Files that name each other, as in PostgreSQL.
const MAX_DEPTH: usize = 10;
/// Of one reading, so that files which name themselves several times come to an end.
const MAX_FILES: usize = 10_000;

pub struct Line {
    pub file: PathBuf,
    /// From 1; of its beginning, if it is continued.
    pub number: usize,
    pub fields: Result<Vec<Field>, String>,
}

/// Words with commas between them; never empty.
pub type Field = Vec<Word>;

#[derive(Clone, Debug)]
pub struct Word {
    pub text: String,
    is_quoted: bool,
}

impl Word {
    /// Only a word without quotes can be a keyword.
    pub fn unquoted(&self) -> Option<&str> {
        (!self.is_quoted).then_some(&self.text)
    }
}

/// The lines that have words, with those of included files in their place.
pub fn read(file: &Path) -> Result<Vec<Line>, String> {
    Reader { files: 0 }.lines(file, 0)
}

/// The next field, which is the line's `what`.
pub fn list<'a>(fields: &mut &'a [Field], what: &str) -> Result<&'a [Word], String> {
    match fields.split_off_first() {
        Some(field) => Ok(field),
        None => Err(format!("end-of-line before {what}")),
    }
}

/// The same for a field that is no list.
pub fn single<'a>(fields: &mut &'a [Field], what: &str) -> Result<&'a Word, String> {
    match list(fields, what)? {
        [word] => Ok(word),
        _ => Err(format!("multiple values specified for {what}")),
    }
}

struct Reader {
    files: usize,
}

impl Reader {
    fn lines(&mut self, file: &Path, depth: usize) -> Result<Vec<Line>, String> {
        self.files += 1;
        if depth > MAX_DEPTH || self.files > MAX_FILES {
            return Err(unreadable(file, "too many files name each other"));
        }
        let bytes = fs::read(file).map_err(|error| unreadable(file, error))?;
        let folder = file.parent().unwrap_or(Path::new(""));
        let mut lines = Vec::new();
        for (number, text) in joined(&String::from_utf8_lossy(&bytes)) {
            let fields = fields(&text);
            let fields = match self.included(&fields, folder, depth) {
                Ok(Some(included)) => {
                    lines.extend(included);
                    continue;
                }
                Ok(None) if fields.is_empty() => continue,
                Ok(None) => (fields.into_iter())
                    .map(|field| self.expanded(field, folder, depth))
                    .collect(),
                Err(error) => Err(error),
            };
            lines.push(Line {
                file: file.to_owned(),
                number,
                fields,
            });
        }
        Ok(lines)
    }

    /// `None`: the line includes nothing.
    fn included(
        &mut self,
        fields: &[Field],
        folder: &Path,
        depth: usize,
    ) -> Result<Option<Vec<Line>>, String> {
        let [directive, name] = fields else {
            return Ok(None);
        };
        let path = folder.join(&name[0].text);
        let files = match directive[0].text.as_str() {
            "include_if_exists" if matches!(path.try_exists(), Ok(false)) => Vec::new(),
            "include" | "include_if_exists" => vec![path],
            "include_dir" if name[0].text.is_empty() => {
                return Err("empty configuration directory name".to_owned());
            }
            "include_dir" => files_in(&path).map_err(|error| unreadable(&path, error))?,
            _ => return Ok(None),
        };
        let mut lines = Vec::new();
        for file in files {
            lines.extend(self.lines(&file, depth + 1)?);
        }
        Ok(Some(lines))
    }

    /// With the words of that file for each `@file`.
    fn expanded(&mut self, field: Field, folder: &Path, depth: usize) -> Result<Field, String> {
        let mut words = Vec::new();
        for word in field {
            match word.unquoted().and_then(|text| text.strip_prefix('@')) {
                None | Some("") => words.push(word),
                Some(name) => {
                    for line in self.lines(&folder.join(name), depth + 1)? {
                        words.extend(line.fields?.into_iter().flatten());
                    }
                }
            }
        }
        match words.is_empty() {
            true => Err("a file of names is empty".to_owned()),
            false => Ok(words),
        }
    }
}

fn unreadable(file: &Path, why: impl std::fmt::Display) -> String {
    format!("could not open \"{}\": {why}", file.display())
}

fn files_in(folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().into_encoded_bytes();
        if name.ends_with(b".conf") && !name.starts_with(b".") && !entry.path().is_dir() {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

/// A backslash at the end continues a line, also in a comment.
fn joined(text: &str) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    let mut goes_on = false;
    for (number, line) in (1..).zip(text.lines()) {
        let part = line.strip_suffix('\\');
        match lines.last_mut().filter(|_| goes_on) {
            Some((_, before)) => before.push_str(part.unwrap_or(line)),
            None => lines.push((number, part.unwrap_or(line).to_owned())),
        }
        goes_on = part.is_some();
    }
    lines
}

fn fields(line: &str) -> Vec<Field> {
    let parts_words = |c: &char| matches!(c, ' ' | '\t' | '\r' | ',');
    let mut chars = line.chars().peekable();
    let mut fields: Vec<Field> = Vec::new();
    loop {
        let is_in_list = chars.peek() == Some(&',');
        while chars.next_if(parts_words).is_some() {}
        let Some(&first) = chars.peek().filter(|c| **c != '#') else {
            return fields;
        };
        let (mut text, mut in_quotes) = (String::new(), false);
        while let Some(c) = chars.next_if(|c| in_quotes || !(parts_words(c) || *c == '#')) {
            if c != '"' || in_quotes && chars.next_if_eq(&'"').is_some() {
                text.push(c);
            } else {
                in_quotes = !in_quotes;
            }
        }
        let is_quoted = first == '"';
        let word = Word { text, is_quoted };
        match fields.last_mut().filter(|_| is_in_list) {
            Some(field) => field.push(word),
            None => fields.push(vec![word]),
        }
    }
}
