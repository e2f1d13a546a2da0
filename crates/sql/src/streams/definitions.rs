//! The changes of the catalog and the losses in some time, commit by commit.

use crate::catalog::descriptor::ObjectId;
use crate::catalog::shared::CatalogChange;
use crate::catalog::store;
use crate::cluster::loss::{self, Loss};
use std::collections::{BTreeSet, VecDeque};
use txn::history::HistoryRequest;
use txn::kv::{Key, Span, Value};
use txn::{Coordinator, Sorter};
use types::{Result, Timestamp, key};

const TIMESTAMP_BYTES: usize = 8;

/// Keys: timestamp · the descriptor's key. Values: whether the object is new · its descriptor, unless it is dropped.
pub(super) struct Definitions {
    sorted: Sorter,
    page: VecDeque<(Key, Value)>,
}

/// What one timestamp has changed.
pub(super) struct Defined {
    pub at: Timestamp,
    pub changes: Vec<CatalogChange>,
    /// The objects that were not there before.
    pub created: BTreeSet<ObjectId>,
    pub loss: Option<Loss>,
}

impl Definitions {
    pub async fn read(
        coordinator: &Coordinator,
        after: Timestamp,
        upto: Timestamp,
    ) -> Result<Definitions> {
        let span = store::span_of(&key::table_prefix(key::CATALOG_TABLE_ID));
        let mut request = HistoryRequest::new(vec![span, Span::of_key(&loss::key())], after, upto);
        let mut sorted = Sorter::new(coordinator);
        loop {
            let page = coordinator.shards().history(&request).await?;
            for change in page.changes {
                let is_new = [u8::from(change.before.is_none())];
                sorted.push(
                    [&change.at.0.to_be_bytes()[..], &change.key].concat(),
                    [&is_new[..], &change.after.unwrap_or_default()].concat(),
                )?;
            }
            match page.resume {
                Some(resume) => request.resume(resume),
                None => {
                    let page = VecDeque::new();
                    return Ok(Definitions { sorted, page });
                }
            }
        }
    }

    pub fn next_commit(&mut self) -> Result<Option<Defined>> {
        let mut commit: Option<Defined> = None;
        loop {
            let Some((key, value)) = self.page.pop_front() else {
                match self.sorted.next_page()? {
                    Some(page) => self.page = page.into(),
                    None => return Ok(commit),
                }
                continue;
            };
            let at = super::window::timestamp_of(&key);
            let defined = commit.get_or_insert_with(|| Defined {
                at,
                changes: Vec::new(),
                created: BTreeSet::new(),
                loss: None,
            });
            if defined.at != at {
                self.page.push_front((key, value));
                return Ok(commit);
            }
            if key[TIMESTAMP_BYTES..] == loss::key()[..] {
                defined.loss = Some(Loss::decode(&value[1..])?);
                continue;
            }
            let oid = store::described(&key[TIMESTAMP_BYTES..])?;
            defined.created.extend((value[0] == 1).then_some(oid));
            defined.changes.push(match &value[1..] {
                [] => CatalogChange::Remove(oid),
                descriptor => CatalogChange::Put(store::decode(descriptor)?.into()),
            });
        }
    }
}
