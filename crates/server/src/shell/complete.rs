//! What may stand at the cursor.
//!
//! A statement that is being typed does not parse, so this goes by tokens: the one before the cursor says what kind of name is
//! wanted, and the tables that the statement names anywhere, also after the cursor, say which columns there are. Candidates
//! come in ranks, and the first rank that has any for the letters typed is the answer: `co` is a table's `country` before it is
//! `count` or `COMMIT`.

use crate::shell::commands;
use crate::shell::keywords::{KEYWORDS, is_keyword, is_reserved};
use crate::shell::lexer::{self, Kind, Token};
use crate::shell::names::{Names, Relation};

/// After these a relation is named.
const BEFORE_RELATION: &str =
    "from join update into table truncate references copy view analyze lock only";
/// What begins a part of a statement in which a comma does not lead to a relation.
const CLAUSES: &str = "select where group order having window set returning values limit";

/// A table of a statement.
struct Source<'a> {
    /// Its alias, or else its name.
    name: String,
    /// Object id and relation, if the database has it.
    found: Option<(&'a String, &'a Relation)>,
    /// Where it is named, in bytes.
    start: usize,
}

/// Where the word at `cursor` begins, and what it may become.
pub fn complete(names: &Names, text: &str, cursor: usize) -> (usize, Vec<String>) {
    let mut start = cursor;
    match lexer::tokens(&text[..cursor]).last() {
        Some(last) if matches!(last.kind, Kind::Word | Kind::Quoted) => start = last.start,
        Some(last) if matches!(last.kind, Kind::String | Kind::Comment | Kind::Number) => {
            return (cursor, Vec::new());
        }
        _ => {}
    }
    let typed = &text[start..cursor];
    let mut before = significant(&text[..start], 0);
    let ended = before.iter().rposition(|it| it.kind == Kind::Semicolon);
    before.drain(..ended.map_or(0, |at| at + 1));
    let mut whole = before.clone();
    let after = significant(&text[cursor..], cursor).into_iter();
    // What is being typed keeps its place, so that the next word is not taken for a table.
    whole.extend(lexer::tokens("?"));
    whole.extend(after.take_while(|it| it.kind != Kind::Semicolon));
    let place = Place {
        names,
        sources: sources(names, &whole),
        typed,
        start,
    };
    let wanted = typed.trim_start_matches('"').to_lowercase();
    for mut rank in place.ranks(&before) {
        rank.retain(|it| {
            it.trim_start_matches('"')
                .to_lowercase()
                .starts_with(&wanted)
        });
        if !rank.is_empty() {
            rank.sort();
            rank.dedup();
            return (start, rank);
        }
    }
    (start, Vec::new())
}

fn significant(text: &str, offset: usize) -> Vec<Token<'_>> {
    let tokens = lexer::tokens(text).filter(|it| !matches!(it.kind, Kind::Space | Kind::Comment));
    let moved = tokens.map(|mut token| {
        token.start += offset;
        token
    });
    moved.collect()
}

fn is_among(token: &Token<'_>, words: &str) -> bool {
    words.split(' ').any(|word| token.is(word))
}

