//! Window functions (PostgreSQL's manual, sections 4.2.8 and 9.22).

use super::frames::{Partition, Position};
use super::kept::Rows;
use super::sort::{Keys, place};
use super::{Consumer, Execution, Flow};
use crate::functions::aggregates::{Accumulator, RowAggregate};
use crate::query::running_aggregates::{dealt, gathered};
use crate::rows::cost;
use crate::rows::plan::{Node, Reach, Window, WindowFunction};
use crate::rows::value::Slot;
use std::ops::Range;
use types::{Datum, Error, Result, Row, SqlState};

/// A window, and where kept rows have what it reads.
struct Layout<'w, 'e> {
    window: &'w Window,
    slots: &'w [Slot],
    keys: Keys<'e>,
    partition_keys: Keys<'e>,
    arguments: Vec<usize>,
    filter: Option<usize>,
}

/// How far the rows of a partition have been given out.
#[derive(Default)]
struct Progress {
    position: Position,
    /// An aggregate over the last frame, and its value.
    running: Option<(Range<usize>, Accumulator, Datum)>,
    /// What [`WindowFunction::Deal`] deals out.
    results: Option<Datum>,
}

impl<'e> Execution<'e> {
    pub(super) fn window(
        &mut self,
        slots: &[Slot],
        window: &Window,
        input: &Node,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let (layout, mut rows) = (self.layout(slots, window), Rows::new(slots.len()));
        self.run(input, &mut |it| it.keep(&mut rows, slots))?;
        let sorted = layout.keys.sorted(&rows);
        for rows in sorted.chunk_by(|a, b| layout.partition_keys.compare(a, b).is_eq()) {
            self.give_known(
                &layout,
                Partition::Sorted(rows),
                &mut Progress::default(),
                consumer,
            )?;
        }
        Ok(())
    }

    pub(super) fn presorted_window(
        &mut self,
        slots: &[Slot],
        window: &Window,
        input: &Node,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let layout = self.layout(slots, window);
        let (mut rows, mut progress) = (Rows::new(slots.len()), Progress::default());
        self.run(input, &mut |it| {
            if rows.count > 0
                && layout
                    .partition_keys
                    .compare_by(|_, slot| &it.slots[slot], rows.get(0))
                    .is_ne()
            {
                it.aside(slots, &mut |it| {
                    it.give_known(&layout, Partition::Whole(&rows), &mut progress, consumer)
                })?;
                (rows, progress) = (Rows::new(slots.len()), Progress::default());
            }
            it.keep(&mut rows, slots)?;
            it.give_known(&layout, Partition::Begun(&rows), &mut progress, consumer)?;
            // The input may read its slots again.
            it.restore(slots, rows.get(rows.count - 1))
        })?;
        self.give_known(&layout, Partition::Whole(&rows), &mut progress, consumer)
    }

