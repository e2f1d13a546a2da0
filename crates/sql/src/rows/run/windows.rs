//! Window functions (PostgreSQL's manual, sections 4.2.8 and 9.22).

use super::kept::Rows;
use super::sort::{Keys, place};
use super::{Consumer, Execution, Flow};
use crate::functions::aggregates::Accumulator;
use crate::rows::cost;
use crate::rows::plan::{FrameEnd, Node, Window, WindowFunction};
use crate::rows::value::Slot;
use std::ops::Range;
use types::{Datum, Error, Result, Row, SqlState};

/// The rows of a partition in their order.
#[derive(Clone, Copy)]
enum Partition<'p> {
    Sorted(&'p [&'p [Datum]]),
    Whole(&'p Rows),
    /// More may follow.
    Begun(&'p Rows),
}

/// A window, and where kept rows have what it reads.
struct Layout<'w, 'e> {
    window: &'w Window,
    slots: &'w [Slot],
    keys: Keys<'e>,
    partition_keys: Keys<'e>,
    arguments: Vec<usize>,
    filter: Option<usize>,
}

/// The present row in its partition.
#[derive(Default)]
struct Position {
    at: usize,
    /// The rows that sort like it, and how many such groups there are before them.
    peers: Range<usize>,
    groups: usize,
    /// An aggregate over the last frame, and its value.
    running: Option<(Range<usize>, Accumulator, Datum)>,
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
                &mut Position::default(),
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
        let (mut rows, mut position) = (Rows::new(slots.len()), Position::default());
        self.run(input, &mut |it| {
            if rows.count > 0
                && layout
                    .partition_keys
                    .compare_by(|_, slot| &it.slots[slot], rows.get(0))
                    .is_ne()
            {
                it.aside(slots, &mut |it| {
                    it.give_known(&layout, Partition::Whole(&rows), &mut position, consumer)
                })?;
                (rows, position) = (Rows::new(slots.len()), Position::default());
            }
            it.keep(&mut rows, slots)?;
            it.give_known(&layout, Partition::Begun(&rows), &mut position, consumer)?;
            // The input may read its slots again.
            it.restore(slots, rows.get(rows.count - 1))
        })?;
        self.give_known(&layout, Partition::Whole(&rows), &mut position, consumer)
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
        position: &mut Position,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        while position.at < partition.len() {
            position.find_peers(&layout.keys, partition);
            if matches!(partition, Partition::Begun(_)) && !position.is_known(layout, partition) {
                break;
            }
            self.restore(layout.slots, partition.row(position.at))?;
            self.slots[layout.window.slot] = self.window_value(layout, partition, position)?;
            consumer(self)?;
            position.at += 1;
        }
        Ok(())
    }

    fn window_value(
        &mut self,
        layout: &Layout<'_, 'e>,
        partition: Partition<'_>,
        position: &mut Position,
    ) -> Flow<Datum> {
        let Layout {
            window,
            ref arguments,
            filter,
            ..
        } = *layout;
        let mut frame = position.frame(window, partition.len());
        let Position {
            at,
            ref peers,
            groups,
            ..
        } = *position;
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
            WindowFunction::Nth => positive(argument(at, 1), "nth_value", SqlState(*b"22016"))?
                .and_then(|number| argument(frame.nth(number - 1)?, 0)),
            WindowFunction::First => frame.next().and_then(|row| argument(row, 0)),
            WindowFunction::Last => frame.next_back().and_then(|row| argument(row, 0)),
            WindowFunction::Aggregate(function) => {
                if let Some((.., value)) = position.running.as_ref().filter(|it| it.0 == frame) {
                    return Ok(value.clone());
                }
                let (done, mut state) = match position.running.take() {
                    Some((last, state, _)) if last.start == frame.start => (last.end, state),
                    _ => (frame.start, function.start()),
                };
                self.spend(
                    (frame.end
                        - if function.keeps_rows() {
                            frame.start
                        } else {
                            done
                        }) as f64
                        * cost::KEEP,
                )?;
                let counts = |row: &&[Datum]| filter.is_none_or(|at| row[at] == Datum::Bool(true));
                for row in (done..frame.end).map(|at| partition.row(at)).filter(counts) {
                    function.add(
                        &mut state,
                        &arguments.iter().map(|at| row[*at].clone()).collect::<Row>(),
                    )?;
                }
                let value = function.finish(&state)?;
                Some(position.running.insert((frame, state, value)).2.clone())
            }
        };
        Ok(value.unwrap_or(Datum::Null))
    }
}

impl<'p> Partition<'p> {
    fn len(self) -> usize {
        match self {
            Partition::Sorted(rows) => rows.len(),
            Partition::Whole(rows) | Partition::Begun(rows) => rows.count,
        }
    }

    fn row(self, at: usize) -> &'p [Datum] {
        match self {
            Partition::Sorted(rows) => rows[at],
            Partition::Whole(rows) | Partition::Begun(rows) => rows.get(at),
        }
    }
}

impl Position {
    fn find_peers(&mut self, keys: &Keys<'_>, partition: Partition<'_>) {
        while self.peers.end < partition.len() {
            let Range { start, end } = self.peers;
            if keys
                .compare(partition.row(start), partition.row(end))
                .is_ne()
            {
                if self.at < end {
                    return;
                }
                self.peers.start = end;
                self.groups += 1;
            }
            self.peers.end += 1;
        }
    }

    /// Whether all rows are there on which its value depends.
    fn is_known(&self, layout: &Layout<'_, '_>, partition: Partition<'_>) -> bool {
        let ahead = match (&layout.window.function, layout.window.reach()) {
            (WindowFunction::Shift(direction), _) => {
                let distance = layout
                    .arguments
                    .get(1)
                    .and_then(|at| partition.row(self.at)[*at].as_i64());
                distance.unwrap_or(1).saturating_mul(*direction)
            }
            (_, FrameEnd::Rows(rows)) => rows,
            (_, FrameEnd::Peer) => return self.peers.end < partition.len(),
        };
        ahead < (partition.len() - self.at) as i64
    }

    fn frame(&self, window: &Window, rows: usize) -> Range<usize> {
        let border = |end: FrameEnd, from: usize, peer: usize| match end {
            FrameEnd::Rows(distance) => (from as i64 + distance).clamp(0, rows as i64) as usize,
            FrameEnd::Peer => peer,
        };
        let start = border(window.frame[0], self.at, self.peers.start);
        start..border(window.frame[1], self.at + 1, self.peers.end).max(start)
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
