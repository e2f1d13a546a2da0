//! An access path into a family of partitions: the same keys, under the data id of each leaf that is left ([`crate::pruning`]).

use super::access::{AccessPath, Locator, OrderColumn, conjuncts};
use super::cursor::{Cursor, Target};
use super::scalar::Scalar;
use crate::catalog::descriptor::Table;
use crate::context::StatementContext;
use crate::explain::PlanNode;
use crate::pruning::{ByValue, Family, Pruning};
use crate::table_codec::{Spans, TableCodec};
use std::sync::Arc;
use txn::kv::Span;
use types::{Datum, Result};

/// Spans that are merged for an order. Each has a page in memory.
const MAX_MERGED: usize = 256;

/// The leaves that a path reads.
#[derive(Clone)]
pub struct Partitions {
    pub pruning: Arc<Pruning>,
    /// See [`Pruning::names_one_leaf`].
    is_one: bool,
    /// Their rows are merged into the path's order.
    pub merged: bool,
}

/// Those of one execution.
pub(super) struct Leaves {
    all: Arc<[u32]>,
    by_value: Option<ByValue>,
    merged: bool,
}

/// Keys that are to be read in each of some leaves. They are made when their turn comes, as there may be millions.
pub(super) struct InLeaves {
    targets: Vec<Target>,
    data_ids: Arc<[u32]>,
    /// How many have been made.
    next: usize,
}

impl Partitions {
    pub fn new(pruning: Pruning) -> Partitions {
        Partitions {
            is_one: pruning.names_one_leaf(),
            pruning: Arc::new(pruning),
            merged: false,
        }
    }

    /// The same leaves, one after the other.
    pub(super) fn in_turn(&self) -> Partitions {
        Partitions {
            merged: false,
            ..self.clone()
        }
    }

    /// Without conditions. `None`: the codec is that of a table.
    pub(super) fn all_of(codec: &TableCodec) -> Option<Partitions> {
        Some(Partitions::new(Pruning::new(&codec.family.upgrade()?, &[])))
    }

    /// The key in the one leaf that is left. `None`: there are several. `Some(None)`: there is none.
    pub(super) fn only_place(
        &self,
        mut key: Vec<u8>,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Option<Option<Vec<u8>>> {
        match self.pruning.select(params, ctx).data_ids()[..] {
            [] => Some(None),
            [data_id] => {
                put_data_id(&mut key, data_id);
                Some(Some(key))
            }
            _ => None,
        }
    }
}

impl AccessPath {
    /// [`AccessPath::choose`] for the leaves of a family.
    pub fn choose_in(
        family: &Arc<Family>,
        condition: Option<Scalar>,
        order: &[OrderColumn],
    ) -> AccessPath {
        let terms = condition.as_ref().map_or(&[][..], conjuncts);
        let partitions = Partitions::new(Pruning::new(family, terms));
        let mut path = AccessPath::choose(Arc::clone(&family.codec), condition, order);
        for other in &mut path.others {
            other.partitions = Some(partitions.clone());
        }
        path.over_leaves(Some(partitions), order)
    }

    /// The path in these leaves, if any. Their rows are merged if that gives them the order that they have in each.
    pub fn over_leaves(
        mut self,
        mut leaves: Option<Partitions>,
        order: &[OrderColumn],
    ) -> AccessPath {
        self.partitions = None;
        if let Some(leaves) = leaves.as_mut().filter(|_| !order.is_empty()) {
            let buckets = usize::from(self.codec.buckets().max(1));
            let open = self
                .codec
                .key_columns(self.access)
                .len()
                .saturating_sub(self.locator.named());
            // A merge compares keys alone. One that is unique only in its leaf does not order the rows that share it.
            let settles_ties =
                order.len() <= open || !self.has_unique_key() || self.is_unique_over(leaves);
            leaves.merged = matches!(self.locator, Locator::Range { .. })
                && self.gives_order(order)
                && settles_ties
                && !self.keeps_order_over(leaves)
                && leaves.pruning.family.leaves.len() * buckets <= MAX_MERGED;
        }
        self.partitions = leaves;
        self
    }

    /// Whether what is unique in a leaf is so among all that are read.
    pub(super) fn is_unique_over(&self, partitions: &Partitions) -> bool {
        let columns = self.codec.key_columns(self.access);
        let is_named = |position| columns.iter().any(|it| it.column == Some(position));
        partitions.is_one || partitions.pruning.family.is_decided_by(is_named)
    }

    /// Whether the order that rows have in a leaf is that of all.
    pub(super) fn keeps_order_over(&self, partitions: &Partitions) -> bool {
        partitions.is_one || partitions.merged || self.goes_down(partitions).is_some()
    }

    /// If the leaves are sorted by the first column that varies: whether its values fall.
    fn goes_down(&self, partitions: &Partitions) -> Option<bool> {
        let Locator::Range { equal, .. } = &self.locator else {
            return None;
        };
        let first = self.codec.key_columns(self.access).get(equal.len())?;
        ((first.column?, first.text_order()) == partitions.pruning.family.sorted_by()?)
            .then_some(first.descending != self.reverse)
    }

