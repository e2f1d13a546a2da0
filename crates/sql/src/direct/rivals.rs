//! The indexes by which one execution finds the rows that it locks or changes.
//!
//! The form of `status = 'done' AND customer = 55` does not tell which finds fewer, and such statements of one table are not planned by
//! [`crate::rows`]. So unless their path is plainly the best, it has *rivals*: other indexes that fit the condition, those that fit
//! only with these parameters ([`super::folding`], [`super::implied`], [`super::derived`]), and one for each alternative of an OR.
//! A path in the wanted order is read in pieces where it would pass over many ties (`super::ties`).

use super::access::{AccessPath, Locator, OrderColumn, conjuncts, without};
use super::choice::matching;
use super::derived::{Definitions, Derived};
use super::folding::may_fold;
use super::implication::{Judge, is_known};
use super::implied;
use super::partitions::Partitions;
use super::scalar::Scalar;
use super::skipping;
use super::ties::{Halves, MANY_TIES};
use crate::context::StatementContext;
use crate::statistics::TableStatistics;
use crate::table_codec::Access;
use smallvec::{SmallVec, smallvec};
use std::borrow::Cow;
use types::Datum;

/// An OR of up to so many alternatives is always taken apart, and one of more than the most never.
pub const FEW_ALTERNATIVES: usize = 8;
const MAX_ALTERNATIVES: usize = 200;
/// A rival is taken only if it has this share of the rows at most: estimates are rough.
const CLEARLY_FEWER: f64 = 0.5;
/// Of a table's rows, those that a partial index is taken to have.
const PARTIAL_SHARE: f64 = 0.1;
/// Rows that meet a condition are seldom spread evenly: the first are taken to come so many times as late.
const UNEVEN: f64 = 4.0;

/// Paths that together give each row of a condition once. Each has the whole as its [`AccessPath::condition`].
pub type Paths<'p> = SmallVec<[Cow<'p, AccessPath>; 1]>;

/// Which of a condition's rows are wanted.
#[derive(Clone, Copy, Default)]
pub struct Wanted<'o> {
    pub order: &'o [OrderColumn],
    /// So many of the first; `None`: all.
    pub rows: Option<usize>,
}

pub struct Chosen<'p> {
    pub paths: Paths<'p>,
    /// Of a path that was chosen because it is likely to end early: the rows after which it is given up for the paths to all.
    pub patience: Option<usize>,
    /// The paths are pieces of the wanted order, one after the other.
    in_pieces: bool,
}

impl<'p> Chosen<'p> {
    /// Without any rival.
    pub fn own(path: &'p AccessPath) -> Self {
        Chosen {
            paths: path.alone(),
            patience: None,
            in_pieces: false,
        }
    }

    /// Whether rows come in this order. If one was wanted, it must be that.
    pub fn gives_order(&self, order: &[OrderColumn]) -> bool {
        self.in_pieces || matches!(&self.paths[..], [only] if only.gives_order(order))
    }

    /// A copy that borrows no path.
    pub fn detached<'any>(&self) -> Chosen<'any> {
        let copies = self
            .paths
            .iter()
            .map(|it| Cow::Owned(AccessPath::clone(it)));
        Chosen {
            paths: copies.collect(),
            patience: self.patience,
            in_pieces: self.in_pieces,
        }
    }
}

/// The longest OR that is taken apart to spare so many rows. Each alternative excludes all before it, so the work grows by the square.
pub fn most_alternatives(rows: f64) -> usize {
    ((rows.sqrt() / 2.0) as usize).clamp(FEW_ALTERNATIVES, MAX_ALTERNATIVES)
}

/// One execution's search for rivals.
struct Search<'a> {
    own: &'a AccessPath,
    definitions: &'a Definitions,
    judge: Judge<'a>,
}

impl AccessPath {
    /// Lets it have rivals that depend on parameters.
    pub fn or_derived(mut self, definitions: Definitions, order: &[OrderColumn]) -> AccessPath {
        let has_ways = |term: &Scalar| {
            matches!(term, Scalar::Or(_)) || !implied::terms(term, &is_known).is_empty()
        };
        if let Some(condition) = self
            .condition
            .as_ref()
            .filter(|_| !self.is_plainly_best(order))
            && let terms = conjuncts(condition)
            && (definitions.may_serve(terms)
                || may_fold(condition)
                || terms.iter().any(has_ways)
                || !self.is_narrow() && skipping::may_skip(&self.codec, terms))
        {
            self.deriving = Some(definitions);
        }
        self
    }

    /// Whether [`AccessPath::cheapest`] may be another one.
    pub fn has_rivals(&self) -> bool {
        !self.others.is_empty() || self.deriving.is_some()
    }

