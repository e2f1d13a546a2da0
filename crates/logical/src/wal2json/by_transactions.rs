//! Format version 1: a document for each transaction, with a list for each property of a row's columns.

use super::{Object, Writer, default, new_line, plain, rows};
use crate::encoder::{Column, Relation, RowChange, Said};
use crate::position;
use types::json::write_string;

impl Writer<'_> {
    pub(super) fn by_transactions(
        &self,
        said: Said<'_>,
        out: &mut Vec<u8>,
        mut send: impl FnMut(&mut Vec<u8>),
    ) {
        let is_alone = matches!(said, Said::Message(it) if !it.is_transactional);
        if is_alone {
            Object::begin(out, self.depth(0))
                .member("change")
                .push(b'[');
        }
        match said {
            Said::Begin => self.begin(out),
            Said::Row(relation, change) => self.row_by_lists(out, relation, change),
            Said::Message(emitted) => {
                let mut object = self.change(out, "message");
                object.message(emitted);
                object.end();
            }
            Said::Truncate(_) => unreachable!("the options of this version ask for none"),
            Said::Commit => {}
        }
        let ends = is_alone || matches!(said, Said::Commit);
        if ends {
            self.indent(out, 1);
            out.push(b']');
            new_line(out, self.depth(0));
            out.push(b'}');
        }
        if ends || self.options.in_chunks {
            send(out);
        }
    }

    fn begin(&self, out: &mut Vec<u8>) {
        let (options, at) = (self.options, self.place.at);
        let mut object = Object::begin(out, self.depth(0));
        if options.xid {
            plain(object.member("xid"), position::transaction_id(at));
        }
        if options.lsn {
            object.text("nextlsn", &position::after(at).to_string());
        }
        if options.timestamp {
            object.text("timestamp", &self.commit_time());
        }
        if options.origin {
            plain(object.member("origin"), 0);
        }
        object.member("change").push(b'[');
    }

    fn change<'o>(&self, out: &'o mut Vec<u8>, kind: &str) -> Object<'o> {
        self.indent(out, 2);
        if !self.place.is_first {
            out.push(b',');
        }
        let mut object = Object::begin(out, self.depth(2));
        object.text("kind", kind);
        object
    }

    fn row_by_lists(&self, out: &mut Vec<u8>, relation: &Relation, change: RowChange<'_>) {
        let (options, columns) = (self.options, &relation.columns);
        let kind = match change {
            RowChange::Insert(_) => "insert",
            RowChange::Update(..) => "update",
            RowChange::Delete(_) => "delete",
        };
        let mut object = self.change(out, kind);
        self.table(&mut object, relation);
        let [new, old] = rows(change);
        if let Some(new) = new {
            self.names_and_types(&mut object, "column", columns.iter());
            let declared = || columns.iter().map(|it| &it.declaration);
            if options.positions {
                object.list("columnpositions", declared().map(|it| it.number), plain);
            }
            if options.optionals {
                object.list("columnoptionals", declared().map(|it| !it.not_null), plain);
            }
            if options.defaults {
                object.list("columndefaults", columns, default);
            }
            let values = columns.iter().zip(new);
            object.list("columnvalues", values, |out, (column, value)| {
                self.value(out, column, value)
            });
        }
        let primary = || columns.iter().filter(|it| it.declaration.is_primary);
        if options.primary_key && primary().next().is_some() {
            let mut key = object.object("pk");
            key.list("pknames", primary(), |out, it| write_string(&it.name, out));
            let typed = primary().filter(|_| options.types);
            key.list("pktypes", typed, |out, it| self.type_name(out, it));
            key.end();
        }
        if let Some(old) = old {
            let values = columns.iter().zip(old);
            let values = values.filter(|(column, value)| column.is_key && !value.is_null());
            let mut keys = object.object("oldkeys");
            self.names_and_types(&mut keys, "key", values.clone().map(|it| it.0));
            keys.list("keyvalues", values, |out, (column, value)| {
                self.value(out, column, value)
            });
            keys.end();
        }
        object.end();
    }

    fn names_and_types<'c>(
        &self,
        object: &mut Object<'_>,
        stem: &str,
        columns: impl Iterator<Item = &'c Column> + Clone,
    ) {
        object.list(&format!("{stem}names"), columns.clone(), |out, it| {
            write_string(&it.name, out)
        });
        if self.options.types {
            object.list(&format!("{stem}types"), columns.clone(), |out, it| {
                self.type_name(out, it)
            });
        }
        if self.options.type_oids {
            let oids = columns.map(|it| self.type_oid(it));
            object.list(&format!("{stem}typeoids"), oids, plain);
        }
    }

    /// A chunk is a line of its own already.
    fn indent(&self, out: &mut Vec<u8>, depth: usize) {
        match self.depth(depth) {
            Some(depth) if out.is_empty() => out.resize(depth, b'\t'),
            depth => new_line(out, depth),
        }
    }

    fn depth(&self, depth: usize) -> Option<usize> {
        self.options.is_pretty.then_some(depth)
    }
}