    /// `None`: the path is one of a table.
    pub(super) fn leaves(&self, params: &[Datum], ctx: &StatementContext) -> Option<Leaves> {
        let partitions = self.partitions.as_ref()?;
        let selection = partitions.pruning.select(params, ctx);
        let mut all = selection.data_ids();
        if self.goes_down(partitions) == Some(true) {
            all.reverse();
        }
        let listed = match &self.locator {
            Locator::Points { equal, .. } if all.len() > 1 => {
                self.codec.key_columns(self.access)[equal.len()].column
            }
            _ => None,
        };
        Some(Leaves {
            by_value: listed.and_then(|column| selection.by_value(column)),
            all: all[..].into(),
            merged: partitions.merged,
        })
    }

    /// The table that a statement names for it.
    pub fn named_table(&self) -> &Table {
        match &self.partitions {
            Some(partitions) => &partitions.pruning.family.table,
            None => self.codec.table(),
        }
    }

    /// The same path in one leaf alone, for what needs more of that than its data id.
    pub fn in_leaf(&self, leaf: &Arc<Table>) -> Result<AccessPath> {
        Ok(AccessPath {
            codec: Arc::new(TableCodec::new(Arc::clone(leaf))?),
            others: Vec::new(),
            partitions: None,
            ..self.clone()
        })
    }

    /// For EXPLAIN: gives `node` the scans of the leaves that are left.
    pub(crate) fn explain_leaves(
        &self,
        node: &mut PlanNode,
        is_covered: bool,
        params: &[Datum],
        ctx: &StatementContext,
    ) {
        let Some(partitions @ Partitions { pruning, .. }) = &self.partitions else {
            return;
        };
        let leaves = pruning.select(params, ctx).leaves();
        let removed = pruning.family.leaves.len() - leaves.len();
        if removed > 0 {
            node.notes.push(format!("Subplans Removed: {removed}"));
        }
        if pruning.varies(params.len()) {
            node.notes.push("Pruned For Each Loop: true".into());
        }
        let mut leaves = Vec::from_iter(leaves);
        if self.goes_down(partitions) == Some(true) {
            leaves.reverse();
        }
        let paths = leaves
            .into_iter()
            .filter_map(|leaf| self.in_leaf(leaf).ok());
        node.inputs
            .splice(0..0, paths.map(|path| path.explain(is_covered)));
    }

    /// The node that [`AccessPath::explain_leaves`] completes.
    pub(super) fn explain_family(&self, partitions: &Partitions, is_covered: bool) -> PlanNode {
        let kind = match partitions.merged {
            true => "Merge Append",
            false => "Append",
        };
        PlanNode {
            leaves: Some(Box::new((self.clone(), is_covered))),
            ..PlanNode::new(kind).on(&partitions.pruning.family.table.name)
        }
    }
}

impl Leaves {
    /// Makes the cursor read its keys, which are those of the family's codec, in the leaves. `listed`: the value of a list that
    /// they are for.
    pub fn spread(&self, cursor: &mut Cursor, listed: Option<&Datum>) {
        let targets = cursor.take_targets();
        let data_ids = match (&self.by_value, listed) {
            (Some(by_value), Some(value)) => by_value.data_ids(value),
            _ => Arc::clone(&self.all),
        };
        if self.merged && data_ids.len() > 1 {
            let own: Spans = targets.into_iter().flat_map(Target::into_spans).collect();
            let in_leaf = |id: &u32| -> Spans { own.iter().map(|it| span_in(it, *id)).collect() };
            cursor.push(Target::Merged(data_ids.iter().flat_map(in_leaf).collect()));
            return;
        }
        cursor.push_in_leaves(InLeaves {
            targets,
            data_ids,
            next: 0,
        });
    }
}

impl Iterator for InLeaves {
    type Item = Target;

    fn next(&mut self) -> Option<Target> {
        let count = self.targets.len();
        let data_id = *self.data_ids.get(self.next.checked_div(count)?)?;
        let target = &self.targets[self.next % count];
        self.next += 1;
        let key = |key: &Vec<u8>| key_in(key, data_id);
        let span = |span: &Span| span_in(span, data_id);
        Some(match target {
            Target::Key(own) => Target::Key(key(own)),
            Target::OneOf(places) => Target::OneOf(places.iter().map(key).collect()),
            Target::Span(own) => Target::Span(span(own)),
            Target::Merged(spans) => Target::Merged(spans.iter().map(span).collect()),
            Target::Walk(own) => {
                let mut walk = own.clone();
                walk.span = span(&own.span);
                Target::Walk(walk)
            }
            Target::Search(search) => Target::Search(Box::new(search.moved(span))),
        })
    }
}

fn put_data_id(key: &mut [u8], data_id: u32) {
    let prefix = types::key::table_prefix(data_id);
    key[..prefix.len()].copy_from_slice(&prefix);
}

fn key_in(key: &[u8], data_id: u32) -> Vec<u8> {
    let mut key = key.to_vec();
    put_data_id(&mut key, data_id);
    key
}

/// Of a span within one index, whose end is still under the table's data id.
fn span_in(span: &Span, data_id: u32) -> Span {
    Span {
        start: key_in(&span.start, data_id).into(),
        end: key_in(&span.end, data_id).into(),
    }
}
