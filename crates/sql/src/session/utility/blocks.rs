//! BEGIN, COMMIT, ROLLBACK and savepoints.

use crate::session::Session;
use crate::session::transaction::{Active, BlockState, SessionMark};
use syntax::TransactionModes;
use types::{Error, Result, SqlState};

impl Session {
    pub(in crate::session) fn set_savepoint(&mut self, name: &str) -> Result<()> {
        let mark = SessionMark {
            settings: self.shared.settings.lock().mark(),
            locks: self.shared.advisory.mark(),
            cursors: self.cursors_declared,
            portals: self.portals.mark(),
            channel_requests: self.shared.channel_requests.mark(),
        };
        self.block("SAVEPOINT")?
            .set_savepoint(name.to_string(), mark);
        self.shared.foreign.set_depth(self.savepoint_depth());
        Ok(())
    }

    pub(in crate::session) fn release_savepoint(&mut self, name: &str) -> Result<()> {
        self.active_mut()?.release_savepoint(name)?;
        self.shared.foreign.set_depth(self.savepoint_depth());
        Ok(())
    }

    fn savepoint_depth(&self) -> usize {
        self.active.as_ref().map_or(0, |it| it.savepoint_count())
    }

    pub(in crate::session) fn rollback_to_savepoint(&mut self, name: &str) -> Result<()> {
        let mark = self
            .block("ROLLBACK TO SAVEPOINT")?
            .rollback_to_savepoint(name)?;
        self.shared
            .with_settings(|current| current.undo_to(&mark.settings));
        self.shared.foreign.roll_back_to(self.savepoint_depth());
        self.shared.advisory.undo_to(mark.locks);
        self.portals.undo_to(mark.portals);
        self.shared.channel_requests.undo_to(mark.channel_requests);
        self.cursors
            .retain(|_, cursor| cursor.is_older_than(mark.cursors));
        Ok(())
    }

    pub(super) fn run_begin(&mut self, modes: TransactionModes) -> Result<()> {
        match &mut self.active {
            Some(active) if active.state == BlockState::Block => {
                self.warn(
                    SqlState::ACTIVE_SQL_TRANSACTION,
                    "there is already a transaction in progress",
                );
            }
            Some(active) => active.become_state(BlockState::Block),
            None => self.begin(BlockState::Block),
        }
        self.apply_modes(modes)
    }

    pub(super) async fn run_commit(&mut self, chain: bool) -> Result<&'static str> {
        if chain {
            self.block("COMMIT AND CHAIN")?;
        }
        let modes = self.modes_to_chain(chain);
        match self.active.as_ref().map(|active| active.state) {
            Some(BlockState::Block) => self.commit_active().await?,
            Some(BlockState::Failed) => {
                self.abort();
                self.chain(modes)?;
                return Ok("ROLLBACK");
            }
            _ => {
                self.warn(
                    SqlState::NO_ACTIVE_SQL_TRANSACTION,
                    "there is no transaction in progress",
                );
                self.end_implicit().await?;
            }
        }
        self.chain(modes)?;
        Ok("COMMIT")
    }

    pub(super) fn run_rollback(&mut self, chain: bool) -> Result<&'static str> {
        if chain {
            self.block("ROLLBACK AND CHAIN")?;
        }
        let modes = self.modes_to_chain(chain);
        if self
            .active
            .as_ref()
            .is_none_or(|active| active.state == BlockState::Implicit)
        {
            self.warn(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "there is no transaction in progress",
            );
        }
        self.abort();
        self.chain(modes)?;
        Ok("ROLLBACK")
    }

    pub(in crate::session) fn modes_to_chain(&self, chain: bool) -> Option<TransactionModes> {
        let active = self.active.as_ref().filter(|_| chain)?;
        Some(TransactionModes {
            isolation: Some(active.isolation),
            read_only: Some(active.txn.is_read_only()),
            deferrable: Some(active.deferrable),
        })
    }

    fn chain(&mut self, modes: Option<TransactionModes>) -> Result<()> {
        let Some(modes) = modes else { return Ok(()) };
        self.begin(BlockState::Block);
        self.apply_modes(modes)
    }

    /// The open block, for a statement that makes no sense without one.
    pub(super) fn block(&mut self, what: &str) -> Result<&mut Active> {
        let in_routine = self.in_routine();
        match &mut self.active {
            Some(active) if active.state != BlockState::Implicit || in_routine => Ok(active),
            _ => Err(Error::new(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                format!("{what} can only be used in transaction blocks"),
            )),
        }
    }
}
