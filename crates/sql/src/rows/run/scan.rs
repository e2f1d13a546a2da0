//! Stored rows into slots.

use super::reads::next_page;
use super::{Consumer, Execution, Flow, State};
use crate::direct::access::List;
use crate::direct::cursor::Target;
use crate::direct::store;
use crate::monitor::Use;
use crate::overlap::Walk;
use crate::rows::cost;
use crate::rows::plan::{Node, Scan};
use crate::rows::value::Slot;
use crate::table_codec::{Access, KeyColumn};
use std::collections::BTreeSet;
use txn::kv::Span;
use types::{Datum, SqlType, key};

impl<'e> Execution<'e> {
    pub(super) fn scan(&mut self, node: &Node, scan: &Scan, consumer: Consumer<'_, 'e>) -> Flow {
        scan.bounds
            .iter()
            .try_for_each(|bound| self.run_subqueries(bound))?;
        if let Some(keys) = &scan.row_keys {
            let keys = self.row_keys(scan, keys)?;
            return keys
                .into_iter()
                .try_for_each(|key| self.point(node, scan, key, consumer));
        }
        self.note_scan(scan.path.named_table().oid, Use::scan(&scan.path));
        if let Some(key) = scan.path.primary_point(&self.slots, self.ctx) {
            return key?.map_or(Ok(()), |key| self.point(node, scan, key, consumer));
        }
        scan.path
            .open(&self.slots, self.ctx, None)?
            .into_targets()
            .try_for_each(|target| match target {
                Target::Key(key) => self.point(node, scan, key, consumer),
                Target::OneOf(places) => self.one_of(node, scan, places, consumer),
                Target::Span(span) => self.span(node, scan, span, consumer),
                Target::Search(search) => self.search_terms(node, scan, *search, consumer),
                Target::Walk(walk) => self.walk(node, scan, *walk, consumer),
                Target::Merged(spans) => self.merged(node, scan, spans, consumer),
            })
    }

    /// Those of the list that lie among the table's rows: a client can write any bytes for a `ctid`.
    fn row_keys(&self, scan: &Scan, list: &List) -> Flow<BTreeSet<Vec<u8>>> {
        let whole = scan.path.open(&self.slots, self.ctx, None)?.into_targets();
        let spans = Vec::from_iter(whole.flat_map(Target::into_spans));
        let is_own = |key: &[u8]| {
            key.len() <= key::MAX_KEY_BYTES
                && spans
                    .iter()
                    .any(|span| span.start[..] <= *key && *key < span.end[..])
        };
        let keys = list
            .eval(&self.slots, self.ctx)?
            .into_iter()
            .filter_map(|value| match value {
                Datum::Bytea(key) if is_own(&key) => Some(key.to_vec()),
                _ => None,
            });
        Ok(keys.collect())
    }

    /// Neighbouring rows often refer to the same one.
    fn point(
        &mut self,
        node: &Node,
        scan: &Scan,
        key: Vec<u8>,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let found = self.by_cursor(node, scan.path.access, &key, |it, value| {
            it.entry(node, scan, &key, value, consumer)
        });
        if found?.is_some() {
            return Ok(());
        }
        let value = match std::mem::replace(&mut self.states[node.id], State::Counted(0)) {
            State::Found(last, value) if last == key => value,
            _ => self.get(&key)?,
        };
        let flow = value.as_ref().map_or(Ok(()), |value| {
            self.entry(node, scan, &key, value, consumer)
        });
        self.states[node.id] = State::Found(key, value);
        flow
    }

    /// Gives a key's value to `read`. Returns whether it has one; `None` if no cursor knows.
    fn by_cursor(
        &mut self,
        node: &Node,
        access: Access,
        key: &[u8],
        read: impl FnOnce(&mut Self, &[u8]) -> Flow,
    ) -> Flow<Option<bool>> {
        let Some(mut cursor) = self.cursors.for_key(node, access, key) else {
            return Ok(None);
        };
        let found = cursor.get(key).map(|value| {
            self.spend(cost::GET)?;
            value.map_or(Ok(false), |value| read(self, value).map(|()| true))
        });
        self.cursors.put_back(node, access, cursor);
        found.transpose()
    }

    /// The other regions are asked once the nearest is known not to have the key.
    fn one_of(
        &mut self,
        node: &Node,
        scan: &Scan,
        places: Vec<Vec<u8>>,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        self.spend(cost::GET)?;
        match self.reads.get_answered(&self.ctx.view, &places[0])? {
            None => Ok(()),
            Some(Some(value)) => self.entry(node, scan, &places[0], &value, consumer),
            Some(None) => {
                let mut others = places.into_iter().skip(1);
                others.try_for_each(|key| self.point(node, scan, key, consumer))
            }
        }
    }

    pub(super) fn get(&mut self, key: &[u8]) -> Flow<Option<txn::kv::Value>> {
        self.spend(cost::GET)?;
        self.reads.get(&self.ctx.view, key)
    }

