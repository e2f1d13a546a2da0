//! Where the states and conflicts of a table lie, and how its rows become cells and back.
//!
//! | index of [`Replicated::data_id`] | key | value |
//! | --- | --- | --- |
//! | 1 | the row's *shared key*: its primary key as all clusters write it | sender (8) · [`State`] |
//! | 2 | the conflict's id | sender (8) · [`replication::Conflict`] |
//!
//! The sender is the origin from which the value came as it is, or 0. It need not be sent back there.

use crate::catalog::descriptor::Table;
use crate::catalog::replicated::Replicated;
use crate::catalog::store::span_of;
use crate::dml::writer::found;
use bytes::Bytes;
use replication::{
    Cell, ColumnId, Life, Origin, Plain, Rules, State, Value, Version, Written, column_id,
};
use std::sync::{Arc, LazyLock};
use txn::Transaction;
use txn::kv::{Key, LockMode, Span, WaitPolicy};
use types::{Datum, Error, FormatContext, Result, Row, SqlType, key};

pub(super) const STATES: u16 = 1;
pub(super) const CONFLICTS: u16 = 2;
/// What is left out of a key on its way to another cluster: the data id.
pub(super) const OWN_KEY_BYTES: usize = 4;
pub(super) const SENDER_BYTES: usize = 8;
/// Room for a usual state, in bytes.
const STATE_CAPACITY: usize = 256;
/// And for what an update usually adds to one.
const GROWTH_BYTES: usize = 32;

/// How values are written in cells, whatever a session has set.
pub(super) static STYLE: LazyLock<FormatContext> = LazyLock::new(FormatContext::default);

/// Of one definition of a table.
pub(crate) struct States {
    pub table: Arc<Table>,
    pub data_id: u32,
    pub origin: Origin,
    pub rules: Rules,
    /// With their positions, by id.
    pub columns: Vec<(ColumnId, usize)>,
    /// The same for the primary key, in its order.
    pub key: Vec<(ColumnId, usize)>,
}

impl States {
    /// `None`: it is not replicated.
    pub fn of(table: &Arc<Table>) -> Option<States> {
        let replicated = table.replicated()?;
        let shared = replicated.columns.iter();
        let mut columns = Vec::from_iter(shared.map(|(at, it)| (column_id(&it.name), *at)));
        columns.sort_unstable();
        let key = table.primary_key.iter().flat_map(|key| &key.columns);
        let key = key.filter_map(|at| columns.iter().copied().find(|it| it.1 == *at));
        let ruled = replicated.columns.values();
        let ruled = ruled.filter_map(|it| Some((column_id(&it.name), it.rule?.rule)));
        Some(States {
            table: Arc::clone(table),
            data_id: replicated.data_id,
            origin: replicated.origin,
            rules: Rules {
                row: replicated.rule.rule,
                columns: ruled.collect(),
            },
            key: key.collect(),
            columns,
        })
    }

    pub fn replicated(&self) -> &Replicated {
        self.table.replicated().expect("it has states")
    }

    /// Of [`STATES`] or [`CONFLICTS`].
    pub fn span(&self, index: u16) -> Span {
        span_of(&key::index_prefix(self.data_id, index))
    }

    pub fn key_in(&self, index: u16, rest: &[u8]) -> Key {
        [&key::index_prefix(self.data_id, index), rest]
            .concat()
            .into()
    }

    /// Where a row's state is. Types of one [`key_class`] give the same key.
    pub fn state_key(&self, row: &[Datum]) -> Key {
        let mut out = Vec::with_capacity(32);
        out.extend_from_slice(&key::index_prefix(self.data_id, STATES));
        for (_, position) in &self.key {
            let wide = match (&row[*position], self.type_at(*position)) {
                (Datum::Int2(value), _) => Datum::Int8((*value).into()),
                (Datum::Int4(value), _) => Datum::Int8((*value).into()),
                (Datum::Enum(value), _) => Datum::Text(value.label().into()),
                (Datum::Text(text), SqlType::Char(_)) => {
                    Datum::Text(text.trim_end_matches(' ').into())
                }
                (other, _) => other.clone(),
            };
            key::encode(&mut out, &wide, false, false);
        }
        out.into()
    }

    /// Gives a row that the table had before it was replicated its first state. The table is locked.
    pub fn begin(&self, txn: &mut Transaction, row: &Row, micros: u64) -> Result<()> {
        let mut state = State::default();
        let columns = self.written(None, row);
        state.write((self.origin, micros), &Rules::default(), true, columns);
        put_state(txn, self.state_key(row), 0, &state)
    }

