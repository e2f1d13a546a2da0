//! What accumulators share that hold all groups of a step. A batch comes with the number of each row's group.

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, ListArray};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::Field;
use datafusion::common::Result;
use datafusion::logical_expr::{EmitTo, GroupsAccumulator};
use std::sync::Arc;

/// The rows that pass FILTER, each with its group.
pub(crate) fn kept_rows(
    groups: &[usize],
    filter: Option<&BooleanArray>,
) -> impl Iterator<Item = (usize, usize)> {
    let rows = groups.iter().copied().enumerate();
    rows.filter(move |(row, _)| filter.is_none_or(|it| it.is_valid(*row) && it.value(*row)))
}

/// The items of states that are lists, as columns.
pub(super) fn listed_items(states: &[ArrayRef]) -> Vec<ArrayRef> {
    let items = |state: &ArrayRef| {
        let lists = state.as_list::<i32>();
        let offsets = lists.value_offsets();
        let (first, end) = (offsets[0] as usize, offsets[lists.len()] as usize);
        lists.values().slice(first, end - first)
    };
    states.iter().map(items).collect()
}

/// The same for lists of equal lengths, and the rows of those columns, each with its group.
pub(crate) fn listed_rows(
    states: &[ArrayRef],
    groups: &[usize],
) -> (Vec<ArrayRef>, impl Iterator<Item = (usize, usize)>) {
    let lengths = states[0].as_list::<i32>().offsets().lengths();
    let rows = lengths
        .zip(groups)
        .flat_map(|(length, group)| std::iter::repeat_n(*group, length));
    (listed_items(states), rows.enumerate())
}

/// The items, cut into a list for each group.
pub(crate) fn lists(
    items: ArrayRef,
    lengths: impl IntoIterator<Item = usize>,
) -> Result<ListArray> {
    let item = Arc::new(Field::new("item", items.data_type().clone(), true));
    let offsets = OffsetBuffer::from_lengths(lengths);
    Ok(ListArray::try_new(item, offsets, items, None)?)
}

/// The states of rows that are each a group, for a partial step that has given up grouping.
pub(crate) fn states_of_rows(
    mut empty: impl GroupsAccumulator,
    values: &[ArrayRef],
    filter: Option<&BooleanArray>,
) -> Result<Vec<ArrayRef>> {
    let groups = Vec::from_iter(0..values[0].len());
    empty.update_batch(values, &groups, filter, groups.len())?;
    empty.state(EmitTo::All)
}
