//! Applies the changes of a stream in the open transaction of a session.

use super::publisher::unexpected;
use super::target::{Form, Target, list, qualified, table_named};
use crate::catalog::descriptor::ObjectId;
use crate::instance::Instance;
use crate::pg_catalog::relations::schema_name;
use crate::session::applying::ApplyingSession;
use crate::session::prepared::Prepared;
use logical::{Change, Field, PublishedTable};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::{Datum, Result};

/// Insertions into one table are one statement, and so one exchange with other nodes, up to so many rows, values and bytes.
const BATCH_ROWS: usize = 64;
const BATCH_VALUES: usize = 1024;
const BATCH_BYTES: usize = 1 << 20;
/// Plans that are kept. A table needs one for each pattern of unchanged long values, and without a key for each pattern of NULLs.
const MAX_PLANS: usize = 2048;

/// See the module. Tables are named by the publisher's ids.
pub(super) struct Applier<'a> {
    pub session: ApplyingSession,
    /// Updates and deletions that found no row.
    pub missing_rows: i64,
    /// Those that had changes and are not the subscription's, by their ids here.
    pub ignored_tables: BTreeSet<ObjectId>,
    instance: &'a Instance,
    database: ObjectId,
    /// By the ids that tables have here: see [`super::stored::SubscribedTable`].
    copied_at: BTreeMap<ObjectId, u64>,
    published: BTreeMap<u32, PublishedTable>,
    /// Of the catalog that targets and plans were made for.
    catalog_version: u64,
    targets: BTreeMap<u32, Arc<Target>>,
    plans: BTreeMap<(u32, Form), Arc<Prepared>>,
    inserted: Option<Inserted>,
}

/// Rows that wait for more of their table.
struct Inserted {
    id: u32,
    target: Arc<Target>,
    rows: usize,
    values: Vec<Datum>,
    bytes: usize,
}

impl<'a> Applier<'a> {
    pub fn new(
        instance: &'a Arc<Instance>,
        database: ObjectId,
        copied_at: BTreeMap<ObjectId, u64>,
    ) -> Result<Self> {
        Ok(Applier {
            session: ApplyingSession::new(instance, database)?,
            missing_rows: 0,
            ignored_tables: BTreeSet::new(),
            instance,
            database,
            copied_at,
            published: BTreeMap::new(),
            catalog_version: instance.catalog.version(),
            targets: BTreeMap::new(),
            plans: BTreeMap::new(),
            inserted: None,
        })
    }

    pub async fn describe(&mut self, id: u32, table: PublishedTable) -> Result<()> {
        if self.published.get(&id) != Some(&table) {
            self.flush().await?;
            self.published.insert(id, table);
            self.targets.remove(&id);
            self.plans.retain(|(table, _), _| *table != id);
        }
        Ok(())
    }

    /// `commit`: the position of its transaction.
    pub async fn change(&mut self, id: u32, change: &Change<'_>, commit: u64) -> Result<()> {
        let Some(target) = self.target(id, commit).await? else {
            return Ok(());
        };
        let (form, fields) = target.statement(change)?;
        if change.old.is_some() || self.inserted.as_ref().is_some_and(|it| it.id != id) {
            self.flush().await?;
        }
        // Values are not read with what the triggers of another owner have set.
        self.session.act_as(target.table.owner);
        let (mut values, mut bytes) = (Vec::with_capacity(fields.len()), 0);
        for (number, field) in fields {
            let column = target.column(number);
            let place = || format!("column \"{}\" of {}", column.name, target.name);
            values.push(match field {
                Field::Null => Datum::Null,
                Field::Text(text) => {
                    bytes += text.len();
                    let value = self.session.read(text, &column.sql_type);
                    value.map_err(|error| error.context(place()))?
                }
                Field::Unchanged => return Err(unexpected().context(place())),
            });
        }
        match &form {
            Form::Insert { .. } => {
                let batch = self.inserted.get_or_insert(Inserted {
                    id,
                    target,
                    rows: 0,
                    values: Vec::new(),
                    bytes: 0,
                });
                batch.values.append(&mut values);
                batch.rows += 1;
                batch.bytes += bytes;
                if batch.rows == BATCH_ROWS
                    || batch.values.len() >= BATCH_VALUES
                    || batch.bytes >= BATCH_BYTES
                {
                    self.flush().await?;
                }
            }
            Form::Update { set, .. } if set.is_empty() => {}
            _ => self.missing_rows += i64::from(!self.run(id, &target, form, &values).await?),
        }
        Ok(())
    }

