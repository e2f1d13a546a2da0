//! The commands of a replication connection, and the snapshots that slots begin at. See [`crate::streams`].

use super::Session;
use super::exported::snapshot_name;
use super::transaction::BlockState;
use super::utility::{rows, text_columns};
use crate::pg_catalog::value::{optional_text, text};
use crate::response::{Response, RowsTag, TransactionStatus};
use crate::streams::slots::Slots;
use crate::streams::{ChangeStream, present};
use futures::future::{Either, select};
use logical::{Command, CreateSlot, SnapshotUse, StartReplication, position};
use std::pin::pin;
use std::sync::Arc;
use txn::{Isolation, ReadScope};
use types::{Datum, Error, Result, SqlState, SqlType};

/// What comes of a command.
pub enum Replicated {
    Response(Response),
    /// START_REPLICATION.
    Stream(Box<ChangeStream>),
}

impl Session {
    /// Whether the text of a simple query is for [`Session::replicate`].
    pub fn is_replication_command(&self, text: &str) -> bool {
        self.replicates && Command::is_one(text)
    }

    /// Carries a command out.
    pub async fn replicate(&mut self, text: &str) -> Result<Replicated> {
        let cancel = self.cancel_token();
        cancel.reset();
        self.note_query(text);
        self.refresh_settings();
        let command = Command::parse(text)?;
        if self.status() == TransactionStatus::Failed {
            return Err(Error::new(
                SqlState::IN_FAILED_SQL_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            ));
        }
        let catalog = self.instance.catalog.current();
        let rights = self.expr_settings.authority.rights(&catalog);
        let slots = Slots::of(Arc::clone(&self.instance), &self.shared, self.pid, &rights)?;
        let response = match command {
            Command::IdentifySystem => self.identify_system().await?,
            Command::CreateSlot(create) => self.create_slot(&slots, &create).await?,
            Command::DropSlot { name, waits } => {
                match select(pin!(slots.remove(&name, waits)), pin!(cancel.canceled())).await {
                    Either::Left((removed, _)) => removed?,
                    Either::Right(_) => return Err(cancel.error()),
                }
                Response::Complete("DROP_REPLICATION_SLOT".into())
            }
            Command::Start(start) => return self.start_replication(slots, &start).await,
        };
        Ok(Replicated::Response(response))
    }

    /// `wal_sender_timeout`: how long the client of a stream may be silent.
    pub fn sender_timeout(&self) -> Option<std::time::Duration> {
        let millis = self.shared.settings.lock().get("wal_sender_timeout")?;
        let millis = millis.parse().ok().filter(|millis| *millis > 0)?;
        Some(std::time::Duration::from_millis(millis))
    }

    async fn identify_system(&mut self) -> Result<Response> {
        let system = self.instance.system_identifier().await?;
        let now = present(&self.instance, ReadScope::All).await?;
        let mut columns = text_columns(&["systemid", "timeline", "xlogpos", "dbname"]).to_vec();
        columns[1].sql_type = SqlType::Int4;
        let row = vec![
            text(&system.to_string()),
            Datum::Int4(1),
            text(&position::after(now).to_string()),
            text(&self.expr_settings.database),
        ];
        let tag = RowsTag::Fixed("IDENTIFY_SYSTEM");
        Ok(rows(columns.into(), vec![row], tag))
    }

    async fn create_slot(&mut self, slots: &Slots, create: &CreateSlot) -> Result<Response> {
        let block = (self.active.as_ref()).filter(|active| active.state == BlockState::Block);
        let fault = match (create.snapshot, block.map(|active| &active.txn)) {
            (SnapshotUse::Export, Some(_)) => {
                Some("'export') must not be called inside a transaction")
            }
            (SnapshotUse::Use, None) => Some("'use') must be called inside a transaction"),
            (SnapshotUse::Use, Some(txn)) if txn.isolation() != Isolation::RepeatableRead => {
                Some("'use') must be called in REPEATABLE READ isolation mode transaction")
            }
            (SnapshotUse::Use, Some(txn)) if txn.has_begun() => {
                Some("'use') must be called before any query")
            }
            _ => None,
        };
        if let Some(fault) = fault {
            return Err(Error::new(
                SqlState::INVALID_TRANSACTION_STATE,
                format!("CREATE_REPLICATION_SLOT ... (SNAPSHOT {fault}"),
            ));
        }
        let at = slots.create(create).await?;
        if create.snapshot == SnapshotUse::Use {
            self.active_mut()?.txn.begin_at(at)?;
        }
        let exported = (create.snapshot == SnapshotUse::Export).then(|| snapshot_name(at));
        let columns = [
            "slot_name",
            "consistent_point",
            "snapshot_name",
            "output_plugin",
        ];
        let row = vec![
            text(&create.name),
            text(&position::after(at).to_string()),
            optional_text(exported.as_deref()),
            text(&create.plugin),
        ];
        let tag = RowsTag::Fixed("CREATE_REPLICATION_SLOT");
        Ok(rows(text_columns(&columns), vec![row], tag))
    }

    async fn start_replication(
        &mut self,
        slots: Slots,
        start: &StartReplication,
    ) -> Result<Replicated> {
        if self.status() != TransactionStatus::Idle {
            return Err(Error::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                "START_REPLICATION cannot run inside a transaction block",
            ));
        }
        if self.client_encoding().is_some() {
            return Err(Error::unsupported(
                "a change stream with a client encoding other than UTF8",
            )
            .hint("SET client_encoding = 'UTF8'."));
        }
        let settings = Arc::clone(&self.expr_settings);
        let style = Arc::clone(self.format_context());
        let session = Arc::clone(&self.shared);
        let stream = ChangeStream::open(slots, session, start, style, settings).await?;
        Ok(Replicated::Stream(Box::new(stream)))
    }
}