/// Whether a relation is named after these tokens.
fn wants_relation(before: &[Token<'_>]) -> bool {
    let Some((last, earlier)) = before.split_last() else {
        return false;
    };
    if last.text != "," {
        // Not `IS DISTINCT FROM`, `DO UPDATE` and `FOR UPDATE`.
        let is_other = earlier
            .last()
            .is_some_and(|it| is_among(it, "distinct do for"));
        let is_index = last.is("on") && earlier.iter().any(|it| it.is("index"));
        let drops = last.is("exists") && earlier.last().is_some_and(|it| it.is("if"));
        return is_among(last, BEFORE_RELATION) && !is_other
            || is_index
            || drops
            || last.is("using");
    }
    let mut depth = 0;
    for token in earlier.iter().rev() {
        depth += i32::from(token.text == ")") - i32::from(token.text == "(");
        if depth < 0 || depth == 0 && is_among(token, CLAUSES) {
            return false;
        }
        if depth == 0 && is_among(token, "from truncate") {
            return true;
        }
    }
    false
}

fn sources<'a>(names: &'a Names, tokens: &[Token<'_>]) -> Vec<Source<'a>> {
    let name_at = |at: usize| tokens.get(at).filter(|it| !is_reserved(it.text))?.name();
    let is_at = |at: usize, text: &str| {
        let token = tokens.get(at);
        token.is_some_and(|it| it.text.eq_ignore_ascii_case(text))
    };
    let mut found = Vec::new();
    for (first, token) in tokens.iter().enumerate() {
        let Some(mut name) = name_at(first).filter(|_| wants_relation(&tokens[..first])) else {
            continue;
        };
        let (mut schema, mut next) = (None, first + 1);
        if is_at(next, ".") {
            let Some(inner) = name_at(next + 1) else {
                continue;
            };
            (schema, next) = (Some(std::mem::replace(&mut name, inner)), next + 2);
        }
        let alias = match is_at(next, "as") {
            true => name_at(next + 1),
            false => name_at(next).filter(|it| !is_keyword(it)),
        };
        found.push(Source {
            found: names.find(schema.as_deref(), &name),
            name: alias.unwrap_or(name),
            start: token.start,
        });
    }
    found
}

struct Place<'a> {
    names: &'a Names,
    sources: Vec<Source<'a>>,
    typed: &'a str,
    start: usize,
}

impl Place<'_> {
    fn ranks(&self, before: &[Token<'_>]) -> Vec<Vec<String>> {
        let names = self.names;
        let command = before.iter().position(|it| it.text == "\\");
        match before {
            [] => vec![self.keywords()],
            [.., last] if last.text == "\\" => {
                vec![commands::NAMES.split(' ').map(str::to_owned).collect()]
            }
            [first, rest @ ..] if is_among(first, "set show reset") && is_setting(rest) => {
                let prefix = rest.iter().filter(|it| !is_among(it, "local session"));
                let prefix = String::from_iter(prefix.map(|it| it.text));
                let fitting = names.settings.iter();
                let fitting = fitting.filter_map(|it| Some(it.strip_prefix(&prefix)?.to_owned()));
                vec![fitting.collect(), self.keywords()]
            }
            [.., owner, dot] if dot.text == "." => self.members(&owner.name().unwrap_or_default()),
            [.., last] if command.is_some_and(|at| at + 2 == before.len()) => match last.text {
                "c" | "connect" => vec![names.databases.clone()],
                "df" | "sf" => vec![self.functions(None, "")],
                _ => self.relations(),
            },
            [.., one, other] if one.text == ":" && other.text == ":" => {
                vec![
                    names.types.iter().map(|it| quoted(it)).collect(),
                    self.keywords(),
                ]
            }
            _ if wants_relation(before) => {
                let mut ranks = self.relations();
                ranks.extend([self.functions(None, "("), self.keywords()]);
                ranks
            }
            [.., last] if ends_value(last) => vec![self.keywords()],
            [.., last] => {
                let joins = last.is("on").then(|| self.join_conditions());
                let mut own = self.columns(self.sources.iter().filter_map(|it| Some(it.found?.1)));
                own.extend(self.sources.iter().map(|it| quoted(&it.name) + "."));
                let mut words = self.keywords();
                if !self.typed.is_empty() {
                    words.extend(self.functions(None, "("));
                    words.extend(self.schemas());
                    // The tables are still to be named.
                    let any = names.relations.values().filter(|it| is_users(it));
                    words.extend(self.columns(any.filter(|_| self.sources.is_empty())));
                }
                vec![joins.unwrap_or_default(), own, words]
            }
        }
    }

    /// Of `owner.`: a table's columns, or what a schema has.
    fn members(&self, owner: &str) -> Vec<Vec<String>> {
        let source = self.sources.iter().filter(|it| it.name == owner);
        let table = self.names.find(None, owner).map(|it| it.1);
        let inside = self
            .names
            .relations
            .values()
            .filter(|it| it.schema == owner);
        let mut inside = Vec::from_iter(inside.map(|it| quoted(&it.name)));
        inside.extend(self.functions(Some(owner), "("));
        vec![
            self.columns(source.filter_map(|it| Some(it.found?.1))),
            inside,
            self.columns(table.into_iter()),
        ]
    }

    fn columns<'r>(&self, relations: impl Iterator<Item = &'r Relation>) -> Vec<String> {
        let columns = relations.flat_map(|it| it.columns.values());
        columns.map(|it| quoted(it)).collect()
    }

    /// The user's own before the system's.
    fn relations(&self) -> Vec<Vec<String>> {
        let visible = self.names.relations.values().filter(|it| it.is_visible);
        let (own, system): (Vec<_>, Vec<_>) = visible.partition(|it| is_users(it));
        let [own, mut others] =
            [own, system].map(|all| Vec::from_iter(all.iter().map(|it| quoted(&it.name))));
        others.extend(self.schemas());
        vec![own, others]
    }

    fn schemas(&self) -> impl Iterator<Item = String> {
        let all = self.names.relations.values();
        all.map(|it| quoted(&it.schema) + ".")
    }

    /// Of a schema, or those that are likely to be found without one.
    fn functions(&self, schema: Option<&str>, suffix: &str) -> Vec<String> {
        let fits =
            |own: &str| schema.map_or(matches!(own, "pg_catalog" | "public"), |it| it == own);
        let fitting = self.names.functions.iter().filter(|it| fits(&it.0));
        // `left` is a function's name without quotes.
        let name = |name: &str| match is_reserved(name) {
            true => name.to_owned(),
            false => quoted(name),
        };
        fitting.map(|it| name(&it.1) + suffix).collect()
    }

    /// They follow the case they are typed in.
    fn keywords(&self) -> Vec<String> {
        let is_lower = self.typed.starts_with(char::is_lowercase);
        let all = KEYWORDS.iter().filter(|_| !self.typed.is_empty());
        let cased = all.map(|keyword| match is_lower {
            true => keyword.to_lowercase(),
            false => (*keyword).to_owned(),
        });
        cased.collect()
    }

    /// What foreign keys say of the table that was named last and those before it.
    fn join_conditions(&self) -> Vec<String> {
        let named = Vec::from_iter(self.sources.iter().filter(|it| it.start < self.start));
        let Some((joined, others)) = named.split_last() else {
            return Vec::new();
        };
        let mut conditions = Vec::new();
        for other in others {
            conditions.extend(references(joined, other, false));
            conditions.extend(references(other, joined, true));
        }
        conditions
    }
}