    /// Notes a write of this cluster. `life` is what a row that goes has then.
    pub async fn change(
        &self,
        txn: &mut Transaction,
        policy: WaitPolicy,
        (mut old, new): (Option<&Row>, Option<&Row>),
        (now_micros, life): (u64, Life),
    ) -> Result<()> {
        let keeps_key = old.zip(new).is_some_and(|(old, new)| {
            (self.key.iter()).all(|(_, at)| has_same_text(&old[*at], &new[*at]) == Some(true))
        });
        let [old_key, new_key] =
            [old.filter(|_| !keeps_key), new].map(|row| row.map(|row| self.state_key(row)));
        let writer = (self.origin, now_micros);
        if let Some((key, row)) = old_key.filter(|it| Some(it) != new_key.as_ref()).zip(old) {
            let mut state = state_of(found(
                txn.lock_and_get(&key, LockMode::Update, policy).await?,
            ))?;
            let cells = self.columns.iter().filter(|it| self.key.contains(it));
            let cells = cells.map(|(id, at)| Cell::new(*id, self.text(row, *at)));
            state.delete(writer, life, cells.collect());
            put_state(txn, key, 0, &state)?;
            old = None;
        }
        if let Some((key, row)) = new_key.zip(new) {
            let stored = found(txn.lock_and_get(&key, LockMode::Update, policy).await?);
            if let (Some(stored), Some(old)) = (&stored, old)
                && let Some(value) = self.update_plain(stored, writer, old, row)
            {
                return txn.put(key, value);
            }
            let mut state = state_of(stored)?;
            let mut written = Vec::from_iter(self.written(old, row));
            if let (Some(old), [version]) = (old, state.versions()) {
                self.keep_exact(&mut written, version, old);
            }
            state.write(writer, &self.rules, old.is_none(), written.into_iter());
            put_state(txn, key, 0, &state)?;
        }
        Ok(())
    }

    /// What is stored after an update that needs no rules and no [`States::keep_exact`].
    fn update_plain(
        &self,
        stored: &Bytes,
        writer: (Origin, u64),
        old: &Row,
        new: &Row,
    ) -> Option<Vec<u8>> {
        if !self.rules.columns.is_empty() {
            return None;
        }
        let encoded = body(stored);
        let plain = Plain::of(&encoded)?;
        let mut value = Vec::with_capacity(stored.len() + GROWTH_BYTES);
        value.extend_from_slice(&[0u8; SENDER_BYTES]);
        plain.update(
            writer,
            &self.columns[..],
            &mut value,
            |&at, before, text| {
                new[at].write_text(self.type_at(at), &STYLE, text);
                let text = (!new[at].is_null()).then_some(&text[..]);
                let is_left_alone = || {
                    has_same_text(&old[at], &new[at])
                        .unwrap_or_else(|| self.text(old, at).as_deref() == text)
                };
                (before == text || !is_left_alone()).then_some(text.is_some())
            },
        )?;
        Some(value)
    }

    /// A column that an update leaves alone keeps the value that came from another cluster. The table may have another one: rounded
    /// by a narrower type, from before a rejection, or the default of a column that was just added.
    fn keep_exact(&self, written: &mut [Written], version: &Version, old: &Row) {
        for (written, (id, at)) in written.iter_mut().zip(&self.columns) {
            if let Some(cell) = version.cell(*id).filter(|it| it.value != written.new)
                && self.text(old, *at) == written.new
                && self.datum(&cell.value, *at).is_ok()
            {
                (written.old, written.new) = (cell.value.clone(), cell.value.clone());
            }
        }
    }

    /// A row with only its primary key; class 22 if that does not fit the table's types.
    pub fn key_row(&self, cells: &[Cell]) -> Result<Row> {
        let mut row = vec![Datum::Null; self.table.columns.len()];
        for (id, position) in &self.key {
            let cell = Cell::find(cells, *id).filter(|it| it.value.is_some());
            let cell = cell.ok_or_else(|| Error::corrupt("a replicated row has no primary key"))?;
            row[*position] = self.datum(&cell.value, *position)?;
        }
        Ok(row)
    }

    /// Gives a row the values of the cells that the table has columns for. Returns the positions of the columns without a cell.
    pub fn fill(&self, row: &mut Row, cells: &[Cell]) -> Result<Vec<usize>> {
        let mut missing = Vec::new();
        for (id, position) in &self.columns {
            match Cell::find(cells, *id) {
                Some(cell) => row[*position] = self.datum(&cell.value, *position)?,
                None => missing.push(*position),
            }
        }
        Ok(missing)
    }

    /// Whether a row of the table is not what its state says in one of some columns, as after a rejection. That is known only of a
    /// state with one version: of several, a function or a check may have made another row.
    pub fn is_behind(&self, row: &Row, state: &State, matters: impl Fn(&usize) -> bool) -> bool {
        let [version] = state.versions() else {
            return false;
        };
        let differs = |(id, at): &(ColumnId, usize)| {
            version.cell(*id).is_some_and(|cell| {
                let wanted = self.datum(&cell.value, *at);
                !wanted.is_ok_and(|it| self.value(&it, *at) == self.text(row, *at))
            })
        };
        !version.is_live() || self.columns.iter().any(|it| matters(&it.1) && differs(it))
    }

