//! REINDEX: which indexes it builds anew. Of those that it leaves as they are, it warns.

use crate::access::Privileges;
use crate::catalog::Relation;
use crate::catalog::descriptor::ObjectId;
use crate::ddl::{self, DdlContext, Rebuild};
use crate::response::Notice;
use crate::session::Session;
use std::collections::BTreeSet;
use types::{Error, Result, SqlState};

impl Session {
    pub(super) async fn run_reindex(
        &mut self,
        name: Option<&(Option<String>, String)>,
        concurrently: bool,
    ) -> Result<()> {
        let Some((schema, name)) = name else {
            self.warn_of_skipped("REINDEX of a schema or a database rebuilds no index".to_owned());
            return Ok(());
        };
        let (root, mut only) = match self.maintained(schema.as_deref(), name)? {
            Some(Relation::Table(table)) => (table, None),
            Some(Relation::Index(table, oid)) => (table, Some(BTreeSet::from([oid]))),
            Some(Relation::View(_) | Relation::Sequence(_)) | None => return Ok(()),
        };
        let catalog = self.catalog();
        (self.expr_settings.authority.rights(&catalog))
            .require(root.object(), Privileges::MAINTAIN)?;
        let mut wanted: Vec<(ObjectId, ObjectId)> = Vec::new();
        for table in catalog.partition_tree(&root) {
            for index in &table.indexes {
                if let Some(only) = &mut only {
                    if table
                        .original_of(index.oid)
                        .is_some_and(|it| only.contains(&it))
                    {
                        only.insert(index.oid);
                    } else if !only.contains(&index.oid) {
                        continue;
                    }
                }
                match Rebuild::of(&table, index) {
                    Some(Rebuild::Locked) if concurrently => {
                        let name = &index.name;
                        self.warn_of_skipped(format!(
                            "cannot reindex index \"{name}\" concurrently, skipping"
                        ));
                    }
                    Some(_) => wanted.push((table.oid, index.oid)),
                    None => {}
                }
            }
        }
        if wanted.is_empty() {
            return Ok(());
        }
        self.ensure_active();
        self.refuse_if_read_only("REINDEX")?;
        self.with_ddl(async |d: &mut DdlContext<'_>| ddl::rebuild_indexes(d, &wanted).await)
            .await
    }

    fn warn_of_skipped(&mut self, message: String) {
        self.tell([Notice {
            severity: "WARNING",
            body: Error::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .hint("Use REINDEX TABLE or REINDEX INDEX, without CONCURRENTLY."),
        }]);
    }
}
