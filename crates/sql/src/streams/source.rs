//! Which tables a stream follows, and how it reads their rows.

use super::filter::{Evaluator, Filters, Wishes};
use super::relation::relation;
use super::swaps::Constraint;
use crate::catalog::Catalog;
use crate::catalog::descriptor::{ObjectId, Table};
use crate::catalog::publications::{Actions, Member, Publication};
use crate::context::ExprSettings;
use crate::instance::Instance;
use crate::pg_catalog::relations::schema_name;
use crate::table_codec::TableCodec;
use logical::{Format, Relation, wal2json};
use std::collections::BTreeMap;
use std::sync::Arc;
use txn::history::KeyChange;
use types::{Error, Result, Row, SqlState};

/// What a stream is about.
#[derive(Clone)]
pub enum Selection {
    /// The tables of some publications, as they were at each moment.
    Publications(Published),
    /// All tables that could be published.
    Database,
    /// Those of them that the options of `wal2json` name.
    Named(Named),
    /// One table, with its partitions.
    Table(ObjectId),
}

#[derive(Clone)]
pub struct Published {
    pub(super) names: Vec<String>,
    pub(super) evaluator: Arc<Evaluator>,
    has_messages: bool,
}

#[derive(Clone)]
pub struct Named {
    options: Arc<wal2json::Options>,
    settings: Arc<ExprSettings>,
}

/// A table with rows, and what is wanted of it.
struct Wanted {
    leaf: Arc<Table>,
    /// The table as which it is shown, and the positions there of the columns that are sent.
    shown: Arc<Table>,
    columns: Vec<usize>,
    actions: Actions,
    wishes: Wishes,
}

/// A table with rows, under one of its definitions.
pub struct Source {
    pub codec: TableCodec,
    /// What clients are told of it, or of the partitioned table as which it is shown.
    pub relation: Arc<Relation>,
    pub actions: Actions,
    /// Empty unless its updates may be told as deletions and insertions: see [`super::swaps`].
    pub(super) constraints: Vec<Constraint>,
    pub(super) filters: Option<Filters>,
    wanted: Wanted,
    /// Where its rows have the relation's columns.
    positions: Vec<usize>,
}

/// By the object ids of their tables.
pub(super) type Sources = BTreeMap<ObjectId, Arc<Source>>;

impl Source {
    pub fn table(&self) -> &Arc<Table> {
        self.codec.table()
    }

    /// The table as which it is shown.
    pub(super) fn shown(&self) -> &Table {
        &self.wanted.shown
    }

    /// Whether this kind of change is published.
    pub(super) fn wants(&self, change: &KeyChange) -> bool {
        match (&change.before, &change.after) {
            (_, None) => self.actions.delete,
            (Some(_), _) => self.actions.update,
            (None, _) => self.actions.insert,
        }
    }

    /// `false`: the new row was written under a later definition.
    pub(super) fn can_read(&self, change: &KeyChange) -> bool {
        change
            .after
            .as_ref()
            .is_none_or(|row| self.codec.decode_whole_row(row).is_ok())
    }

    /// [`Source::row`] before and after a change.
    pub(super) fn images(
        &self,
        before: Option<&[u8]>,
        after: Option<&[u8]>,
    ) -> Result<[Option<Row>; 2]> {
        let row = |stored: Option<&[u8]>| stored.map(|it| self.row(it)).transpose();
        Ok([row(before)?, row(after)?])
    }

    /// The values of the relation's columns in a stored row.
    pub fn row(&self, stored: &[u8]) -> Result<Row> {
        self.codec.decode_row(stored, &self.positions)
    }
}

impl Selection {
    /// What a plugin sends, and the names of the publications that it needs.
    pub(super) fn of(
        format: &Format,
        instance: &Arc<Instance>,
        settings: &Arc<ExprSettings>,
    ) -> (Selection, Vec<String>) {
        match format {
            Format::Pgoutput {
                publications,
                messages,
                ..
            } => {
                let published = Published {
                    names: publications.clone(),
                    evaluator: Arc::new(Evaluator::new(instance, settings)),
                    has_messages: *messages,
                };
                (Selection::Publications(published), publications.clone())
            }
            Format::TestDecoding { .. } => (Selection::Database, Vec::new()),
            Format::Wal2json(options) => {
                let (options, settings) = (Arc::clone(options), Arc::clone(settings));
                (Selection::Named(Named { options, settings }), Vec::new())
            }
        }
    }

    /// Whether the messages of `pg_logical_emit_message` belong to it.
    pub(super) fn has_messages(&self) -> bool {
        match self {
            Selection::Publications(published) => published.has_messages,
            Selection::Database | Selection::Named(_) => true,
            Selection::Table(_) => false,
        }
    }

