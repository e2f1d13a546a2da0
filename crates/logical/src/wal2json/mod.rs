//! The documents of the plugin `wal2json`, as its release 2.6 writes them.
//!
//! Format version 1 has one document for a transaction, which is one message or is cut before each change. Version 2 has one for
//! each change. The order of members and the white space are kept too, since clients take chunks apart by their characters.

mod by_changes;
mod by_transactions;
mod options;

pub use options::Options;

use crate::encoder::{Column, Emitted, Place, Relation, RowChange, Said, commit_micros};
use types::json::write_string;
use types::{Datum, FormatContext, SqlType};

/// Of `2000-01-01 00:00:00`.
const WHOLE_SECONDS_BYTES: usize = 19;

/// Writes what stands at one place of a stream.
pub(crate) struct Writer<'w> {
    pub options: &'w Options,
    pub style: &'w FormatContext,
    pub place: Place,
}

/// A JSON object that is being written.
struct Object<'o> {
    out: &'o mut Vec<u8>,
    /// Tabs before its closing brace; `None`: it has no white space.
    depth: Option<usize>,
    is_empty: bool,
}

impl Writer<'_> {
    /// `send` takes all of `out` as a message. What is left there belongs to the next one.
    pub fn write(&self, said: Said<'_>, out: &mut Vec<u8>, send: impl FnMut(&mut Vec<u8>)) {
        match self.options.by_changes {
            true => self.by_changes(said, out, send),
            false => self.by_transactions(said, out, send),
        }
    }

    fn table(&self, object: &mut Object<'_>, relation: &Relation) {
        if self.options.schema {
            object.text("schema", &relation.schema);
        }
        object.text("table", &relation.name);
    }

    /// In the style ISO, whatever the session's is.
    fn commit_time(&self) -> String {
        let style = FormatContext {
            style: Default::default(),
            ..self.style.clone()
        };
        let time = Datum::TimestampTz(commit_micros(self.place.at));
        let mut text = time.to_text(&SqlType::TimestampTz(None), &style);
        // Clients count on a fraction, which a commit lacks a thousand times as often here as in PostgreSQL.
        if !text.contains('.') {
            text.insert_str(WHOLE_SECONDS_BYTES, ".000");
        }
        text
    }

    fn type_name(&self, out: &mut Vec<u8>, column: &Column) {
        let base = column.declaration.base_names.as_ref();
        let base = base.filter(|_| self.options.base_types);
        let [formatted, internal] = base.unwrap_or(&column.declaration.type_names);
        let name = if self.options.type_modifiers {
            formatted
        } else {
            internal
        };
        // The quotes of a name that stands alone are those of the JSON string.
        let inner = name.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        write_string(inner.filter(|it| !it.contains('"')).unwrap_or(name), out);
    }

    /// Only version 1 gives a domain the id, and with it the kind of values, of its base type.
    fn type_oid(&self, column: &Column) -> u32 {
        let options = self.options;
        let wants_base = options.base_types && options.types && !options.by_changes;
        match wants_base && column.declaration.base_names.is_some() {
            true => column.sql_type.oid(),
            false => column.type_oid,
        }
    }

    fn value(&self, out: &mut Vec<u8>, column: &Column, value: &Datum) {
        let sql_type = &column.sql_type;
        let text = || value.to_text(sql_type, self.style);
        let is_number = sql_type.is_numeric() || *sql_type == SqlType::Oid;
        match value {
            Datum::Null => plain(out, "null"),
            _ if self.type_oid(column) != sql_type.oid() => write_string(&text(), out),
            Datum::Bool(value) => plain(out, value),
            Datum::Bytea(_) => {
                let hexadecimal = value.to_text(sql_type, &FormatContext::default());
                write_string(hexadecimal.trim_start_matches("\\x"), out);
            }
            _ if is_number && !self.options.quotes_numbers => match text().as_str() {
                "NaN" | "Infinity" | "-Infinity" => plain(out, "null"),
                finite => plain(out, finite),
            },
            _ => write_string(&text(), out),
        }
    }
}

impl<'o> Object<'o> {
    fn begin(out: &'o mut Vec<u8>, depth: Option<usize>) -> Object<'o> {
        out.push(b'{');
        Object {
            out,
            depth,
            is_empty: true,
        }
    }

    /// The caller appends the value.
    fn member(&mut self, name: &str) -> &mut Vec<u8> {
        if !std::mem::take(&mut self.is_empty) {
            self.out.push(b',');
        }
        new_line(self.out, self.depth.map(|it| it + 1));
        write_string(name, self.out);
        self.out.push(b':');
        self.out.extend(self.depth.map(|_| b' '));
        self.out
    }

    fn text(&mut self, name: &str, value: &str) {
        write_string(value, self.member(name));
    }

    fn list<T>(
        &mut self,
        name: &str,
        items: impl IntoIterator<Item = T>,
        write: impl Fn(&mut Vec<u8>, T),
    ) {
        self.member(name).push(b'[');
        for (number, item) in items.into_iter().enumerate() {
            if number > 0 {
                self.out.push(b',');
                self.out.extend(self.depth.map(|_| b' '));
            }
            write(self.out, item);
        }
        self.out.push(b']');
    }

    fn object(&mut self, name: &str) -> Object<'_> {
        let depth = self.depth.map(|it| it + 1);
        Object::begin(self.member(name), depth)
    }

    /// The content ends at a zero byte, which `jsonb` could not hold.
    fn message(&mut self, emitted: &Emitted) {
        plain(self.member("transactional"), emitted.is_transactional);
        self.text("prefix", &emitted.prefix);
        let content = emitted.content.split(|it| *it == 0).next();
        self.text(
            "content",
            &String::from_utf8_lossy(content.unwrap_or_default()),
        );
    }

    fn end(self) {
        new_line(self.out, self.depth);
        self.out.push(b'}');
    }
}

/// The new row, and the one that has the old identity.
fn rows(change: RowChange<'_>) -> [Option<&[Datum]>; 2] {
    match change {
        RowChange::Insert(new) => [Some(new), None],
        RowChange::Update(old, new) => [Some(new), old.or(Some(new))],
        RowChange::Delete(old) => [None, Some(old)],
    }
}

fn default(out: &mut Vec<u8>, column: &Column) {
    match &column.declaration.default {
        Some(expression) => write_string(expression, out),
        None => plain(out, "null"),
    }
}

fn plain(out: &mut Vec<u8>, value: impl ToString) {
    out.extend_from_slice(value.to_string().as_bytes());
}

fn new_line(out: &mut Vec<u8>, depth: Option<usize>) {
    if let Some(depth) = depth {
        out.push(b'\n');
        out.resize(out.len() + depth, b'\t');
    }
}
