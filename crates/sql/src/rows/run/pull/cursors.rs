//! The next row of a node.

use super::sources::{Recursion, Seen};
use super::{Pulling, Subtree};
use crate::rows::plan::{Node, Operator, Source, Step};
use crate::rows::run::Flow;
use crate::rows::run::limit::Counter;
use crate::rows::run::sources::{Set, next_elements};
use futures::future::BoxFuture;
use types::Datum;

/// How the rows of a node will be taken.
#[derive(Clone, Copy)]
pub(super) struct Want {
    /// About how many of them. `usize::MAX`: all for sure.
    pub rows: usize,
    /// No call is made between two of them.
    pub is_alone: bool,
}

/// One run of a node. It is not asked again once it has said that it has no more rows.
pub(super) struct Cursor<'p> {
    node: &'p Node,
    want: Want,
    /// `None` before the first row is asked for.
    state: Option<State<'p>>,
}

enum State<'p> {
    Subtree(Box<Subtree>),
    Step(&'p Step, Box<Cursor<'p>>, Progress),
    Loop(Box<Loop<'p>>),
    /// The number of the present part, and its cursor.
    Union(usize, Box<Cursor<'p>>),
    /// How many rows it has given.
    Values(usize),
    Common(usize),
    Recursion(Box<Recursion<'p>>),
}

/// What a step keeps from row to row.
enum Progress {
    Nothing,
    /// The sets of the input's present row, and how many elements they have given.
    Sets(Option<(Vec<Set>, usize)>),
    Counted(Counter),
    Seen(Box<Seen>),
}

struct Loop<'p> {
    outer: Cursor<'p>,
    /// For the present outer row, and whether it has given a row.
    inner: Option<(Cursor<'p>, bool)>,
}

impl<'p> Cursor<'p> {
    pub fn new(node: &'p Node, want: Want) -> Self {
        let state = None;
        Cursor { node, want, state }
    }

    /// Whether there is another row. Its slots are set then.
    pub fn next<'a>(&'a mut self, run: &'a mut Pulling<'_, 'p>) -> BoxFuture<'a, Flow<bool>> {
        let mut next = Box::pin(async move {
            let (timer, is_first) = (run.ctx.timer(), self.state.is_none());
            if is_first {
                self.state = Some(Box::pin(self.open(run)).await?);
            }
            let has_row = self.advance(run).await?;
            if let Some(measured) = run.measured.get_mut(self.node.id) {
                let nanos = timer.nanos();
                measured.loops += u64::from(is_first);
                measured.rows += u64::from(has_row);
                measured.nanos += nanos;
                measured.startup_nanos += if is_first { nanos } else { 0 };
            }
            Ok(has_row)
        });
        Box::pin(std::future::poll_fn(move |cx| {
            crate::rows::with_stack(|| next.as_mut().poll(cx))
        }))
    }

    async fn open(&self, run: &mut Pulling<'_, 'p>) -> Flow<State<'p>> {
        let (mark, want) = (run.mark(self.node), self.want);
        if !mark.is_pulled {
            return Ok(State::Subtree(Box::default()));
        } else if let Some(source) = self.source(run) {
            run.keep_rows(source, usize::MAX).await?;
            let source = Some(source.id);
            return Ok(State::Subtree(Box::new(Subtree {
                source,
                ..Subtree::default()
            })));
        }
        let beside = |has_calls: bool| Want {
            is_alone: want.is_alone && !has_calls,
            ..want
        };
        Ok(match &self.node.operator {
            Operator::Scan(_)
            | Operator::Nearest(_)
            | Operator::Catalog { .. }
            | Operator::Step(Step::Hash { .. }, _) => State::Subtree(Box::default()),
            Operator::Step(step, input) => {
                let mut want = beside(mark.has_calls);
                let progress = match step {
                    Step::Unnest { .. } => Progress::Sets(None),
                    Step::Distinct(keys) => Progress::Seen(Box::new(Seen::new(keys.len(), run))),
                    Step::Limit(limit) => {
                        let range = run.range(limit).await?;
                        want.rows = range.end.min(range.start.saturating_add(want.rows));
                        Progress::Counted(Counter::new(range))
                    }
                    Step::While(_) => {
                        want.rows = 1;
                        Progress::Nothing
                    }
                    _ => Progress::Nothing,
                };
                State::Step(step, Box::new(Cursor::new(input, want)), progress)
            }
            Operator::Loop { outer, inner, .. } => State::Loop(Box::new(Loop {
                outer: Cursor::new(outer, beside(run.calls.is_pulled(inner))),
                inner: None,
            })),
            Operator::Union(parts, _) => State::Union(0, Box::new(Cursor::new(&parts[0].0, want))),
            Operator::Source(Source::Values(..)) => State::Values(0),
            Operator::Source(Source::Common(..)) => State::Common(0),
            Operator::Source(source) => {
                State::Recursion(Box::new(Recursion::new(source, want, run)))
            }
        })
    }

    /// A node below this one whose rows may all be pulled first. Attempts then run what lies between the two, which is quicker and
    /// asks other nodes for many rows at once.
    fn source(&self, run: &Pulling<'_, 'p>) -> Option<&'p Node> {
        let (mut below, mut source) = (self.node, None);
        let mut is_at_once = self.want.rows == usize::MAX && self.want.is_alone;
        while !run.mark(below).has_calls {
            below = match &below.operator {
                Operator::Step(step, input) if step.takes_all_rows() => {
                    (source, is_at_once) = (Some(&**input), !run.plan.follows_settings);
                    input
                }
                Operator::Step(
                    Step::Filter(_) | Step::Compute(_) | Step::Unnest { .. } | Step::Distinct(_),
                    input,
                ) => input,
                Operator::Loop { outer, inner, .. } if !run.calls.is_pulled(inner) => outer,
                _ => break,
            };
            source = is_at_once.then_some(below).or(source);
        }
        source
    }

    async fn advance(&mut self, run: &mut Pulling<'_, 'p>) -> Flow<bool> {
        let (node, want) = (self.node, self.want);
        match (self.state.as_mut().expect("it is open"), &node.operator) {
            (State::Subtree(subtree), _) => subtree.next(node, want, run).await,
            (State::Step(step, input, progress), _) => progress.next(step, input, run).await,
            (State::Loop(both), Operator::Loop { inner, is_left, .. }) => {
                let cleared = is_left.then_some(&node.slots[..]);
                both.next(inner, want, cleared, run).await
            }
            (State::Union(at, part), Operator::Union(parts, columns)) => loop {
                if part.next(run).await? {
                    run.copy(&parts[*at].1, columns);
                    return Ok(true);
                }
                *at += 1;
                match parts.get(*at) {
                    Some((next, _)) => **part = Cursor::new(next, want),
                    None => return Ok(false),
                }
            },
            (State::Values(given), Operator::Source(Source::Values(rows, columns))) => {
                let Some(values) = rows.get(*given) else {
                    return Ok(false);
                };
                run.rows_left = rows.len() - *given;
                *given += 1;
                let row = run.row_of(values).await?;
                run.restore(columns, &row);
                Ok(run.ctx.pace().await.map(|()| true)?)
            }
            (State::Common(given), Operator::Source(Source::Common(output, columns, key))) => {
                *given += 1;
                run.common_row((output, key.as_ref()), *given - 1, columns, want)
                    .await
            }
            (State::Recursion(recursion), _) => recursion.next(run).await,
            _ => unreachable!("a cursor has the state of its node"),
        }
    }
}

