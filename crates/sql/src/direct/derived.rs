//! Access paths that do not follow from the form of a condition alone: by expression indexes, partial indexes, inverted indexes, probes, and the
//! prefixes of patterns. Whether they may be taken depends on parameters: see [`super::implication`].

use super::access::{AccessPath, Locator, OrderColumn, conjuncts};
use super::choice::{FIRST_EXPRESSION, Match, matching, plain_column};
use super::implication::{Judge, Question, bare, is_known};
use super::scalar::{LikeKind, Scalar};
use super::{prefixes, probing};
use crate::catalog::descriptor::{Index, IndexKey, IndexKind, Table};
use crate::catalog::locale::is_bytewise;
use crate::dml::prepared::{compile_over, parse_expression};
use crate::functions::ArgType;
use crate::functions::comparison::Comparison;
use crate::inverted::{Class, Condition, Lookup, Operator};
use crate::overlap;
use crate::query::Planner;
use crate::table_codec::{Access, TableCodec};
use std::sync::Arc;
use types::SqlType;
use types::packed::ltree::LTREE;

/// In an [`Order`], its nth expression stands as the column with this number and n more.
pub const FIRST_SORTED: usize = FIRST_EXPRESSION / 2;

/// An order that is wanted, and the expressions in it.
pub type Order<'o> = (&'o [OrderColumn], &'o [Scalar]);

/// The compiled definitions of those of a table's indexes that need any to be used.
#[derive(Clone, Default)]
pub struct Definitions(Option<Arc<[Definition]>>);

/// Over the table's columns by position.
struct Definition {
    index: usize,
    keys: Vec<Scalar>,
    predicate: Option<Scalar>,
}

/// A path without conditions, and what it does for the terms of one, by their numbers.
pub struct Derived {
    pub path: AccessPath,
    /// Those that hold for all of its rows, or that are in the test of its [`Lookup`].
    pub used: Vec<usize>,
    /// Those that it has made use of and that are still to be tested.
    pub narrowing: Vec<usize>,
    /// The parts of its index's predicate that follow from the terms, and may hold for many more rows.
    pub implied: Vec<Scalar>,
    /// The one among those that its probe is of.
    pub probed: Option<usize>,
    /// The order that was wanted, as [`AccessPath::gives_order`] takes it for this index.
    pub order: Vec<OrderColumn>,
}

impl Derived {
    pub(super) fn of(
        codec: &Arc<TableCodec>,
        access: Access,
        found: Match,
        order: &[OrderColumn],
    ) -> Derived {
        Derived {
            path: AccessPath {
                access,
                locator: found.locator,
                reverse: found.reverse,
                merged: found.merged,
                ..AccessPath::whole(Arc::clone(codec), None)
            },
            used: found.used,
            narrowing: found.narrowing,
            implied: Vec::new(),
            probed: None,
            order: order.to_vec(),
        }
    }
}

impl Definitions {
    /// An index whose expressions cannot be compiled here is left out. So is one that calls routines, unless it is only read in its order:
    /// a search tests its rows in a place where no call can wait.
    pub fn of(planner: &Planner<'_>, table: &Table) -> Definitions {
        let is_plain = |index: &Index| {
            let mut keys = index.columns.iter().map(|column| &column.key);
            (index.is_ordered() || index.vector().is_some())
                && index.predicate.is_none()
                && !overlap::may_be_probed(table, index)
                && keys.all(|key| matches!(key, IndexKey::Column(_)))
        };
        let indexes = table.indexes.iter().enumerate();
        let mut indexes = indexes
            .filter(|(_, it)| it.is_usable() && !is_plain(it))
            .peekable();
        if indexes.peek().is_none() || planner.surrounding.is_definition {
            return Definitions::default();
        }
        let mut planner = planner.for_definitions();
        // The statement makes none of these calls.
        planner.surrounding.calls = None;
        let live: Vec<usize> = table.live_columns().map(|(position, _)| position).collect();
        let compile = |text: &str, index: &Index| {
            let schema = Planner::table_schema(table, &table.name).ok()?;
            let expr = parse_expression(text).ok()?;
            let (scalar, _) =
                compile_over(&planner, &expr, &schema, &live, &mut Vec::new()).ok()??;
            let may_wait = matches!(index.kind, IndexKind::Ordered | IndexKind::Covering);
            Some(scalar).filter(|it| may_wait || !it.waits())
        };
        let defined = indexes.filter_map(|(index, descriptor)| {
            let keys = descriptor.columns.iter().map(|column| match &column.key {
                IndexKey::Column(position) => Some(Scalar::Column(*position)),
                IndexKey::Expression(text, _) => compile(text, descriptor),
            });
            let predicate = match &descriptor.predicate {
                Some(text) => Some(compile(text, descriptor)?),
                None => None,
            };
            Some(Definition {
                index,
                keys: keys.collect::<Option<_>>()?,
                predicate,
            })
        });
        Definitions(Some(defined.collect()))
    }

