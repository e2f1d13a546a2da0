//! Window functions (PostgreSQL's manual, sections 4.2.8 and 9.22).

use super::kept::Rows;
use super::sort::place;
use super::{Consumer, Execution, Flow};
use crate::functions::aggregates::Accumulator;
use crate::rows::cost;
use crate::rows::plan::{FrameEnd, Node, Window, WindowFunction};
use crate::rows::value::Slot;
use std::ops::Range;
use types::{Datum, Error, Result, Row, SqlState};

/// The present row in its partition.
struct Position<'p> {
    partition: &'p [&'p [Datum]],
    /// Where its rows have the arguments.
    arguments: &'p [usize],
    filter: Option<usize>,
    at: usize,
    /// The rows that sort like it, and how many such groups there are up to here.
    peers: Range<usize>,
    groups: usize,
    /// An aggregate over the last frame.
    running: Option<(Range<usize>, Accumulator)>,
}

impl<'e> Execution<'e> {
    pub(super) fn window(
        &mut self,
        slots: &[Slot],
        window: &Window,
        input: &Node,
        consumer: Consumer<'_, 'e>,
    ) -> Flow {
        let mut rows = Rows::new(slots.len());
        self.run(input, &mut |it| it.keep(&mut rows, slots))?;
        let (keys, partitions) = (
            self.keys(slots, &window.order),
            self.keys(slots, &window.order[..window.partition_keys]),
        );
        let arguments: Vec<usize> = window
            .arguments
            .iter()
            .map(|slot| place(slots, *slot))
            .collect();
        for partition in keys
            .sorted(&rows)
            .chunk_by(|a, b| partitions.compare(a, b).is_eq())
        {
            let mut position = Position {
                partition,
                arguments: &arguments,
                filter: window.filter.map(|slot| place(slots, slot)),
                at: 0,
                peers: 0..0,
                groups: 0,
                running: None,
            };
            for peers in partition.chunk_by(|a, b| keys.compare(a, b).is_eq()) {
                position.peers = position.at..position.at + peers.len();
                position.groups += 1;
                for row in peers {
                    self.restore(slots, row)?;
                    self.slots[window.slot] = self.window_value(window, &mut position)?;
                    consumer(self)?;
                    position.at += 1;
                }
            }
        }
        Ok(())
    }

    fn window_value(&mut self, window: &Window, position: &mut Position<'_>) -> Flow<Datum> {
        let mut frame = position.frame(window);
        let Position {
            partition,
            arguments,
            filter,
            at,
            ref peers,
            groups,
            ..
        } = *position;
        let argument =
            |row: usize, number: usize| Some(partition.get(row)?[*arguments.get(number)?].clone());
        let value = match &window.function {
            WindowFunction::RowNumber => Some(Datum::Int8(at as i64 + 1)),
            WindowFunction::Rank => Some(Datum::Int8(peers.start as i64 + 1)),
            WindowFunction::DenseRank => Some(Datum::Int8(groups as i64)),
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
                let (done, mut state) = match position.running.take() {
                    Some((last, state)) if last.start == frame.start => (last.end, state),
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
                let counts = |row: &&&[Datum]| filter.is_none_or(|at| row[at] == Datum::Bool(true));
                for row in partition[done..frame.end].iter().filter(counts) {
                    function.add(
                        &mut state,
                        &arguments.iter().map(|at| row[*at].clone()).collect::<Row>(),
                    )?;
                }
                Some(function.finish(&position.running.insert((frame, state)).1)?)
            }
        };
        Ok(value.unwrap_or(Datum::Null))
    }
}

impl Position<'_> {
    fn frame(&self, window: &Window) -> Range<usize> {
        let border = |end: FrameEnd, from: usize, peer: usize| match end {
            FrameEnd::Rows(distance) => {
                (from as i64 + distance).clamp(0, self.partition.len() as i64) as usize
            }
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