    /// Without any rival.
    pub fn alone(&self) -> Paths<'_> {
        smallvec![Cow::Borrowed(self)]
    }

    /// Itself or its rivals, by the table's statistics.
    pub async fn cheapest(
        &self,
        wanted: Wanted<'_>,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Chosen<'_> {
        if self.has_rivals()
            && let Ok((instance, _)) = ctx.effects.session()
        {
            let statistics = instance
                .runtime
                .statistics
                .of_table(self.codec.table(), ctx, false);
            let chosen = self.cheapest_by(&*Box::pin(statistics).await, wanted, params, ctx);
            ctx.note_rivals(self, &chosen);
            return chosen;
        }
        Chosen::own(self)
    }

    /// A partial index that finds the condition's rows and no others. That takes no statistics.
    pub fn exact_rival(&self, params: &[Datum], ctx: &StatementContext) -> Option<AccessPath> {
        let assumed = &mut Vec::new();
        let mut search = self.search(Judge {
            params,
            ctx: Some(ctx),
            assumed,
        })?;
        let mut paths = search
            .paths(conjuncts(self.condition.as_ref()?), &[])
            .into_iter();
        paths.find(|path| path.residual.is_none())
    }

    fn search<'a>(&'a self, judge: Judge<'a>) -> Option<Search<'a>> {
        Some(Search {
            own: self,
            definitions: self.deriving.as_ref()?,
            judge,
        })
    }

    fn cheapest_by(
        &self,
        statistics: &TableStatistics,
        wanted: Wanted<'_>,
        params: &[Datum],
        ctx: &StatementContext,
    ) -> Chosen<'_> {
        let share = |path: &AccessPath| path.indexed_share() * path.share(statistics, params, ctx);
        let assumed = &mut Vec::new();
        let mut all: Vec<Paths<'_>> = vec![self.alone()];
        let mut search = self.search(Judge {
            params,
            ctx: Some(ctx),
            assumed,
        });
        match &mut search {
            Some(search) => {
                all.extend(search.rivals(wanted.order, statistics.rows, &share));
                if !self.is_narrow() {
                    all.extend(
                        self.with_gaps(statistics)
                            .map(|it| smallvec![Cow::Owned(it)]),
                    );
                }
            }
            None => all.extend(self.others.iter().map(|it| smallvec![Cow::Borrowed(it)])),
        }
        let shares: Vec<f64> = all
            .iter()
            .map(|paths| paths.iter().map(|it| share(it)).sum())
            .collect();
        let matches = statistics.rows.max(1.0) * shares.iter().copied().fold(1.0, f64::min);
        // Of the rows within its bounds, the share that a path reads before it has enough.
        let read = |at: usize| match (&all[at][..], wanted.rows) {
            ([path], Some(rows)) if path.gives_order(wanted.order) => {
                (UNEVEN * rows as f64 / matches).min(1.0)
            }
            _ => 1.0,
        };
        let work =
            |at: &usize| shares[*at] * read(*at) * if *at == 0 { CLEARLY_FEWER } else { 1.0 };
        let best = (0..all.len())
            .min_by(|a, b| work(a).total_cmp(&work(b)))
            .unwrap_or(0);
        let is_bet = shares
            .iter()
            .any(|other| *other < shares[best] * CLEARLY_FEWER);
        let mut chosen = Chosen {
            paths: all.swap_remove(best),
            patience: is_bet.then_some((matches * CLEARLY_FEWER) as usize),
            in_pieces: false,
        };
        if let Some(mut search) = search
            && chosen.gives_order(wanted.order)
            && let Some(pieces) = search.with_ties_apart(wanted.order, statistics, &share)
        {
            chosen.paths = pieces.into_iter().map(Cow::Owned).collect();
            chosen.in_pieces = true;
        }
        chosen
    }

    /// Its rivals that skip a column.
    fn with_gaps<'a>(&'a self, statistics: &'a TableStatistics) -> impl Iterator<Item = Self> {
        let (codec, terms) = (
            &self.codec,
            self.condition.as_ref().map_or(&[][..], conjuncts),
        );
        codec.usable_accesses().filter_map(move |access| {
            let found = skipping::matching_with_gaps(codec, access, terms, statistics)?;
            Some(AccessPath {
                residual: without(terms, &found.used),
                condition: self.condition.clone(),
                ..Derived::of(codec, access, found, &[]).path
            })
        })
    }

    fn indexed_share(&self) -> f64 {
        match self.access {
            Access::Secondary(index) if self.codec.index_descriptor(index).predicate.is_some() => {
                PARTIAL_SHARE
            }
            _ => 1.0,
        }
    }
}

