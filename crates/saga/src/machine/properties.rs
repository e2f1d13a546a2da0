//! Random definitions under random events, most of which are out of date: the guarantees of [`super`] hold after each.

use super::*;
use proptest::prelude::*;

const ACTIONS: [&str; 6] = [
    r#""sql": "x", "retry": {"attempts": 2}"#,
    r#""worker": "q", "retry": {"attempts": 2}"#,
    r#""http": "http://x", "retry": {"attempts": 2}"#,
    r#""saga": "s", "retry": {"attempts": 2}"#,
    r#""sleep": "5s""#,
    r#""signal": "go", "timeout": "9s""#,
];
/// Rounds in which a driver without failures ends any of these sagas.
const MAX_ROUNDS: usize = 200;

fn definitions() -> impl Strategy<Value = Definition> {
    let step = (0..6_usize, proptest::option::of(0..4_usize), any::<u8>());
    proptest::collection::vec(step, 1..6).prop_map(|steps| {
        let steps = steps.iter().enumerate().map(|(at, (kind, undo, bits))| {
            let after = (0..at).filter(|it| bits >> it & 1 == 1);
            let after: Vec<_> = after.map(|it| it.to_string()).collect();
            let undo = undo.map_or(String::new(), |it| {
                format!(r#", "undo": {{{}}}"#, ACTIONS[it])
            });
            format!(
                r#"{{"name": "{at}", "after": {after:?}, {}{undo}}}"#,
                ACTIONS[*kind]
            )
        });
        let steps = steps.collect::<Vec<_>>().join(",");
        Definition::parse(&format!(r#"{{"steps": [{steps}]}}"#)).unwrap()
    })
}

/// A saga, and the ends of its runs as an onlooker has seen them.
struct Watched {
    definition: Definition,
    saga: Saga,
    now: i64,
    ended: Vec<usize>,
}

impl Watched {
    fn apply(&mut self, event: Event) {
        let (definition, before) = (&self.definition, self.saga.clone());
        let is_taken = self.saga.apply(definition, event.clone(), self.now) == Ok(true);
        let saga = &self.saga;
        assert_eq!(is_taken, *saga != before, "{event:?}");
        assert!(!before.state.is_final() || !is_taken);
        if is_taken && matches!(event, Event::Succeeded(..) | Event::Failed(..)) {
            assert_eq!(saga.clone().apply(definition, event, self.now), Ok(false));
        }
        for (at, run) in saga.runs.iter().enumerate().filter(|(_, it)| !it.is_undo) {
            let is_done = |step: &usize| saga.runs[*step].phase == Phase::Done;
            assert!(run.started.is_none() || definition.steps[at].after.iter().all(is_done));
            assert!(before.state == State::Running || run.attempts == before.runs[at].attempts);
            assert!(before.runs[at].ended.is_none() || *run == before.runs[at]);
            if run.ended.is_some() && !self.ended.contains(&at) {
                self.ended.push(at);
            }
        }
        let active = saga.runs.iter().filter(|run| run.phase.is_active());
        assert!(active.clone().all(|run| !run.is_undo) || active.count() == 1);
        let is_due = match saga.due(definition) {
            Due::Now => true,
            Due::At(at) => at <= self.now,
            Due::Never => false,
        };
        assert_eq!(is_due, !saga.tasks(definition, self.now).is_empty());
    }

    fn disturb(&mut self, (kind, run, age): (u8, usize, u32)) {
        let mut attempt = self.saga.attempt(run % self.saga.runs.len());
        attempt.number = attempt.number.saturating_sub(age / 3);
        self.now += i64::from(age) * 3_000_000;
        let is_http = matches!(
            self.saga.runs[attempt.run].action(&self.definition).kind,
            Kind::Http(_)
        );
        self.apply(match kind {
            0..8 => Event::Succeeded(attempt, "1".into()),
            8..12 => Event::Failed(attempt, Failure::without_effect("no".into())),
            12..14 => Event::Failed(attempt, Failure::in_doubt("perhaps".into())),
            14..18 => Event::Claim(attempt),
            18..20 if is_http => Event::Calling(attempt),
            18..20 => Event::Nested(attempt, 7),
            20 => Event::Lost(attempt),
            21 => Event::Postponed(attempt, "later".into()),
            22 => Event::Signal("go".into(), "2".into()),
            23 => Event::Cancel(None),
            24 => Event::Retry,
            25 => Event::Skip(None),
            _ => Event::Tick,
        });
    }

    /// From now on all goes well.
    fn finish(&mut self) {
        for _ in 0..MAX_ROUNDS {
            if self.saga.state.is_final() {
                return;
            }
            self.now += 1_000_000;
            self.apply(Event::Tick);
            self.apply(Event::Retry);
            for run in 0..self.saga.runs.len() {
                self.apply(Event::Claim(self.saga.attempt(run)));
                self.apply(Event::Succeeded(self.saga.attempt(run), "1".into()));
            }
        }
        panic!("it does not end: {:?}", self.saga);
    }
}

proptest! {
    #[test]
    fn a_saga_ends_done_or_with_every_effect_undone(
        definition in definitions(),
        events in proptest::collection::vec((0..28_u8, 0..60_usize, 0..4_u32), 0..80),
    ) {
        let saga = Saga::start(&definition, Origin::default(), 0);
        let mut watched = Watched { definition, saga, now: 0, ended: Vec::new() };
        events.into_iter().for_each(|event| watched.disturb(event));
        watched.finish();
        let Watched { definition, saga, ended, .. } = watched;
        let (steps, undos) = saga.runs.split_at(definition.steps.len());
        let is_owed = |at: &usize| {
            let has_effect = steps[*at].phase == Phase::Done || steps[*at].is_in_doubt;
            saga.state == State::Compensated && has_effect && definition.steps[*at].undo.is_some()
        };
        let mut undone: Vec<usize> = undos.iter().map(|run| run.step).collect();
        prop_assert!(undone.is_sorted_by(|a, b| steps[*a].ended >= steps[*b].ended));
        prop_assert!(undone.is_sorted_by(|a, b| !definition.steps[*b].after.contains(a)));
        let mut owed: Vec<usize> = ended.into_iter().filter(is_owed).collect();
        undone.sort_unstable();
        owed.sort_unstable();
        prop_assert_eq!(undone, owed);
        prop_assert!(undos.iter().all(|run| matches!(run.phase, Phase::Done | Phase::Skipped)));
        let row = serde_json::to_string(&saga).unwrap();
        prop_assert_eq!(serde_json::from_str::<Saga>(&row).unwrap(), saga);
    }
}
