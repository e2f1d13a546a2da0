//! Format version 2: a document for each change, with an object for each column.

use super::{Object, Writer, default, plain, rows};
use crate::encoder::{Column, Relation, RowChange, Said};
use crate::position;

impl Writer<'_> {
    pub(super) fn by_changes(
        &self,
        said: Said<'_>,
        out: &mut Vec<u8>,
        mut send: impl FnMut(&mut Vec<u8>),
    ) {
        match said {
            Said::Begin | Said::Commit if !self.options.transaction => return,
            Said::Begin | Said::Commit => self.action(out, said).end(),
            Said::Row(relation, change) => {
                self.row_by_columns(self.action(out, said), relation, change)
            }
            Said::Message(emitted) => {
                let mut object = self.action(out, said);
                object.message(emitted);
                object.end();
            }
            Said::Truncate(relations) => {
                for relation in relations {
                    let mut object = self.action(out, said);
                    self.table(&mut object, relation);
                    object.end();
                    send(out);
                }
                return;
            }
        }
        send(out);
    }

    /// What all documents begin with.
    fn action<'o>(&self, out: &'o mut Vec<u8>, said: Said<'_>) -> Object<'o> {
        let (options, at) = (self.options, self.place.at);
        let letter = match said {
            Said::Begin => "B",
            Said::Row(_, RowChange::Insert(_)) => "I",
            Said::Row(_, RowChange::Update(..)) => "U",
            Said::Row(_, RowChange::Delete(_)) => "D",
            Said::Truncate(_) => "T",
            Said::Message(_) => "M",
            Said::Commit => "C",
        };
        let mut object = Object::begin(out, None);
        object.text("action", letter);
        let is_alone = matches!(said, Said::Message(it) if !it.is_transactional);
        let mut of_transaction =
            |name, value: &str| plain(object.member(name), if is_alone { "null" } else { value });
        if options.xid {
            of_transaction("xid", &position::transaction_id(at).to_string());
        }
        if options.timestamp {
            of_transaction("timestamp", &format!("\"{}\"", self.commit_time()));
        }
        if options.origin {
            of_transaction("origin", "0");
        }
        match said {
            _ if !options.lsn => {}
            Said::Begin | Said::Commit => {
                object.text("lsn", &position::commit(at).to_string());
                object.text("nextlsn", &position::after(at).to_string());
            }
            _ => object.text("lsn", &self.place.position.to_string()),
        }
        object
    }

    fn row_by_columns(&self, mut object: Object<'_>, relation: &Relation, change: RowChange<'_>) {
        let (options, columns) = (self.options, &relation.columns);
        self.table(&mut object, relation);
        let [new, old] = rows(change);
        if let Some(new) = new {
            object.list(
                "columns",
                columns.iter().zip(new),
                |out, (column, value)| {
                    let mut field = self.column(out, column);
                    self.value(field.member("value"), column, value);
                    if options.optionals {
                        plain(field.member("optional"), !column.declaration.not_null);
                    }
                    if options.positions {
                        plain(field.member("position"), column.declaration.number);
                    }
                    if options.defaults {
                        default(field.member("default"), column);
                    }
                    field.end();
                },
            );
        }
        if let Some(old) = old {
            let keys = columns.iter().zip(old).filter(|(it, _)| it.is_key);
            object.list("identity", keys, |out, (column, value)| {
                let mut field = self.column(out, column);
                self.value(field.member("value"), column, value);
                field.end();
            });
        }
        if options.primary_key {
            let primary = columns.iter().filter(|it| it.declaration.is_primary);
            object.list("pk", primary, |out, column| self.column(out, column).end());
        }
        object.end();
    }

    fn column<'o>(&self, out: &'o mut Vec<u8>, column: &Column) -> Object<'o> {
        let mut field = Object::begin(out, None);
        field.text("name", &column.name);
        if self.options.types {
            self.type_name(field.member("type"), column);
        }
        if self.options.type_oids {
            plain(field.member("typeoid"), self.type_oid(column));
        }
        field
    }
}