/// A condition for each foreign key from `child` to `parent`.
fn references(child: &Source<'_>, parent: &Source<'_>, parent_first: bool) -> Vec<String> {
    let (Some((_, table)), Some((oid, _))) = (child.found, parent.found) else {
        return Vec::new();
    };
    let column = |source: &Source<'_>, number: u16| {
        let name = source.found.and_then(|it| it.1.columns.get(&number));
        let name = name.map_or("", String::as_str);
        format!("{}.{}", quoted(&source.name), quoted(name))
    };
    let keys = table.foreign_keys.iter().filter(|key| key.parent == *oid);
    let conditions = keys.map(|key| {
        let pairs = key.columns.iter().map(|(here, there)| {
            let mut sides = [column(child, *here), column(parent, *there)];
            sides.rotate_left(usize::from(parent_first));
            sides.join(" = ")
        });
        Vec::from_iter(pairs).join(" AND ")
    });
    conditions.collect()
}

/// Whether these words after SET leave the setting's name to come, or its rest.
fn is_setting(words: &[Token<'_>]) -> bool {
    match words {
        [scope, rest @ ..] if is_among(scope, "local session") => is_setting(rest),
        [_, dot] => dot.text == ".",
        words => words.is_empty(),
    }
}

/// No column or function can come right after it.
fn ends_value(token: &Token<'_>) -> bool {
    match token.kind {
        Kind::Word => !is_keyword(token.text),
        Kind::Symbol => matches!(token.text, ")" | "]"),
        _ => true,
    }
}

fn is_users(relation: &Relation) -> bool {
    let system = ["pg_catalog", "information_schema", super::names::PHANTOM];
    !system.contains(&relation.schema.as_str())
}

/// A name as it must be written.
fn quoted(name: &str) -> String {
    let is_plain = !name.starts_with(|c: char| c.is_ascii_digit())
        && name
            .chars()
            .all(|c| c.is_lowercase() || c.is_ascii_digit() || c == '_');
    match is_plain && !is_reserved(name) {
        true => name.to_owned(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}

#[cfg(test)]
mod tests;