    /// Whether an index calls a routine.
    pub fn have_calls(&self) -> bool {
        let defined = self.0.as_deref().unwrap_or_default().iter();
        (defined.flat_map(|it| it.keys.iter().chain(&it.predicate))).any(Scalar::waits)
    }

    /// Whether an index has an expression of the same columns. If it is the same one depends on parameters.
    pub fn have_key_like(&self, value: &Scalar) -> bool {
        let columns = |scalar: &Scalar| {
            let mut columns = Vec::new();
            scalar.collect_columns(&mut columns);
            columns
        };
        let defined = self.0.as_deref().unwrap_or_default().iter();
        let mut keys = defined.flat_map(|it| &it.keys);
        keys.any(|key| !matches!(key, Scalar::Column(_)) && columns(key) == columns(value))
    }

    /// Whether [`Definitions::paths`] may find any for these terms.
    pub fn may_serve(&self, terms: &[Scalar]) -> bool {
        self.0.is_some() && !terms.is_empty()
            || terms.iter().any(|it| prefixes::like_of(it).is_some())
    }

    /// Whether an index has `key` as its first one, for all rows that meet the terms. It must be one that has a definition.
    pub fn has_key(
        &self,
        index: usize,
        key: &Scalar,
        terms: Vec<Scalar>,
        judge: &mut Judge<'_>,
    ) -> bool {
        let defined = self.0.as_deref().unwrap_or_default();
        defined
            .iter()
            .find(|it| it.index == index)
            .is_some_and(|it| {
                let (terms, mut parts) =
                    (Scalar::And(terms), it.predicate.iter().flat_map(conjuncts));
                judge.is_same(key, &it.keys[0])
                    && parts.all(|part| !part.is_row_independent() && judge.implies(&terms, part))
            })
    }

    /// The paths for terms that all must hold. They need not give the order, and do where they can.
    pub fn paths(
        &self,
        codec: &Arc<TableCodec>,
        terms: &[Scalar],
        (order, sorted): Order<'_>,
        judge: &mut Judge<'_>,
    ) -> Vec<Derived> {
        if !self.may_serve(terms) && sorted.is_empty() {
            return Vec::new();
        }
        let defined = self.0.as_deref().unwrap_or_default();
        let is_defined = |access| {
            defined
                .iter()
                .any(|it| Access::Secondary(it.index) == access)
        };
        let mut found = Vec::new();
        let has_pattern = terms.iter().any(|it| prefixes::like_of(it).is_some());
        for access in codec
            .usable_accesses()
            .filter(|it| has_pattern && !is_defined(*it))
        {
            let path = ordered(codec, access, terms.to_vec(), order, judge);
            found.extend(path.filter(|it| !it.narrowing.is_empty()));
        }
        found.extend(
            defined
                .iter()
                .filter_map(|it| it.path(codec, terms, (order, sorted), judge)),
        );
        found
    }
}

