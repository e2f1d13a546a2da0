//! Firing event triggers around a definition, and answering what their functions ask about it.

use super::frame::Frame;
use crate::catalog::Catalog;
use crate::catalog::descriptor::ObjectId;
use crate::catalog::event_triggers::DdlEvent;
use crate::ddl::events::{COMMANDS, Change, DROPPED, Effects, REWRITTEN, Subject};
use crate::response::Response;
use crate::routines::Callee;
use crate::routines::built_in::Arguments;
use crate::session::Session;
use crate::session::prepared::Prepared;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{Datum, Error, Result, SqlState};

/// Where the innermost definition is, if its database has event triggers.
#[derive(Default)]
pub(in crate::session) enum Events {
    #[default]
    None,
    /// It runs, and has done this so far.
    Recording(Option<Change>),
    /// With the place of a rewrite among the effects.
    Firing(DdlEvent, Arc<Definition>, usize),
}

/// One whose triggers fire.
pub(in crate::session) struct Definition {
    text: Arc<str>,
    /// The calls of routines that it runs within.
    depth: usize,
    effects: Effects,
}

/// What the session had before a definition.
struct Within<'s> {
    session: &'s mut Session,
    outer: Events,
}

impl Events {
    pub fn is_recording(&self) -> bool {
        matches!(self, Events::Recording(_))
    }

    /// The definition whose trigger runs, if a routine has given it: how many calls it is within, and its line of a context.
    pub fn context(&self) -> Option<(usize, String)> {
        match self {
            Events::Firing(_, it, _) if it.depth > 0 => {
                Some((it.depth, format!("SQL statement \"{}\"", it.text)))
            }
            _ => None,
        }
    }

    /// A step of the definition is done.
    pub fn record(
        &mut self,
        before: &Arc<Catalog>,
        after: &Arc<Catalog>,
        objects: BTreeSet<ObjectId>,
    ) {
        if let Events::Recording(change) = self {
            let change = change.get_or_insert_with(|| Change {
                before: Arc::clone(before),
                after: Arc::clone(after),
                objects: BTreeSet::new(),
            });
            change.after = Arc::clone(after);
            change.objects.extend(objects);
        }
    }
}

impl Session {
    /// Runs a definition, with the event triggers that there are.
    pub(in crate::session) async fn run_with_events(
        &mut self,
        subject: Subject,
        prepared: &Prepared,
        params: &[Datum],
    ) -> Result<Response> {
        self.see_definitions().await?;
        let catalog = self.catalog();
        if catalog.event_triggers(self.database_oid).is_empty()
            || !self.shared.settings.lock().flag("event_triggers")
        {
            return self.run_from_syntax(prepared, params).await;
        }
        self.ensure_active();
        self.refuse_if_read_only(&subject.tag)?;
        let outer = std::mem::take(&mut self.routines.events);
        let within = Within {
            session: self,
            outer,
        };
        let (session, tag) = (&mut *within.session, subject.tag.as_str());
        let depth = session.routines.stack.len();
        let with = |effects| {
            Arc::new(Definition {
                text: Arc::clone(&prepared.text),
                depth,
                effects,
            })
        };
        // Large tables are left to jobs as they are without triggers.
        let is_alone = session.is_alone;
        session
            .fire(DdlEvent::Start, tag, &with(Effects::default()), 0)
            .await?;
        session.is_alone = is_alone;
        session.routines.events = Events::Recording(None);
        let response = session.run_from_syntax(prepared, params).await?;
        let done = with(match std::mem::take(&mut session.routines.events) {
            Events::Recording(Some(change)) => {
                let path = &session.expr_settings.search_path;
                Effects::of(&subject, &change, session.database_oid, path)
            }
            _ => Effects::default(),
        });
        let jobs = std::mem::take(&mut session.jobs);
        for place in 0..done.effects.rewritten.len() {
            session.fire(DdlEvent::Rewrite, tag, &done, place).await?;
        }
        if !done.effects.dropped.is_empty() {
            session.fire(DdlEvent::Drop, tag, &done, 0).await?;
        }
        session.fire(DdlEvent::End, tag, &done, 0).await?;
        session.jobs = jobs;
        Ok(response)
    }

    async fn fire(
        &mut self,
        event: DdlEvent,
        tag: &str,
        definition: &Arc<Definition>,
        place: usize,
    ) -> Result<()> {
        let (catalog, is_replica) = (self.catalog(), self.context_without_rows().is_replica());
        self.routines.events = Events::Firing(event, Arc::clone(definition), place);
        for (_, trigger) in catalog.event_triggers(self.database_oid) {
            if !trigger.is_for(event, tag, is_replica) {
                continue;
            }
            self.begin_statement().await?;
            // An earlier one may have replaced or dropped its function.
            let now = self.catalog();
            if let Some(routine) = now.routine(trigger.function) {
                let callee = Arc::new(Callee::new(&now, routine, None)?);
                let arguments = [event.name(), tag].map(|it| Datum::Text(it.into()));
                Frame::call(self, callee, arguments.into(), None, false).await?;
            }
        }
        Ok(())
    }

    /// Runs one of [`crate::ddl::events::ROUTINES`].
    pub(super) fn event_call(&self, callee: &Callee) -> Result<Datum> {
        let (name, values) = (callee.routine.name.as_str(), &[]);
        let arguments = Arguments { callee, values };
        let place = match (name, &self.routines.events) {
            (COMMANDS, Events::Firing(_, it, _)) => {
                return arguments.set_of(it.effects.commands.clone());
            }
            (COMMANDS, _) => "an",
            (DROPPED, Events::Firing(DdlEvent::Drop, it, _)) => {
                return arguments.set_of(it.effects.dropped.clone());
            }
            (DROPPED, _) => "a sql_drop",
            (_, Events::Firing(DdlEvent::Rewrite, it, place)) => {
                let (table, reason) = it.effects.rewritten[*place];
                return Ok(match name {
                    REWRITTEN => Datum::Oid(table),
                    _ => Datum::Int4(reason),
                });
            }
            _ => "a table_rewrite",
        };
        let message = format!("{name}() can only be called in {place} event trigger function");
        Err(Error::new(SqlState(*b"39P03"), message))
    }
}

impl Drop for Within<'_> {
    fn drop(&mut self) {
        self.session.routines.events = std::mem::take(&mut self.outer);
    }
}
