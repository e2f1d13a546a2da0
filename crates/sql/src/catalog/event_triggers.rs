//! Event triggers (manual, chapter 38): lesser objects without a schema. They are defined by `ddl::lesser`, and fired by
//! `session::routines`, with what `ddl::events` finds out about a definition.

use super::Catalog;
use super::descriptor::ObjectId;
use super::lesser::{Definition, Lesser};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EventTrigger {
    pub event: DdlEvent,
    pub function: ObjectId,
    /// Of the commands that it is for, in capitals. None: all.
    pub tags: Vec<String>,
    /// As `evtenabled` has it: `O`, `R`, `A` or `D`.
    pub enabled: char,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DdlEvent {
    Start,
    Rewrite,
    Drop,
    End,
}

impl DdlEvent {
    pub const ALL: [DdlEvent; 4] = [Self::Start, Self::Rewrite, Self::Drop, Self::End];

    pub fn name(self) -> &'static str {
        match self {
            DdlEvent::Start => "ddl_command_start",
            DdlEvent::Rewrite => "table_rewrite",
            DdlEvent::Drop => "sql_drop",
            DdlEvent::End => "ddl_command_end",
        }
    }
}

impl EventTrigger {
    /// `is_replica`: what `session_replication_role` says.
    pub fn is_for(&self, event: DdlEvent, tag: &str, is_replica: bool) -> bool {
        let role = if is_replica { 'R' } else { 'O' };
        self.event == event
            && [role, 'A'].contains(&self.enabled)
            && (self.tags.is_empty() || self.tags.iter().any(|it| it == tag))
    }
}

impl Lesser {
    pub fn event_trigger(&self) -> Option<&EventTrigger> {
        match &self.definition {
            Definition::EventTrigger(own) => Some(own),
            _ => None,
        }
    }
}

impl Catalog {
    /// In the order in which they fire: that of their names.
    pub fn event_triggers(&self, database: ObjectId) -> Vec<(&Lesser, &EventTrigger)> {
        let all = self.lesser_objects(database).iter();
        let mut found = Vec::from_iter(all.filter_map(|it| Some((it, it.event_trigger()?))));
        found.sort_by(|a, b| a.0.name.cmp(&b.0.name));
        found
    }
}