impl Search<'_> {
    fn rivals<'p>(
        &mut self,
        order: &[OrderColumn],
        table_rows: f64,
        share: &dyn Fn(&AccessPath) -> f64,
    ) -> Vec<Paths<'p>> {
        let condition = self
            .own
            .condition
            .as_ref()
            .expect("paths are derived from it");
        let Some(terms) = self.judge.condition(condition) else {
            return vec![Paths::new()];
        };
        let single = self.paths(&terms, order);
        let most = |paths: &[AccessPath]| {
            most_alternatives(table_rows * paths.iter().map(share).fold(1.0, f64::min))
        };
        let mut ors = (0..terms.len())
            .filter(|at| matches!(&terms[*at], Scalar::Or(list) if list.len() <= most(&single)));
        let apart = ors.find_map(|at| self.by_alternatives(&terms, at, share));
        single
            .into_iter()
            .map(|it| smallvec![Cow::Owned(it)])
            .chain(apart)
            .collect()
    }

    /// `a = 1 OR b = 2` as the rows with `a = 1`, and then the others with `b = 2`.
    fn by_alternatives<'p>(
        &mut self,
        terms: &[Scalar],
        at: usize,
        share: &dyn Fn(&AccessPath) -> f64,
    ) -> Option<Paths<'p>> {
        let Scalar::Or(alternatives) = &terms[at] else {
            return None;
        };
        if terms.iter().any(Scalar::is_volatile) {
            return None;
        }
        let mut before = terms[..at].to_vec();
        let best = |alternative: &Scalar| {
            let paths = self.paths(
                &[&before, conjuncts(alternative), &terms[at + 1..]].concat(),
                &[],
            );
            before.push(alternative.clone().not_true());
            paths
                .into_iter()
                .min_by(|a, b| share(a).total_cmp(&share(b)))
                .map(Cow::Owned)
        };
        alternatives.iter().map(best).collect()
    }

    /// Paths that give the order one after the other. `None`: there is no row comparison, few rows tie, or no index spares them.
    fn with_ties_apart(
        &mut self,
        order: &[OrderColumn],
        statistics: &TableStatistics,
        share: &dyn Fn(&AccessPath) -> f64,
    ) -> Option<Vec<AccessPath>> {
        let condition = self.own.condition.as_ref()?;
        let has_or = conjuncts(condition)
            .iter()
            .any(|it| matches!(it, Scalar::Or(_)));
        if order.is_empty() || !has_or || condition.is_volatile() {
            return None;
        }
        let terms = self.judge.condition(condition)?;
        self.pieces(&terms, order, statistics, share)
    }

    /// The same for some terms. The ties in the first key are taken apart by the next.
    fn pieces(
        &mut self,
        terms: &[Scalar],
        order: &[OrderColumn],
        statistics: &TableStatistics,
        share: &dyn Fn(&AccessPath) -> f64,
    ) -> Option<Vec<AccessPath>> {
        let (key, later) = order.split_first().filter(|it| !it.1.is_empty())?;
        let column = statistics.columns.get(key.column)?.as_ref()?;
        if statistics.rows * column.largest_share() < MANY_TIES {
            return None;
        }
        let (at, halves) =
            (0..terms.len()).find_map(|at| Some((at, Halves::of(&terms[at], *key, &is_known)?)))?;
        let with = |half: &Scalar| [&terms[..at], conjuncts(half), &terms[at + 1..]].concat();
        let mut best = |terms: &[Scalar], order: &[OrderColumn]| {
            let paths = self.paths(terms, order).into_iter();
            paths
                .filter(|it| it.gives_order(order))
                .min_by(|a, b| share(a).total_cmp(&share(b)))
        };
        let spares_rows = |path: &AccessPath| match &path.locator {
            Locator::Range { lower, upper, .. } => !lower.is_empty() || !upper.is_empty(),
            _ => false,
        };
        let tied = with(halves.ties);
        let ties = best(&tied, order).filter(spares_rows)?;
        let beyond = best(&with(halves.beyond), order)?;
        let ties = self
            .pieces(&tied, later, statistics, share)
            .unwrap_or_else(|| vec![ties]);
        Some(
            halves
                .in_order(ties, vec![beyond])
                .into_iter()
                .flatten()
                .collect(),
        )
    }

    /// A path for each index that is of use for these terms or for the order.
    fn paths(&mut self, written: &[Scalar], order: &[OrderColumn]) -> Vec<AccessPath> {
        let (own, codec) = (self.own, &self.own.codec);
        let implied = written.iter().flat_map(|it| implied::terms(it, &is_known));
        let terms = Vec::from_iter(written.iter().cloned().chain(implied));
        let plain = codec.usable_accesses().filter_map(|access| {
            Some(Derived::of(
                codec,
                access,
                matching(codec, access, &terms, order)?,
                order,
            ))
        });
        let derived = self
            .definitions
            .paths(codec, &terms, (order, &[]), &mut self.judge);
        let paths = plain.chain(derived).map(|found| AccessPath {
            residual: match found.path.locator {
                Locator::Search(_) => without(written, &[]),
                _ => without(written, &found.used),
            },
            condition: own.condition.clone(),
            partitions: own.partitions.as_ref().map(Partitions::in_turn),
            ..found.path
        });
        // The statement may have a snapshot of one region only.
        paths
            .filter(|path| path.names_region() || !own.names_region())
            .collect()
    }
}