    fn layout<'w>(&self, slots: &'w [Slot], window: &'w Window) -> Layout<'w, 'e> {
        Layout {
            window,
            slots,
            keys: self.keys(slots, &window.order),
            partition_keys: self.keys(slots, &window.order[..window.partition_keys]),
            arguments: window
                .arguments
                .iter()
                .map(|slot| place(slots, *slot))
                .collect(),
            filter: window.filter.map(|slot| place(slots, slot)),
        }
    }

    /// Gives out the rows from the position on whose values no further row can change.
    fn give_known(
        &mut self,
        layout: &Layout<'_, 'e>,
        partition: Partition<'_>,
        progress: &mut Progress,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        while progress.position.at < partition.len() {
            let position = &mut progress.position;
            position.find_peers(&layout.keys, partition);
            if matches!(partition, Partition::Begun(_)) && !layout.knows(position, partition) {
                break;
            }
            self.restore(layout.slots, partition.row(position.at))?;
            self.slots[layout.window.slot] = self.window_value(layout, partition, progress)?;
            consumer(self)?;
            progress.position.at += 1;
        }
        Ok(())
    }

    fn window_value(
        &mut self,
        layout: &Layout<'_, 'e>,
        partition: Partition<'_>,
        progress: &mut Progress,
    ) -> Flow<Datum> {
        let (window, arguments) = (layout.window, &layout.arguments);
        let (at, groups) = (progress.position.at, progress.position.groups);
        let peers = progress.position.peers.clone();
        let zone = &self.ctx.settings.time_zone.zone;
        let mut framed = || {
            let frame = (progress.position).frame(window, &layout.keys, partition, zone)?;
            let rows = progress.position.remaining(&frame, window.exclusion);
            Ok::<_, Error>((frame, rows))
        };
        let argument = |row: usize, number: usize| {
            let place = arguments.get(number).filter(|_| row < partition.len())?;
            Some(partition.row(row)[*place].clone())
        };
        let value = match &window.function {
            WindowFunction::RowNumber => Some(Datum::Int8(at as i64 + 1)),
            WindowFunction::Rank => Some(Datum::Int8(peers.start as i64 + 1)),
            WindowFunction::DenseRank => Some(Datum::Int8(groups as i64 + 1)),
            WindowFunction::PercentRank => Some(Datum::Float8(
                peers.start as f64 / (partition.len() - 1).max(1) as f64,
            )),
            WindowFunction::CumulativeDistribution => {
                Some(Datum::Float8(peers.end as f64 / partition.len() as f64))
            }
            WindowFunction::Shift(direction) => argument(at, 1)
                .map_or(Some(1), |it| it.as_i64())
                .and_then(|distance| {
                    let row = usize::try_from(
                        distance
                            .saturating_mul(*direction)
                            .saturating_add(at as i64),
                    );
                    row.ok()
                        .and_then(|row| argument(row, 0))
                        .or_else(|| argument(at, 2))
                }),
            WindowFunction::Tile => positive(argument(0, 0), "ntile", SqlState(*b"22014"))?
                .map(|tiles| Datum::Int8(tile(at, partition.len(), tiles) as i64 + 1)),
            WindowFunction::Gather => (at == 0).then(|| {
                let all = |place| (0..partition.len()).filter_map(move |row| argument(row, place));
                gathered(all(0), all(1), &self.types[window.slot])
            }),
            WindowFunction::Deal => {
                // Rows that sort alike may have changed places.
                let results = progress.results.get_or_insert_with(|| {
                    let mut rows = (0..partition.len()).filter_map(|row| argument(row, 0));
                    rows.find(|it| !it.is_null()).unwrap_or(Datum::Null)
                });
                argument(at, 1).map(|place| dealt(results, &place))
            }
            WindowFunction::Nth => {
                let (_, mut rows) = framed()?;
                positive(argument(at, 1), "nth_value", SqlState(*b"22016"))?
                    .and_then(|number| argument(rows.nth(number - 1)?, 0))
            }
            WindowFunction::First => framed()?.1.next().and_then(|row| argument(row, 0)),
            WindowFunction::Last => framed()?.1.next_back().and_then(|row| argument(row, 0)),
            WindowFunction::Aggregate(function) if window.exclusion.is_some() => {
                let ((frame, rows), mut state) = (framed()?, function.start());
                self.spend(frame.len() as f64 * cost::KEEP)?;
                layout.each_counted(partition, rows, |it| function.add(&mut state, it))?;
                Some(function.finish(&state)?)
            }
            WindowFunction::Aggregate(function) => {
                let (frame, _) = framed()?;
                Some(self.aggregate_over(layout, function, partition, frame, progress)?)
            }
        };
        Ok(value.unwrap_or(Datum::Null))
    }

    /// Goes on from the state for the last frame, if no row has left that or the aggregate can give rows back.
    fn aggregate_over(
        &mut self,
        layout: &Layout<'_, 'e>,
        function: &RowAggregate,
        partition: Partition<'_>,
        frame: Range<usize>,
        Progress { running, .. }: &mut Progress,
    ) -> Flow<Datum> {
        if let Some((.., value)) = running.as_ref().filter(|it| it.0 == frame) {
            return Ok(value.clone());
        }
        let (done, mut state) = match running.take() {
            Some((last, state, _)) if last.start == frame.start => (last.end, state),
            Some((last, mut state, _)) if frame.start < last.end && state.can_remove() => {
                let left = last.start..frame.start;
                layout.each_counted(partition, left, |it| state.remove(it))?;
                (last.end, state)
            }
            Some(_) => (frame.start, function.start_moving()),
            None => (frame.start, function.start()),
        };
        let read_from = match function.keeps_rows() {
            true => frame.start,
            false => done,
        };
        self.spend((frame.end - read_from) as f64 * cost::KEEP)?;
        let new = done..frame.end;
        layout.each_counted(partition, new, |it| function.add(&mut state, it))?;
        let value = function.finish(&state)?;
        Ok(running.insert((frame, state, value)).2.clone())
    }
}

impl Layout<'_, '_> {
    /// Whether all rows are there on which the value at a position depends.
    fn knows(&self, position: &Position, partition: Partition<'_>) -> bool {
        let ahead = match (&self.window.function, self.window.reach()) {
            (WindowFunction::Shift(direction), _) => {
                let row = partition.row(position.at);
                let distance = self.arguments.get(1).and_then(|at| row[*at].as_i64());
                distance.unwrap_or(1).saturating_mul(*direction)
            }
            (_, Reach::Rows(rows)) => rows,
            (_, Reach::Peers) => return position.peers.end < partition.len(),
        };
        ahead < (partition.len() - position.at) as i64
    }

    /// Hands on the arguments of those of the rows that pass the filter.
    fn each_counted(
        &self,
        partition: Partition<'_>,
        rows: impl Iterator<Item = usize>,
        mut take: impl FnMut(&[Datum]) -> Result<()>,
    ) -> Result<()> {
        let counts = |row: &&[Datum]| self.filter.is_none_or(|at| row[at] == Datum::Bool(true));
        let mut counted = rows.map(|at| partition.row(at)).filter(counts);
        counted.try_for_each(|row| match self.arguments[..] {
            [only] => take(&row[only..=only]),
            _ => take(&Row::from_iter(
                self.arguments.iter().map(|at| row[*at].clone()),
            )),
        })
    }
}

/// The number that a function is given, unless it is NULL.
pub(crate) fn positive(
    number: Option<Datum>,
    function: &str,
    state: SqlState,
) -> Result<Option<usize>> {
    match number.and_then(|it| it.as_i64()) {
        Some(..=0) => Err(Error::new(
            state,
            format!("argument of {function} must be greater than zero"),
        )),
        number => Ok(number.map(|it| it as usize)),
    }
}

/// The tile of the row `at`, from zero. If `rows` do not divide evenly, the first tiles have one more.
pub(crate) fn tile(at: usize, rows: usize, tiles: usize) -> usize {
    let (size, larger) = (rows / tiles, rows % tiles);
    match at < larger * (size + 1) {
        true => at / (size + 1),
        false => (at - larger) / size,
    }
}
