//! Goes through time with a catalog of its own, and tells what commits have done to the followed tables.
//!
//! What a definition at D means for a table:
//!
//! | the table | its old rows are read up to | its new rows from | |
//! | --- | --- | --- | --- |
//! | is followed from now on | | D | |
//! | is dropped, or not followed any more | D | | but for those that D wrote with other columns |
//! | has the same data id | before D | D | |
//! | was empty before D, or when it was rewritten | before D | D | its old rows are told as deleted at D |
//! | was rewritten, and not changed after that or after it got other columns | D | after D | |
//! | was rewritten and changed, and a subscriber could not be told to truncate it | before D | D | its old rows are told as deleted at D |
//! | has another data id in any other way | before D | D | it is told as emptied at D |

use super::definitions::{Defined, Definitions};
use super::source::{Selection, Source, Sources};
use super::window::{Event, Outline, Stretch, Window};
use super::{messages, view};
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::publications::RowsDigest;
use crate::catalog::{Catalog, store};
use crate::ddl::is_empty_in;
use crate::instance::Instance;
use crate::table_codec::Access;
use logical::position;
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::history::HistoryRequest;
use txn::kv::Span;
use types::{Error, Result, SqlState, Timestamp};

/// Earlier definitions of tables that one window holds in memory; it ends early when it has so many.
const WINDOW_STRETCHES: usize = 4096;
/// Of commits that a stream cannot pass.
const STOPS: [SqlState; 2] = [
    SqlState::FEATURE_NOT_SUPPORTED,
    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
];

/// See the module. After an error it is of no use.
pub struct Feed {
    instance: Arc<Instance>,
    database: ObjectId,
    selection: Selection,
    /// Commits up to here are told, or in the window.
    read: Timestamp,
    /// As of `read`.
    catalog: Arc<Catalog>,
    sources: Sources,
    window: Option<Window>,
}

/// An outline in the making.
struct Draft {
    outline: Outline,
    /// Where the open stretch of each table begins, unless that is with the window.
    begun: BTreeMap<ObjectId, Timestamp>,
    after: Timestamp,
}

/// What a table's new place has of the rows in its old one.
enum Kept {
    All,
    /// There were none before the commit.
    HadNone,
    /// The commit has deleted them all.
    Deleted,
    Unknown,
}

impl Draft {
    fn end(&mut self, source: &Arc<Source>, upto: Timestamp) {
        let after = self.begun.remove(&source.table().oid).unwrap_or(self.after);
        if after < upto {
            let source = Arc::clone(source);
            self.outline.stretches.push(Stretch {
                source,
                after,
                upto,
            });
        }
    }
}

impl Feed {
    /// Of the commits above `after`; 72000 if that is older than the history.
    ///
    /// But for [`Selection::Table`] a slot must stand at or below `after`: it keeps the rows of tables that were emptied or rewritten.
    pub async fn open(
        instance: Arc<Instance>,
        database: ObjectId,
        selection: Selection,
        after: Timestamp,
    ) -> Result<Feed> {
        super::slots::require_history(instance.coordinator.shards(), after).await?;
        let catalog = Arc::new(store::load(&view(&instance, after)).await?);
        Ok(Feed {
            sources: selection.sources(&catalog, database, &Sources::new())?,
            instance,
            database,
            selection,
            read: after,
            catalog,
            window: None,
        })
    }

    /// The keys that it follows now.
    pub fn spans(&self) -> Vec<Span> {
        let sources = self.sources.values();
        let tables = sources.map(|source| source.codec.whole_span());
        let messages = self.selection.has_messages().then(messages::span);
        messages.into_iter().chain(tables).collect()
    }

    /// The next events; `None` once all commits up to `upto` are told.
    pub async fn next(&mut self, upto: Timestamp) -> Result<Option<Vec<Event>>> {
        let mut window = match self.window.take() {
            Some(window) => window,
            None if upto <= self.read => return Ok(None),
            None => self.read_window(upto).await?,
        };
        let Some(events) = window.next_page()? else {
            return Ok(Some(vec![Event::Passed(window.upto)]));
        };
        self.window = Some(window);
        Ok(Some(events))
    }