    pub async fn truncate(
        &mut self,
        ids: &[u32],
        restarts_identity: bool,
        commit: u64,
    ) -> Result<()> {
        self.flush().await?;
        let mut targets = Vec::new();
        for id in ids {
            targets.extend(self.target(*id, commit).await?);
        }
        let owner = targets.first().map(|it| it.table.owner);
        let is_whole = |owner: &ObjectId| {
            targets.len() == ids.len() && targets.iter().all(|it| it.table.owner == *owner)
        };
        if let Some(owner) = owner.filter(is_whole) {
            let names = targets.iter().map(|it| it.alone());
            let names = list(names.chain(self.referring_parents(&targets)));
            let identity = if restarts_identity {
                "RESTART"
            } else {
                "CONTINUE"
            };
            let truncate = format!("TRUNCATE {names} {identity} IDENTITY");
            return self.session.execute(owner, &truncate).await;
        }
        // Foreign keys from the others may forbid to truncate one alone.
        for target in targets {
            let delete = format!("DELETE FROM {}", target.alone());
            self.session.execute(target.table.owner, &delete).await?;
        }
        Ok(())
    }

    /// Inserts the rows that wait, by powers of two, so that few plans serve all counts.
    pub async fn flush(&mut self) -> Result<()> {
        let Some(batch) = self.inserted.take() else {
            return Ok(());
        };
        let (width, mut done) = (batch.values.len() / batch.rows, 0);
        while done < batch.rows {
            let rows = 1 << (batch.rows - done).ilog2();
            let values = &batch.values[done * width..][..rows * width];
            self.run(batch.id, &batch.target, Form::Insert { rows }, values)
                .await?;
            done += rows;
        }
        Ok(())
    }

    /// The names of the partitioned tables that refer to one of these, and have no other partitions. TRUNCATE must name them too,
    /// and a publisher names only partitions.
    fn referring_parents(&self, targets: &[Arc<Target>]) -> BTreeSet<String> {
        let catalog = self.instance.catalog.current();
        let oids = BTreeSet::from_iter(targets.iter().map(|it| it.table.oid));
        let referred = targets
            .iter()
            .flat_map(|it| catalog.with_ancestors(&it.table));
        let referring = referred.flat_map(|it| catalog.referencing_tables(it.oid));
        let parents = BTreeMap::from_iter(
            referring
                .filter(|it| it.partitioning.is_some())
                .map(|it| (it.oid, it)),
        );
        let emptied = parents.into_values().filter(|it| {
            catalog
                .leaves(it)
                .iter()
                .all(|leaf| oids.contains(&leaf.oid))
        });
        emptied
            .map(|it| qualified(&schema_name(&catalog, it.schema), &it.name))
            .collect()
    }

    /// Whether it has written a row.
    async fn run(
        &mut self,
        id: u32,
        target: &Target,
        form: Form,
        values: &[Datum],
    ) -> Result<bool> {
        self.session.act_as(target.table.owner);
        let key = (id, form);
        let plan = match self
            .plans
            .get(&key)
            .filter(|it| self.session.is_current(it))
        {
            Some(plan) => Arc::clone(plan),
            None => {
                let (text, types) = target.text(&key.1);
                let plan = self.session.plan(&text, types)?;
                if self.plans.len() >= MAX_PLANS {
                    self.plans.clear();
                }
                self.plans.insert(key, Arc::clone(&plan));
                plan
            }
        };
        self.session.run(plan, values).await
    }

    /// `None`: the table is not one of the subscription's, or its copy has that commit.
    async fn target(&mut self, id: u32, commit: u64) -> Result<Option<Arc<Target>>> {
        let version = self.instance.catalog.version();
        if std::mem::replace(&mut self.catalog_version, version) != version {
            self.flush().await?;
            self.targets.clear();
            self.plans.clear();
        }
        // Commits ascend, so a table that is wanted stays so.
        if let Some(target) = self.targets.get(&id) {
            return Ok(Some(Arc::clone(target)));
        }
        let published = self.published.get(&id).ok_or_else(unexpected)?;
        let catalog = self.instance.catalog.current();
        let table = table_named(&catalog, self.database, &published.schema, &published.name)
            .map_err(|error| error.hint("Definitions are not replicated. Create the table here, and use ALTER SUBSCRIPTION ... REFRESH PUBLICATION."))?;
        let Some(copied_at) = self.copied_at.get(&table.oid) else {
            self.ignored_tables.insert(table.oid);
            return Ok(None);
        };
        if commit < *copied_at {
            return Ok(None);
        }
        let target = Arc::new(Target::new(table, published)?);
        self.targets.insert(id, Arc::clone(&target));
        Ok(Some(target))
    }
}
