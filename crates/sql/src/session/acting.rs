//! A session that works in another role's name: see [`Actor`].

use super::Session;
use super::settings::SettingsMark;
use super::shared::SessionShared;
use crate::access::{Actor, PUBLIC, denied};
use crate::catalog::descriptor::ObjectId;
use std::sync::Arc;
use syntax::{ChannelStatement, Statement};
use types::Result;

/// The session has its former role again when this is dropped, also by a cancel request.
#[must_use]
pub(super) struct Acting {
    shared: Arc<SessionShared>,
    before: Option<ObjectId>,
    mark: Option<SettingsMark>,
    /// It is not the role that the session had anyway.
    is_other: bool,
    was_restricted: bool,
}

impl Session {
    pub(super) fn act_as(&mut self, actor: Actor) -> Acting {
        let (Actor::Role(role) | Actor::Owner(role)) = actor;
        let mut acting = Acting {
            shared: Arc::clone(&self.shared),
            before: None,
            mark: None,
            is_other: false,
            was_restricted: false,
        };
        self.shared.with_settings_quietly(|settings| {
            acting.is_other = settings.authority().role != role;
            // A session without a role runs the code of several owners in turn.
            let is_owner = matches!(actor, Actor::Owner(_)) || settings.actor == Some(PUBLIC);
            acting.mark = (acting.is_other && is_owner).then(|| settings.mark());
            acting.was_restricted = settings.is_restricted;
            settings.is_restricted |= acting.mark.is_some();
            acting.before = settings.actor.replace(role);
            acting.is_other
        });
        self.refresh_settings();
        acting
    }

    /// [`SessionShared::refuse_if_restricted`] of the statements that change a session for good.
    pub(super) fn may_change_session(&self, statement: &Statement) -> Result<()> {
        self.shared.refuse_if_restricted(match statement {
            Statement::Prepare { .. } => "execute PREPARE",
            Statement::Deallocate(_) => "execute DEALLOCATE",
            Statement::Discard(_) => "execute DISCARD",
            Statement::Channel(ChannelStatement::Listen(_)) => "execute LISTEN",
            Statement::Channel(ChannelStatement::Unlisten(_)) => "execute UNLISTEN",
            Statement::Declare { options, .. } if options.hold => "create a cursor WITH HOLD",
            _ => return Ok(()),
        })
    }
}

impl SessionShared {
    /// 42501 within the code of an [`Actor::Owner`]. What that left behind would later run with the session's own rights.
    pub(crate) fn refuse_if_restricted(&self, action: &str) -> Result<()> {
        match self.settings.lock().is_restricted {
            true => Err(denied(format!(
                "cannot {action} within security-restricted operation"
            ))),
            false => Ok(()),
        }
    }
}

impl Drop for Acting {
    fn drop(&mut self) {
        self.shared.with_settings_quietly(|settings| {
            if let Some(mark) = &self.mark {
                settings.undo_to(mark);
            }
            settings.actor = self.before;
            settings.is_restricted = self.was_restricted;
            self.is_other
        });
    }
}
