//! What a client may ask of the plugin.

use crate::plugin::{flag, invalid};
use types::{Error, Result, SqlState};

/// The options of one stream. Those that only add a member are named as that.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub insert: bool,
    pub update: bool,
    pub delete: bool,
    pub truncate: bool,
    /// Format version 2.
    pub(super) by_changes: bool,
    pub(super) in_chunks: bool,
    pub(super) is_pretty: bool,
    pub(super) quotes_numbers: bool,
    pub(super) transaction: bool,
    pub(super) xid: bool,
    pub(super) timestamp: bool,
    pub(super) origin: bool,
    pub(super) lsn: bool,
    pub(super) schema: bool,
    pub(super) types: bool,
    pub(super) type_oids: bool,
    pub(super) type_modifiers: bool,
    pub(super) base_types: bool,
    pub(super) positions: bool,
    pub(super) optionals: bool,
    pub(super) defaults: bool,
    pub(super) primary_key: bool,
    tables: Vec<Pattern>,
    tables_left_out: Vec<Pattern>,
    /// Empty: all.
    prefixes: Vec<String>,
    prefixes_left_out: Vec<String>,
}

/// A schema and a table; `None` is any.
type Pattern = [Option<String>; 2];

impl Options {
    /// Whether a table's changes are wanted.
    pub fn has_table(&self, schema: &str, table: &str) -> bool {
        let fits = |pattern: &Pattern| {
            let mut parts = pattern.iter().zip([schema, table]);
            parts.all(|(wanted, name)| wanted.as_ref().is_none_or(|it| it == name))
        };
        self.tables.iter().any(fits) && !self.tables_left_out.iter().any(fits)
    }

    pub(crate) fn has_prefix(&self, prefix: &str) -> bool {
        let is_in = |list: &[String]| list.iter().any(|it| it == prefix);
        (self.prefixes.is_empty() || is_in(&self.prefixes)) && !is_in(&self.prefixes_left_out)
    }

    pub(crate) fn parse(given: &[(String, Option<String>)]) -> Result<Options> {
        let mut options = Options {
            insert: true,
            update: true,
            delete: true,
            truncate: true,
            transaction: true,
            schema: true,
            types: true,
            type_modifiers: true,
            tables: vec![[None, None]],
            ..Options::default()
        };
        for (name, value) in given {
            match options.switch(name) {
                Some(switch) => {
                    let text = value.as_deref().unwrap_or_default();
                    *switch = flag(name, value).map_err(|_| invalid(unreadable(name, text)))?;
                }
                None => options.set(name, value.as_deref())?,
            }
        }
        // Version 1 has no word for it.
        options.truncate &= options.by_changes;
        if options.by_changes {
            (options.is_pretty, options.type_modifiers) = (false, true);
        }
        Ok(options)
    }

    fn switch(&mut self, name: &str) -> Option<&mut bool> {
        Some(match name {
            "write-in-chunks" => &mut self.in_chunks,
            "pretty-print" => &mut self.is_pretty,
            "numeric-data-types-as-string" => &mut self.quotes_numbers,
            "include-transaction" => &mut self.transaction,
            "include-xids" => &mut self.xid,
            "include-timestamp" => &mut self.timestamp,
            "include-origin" => &mut self.origin,
            "include-lsn" => &mut self.lsn,
            "include-schemas" => &mut self.schema,
            "include-types" => &mut self.types,
            "include-type-oids" => &mut self.type_oids,
            "include-typmod" => &mut self.type_modifiers,
            "include-domain-data-type" => &mut self.base_types,
            "include-column-positions" => &mut self.positions,
            "include-not-null" => &mut self.optionals,
            "include-default" => &mut self.defaults,
            "include-pk" => &mut self.primary_key,
            _ => return None,
        })
    }

    fn set(&mut self, name: &str, value: Option<&str>) -> Result<()> {
        let text = value.unwrap_or_default();
        let malformed = || Error::new(SqlState::INVALID_NAME, unreadable(name, text));
        let items = || list(text).ok_or_else(malformed);
        let patterns = || -> Result<Vec<Pattern>> {
            items()?
                .iter()
                .map(|it| pattern(it).ok_or_else(malformed))
                .collect()
        };
        match name {
            "format-version" => match value.map_or(Ok(2), |it| it.trim().parse::<i32>()) {
                Ok(version @ (1 | 2)) => self.by_changes = version == 2,
                Ok(other) => {
                    return Err(
                        Error::unsupported(format!("format version {other} of wal2json"))
                            .hint("There are 1 and 2."),
                    );
                }
                Err(_) => return Err(invalid(unreadable(name, text))),
            },
            "actions" if value.is_none() => {}
            "actions" => {
                let (known, items) = (["insert", "update", "delete", "truncate"], items()?);
                if let Some(other) = items.iter().find(|it| !known.contains(&it.as_str())) {
                    return Err(invalid(unreadable(name, other)));
                }
                [self.insert, self.update, self.delete, self.truncate] =
                    known.map(|action| items.iter().any(|it| it == action));
            }
            "add-tables" => self.tables = patterns()?,
            "filter-tables" => self.tables_left_out.extend(patterns()?),
            "add-msg-prefixes" => self.prefixes.extend(items()?),
            "filter-msg-prefixes" => self.prefixes_left_out.extend(items()?),
            "filter-origins" if items()?.is_empty() => {}
            "filter-origins" => {
                return Err(Error::unsupported("the option filter-origins of wal2json")
                    .hint("Changes have no origins here. Leave tables out with filter-tables."));
            }
            _ => {
                return Err(invalid(format!(
                    "option \"{name}\" = \"{text}\" is unknown"
                )));
            }
        }
        Ok(())
    }
}

fn unreadable(name: &str, value: &str) -> String {
    format!("could not parse value \"{value}\" for parameter \"{name}\"")
}

/// Finds the characters of a kind that stand behind no backslash. It is to be given all characters, in their order.
fn unescaped(is_of_kind: fn(char) -> bool) -> impl FnMut(char) -> bool {
    let mut is_escaped = false;
    move |next| {
        let is_plain = !is_escaped;
        is_escaped = is_plain && next == '\\';
        is_plain && is_of_kind(next)
    }
}

/// Words between commas, with their backslashes.
fn list(text: &str) -> Option<Vec<String>> {
    if text.trim_ascii().is_empty() {
        return Some(Vec::new());
    }
    let word = |item: &str| {
        let words = item.split(unescaped(|it| it.is_ascii_whitespace()));
        match Vec::from_iter(words.filter(|it| !it.is_empty()))[..] {
            [word] => Some(word.to_string()),
            _ => None,
        }
    };
    text.split(unescaped(|it| it == ',')).map(word).collect()
}

fn pattern(word: &str) -> Option<Pattern> {
    let (schema, table) = word.split_once(unescaped(|it| it == '.'))?;
    Some(
        [schema, table]
            .map(|name| (name != "*").then(|| name.replace(unescaped(|it| it == '\\'), ""))),
    )
}