impl Definition {
    fn path(
        &self,
        codec: &Arc<TableCodec>,
        terms: &[Scalar],
        (order, sorted): Order<'_>,
        judge: &mut Judge<'_>,
    ) -> Option<Derived> {
        let (mut used, mut implied) = (Vec::new(), Vec::new());
        for part in self.predicate.iter().flat_map(conjuncts) {
            // It would pass for any term that reads no column.
            if part.is_row_independent() {
                return None;
            }
            match terms.iter().position(|term| judge.is_same(term, part)) {
                Some(number) => used.push(number),
                None if terms.iter().any(|term| judge.implies(term, part))
                    || judge.implies(&Scalar::And(terms.to_vec()), part) =>
                {
                    implied.push(part.clone())
                }
                None => return None,
            }
        }
        let access = Access::Secondary(self.index);
        let mut found = match codec.index_descriptor(self.index).kind {
            IndexKind::Inverted => self.inverted(codec, terms, order, judge)?,
            IndexKind::Vector(_) => return None,
            IndexKind::Ordered | IndexKind::Covering | IndexKind::Extents => {
                let terms = Vec::from_iter(terms.iter().map(|term| self.by_keys(term, judge)));
                let whole = || Derived {
                    path: AccessPath {
                        access,
                        ..AccessPath::whole(Arc::clone(codec), None)
                    },
                    used: Vec::new(),
                    narrowing: Vec::new(),
                    implied: Vec::new(),
                    probed: None,
                    order: order.to_vec(),
                };
                let mut own = order.to_vec();
                for key in own.iter_mut().filter(|key| key.column >= FIRST_SORTED) {
                    if let Scalar::Column(column) =
                        self.by_keys(&sorted[key.column - FIRST_SORTED], judge)
                    {
                        key.column = column;
                    }
                }
                let bounded = probing::path(codec, self.index, &terms, order)
                    .or_else(|| ordered(codec, access, terms, &own, judge));
                bounded.or_else(|| self.predicate.is_some().then(whole))?
            }
        };
        used.retain(|number| !found.used.contains(number));
        found.used.extend(used);
        found.implied = implied;
        found
            .narrowing
            .retain(|number| !found.used.contains(number));
        Some(found)
    }

    /// The term with columns in the place of the index's expressions, as [`matching`] takes it.
    fn by_keys(&self, term: &Scalar, judge: &mut Judge<'_>) -> Scalar {
        let mut term = term.clone();
        // A key with COLLATE "C" serves the patterns of its plain text.
        if let Scalar::Like { text, .. } = &mut term
            && let Some(at) = self.keys.iter().position(|key| {
                relabelled(key).is_some_and(|plain| judge.is_same(bare(text), plain))
            })
        {
            **text = Scalar::Column(FIRST_EXPRESSION + at);
        }
        term.rewrite(&mut |part| {
            let is_expression =
                |key: &Scalar| !matches!(key, Scalar::Column(_)) && !key.is_row_independent();
            let at = self
                .keys
                .iter()
                .position(|key| is_expression(key) && judge.is_same(part, key))?;
            Some(Scalar::Column(FIRST_EXPRESSION + at))
        });
        term
    }

    fn inverted(
        &self,
        codec: &Arc<TableCodec>,
        terms: &[Scalar],
        order: &[OrderColumn],
        judge: &mut Judge<'_>,
    ) -> Option<Derived> {
        let classes = Class::of_columns(codec.table(), codec.index_descriptor(self.index));
        let (mut used, mut conditions) = (Vec::new(), Vec::new());
        for (number, term) in terms.iter().enumerate() {
            let Some((operand, (name, is_left), argument)) = operation(term) else {
                continue;
            };
            let Some(operator) = Operator::named(name, is_left) else {
                continue;
            };
            let mut columns = self.keys.iter().zip(&classes).enumerate();
            let found = columns.find_map(|(column, (key, class))| {
                let class = class.filter(|class| class.serves(operator))?;
                judge
                    .is_same(with_same_terms(operand), with_same_terms(key))
                    .then(|| Condition {
                        column,
                        class,
                        operator,
                        argument: argument.clone(),
                    })
            });
            let is_pattern = matches!(operator, Operator::Like | Operator::LikeInAnyCase);
            let found =
                found.filter(|_| !is_pattern || !judge.ask(argument, Question::LacksTrigrams));
            used.extend(found.is_some().then_some(number));
            conditions.extend(found);
        }
        if conditions.is_empty() {
            return None;
        }
        let test = self
            .predicate
            .iter()
            .chain(used.iter().map(|number| &terms[*number]));
        let lookup = Lookup {
            index: self.index,
            conditions,
            test: Scalar::And(test.cloned().collect()),
        };
        let path = AccessPath {
            access: Access::Secondary(self.index),
            locator: Locator::Search(Arc::new(lookup)),
            ..AccessPath::whole(Arc::clone(codec), None)
        };
        Some(Derived {
            path,
            used,
            narrowing: Vec::new(),
            implied: Vec::new(),
            probed: None,
            order: order.to_vec(),
        })
    }
}

