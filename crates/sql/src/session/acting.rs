//! A session that works in another role's name: see [`Actor`].

use super::Session;
use super::settings::SettingsMark;
use super::shared::SessionShared;
use crate::access::Actor;
use crate::catalog::descriptor::ObjectId;
use std::sync::Arc;

/// The session has its former role again when this is dropped, also by a cancel request.
#[must_use]
pub(super) struct Acting {
    shared: Arc<SessionShared>,
    before: Option<ObjectId>,
    mark: Option<SettingsMark>,
    /// It is not the role that the session had anyway.
    is_other: bool,
}

impl Session {
    pub(super) fn act_as(&mut self, actor: Actor) -> Acting {
        let (Actor::Role(role) | Actor::Owner(role)) = actor;
        let mut acting = Acting {
            shared: Arc::clone(&self.shared),
            before: None,
            mark: None,
            is_other: false,
        };
        self.shared.with_settings_quietly(|settings| {
            acting.is_other = settings.authority().role != role;
            acting.mark =
                (acting.is_other && matches!(actor, Actor::Owner(_))).then(|| settings.mark());
            acting.before = settings.actor.replace(role);
            acting.is_other
        });
        self.refresh_settings();
        acting
    }
}

impl Drop for Acting {
    fn drop(&mut self) {
        self.shared.with_settings_quietly(|settings| {
            if let Some(mark) = &self.mark {
                settings.undo_to(mark);
            }
            settings.actor = self.before;
            self.is_other
        });
    }
}