    async fn read_window(&mut self, mut upto: Timestamp) -> Result<Window> {
        let mut draft = Draft {
            outline: Outline::default(),
            begun: BTreeMap::new(),
            after: self.read,
        };
        let coordinator = &self.instance.coordinator;
        let mut definitions = Definitions::read(coordinator, self.read, upto).await?;
        while let Some(defined) = definitions.next_commit()? {
            let at = defined.at;
            match self.follow(defined, &mut draft).await {
                // What was committed before it is told first. The next window meets the error again.
                Err(error) if STOPS.contains(&error.state) && self.read < at.prev() => {
                    let (instance, selection) =
                        (Arc::clone(&self.instance), self.selection.clone());
                    *self = Feed::open(instance, self.database, selection, self.read).await?;
                    return Box::pin(self.read_window(at.prev())).await;
                }
                followed => followed?,
            }
            if draft.outline.stretches.len() >= WINDOW_STRETCHES {
                upto = at;
                break;
            }
            self.instance.env.spawn.make_way().await;
        }
        for source in self.sources.values() {
            draft.end(source, upto);
        }
        if matches!(self.selection, Selection::Table(_)) {
            require_rows(&draft.outline, &self.instance.catalog.current())?;
        }
        let after = std::mem::replace(&mut self.read, upto);
        let mut window = Window::read(&self.instance, draft.outline, upto).await?;
        if self.selection.has_messages() {
            window
                .read_messages(&self.instance, self.database, after)
                .await?;
        }
        Ok(window)
    }

    /// Takes in one commit's definitions.
    async fn follow(&mut self, defined: Defined, draft: &mut Draft) -> Result<()> {
        let at = defined.at;
        if let Some(loss) = &defined.loss
            && let Some(source) = self
                .sources
                .values()
                .find(|it| loss.overlaps(&it.codec.whole_span()))
        {
            return Err(changes_lost(source.table(), at));
        }
        for change in defined.changes {
            change.apply(Arc::make_mut(&mut self.catalog));
        }
        let next = (self.selection).sources(&self.catalog, self.database, &self.sources)?;
        let before = std::mem::replace(&mut self.sources, next);
        let is_one_table = matches!(self.selection, Selection::Table(_));
        for (_, old) in before.iter().filter(|it| !self.sources.contains_key(it.0)) {
            if is_one_table {
                return Err(partitions_changed(old.table(), at));
            }
            draft.end(old, at);
            draft.outline.ends.insert((old.table().oid, at));
        }
        let mut emptied = Vec::new();
        for (oid, new) in &self.sources {
            let mut border = at.prev();
            match before.get(oid) {
                Some(old) if Arc::ptr_eq(old, new) => continue,
                Some(old) => {
                    let mut is_deleted = false;
                    if old.table().data_id != new.table().data_id {
                        match self.kept_rows(old, new, at).await? {
                            Kept::All => border = at,
                            Kept::HadNone => {}
                            Kept::Deleted => is_deleted = true,
                            Kept::Unknown if self.is_told_row_by_row(new) => is_deleted = true,
                            Kept::Unknown => emptied.push(Arc::clone(new)),
                        }
                    }
                    draft.end(old, border);
                    if is_deleted {
                        draft.outline.delete_all(old, at);
                    }
                }
                None if is_one_table && !defined.created.contains(oid) => {
                    return Err(partitions_changed(new.table(), at));
                }
                None => {}
            }
            draft.begun.insert(*oid, border);
        }
        let told = self.told_as_emptied(&before, &emptied, at)?;
        if !told.is_empty() {
            draft.outline.truncates.insert(at, told);
        }
        Ok(())
    }

    /// Of a table that the commit at `at` has given another place.
    async fn kept_rows(&self, old: &Source, new: &Source, at: Timestamp) -> Result<Kept> {
        let (table, data_id) = (old.table(), new.table().data_id);
        // A job has copied the rows while writers changed both places, and its last step writes none.
        if (table.successor.as_ref()).is_some_and(|next| next.data_id == data_id) {
            return Ok(Kept::All);
        }
        let rewritten = new.table().streamed.rewritten;
        let Some(rewritten) = rewritten.filter(|it| (it.from, it.into) == (table.data_id, data_id))
        else {
            return Ok(Kept::Unknown);
        };
        if is_empty_in(&view(&self.instance, at.prev()), table).await? {
            return Ok(Kept::HadNone);
        }
        // Without a slot they may not be there to be read.
        if rewritten.digest == RowsDigest::default()
            && !matches!(self.selection, Selection::Table(_))
        {
            return Ok(Kept::Deleted);
        }
        let is_same = super::digest(&view(&self.instance, at), &new.codec).await?
            == rewritten.digest
            && !self.wrote_other_columns(old, new.table(), at).await?;
        Ok(if is_same { Kept::All } else { Kept::Unknown })
    }

