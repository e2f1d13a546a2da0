//! The functions of workers. A *claim* names an attempt: `saga.run.number`. It is no secret; the privilege `work` is what counts.

use super::{Call, invalid};
use crate::pg_catalog::value::{int4, optional_text, text};
use crate::sagas::ledger::{Offer, Open, SCAN_BYTES};
use crate::sagas::registry::Privilege;
use crate::sagas::{decode, jsonb, keys};
use saga::{Attempt, Event, Failure, Phase};
use std::collections::BTreeMap;
use txn::kv::WaitPolicy;
use types::{Datum, Result, Row};

/// Steps that one call claims.
const MAX_CLAIMS: i64 = 1000;
/// Entries that it passes over, because other workers are claiming them or it may not, before it gives up.
const MAX_PASSED: usize = 10_000;
/// Entries that one scan asks for beyond those that are wanted.
const SPARE_ROWS: usize = 16;

impl Call<'_> {
    pub(super) async fn claim(&mut self) -> Result<Datum> {
        let (queue, count) = (self.arguments.text(0)?, self.arguments.number(1)?);
        if !(1..=MAX_CLAIMS).contains(&count) {
            return Err(invalid(format!("count must be from 1 to {MAX_CLAIMS}")));
        }
        let (ctx, count) = (self.ctx, count as usize);
        let (mut rows, mut memory) = (Vec::new(), ctx.large_values.kept_rows());
        let mut permissions: BTreeMap<String, Result<()>> = BTreeMap::new();
        let (mut span, mut passed) = (keys::offers(self.ledger.database, queue), 0);
        self.ledger.policy = WaitPolicy::SkipLocked;
        while rows.len() < count && passed < MAX_PASSED {
            let limit = count - rows.len() + SPARE_ROWS;
            let page = ctx
                .view
                .scan(span.clone(), false, limit, SCAN_BYTES)
                .await?;
            for (_, entry, _) in &page.rows {
                ctx.pace().await?;
                let offer: Offer = decode(entry)?;
                if !permissions.contains_key(&offer.name) {
                    let registration = self.registration(&offer.name).await?;
                    let permission = registration.require(&ctx.rights(), Privilege::Work);
                    permissions.insert(offer.name.clone(), permission);
                }
                if permissions[&offer.name].is_ok()
                    && let Some(mut open) = self.ledger.open(offer.id).await?
                    && self.ledger.apply(&mut open, Event::Claim(offer.attempt))?
                {
                    rows.push(claimed(&open, offer.attempt));
                    memory.add(&rows[rows.len() - 1..])?;
                } else {
                    passed += 1;
                }
                if rows.len() == count {
                    break;
                }
            }
            let Some(resume) = page.resume else { break };
            span.start = resume;
        }
        // A worker that may do none of what waits is told so.
        if permissions.values().all(Result::is_err) {
            permissions.into_values().collect::<Result<()>>()?;
        }
        self.arguments.set_of(rows)
    }

    /// Renews, completes or fails a claim. `false`: it is not valid any more.
    pub(super) async fn report(&mut self) -> Result<bool> {
        let arguments = self.arguments;
        let (id, attempt) = parse_claim(arguments.text(0)?)?;
        let event = match arguments.function() {
            "renew_step" => Event::Renew(attempt),
            "complete_step" => Event::Succeeded(attempt, arguments.json(1)),
            _ => {
                let failure = Failure {
                    may_retry: arguments.flag(2)?,
                    ..Failure::without_effect(arguments.text(1)?.into())
                };
                Event::Failed(attempt, failure)
            }
        };
        let Some(mut open) = self.open(id, Some(Privilege::Work)).await? else {
            return Ok(false);
        };
        // A made-up claim must not end a step of another kind.
        match open.saga.phase_of(attempt) {
            Some(Phase::Claimed { .. }) => self.ledger.apply(&mut open, event),
            _ => Ok(false),
        }
    }
}

fn claimed(open: &Open, attempt: Attempt) -> Row {
    let (saga, definition) = (&open.saga, &open.version.definition);
    let (origin, run) = (&saga.origin, &saga.runs[attempt.run]);
    vec![
        text(&format!("{}.{}.{}", origin.id, attempt.run, attempt.number)),
        Datum::Int8(origin.id),
        text(&origin.name),
        optional_text(origin.key.as_deref()),
        text(&definition.steps[run.step].name),
        Datum::Bool(run.is_undo),
        int4(attempt.number as usize),
        text(&saga.idempotency_key(attempt.run)),
        jsonb(&origin.input),
        jsonb(&saga.outputs(definition)),
        run.phase.until().map_or(Datum::Null, Datum::TimestampTz),
    ]
}

fn parse_claim(claim: &str) -> Result<(i64, Attempt)> {
    let read = || {
        let (id, rest) = claim.split_once('.')?;
        let (run, number) = rest.split_once('.')?;
        let (run, number) = (run.parse().ok()?, number.parse().ok()?);
        Some((id.parse().ok()?, Attempt { run, number }))
    };
    read().ok_or_else(|| {
        invalid(format!("invalid claim \"{claim}\""))
            .hint("Pass the column \"claim\" of phantom.claim_step.")
    })
}