/// The path by a key order, for the terms and the bounds that their patterns give.
fn ordered(
    codec: &Arc<TableCodec>,
    access: Access,
    mut terms: Vec<Scalar>,
    order: &[OrderColumn],
    judge: &mut Judge<'_>,
) -> Option<Derived> {
    let is_text_key = |text: &Scalar| {
        let mut keys = codec.key_columns(access).iter().enumerate();
        keys.any(|(at, key)| {
            plain_column(text) == Some(key.column.unwrap_or(FIRST_EXPRESSION + at))
                && is_bytewise(&key.sql_type)
        })
    };
    let (given, mut origins) = (terms.len(), Vec::new());
    for number in 0..given {
        let like = prefixes::like_of(&terms[number]).filter(|(text, _)| is_text_key(text));
        if let Some(bounds) =
            like.and_then(|(text, pattern)| prefixes::bounds(text, pattern, judge))
        {
            origins.extend([number; 2]);
            terms.extend(bounds);
        }
    }
    let found = matching(codec, access, &terms, order)?;
    let (used, added): (Vec<usize>, Vec<usize>) = found.used.iter().partition(|it| **it < given);
    let written = |number: &usize| number.checked_sub(given).map_or(*number, |at| origins[at]);
    let mut narrowing = Vec::from_iter(added.iter().chain(&found.narrowing).map(written));
    narrowing.dedup();
    Some(Derived {
        used,
        narrowing,
        ..Derived::of(codec, access, found, order)
    })
}

/// `operand operator argument`, whichever way round it is written, with an argument that is the same for all rows. The operator is the
/// name of its function, and whether the operand is on its left.
pub(super) fn operation(term: &Scalar) -> Option<(&Scalar, (&str, bool), &Scalar)> {
    let (name, left, right): (_, &Scalar, &Scalar) = match term {
        Scalar::Call {
            function,
            arguments,
            ..
        } if function.callee.is_none() && arguments.len() == 2 => {
            // Between a path and an array of them, these mean that one of the elements contains or is contained.
            let is_path = |it: &ArgType| matches!(it, ArgType::Exact(own) if LTREE.is(own));
            let paths = function.arguments.iter().filter(|it| is_path(it)).count();
            if paths == 1 && matches!(function.name, "op @>" | "op <@") {
                return None;
            }
            (function.name, &arguments[0], &arguments[1])
        }
        Scalar::Like {
            kind,
            negated: false,
            escape: Some('\\'),
            text,
            pattern,
        } => match kind {
            LikeKind::Sensitive => ("op ~~", text, pattern),
            LikeKind::Insensitive => ("op ~~*", text, pattern),
        },
        Scalar::Compare {
            comparison: Comparison::Eq,
            blank_padded: false,
            left,
            right,
        } => ("op =", left, right),
        _ => return None,
    };
    match is_known(right) {
        true => Some((left, (name, true), right)),
        false => is_known(left).then_some((right, (name, false), left)),
    }
}

/// The operand of a cast that only gives it COLLATE "C" or takes that away.
fn relabelled(scalar: &Scalar) -> Option<&Scalar> {
    let Scalar::Cast { operand, cast } = bare(scalar) else {
        return None;
    };
    let (from, to) = (&cast.from, &cast.to);
    let keeps_text =
        is_bytewise(from) && is_bytewise(to) && [-1, from.typmod()].contains(&to.typmod());
    (keeps_text && from.collation() != to.collation()).then(|| bare(operand))
}

/// Without casts that leave the terms of its values as they are.
fn with_same_terms(scalar: &Scalar) -> &Scalar {
    use SqlType::{Array, Int2, Int4, Int8, Text, Varchar};
    if let Some(operand) = relabelled(scalar) {
        return with_same_terms(operand);
    }
    match bare(scalar) {
        Scalar::Cast { operand, cast } if cast.rules.is_none() => match (&cast.from, &cast.to) {
            (Array(from), Array(to))
                if matches!(
                    (&**from, &**to),
                    (Text | Varchar(_), Text | Varchar(None)) | (Int2, Int4) | (Int2 | Int4, Int8)
                ) =>
            {
                operand
            }
            _ => bare(scalar),
        },
        other => other,
    }
}