    /// Whether the commit at `at` may have written wanted rows into a table's old place after it added or dropped a column. No
    /// catalog has the definition of those.
    async fn wrote_other_columns(&self, old: &Source, new: &Table, at: Timestamp) -> Result<bool> {
        let has_dropped = old
            .table()
            .live_columns()
            .any(|(position, _)| new.columns[position].dropped);
        if !has_dropped && old.table().columns.len() == new.columns.len() {
            return Ok(false);
        }
        let spans = old.codec.spans(Access::Primary).to_vec();
        let mut request = HistoryRequest::new(spans, at.prev(), at);
        loop {
            let page = self.instance.coordinator.shards().history(&request).await?;
            let mut written = page
                .changes
                .iter()
                .filter(|it| it.after.is_some() && old.wants(it));
            if written.any(|it| has_dropped || !old.can_read(it)) {
                return Ok(true);
            }
            match page.resume {
                Some(resume) => request.resume(resume),
                None => return Ok(false),
            }
            self.instance.env.spawn.make_way().await;
        }
    }

    /// Whether a rewritten table's old rows are told as deleted: a subscriber truncates no table that a foreign key refers to,
    /// and none of a partitioned table's partitions by itself.
    fn is_told_row_by_row(&self, source: &Source) -> bool {
        let (table, actions) = (source.table(), source.actions);
        let can_truncate = actions.truncate
            && source.relation.oid == table.oid
            && self
                .catalog
                .with_ancestors(table)
                .all(|it| self.catalog.referencing_tables(it.oid).next().is_none());
        matches!(
            self.selection,
            Selection::Publications(_) | Selection::Named(_)
        ) && (table.streamed.rewritten).is_some_and(|it| it.into == table.data_id)
            && actions.delete
            && actions.insert
            && !can_truncate
    }

    /// One source for each relation that is empty. As in PostgreSQL, a partitioned table is not told of single partitions.
    fn told_as_emptied(
        &self,
        before: &Sources,
        emptied: &[Arc<Source>],
        at: Timestamp,
    ) -> Result<Vec<Arc<Source>>> {
        let mut told: Vec<Arc<Source>> = Vec::new();
        for source in emptied {
            let is_alike = |other: &&Arc<Source>| other.relation.oid == source.relation.oid;
            let table = source.table();
            let is_rewritten =
                (table.streamed.rewritten).is_some_and(|it| it.into == table.data_id);
            // TRUNCATE gives a partitioned table another data id, too, though it has no rows.
            let is_named = before[&table.oid].shown().data_id != source.shown().data_id;
            let staying = self
                .sources
                .values()
                .filter(|it| before.contains_key(&it.table().oid));
            let is_whole = source.relation.oid == table.oid
                || (is_named || is_rewritten)
                    && emptied.iter().filter(is_alike).count() == staying.filter(is_alike).count();
            if source.actions.truncate && is_whole {
                if !told.iter().any(|other| is_alike(&other)) {
                    told.push(Arc::clone(source));
                }
            } else if is_rewritten {
                return Err(Error::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    format!(
                        "table \"{}\" was rewritten and changed in one transaction",
                        table.name
                    ),
                )
                .detail(
                    "That is sent as a TRUNCATE or as deletions, and then all rows; the stream has neither.",
                )
                .hint(format!(
                    "Copy the table again, and advance the slot to {}.",
                    position::after(at)
                )));
            }
        }
        Ok(told)
    }
}

/// Without a slot, the versions under a data id that was given up may be deleted already.
fn require_rows(outline: &Outline, newest: &Catalog) -> Result<()> {
    let gone = outline.stretches.iter().filter(|stretch| {
        let table = stretch.source.table();
        let now = newest.table(table.oid);
        now.is_none_or(|now| now.data_id != table.data_id)
    });
    let Some(last) = gone.max_by_key(|stretch| stretch.upto) else {
        return Ok(());
    };
    Err(Error::new(
        SqlState::SNAPSHOT_TOO_OLD,
        format!(
            "table \"{}\" was truncated or rewritten, and its earlier changes are not kept",
            last.source.table().name
        ),
    )
    .hint(format!(
        "Changes since {} can be read. A replication slot keeps earlier ones, too.",
        position::after(last.upto)
    )))
}

fn partitions_changed(partition: &Table, at: Timestamp) -> Error {
    Error::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!(
            "partition \"{}\" was attached, detached or dropped, which changes no rows",
            partition.name
        ),
    )
    .hint(format!(
        "Read the table again. Changes since {} can be read.",
        position::after(at)
    ))
}

fn changes_lost(table: &Table, at: Timestamp) -> Error {
    let message = format!(
        "changes of table \"{}\" may be lost with abandoned nodes",
        table.name
    );
    let [before, after] = [at.prev(), at].map(position::after);
    Error::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(format!(
        "Read what is left up to {before}, go on from {after} (pg_replication_slot_advance), and copy the table again."
    ))
}