impl Progress {
    async fn next<'p>(
        &mut self,
        step: &'p Step,
        input: &mut Cursor<'p>,
        run: &mut Pulling<'_, 'p>,
    ) -> Flow<bool> {
        loop {
            match (&mut *self, step) {
                (Progress::Counted(counter), Step::Limit(limit)) if !counter.wants_more(limit) => {
                    return Ok(false);
                }
                (Progress::Sets(Some((elements, given))), Step::Unnest { sets, keeps_row }) => {
                    let has_row = next_elements(elements, sets, *given, &mut run.carried.slots)?
                        || *keeps_row && *given == 0;
                    *given += 1;
                    if has_row {
                        return Ok(run.ctx.pace().await.map(|()| true)?);
                    }
                }
                _ => {}
            }
            if !input.next(run).await? {
                return Ok(false);
            }
            let passes = match (&mut *self, step) {
                (_, Step::Filter(conditions)) => run.meets(conditions).await?,
                (_, Step::While(conditions)) => return run.meets(conditions).await,
                (_, Step::Compute(values)) => run.compute(values).await.map(|()| true)?,
                (Progress::Sets(present), Step::Unnest { sets, .. }) => {
                    *present = Some((run.sets_of(sets).await?, 0));
                    false
                }
                (Progress::Counted(counter), Step::Limit(limit)) => {
                    match counter.passes(limit, &run.carried.slots, &run.plan.types) {
                        Some(passes) => passes,
                        None => return Ok(false),
                    }
                }
                (Progress::Seen(seen), Step::Distinct(keys)) => seen.add(keys, run)?,
                _ => unreachable!("attempts run the other steps"),
            };
            if passes {
                return Ok(true);
            }
        }
    }
}

impl<'p> Loop<'p> {
    /// `cleared`: of a left join, the slots of its inner side.
    async fn next(
        &mut self,
        inner: &'p Node,
        want: Want,
        cleared: Option<&[usize]>,
        run: &mut Pulling<'_, 'p>,
    ) -> Flow<bool> {
        loop {
            if let Some((inner, is_found)) = &mut self.inner {
                if inner.next(run).await? {
                    *is_found = true;
                    return Ok(true);
                }
                let cleared = cleared.filter(|_| !*is_found);
                self.inner = None;
                if let Some(slots) = cleared {
                    (slots.iter()).for_each(|slot| run.carried.slots[*slot] = Datum::Null);
                    return Ok(true);
                }
            }
            if !self.outer.next(run).await? {
                return Ok(false);
            }
            self.inner = Some((Cursor::new(inner, want), false));
        }
    }
}
