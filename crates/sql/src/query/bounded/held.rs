//! Counts the rows that have gone into a window function and have not come out yet. That may be all of them, and
//! DataFusion counts none.

use super::Plan;
use super::copies::Copies;
use super::widths::batch_bytes;
use crate::query::one_input::{OneInput, Passing};
use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::replace_children_if_necessary;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::StreamExt;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};

/// The batches, the one batch that is made of them, and the functions' arguments and values.
const COPIES: usize = 3;

/// The window step between two that count.
pub(super) fn counted(window: Plan) -> Result<Plan> {
    let (partitions, copies) = (Arc::default(), Copies::of(&window));
    let counter = |is_entry, input| -> Plan {
        let partitions = Arc::clone(&partitions);
        Arc::new(OneInput::new(
            Counter {
                is_entry,
                copies: copies.clone(),
                partitions,
            },
            input,
        ))
    };
    let inputs = window.children().into_iter();
    let inputs = inputs
        .map(|input| counter(true, Arc::clone(input)))
        .collect();
    Ok(counter(
        false,
        replace_children_if_necessary(window, inputs)?,
    ))
}

#[derive(Clone, Debug)]
struct Counter {
    is_entry: bool,
    /// As they are before the first row.
    copies: Vec<Copies>,
    /// The two streams of a partition own its count.
    partitions: Arc<Mutex<BTreeMap<usize, Weak<Mutex<Held>>>>>,
}

#[derive(Debug)]
struct Held {
    memory: MemoryReservation,
    /// Rows and counted bytes of each batch, the oldest first.
    batches: VecDeque<(usize, usize)>,
    /// How many of these rows were given.
    given_rows: usize,
}

impl Held {
    fn enter(&mut self, rows: usize, bytes: usize) -> Result<()> {
        self.memory.try_grow(bytes)?;
        self.batches.push_back((rows, bytes));
        Ok(())
    }

    /// Rows count until the next ones are given: the step above works on them meanwhile.
    fn leave(&mut self, rows: usize) {
        while let Some(&(rows, bytes)) = self.batches.front()
            && rows <= self.given_rows
        {
            self.given_rows -= rows;
            self.memory.shrink(bytes);
            self.batches.pop_front();
        }
        self.given_rows += rows;
    }
}

impl Counter {
    fn held(&self, partition: usize, context: &TaskContext) -> Arc<Mutex<Held>> {
        let mut partitions = self.partitions.lock();
        let known = partitions.entry(partition).or_default();
        known
            .upgrade()
            .filter(|_| self.is_entry)
            .unwrap_or_else(|| {
                let held = Arc::new(Mutex::new(Held {
                    memory: MemoryConsumer::new("rows of a window").register(context.memory_pool()),
                    batches: VecDeque::new(),
                    given_rows: 0,
                }));
                *known = Arc::downgrade(&held);
                held
            })
    }
}

impl Passing for Counter {
    const NAME: &'static str = "CountedExec";
    const KEEPS_ORDER: bool = true;

    fn execute(
        &self,
        input: &Plan,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (held, is_entry) = (self.held(partition, &context), self.is_entry);
        let mut copies = self.copies.clone();
        let batches = input.execute(partition, context)?.map(move |batch| {
            let batch = batch?;
            match is_entry {
                true => {
                    let mut bytes = COPIES * batch_bytes(&batch);
                    for call in &mut copies {
                        bytes += call.add(&batch)?;
                    }
                    held.lock().enter(batch.num_rows(), bytes)?;
                }
                false => held.lock().leave(batch.num_rows()),
            }
            Ok(batch)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            input.schema(),
            batches,
        )))
    }
}