    pub fn cells(&self, row: &[Datum]) -> Vec<Cell> {
        let columns = self.columns.iter();
        Vec::from_iter(columns.map(|(id, at)| Cell::new(*id, self.text(row, *at))))
    }

    pub fn position(&self, column: ColumnId) -> Option<usize> {
        let at = self.columns.binary_search_by_key(&column, |it| it.0).ok()?;
        Some(self.columns[at].1)
    }

    pub fn datum(&self, value: &Value, position: usize) -> Result<Datum> {
        let Some(bytes) = value else {
            return Ok(Datum::Null);
        };
        let text =
            str::from_utf8(bytes).map_err(|_| Error::corrupt("a replicated value is no text"))?;
        Datum::parse_text(text, self.type_at(position), &STYLE)
    }

    /// The opposite of [`States::datum`].
    pub fn value(&self, datum: &Datum, position: usize) -> Value {
        let mut text = Vec::new();
        datum.write_text(self.type_at(position), &STYLE, &mut text);
        (!datum.is_null()).then(|| text.into())
    }

    /// `(id)=(7)`
    pub fn key_text(&self, cells: &[Cell]) -> String {
        let names = self
            .key
            .iter()
            .map(|(_, at)| &self.table.columns[*at].name[..]);
        let values = self.key.iter().map(|(id, _)| {
            let value = Cell::find(cells, *id).and_then(|it| it.value.as_deref());
            String::from_utf8_lossy(value.unwrap_or_default())
        });
        format!(
            "({})=({})",
            Vec::from_iter(names).join(", "),
            Vec::from_iter(values).join(", ")
        )
    }

    fn type_at(&self, position: usize) -> &SqlType {
        &self.table.columns[position].sql_type
    }

    fn text(&self, row: &[Datum], position: usize) -> Value {
        self.value(&row[position], position)
    }

    /// The new values share one buffer.
    fn written(&self, old: Option<&Row>, new: &Row) -> impl Iterator<Item = Written> {
        let mut texts = Vec::with_capacity(STATE_CAPACITY);
        let places = self.columns.iter().map(|(_, position)| {
            let start = texts.len();
            new[*position].write_text(self.type_at(*position), &STYLE, &mut texts);
            start..texts.len()
        });
        let (places, texts) = (Vec::from_iter(places), Bytes::from(texts));
        let columns = self.columns.iter().zip(places);
        columns.map(move |((column, position), place)| Written {
            column: *column,
            old: (old.filter(|_| self.rules.columns.contains_key(column)))
                .and_then(|old| self.text(old, *position)),
            new: (!new[*position].is_null()).then(|| texts.slice(place)),
        })
    }
}

/// Names the types whose values are alike in shared keys.
pub(crate) fn key_class(sql_type: &SqlType) -> String {
    match sql_type {
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 => "integer".into(),
        SqlType::Text | SqlType::Varchar(_) | SqlType::Enum(_) => "text".into(),
        other => other.bare_name().to_string(),
    }
}

/// Of two values of one column, where that is known without writing them: 1.0 equals 1.00, and NaN does not equal itself.
fn has_same_text(a: &Datum, b: &Datum) -> Option<bool> {
    match (a, b) {
        (Datum::Int4(a), Datum::Int4(b)) | (Datum::Date(a), Datum::Date(b)) => Some(a == b),
        (Datum::Int8(a), Datum::Int8(b))
        | (Datum::Timestamp(a), Datum::Timestamp(b))
        | (Datum::TimestampTz(a), Datum::TimestampTz(b)) => Some(a == b),
        (Datum::Text(a), Datum::Text(b)) => Some(a == b),
        (Datum::Uuid(a), Datum::Uuid(b)) => Some(a == b),
        _ => None,
    }
}

/// A stored value without its sender.
pub(super) fn body(stored: &Bytes) -> Bytes {
    stored.slice(SENDER_BYTES.min(stored.len())..)
}

pub(super) fn state_of(stored: Option<Bytes>) -> Result<State> {
    stored.map_or(Ok(State::default()), |it| State::decode(body(&it)))
}

pub(super) fn put_state(
    txn: &mut Transaction,
    key: Key,
    sender: Origin,
    state: &State,
) -> Result<()> {
    let mut value = Vec::with_capacity(STATE_CAPACITY);
    value.extend_from_slice(&sender.to_le_bytes());
    state.encode(&mut value);
    txn.put(key, value)
}
