//! Inverted indexes: `USING gin`, and `USING gist` over text, documents and arrays (decision 0032).
//!
//! A value has *terms*: the lexemes of a `tsvector`, the elements of an array, the trigrams of a text, the scalars of a `jsonb` with
//! the ways to them. A *posting* says that a row has a term. Postings are stored in two forms:
//!
//! | form | key | value | written by |
//! | --- | --- | --- | --- |
//! | block | index prefix · term · 0 · its last row | some hundred rows, and the snapshot that they were read at | a build, once |
//! | single | index prefix · term · 1 · row | nothing | whoever changes the row, under its lock |
//!
//! A writer adds the singles of terms that a row gains, and deletes those of terms that it loses. It reads nothing and touches no block,
//! so writers of different rows never meet, and a build locks no row.
//!
//! **Guarantee:** each term of a row has a posting. Either the row has had it ever since the build's snapshot, or a writer has added it.
//!
//! **Guarantee:** a single is always true. A block is true of the rows that have not been written since its snapshot.
//!
//! A condition becomes a `Query` over terms that all rows meet for which it holds, and a [`Search`] finds the rows of that. They are
//! tested against the condition, unless the query says all that the condition says and their postings are known to be true.
//!
//! Postings of changed and deleted rows stay in their blocks until REINDEX, which also makes blocks of singles.

mod block;
mod class;
mod gathered;
mod json;
mod jsonpath;
mod keys;
mod list;
mod lookup;
mod query;
mod search;
mod segment;
#[cfg(test)]
mod tests;
mod trigrams;

pub use class::{Class, Operator};
pub use keys::entries;
pub use lookup::{Condition, Lookup};
pub use search::{Search, Step};
pub use segment::Segment;
pub use trigrams::of_pattern as trigrams_of_pattern;

/// How many of `len` things in order are before a place. It takes few steps if they are few.
fn count_before(len: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut step) = (0, 1);
    while low + step <= len && is_before(low + step - 1) {
        low += step;
        step *= 2;
    }
    let mut high = len.min(low + step - 1);
    while low < high {
        let middle = low + (high - low) / 2;
        match is_before(middle) {
            true => low = middle + 1,
            false => high = middle,
        }
    }
    low
}