    /// What it stands for in a catalog. Sources of `before` that are still right are kept.
    pub(super) fn sources(
        &self,
        catalog: &Arc<Catalog>,
        database: ObjectId,
        before: &Sources,
    ) -> Result<Sources> {
        let settings = match self {
            Selection::Named(named) => Some(&*named.settings),
            _ => None,
        };
        let mut sources = Sources::new();
        for wanted in self.tables(catalog, database)? {
            let Wanted {
                leaf,
                shown,
                columns,
                actions,
                wishes,
            } = &wanted;
            let kept = before.get(&leaf.oid).filter(|it| {
                let old = &it.wanted;
                Arc::ptr_eq(&old.leaf, leaf)
                    && Arc::ptr_eq(&old.shown, shown)
                    && (&old.columns, &old.actions, &old.wishes) == (columns, actions, wishes)
                    && *it.relation.schema == *schema_name(catalog, shown.schema)
            });
            if let Some(kept) = kept {
                sources.insert(leaf.oid, Arc::clone(kept));
                continue;
            }
            let (mut constraints, mut filters) = (Vec::new(), None);
            if let Selection::Publications(published) = self {
                filters = Filters::new(&published.evaluator, catalog, (leaf, shown), wishes)?;
                if actions.delete && actions.insert {
                    constraints = Constraint::of(&published.evaluator, catalog, leaf)?;
                }
            }
            let source = Source {
                relation: Arc::new(relation(catalog, shown, columns, settings)),
                positions: leaf.positions_of(shown, columns),
                codec: TableCodec::new(Arc::clone(leaf))?,
                constraints,
                filters,
                actions: *actions,
                wanted,
            };
            sources.insert(source.table().oid, Arc::new(source));
        }
        Ok(sources)
    }

    fn tables(&self, catalog: &Catalog, database: ObjectId) -> Result<Vec<Wanted>> {
        let whole = |leaf: &Arc<Table>| Wanted {
            leaf: Arc::clone(leaf),
            shown: Arc::clone(leaf),
            columns: leaf.live_columns().map(|(at, _)| at).collect(),
            actions: Actions::ALL,
            wishes: Vec::new(),
        };
        let names = match self {
            Selection::Database => return Ok(catalog.logged_leaves(database).map(whole).collect()),
            Selection::Named(Named { options, .. }) => {
                let actions = Actions {
                    insert: options.insert,
                    update: options.update,
                    delete: options.delete,
                    truncate: options.truncate,
                };
                let leaves = catalog.logged_leaves(database);
                let named = leaves
                    .filter(|it| options.has_table(&schema_name(catalog, it.schema), &it.name));
                return Ok(named
                    .map(|it| Wanted {
                        actions,
                        ..whole(it)
                    })
                    .collect());
            }
            Selection::Table(oid) => {
                let leaves = catalog.table(*oid).map(|table| catalog.leaves(table));
                return Ok(leaves.iter().flatten().map(whole).collect());
            }
            Selection::Publications(published) => &published.names,
        };
        let all = catalog.publications(database).iter();
        let publications: Vec<_> = all.filter(|it| names.contains(&it.name)).collect();
        let leaves = catalog.logged_leaves(database);
        let wanted = leaves.filter_map(|leaf| published(catalog, &publications, leaf).transpose());
        wanted.collect()
    }
}

/// The positions of the columns that a publication sends. Generated ones are not among them, as in PostgreSQL.
pub(super) fn sent_columns(part: Option<&Member>, table: &Table) -> Vec<usize> {
    if let Some(listed) = part.filter(|it| !it.columns.is_empty()) {
        return listed.columns.clone();
    }
    let columns = table.live_columns();
    let stored = columns.filter(|(_, it)| it.generated.is_none());
    stored.map(|(at, _)| at).collect()
}

/// Columns and rows are chosen by those of the publications that show a partition as the topmost table.
fn published(
    catalog: &Catalog,
    publications: &[&Publication],
    leaf: &Arc<Table>,
) -> Result<Option<Wanted>> {
    let ways = publications.iter();
    let ways = ways.filter_map(|it| Some((it.shown_as(catalog, leaf)?, *it)));
    let topmost = (ways.clone()).min_by_key(|(it, _)| catalog.with_ancestors(it).count());
    let Some((shown, first)) = topmost else {
        return Ok(None);
    };
    let columns = sent_columns(first.part_of(shown), shown);
    let (mut actions, mut wishes) = (Actions::default(), Wishes::new());
    for (table, publication) in ways {
        actions = actions.or(publication.actions);
        if table.oid != shown.oid {
            continue;
        }
        let part = publication.part_of(shown);
        if sent_columns(part, shown) != columns {
            let message = format!(
                "cannot use different column lists for table \"{}.{}\" in different publications",
                schema_name(catalog, shown.schema),
                shown.name
            );
            return Err(Error::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        wishes.push((publication.actions, part.and_then(|it| it.filter.clone())));
    }
    Ok(Some(Wanted {
        leaf: Arc::clone(leaf),
        shown: Arc::clone(shown),
        columns,
        actions,
        wishes,
    }))
}
