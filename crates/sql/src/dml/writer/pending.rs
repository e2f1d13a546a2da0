//! Checks and triggers that are due, and their form in a [`Backlog`](crate::dml::backlog::Backlog).

use crate::catalog::descriptor::ObjectId;
use crate::dml::backlog::{Item, bytes_of};
use txn::kv::Key;
use types::routine::Event;
use types::{Datum, Row};

/// A check of a constraint, or a trigger, that is due.
#[derive(Clone, Debug)]
pub enum Pending {
    /// The nth trigger of the table is to fire after a row, with NEW and OLD.
    Trigger {
        table: ObjectId,
        trigger: usize,
        event: Event,
        rows: Row,
        /// In whose name the row was written.
        role: ObjectId,
    },
    /// The row that is stored under `at`, if there still is one, must have a parent by its nth foreign key.
    Child {
        table: ObjectId,
        key: usize,
        at: Key,
    },
    /// No other row may conflict with the row under `at` in an index whose constraint is deferrable.
    Unique {
        table: ObjectId,
        index: usize,
        at: Key,
    },
    /// Nothing may refer to `old` any more by the nth foreign key on the table, after its action.
    Parent {
        table: ObjectId,
        key: usize,
        old: Row,
        new: Option<Row>,
    },
}

const TRIGGER: u32 = 0;
const CHILD: u32 = 1;
const UNIQUE: u32 = 2;
const PARENT: u32 = 3;
const EVENTS: [Event; 4] = [Event::Insert, Event::Delete, Event::Update, Event::Truncate];

/// Its values, then five numbers: its kind, its table, which trigger, key or index of that, and two of the kind's own.
impl Item for Pending {
    fn bytes(&self) -> usize {
        size_of::<Pending>()
            + match self {
                Pending::Trigger { rows, .. } => bytes_of(rows),
                Pending::Child { at, .. } | Pending::Unique { at, .. } => at.len(),
                Pending::Parent { old, new, .. } => {
                    bytes_of(old) + new.as_deref().map_or(0, bytes_of)
                }
            }
    }

    fn into_values(self) -> Row {
        let (mut values, numbers) = match self {
            Pending::Trigger {
                table,
                trigger,
                event,
                rows,
                role,
            } => {
                let event = EVENTS.iter().position(|it| *it == event);
                let event = event.expect("all are listed") as u32;
                (rows, [TRIGGER, table, trigger as u32, event, role])
            }
            Pending::Child { table, key, at } => {
                (vec![Datum::Bytea(at)], [CHILD, table, key as u32, 0, 0])
            }
            Pending::Unique { table, index, at } => {
                (vec![Datum::Bytea(at)], [UNIQUE, table, index as u32, 0, 0])
            }
            Pending::Parent {
                table,
                key,
                mut old,
                new,
            } => {
                let (width, has_new) = (old.len() as u32, new.is_some().into());
                old.extend(new.into_iter().flatten());
                (old, [PARENT, table, key as u32, width, has_new])
            }
        };
        values.extend(numbers.map(Datum::Oid));
        values
    }

    fn from_values(mut values: Row) -> Option<Pending> {
        let mut last = || match values.pop()? {
            Datum::Oid(number) => Some(number),
            _ => None,
        };
        let (second, first) = (last()?, last()? as usize);
        let (number, table, kind) = (last()? as usize, last()?, last()?);
        Some(match (kind, &values[..]) {
            (TRIGGER, _) => Pending::Trigger {
                table,
                trigger: number,
                event: *EVENTS.get(first)?,
                rows: values,
                role: second,
            },
            (CHILD, [Datum::Bytea(at)]) => Pending::Child {
                table,
                key: number,
                at: at.clone(),
            },
            (UNIQUE, [Datum::Bytea(at)]) => Pending::Unique {
                table,
                index: number,
                at: at.clone(),
            },
            (PARENT, _) if first <= values.len() => Pending::Parent {
                table,
                key: number,
                new: (second == 1).then(|| values.split_off(first)),
                old: values,
            },
            _ => return None,
        })
    }
}