    fn span(&mut self, node: &Node, scan: &Scan, span: Span, consumer: Consumer<'_, 'e>) -> Flow {
        let (access, reverse) = (scan.path.access, scan.path.reverse);
        let rest = match self.cursors.for_span(node, access, &span) {
            Some(mut cursor) => {
                let mut flow = Ok(());
                let rest = cursor.visit(span, reverse, &mut |key, value| {
                    flow = self.entry(node, scan, key, value, consumer);
                    flow.is_ok()
                });
                self.cursors.put_back(node, access, cursor);
                self.spend(if rest.is_none() { cost::SEEK } else { 0.0 })?;
                flow.map(|()| rest)?
            }
            None => Some(span),
        };
        let mut next = rest.map(|rest| (rest, reverse, scan.page_rows));
        let mut seen = 0;
        while let Some(name) = next {
            self.spend(cost::SEEK)?;
            let page = self.reads.page_after(&self.ctx.view, &name, seen)?;
            for (key, value, _) in &page.rows {
                self.entry(node, scan, key, value, consumer)?;
            }
            seen += page.rows.len();
            next = next_page(name, &page);
        }
        Ok(())
    }

    /// A page that is waited for counts as empty, and ends the walk for this attempt.
    fn walk(
        &mut self,
        node: &Node,
        scan: &Scan,
        mut walk: Walk,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        while let Some(name) = walk.wanted() {
            let page = self.reads.page(&self.ctx.view, &name)?;
            let has_own_writes = self.ctx.view.has_own_writes(&name.0);
            let hits = walk.supply(&page, self.reads.is_far(&name), has_own_writes)?;
            self.spend(cost::SEEK + (page.rows.len() - hits.len()) as f64 * cost::ENTRY)?;
            for (key, value, _) in hits {
                self.entry(node, scan, key, value, consumer)?;
            }
        }
        Ok(())
    }

    pub(super) fn entry(
        &mut self,
        node: &Node,
        scan: &Scan,
        key: &[u8],
        value: &[u8],
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let (codec, access) = (&scan.path.codec, scan.path.access);
        self.spend(cost::ENTRY)?;
        match access {
            _ if node.slots.is_empty() => {}
            Access::Primary => self.row(node, scan, key, value)?,
            Access::Secondary(_) if scan.is_covered => {
                self.key_columns(
                    node,
                    scan,
                    codec.key_columns(access),
                    codec.behind_prefix(key),
                )?;
                self.key_columns(node, scan, codec.key_columns(Access::Primary), value)?;
            }
            Access::Secondary(_) => {
                let key = codec.row_key_of_entry(key, value);
                if !self.row_by_key(node, scan, &key)? {
                    return Ok(());
                }
            }
        }
        consumer(self)
    }

    /// Whether it is there.
    fn row_by_key(&mut self, node: &Node, scan: &Scan, key: &[u8]) -> Flow<bool> {
        let read = |it: &mut Self, value: &[u8]| it.row(node, scan, key, value);
        if let Some(is_found) = self.by_cursor(node, Access::Primary, key, read)? {
            return Ok(is_found);
        }
        let value = self.get(key)?;
        value.map_or(Ok(false), |value| read(self, &value).map(|()| true))
    }

    pub(super) fn row(&mut self, node: &Node, scan: &Scan, key: &[u8], value: &[u8]) -> Flow {
        self.spend(value.len() as f64 * cost::BYTE)?;
        let codec = &scan.path.codec;
        let (view, width) = (codec.view(value)?, codec.table().columns.len());
        for slot in &node.slots {
            let place = &mut self.slots[*slot];
            match slot - scan.first {
                position if position < width => store(place, codec.column(&view, position))?,
                position if position == width => *place = Datum::Bytea(key.to_vec().into()),
                _ => {
                    let partitions = scan.path.partitions.as_ref();
                    let leaf = partitions.and_then(|it| it.pruning.family.holder(key));
                    *place = Datum::Oid(leaf.unwrap_or(codec.table().oid));
                }
            }
        }
        Ok(())
    }

    fn key_columns(
        &mut self,
        node: &Node,
        scan: &Scan,
        columns: &[KeyColumn],
        mut bytes: &[u8],
    ) -> Flow {
        if scan
            .readable(columns)
            .any(|(slot, _)| node.slots.contains(&slot))
        {
            for (slot, column) in scan.readable(columns) {
                self.slots[slot] = column.decode(&mut bytes)?;
            }
        }
        Ok(())
    }
}

impl Scan {
    /// Whether the entries of a secondary index tell these slots.
    pub fn covers(&self, slots: &[Slot]) -> bool {
        let (codec, access) = (&self.path.codec, self.path.access);
        let tells = |slot: &Slot| {
            [access, Access::Primary].iter().any(|of| {
                self.readable(codec.key_columns(*of))
                    .any(|(it, _)| it == *slot)
            })
        };
        let is_ordered = matches!(access, Access::Secondary(index) if codec.index_descriptor(index).is_ordered());
        is_ordered && codec.buckets() == 0 && slots.iter().all(tells)
    }

    /// The first columns of a key, as far as it has their values whole: it lacks the scale of a numeric, for example.
    fn readable<'c>(
        &self,
        columns: &'c [KeyColumn],
    ) -> impl Iterator<Item = (Slot, &'c KeyColumn)> {
        use SqlType::{Bool, Date, Int2, Int4, Int8, Text, Timestamp, TimestampTz, Uuid, Varchar};
        columns.iter().map_while(|it| {
            let plain = (!it.text_order().is_bytes()).then(|| it.sql_type.uncollated());
            let is_whole = matches!(
                plain.as_ref().unwrap_or(&it.sql_type),
                Bool | Date
                    | Int2
                    | Int4
                    | Int8
                    | Text
                    | Timestamp(_)
                    | TimestampTz(_)
                    | Uuid
                    | Varchar(_)
            );
            is_whole.then_some((self.first + it.column?, it))
        })
    }
}
