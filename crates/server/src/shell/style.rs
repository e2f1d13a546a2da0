//! How results are shown: the options of `\pset`, with psql's names and answers.

use crate::shell::variables::truth;

/// The options that are followed.
pub const OPTIONS: [&str; 12] = [
    "border",
    "csv_fieldsep",
    "expanded",
    "fieldsep",
    "footer",
    "format",
    "linestyle",
    "null",
    "pager",
    "recordsep",
    "title",
    "tuples_only",
];

const FORMATS: [(&str, Format); 4] = [
    ("aligned", Format::Aligned),
    ("csv", Format::Csv),
    ("tsv", Format::Tsv),
    ("unaligned", Format::Unaligned),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Aligned,
    Unaligned,
    Csv,
    /// A header line, then one line per row, as COPY writes text; no tags.
    Tsv,
}

/// One value per line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expanded {
    Off,
    On,
    /// When the table is wider than the terminal.
    Auto,
}

#[derive(Clone, Debug)]
pub struct Style {
    pub format: Format,
    pub expanded: Expanded,
    /// No title, names or count.
    pub tuples_only: bool,
    pub has_footer: bool,
    pub title: Option<String>,
    /// `None`: as the format has it.
    pub null: Option<String>,
    pub field_separator: String,
    pub record_separator: String,
    pub csv_separator: char,
    /// 0: no lines; 1: between columns; more: around the table too.
    pub border: u16,
    /// `None`: at a terminal.
    pub is_unicode: Option<bool>,
    pub pages: bool,
    /// Terminal columns, if it is one.
    pub width: Option<usize>,
}

impl Default for Style {
    fn default() -> Self {
        Style {
            format: Format::Aligned,
            expanded: Expanded::Auto,
            tuples_only: false,
            has_footer: true,
            title: None,
            null: None,
            field_separator: "|".to_owned(),
            record_separator: "\n".to_owned(),
            csv_separator: ',',
            border: 2,
            is_unicode: None,
            pages: true,
            width: None,
        }
    }
}

impl Style {
    /// Without a value, a switch is turned over, the title is unset, and others stay. Gives what psql says then.
    pub fn set(&mut self, option: &str, value: Option<&str>) -> Result<Option<String>, String> {
        let switch = |now: bool| value.map_or(Ok(!now), |value| truth(value, option));
        match (option, value) {
            ("expanded" | "x" | "vertical", Some("auto")) => self.expanded = Expanded::Auto,
            ("expanded" | "x" | "vertical", _) => {
                self.expanded = match switch(self.expanded == Expanded::On)? {
                    true => Expanded::On,
                    false => Expanded::Off,
                };
            }
            ("tuples_only" | "t", _) => self.tuples_only = switch(self.tuples_only)?,
            ("footer", _) => self.has_footer = switch(self.has_footer)?,
            ("pager", _) => self.pages = switch(self.pages)?,
            ("title" | "C", _) => self.title = value.map(str::to_owned),
            ("fieldsep_zero", _) => "\0".clone_into(&mut self.field_separator),
            ("recordsep_zero", _) => "\0".clone_into(&mut self.record_separator),
            ("fieldsep", Some(text)) => text.clone_into(&mut self.field_separator),
            ("recordsep", Some(text)) => text.clone_into(&mut self.record_separator),
            ("null", Some(text)) => self.null = Some(text.to_owned()),
            ("format", Some(name)) => self.format = choice(option, name, &FORMATS)?,
            ("linestyle", Some(name)) => {
                let styles = [("ascii", false), ("unicode", true)];
                self.is_unicode = Some(choice(option, name, &styles)?);
            }
            ("border", Some(number)) => {
                self.border = number.parse().map_err(|_| "\\pset: border is a number")?;
            }
            ("csv_fieldsep", Some(text)) => {
                self.csv_separator = match text.as_bytes() {
                    [byte] if !b"\"\r\n".contains(byte) => char::from(*byte),
                    _ => return Err("\\pset: csv_fieldsep must be a single one-byte character, and not a double quote or a line's end".to_owned()),
                };
            }
            _ => {}
        }
        let is_silent = value.is_some() && matches!(option, "tuples_only" | "t" | "footer");
        Ok(Some(self.tell(option)?).filter(|_| !is_silent))
    }

    /// An option's value in a sentence.
    pub fn tell(&self, option: &str) -> Result<String, String> {
        let on = |is_on: bool| if is_on { "on" } else { "off" }.to_owned();
        let quoted = |text: &str| format!("\"{text}\"");
        let separator = |text: &str| match text {
            "\0" => "zero byte".to_owned(),
            "\n" => "<newline>".to_owned(),
            text => quoted(text),
        };
        let (what, value) = match option {
            "expanded" | "x" | "vertical" if self.expanded == Expanded::Auto => {
                ("Expanded display", "used automatically".to_owned())
            }
            "expanded" | "x" | "vertical" => {
                ("Expanded display", on(self.expanded == Expanded::On))
            }
            "tuples_only" | "t" => ("Tuples only", on(self.tuples_only)),
            "footer" => ("Default footer", on(self.has_footer)),
            "pager" if self.pages => ("Pager", "used for long output".to_owned()),
            "pager" => ("Pager usage", on(false)),
            "title" | "C" => (
                "Title",
                (self.title.as_deref()).map_or("unset".to_owned(), quoted),
            ),
            "fieldsep" | "fieldsep_zero" => ("Field separator", separator(&self.field_separator)),
            "recordsep" | "recordsep_zero" => {
                ("Record separator", separator(&self.record_separator))
            }
            "csv_fieldsep" => (
                "Field separator for CSV",
                format!("\"{}\"", self.csv_separator),
            ),
            "null" => ("Null display", quoted(self.null_text())),
            "border" => ("Border style", self.border.to_string()),
            "format" => {
                let named = FORMATS.iter().filter(|it| it.1 == self.format);
                ("Output format", named.map(|it| it.0).collect())
            }
            "linestyle" => {
                let name = match self.is_unicode {
                    Some(true) => "unicode",
                    Some(false) => "ascii",
                    None => "unicode at a terminal",
                };
                ("Line style", name.to_owned())
            }
            _ => {
                return Err(format!(
                    "\\pset: option {option} is not supported; there are {}",
                    OPTIONS.join(", ")
                ));
            }
        };
        Ok(format!("{what} is {value}."))
    }

    pub fn null_text(&self) -> &str {
        self.null.as_deref().unwrap_or(match self.format {
            Format::Aligned => "NULL",
            Format::Unaligned | Format::Csv => "",
            Format::Tsv => "\\N",
        })
    }
}

/// A name may be cut short.
fn choice<T: Copy>(option: &str, name: &str, all: &[(&str, T)]) -> Result<T, String> {
    let lower = name.to_ascii_lowercase();
    let found = all.iter().find(|it| it.0.starts_with(&lower));
    found
        .filter(|_| !name.is_empty())
        .map(|it| it.1)
        .ok_or_else(|| {
            let names = Vec::from_iter(all.iter().map(|it| it.0)).join(", ");
            format!("\\pset: {option} {name} is not supported; there are {names}")
        })
}
