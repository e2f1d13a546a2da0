//! Sagas as text: each line is an event, then what the saga tells afterwards.

use super::*;

/// Events name steps; they mean the step's last run and its present attempt.
fn check(steps: &str, story: &str) {
    let definition = Definition::parse(&format!(r#"{{"steps": [{steps}]}}"#)).unwrap();
    let mut saga = Saga::start(&definition, Origin::default(), 0);
    let mut now = 0;
    for line in story.lines().skip(1) {
        let (command, expected) = line.trim().split_once(" => ").unwrap();
        let (verb, argument) = command.split_once(' ').unwrap_or((command, ""));
        let named = |run: &Run| definition.steps[run.step].name == argument;
        let attempt = || saga.attempt(saga.runs.iter().rposition(named).unwrap());
        let event = match verb {
            "ok" => Event::Succeeded(attempt(), "1".into()),
            "fail" => Event::Failed(attempt(), Failure::without_effect("no".into())),
            "postpone" => Event::Postponed(attempt(), "deadlock".into()),
            "claim" => Event::Claim(attempt()),
            "renew" => Event::Renew(attempt()),
            "call" => Event::Calling(attempt()),
            "lose" => Event::Lost(attempt()),
            "nest" => Event::Nested(attempt(), 7),
            "signal" => Event::Signal(argument.into(), "true".into()),
            "cancel" => Event::Cancel(None),
            "retry" => Event::Retry,
            "skip" => Event::Skip(Some("paid by hand".into())),
            "wait" => {
                now = later(now, humantime::parse_duration(argument).unwrap());
                Event::Tick
            }
            _ => panic!("{line}"),
        };
        let told = match saga.apply(&definition, event, now) {
            Ok(true) => saga.story(&definition),
            Ok(false) => "nothing".into(),
            Err(error) => error.message.clone(),
        };
        assert_eq!(told, expected, "after {command}");
    }
}

#[test]
fn what_is_done_is_undone_in_reverse() {
    check(
        r#"{"name": "a", "sql": "x", "undo": "y"}, {"name": "b", "sql": "x"},
           {"name": "c", "sql": "x", "undo": "y"}, {"name": "d", "sql": "x", "undo": "y"}"#,
        r#"
        ok b => nothing
        ok a => Step "b" runs.
        ok a => nothing
        ok b => Step "c" runs.
        postpone c => Step "c" failed and will be tried again: deadlock.
        wait 1s => Step "c" runs at attempt 2.
        ok c => Step "d" runs.
        fail d => Being undone, as step "d" failed: no. The undo of "c" runs.
        cancel => nothing
        ok c => Being undone, as step "d" failed: no. The undo of "a" runs.
        ok a => Undone, as step "d" failed: no."#,
    );
}

#[test]
fn a_stuck_saga_waits_for_a_person() {
    check(
        r#"{"name": "a", "sql": "x", "undo": {"sql": "y", "retry": {"attempts": 2}}}, {"name": "b", "signal": "s"}"#,
        r#"
        ok a => Step "b" waits for signal "s".
        cancel => Being undone, as it was canceled. The undo of "a" runs.
        skip => nothing
        fail a => Being undone, as it was canceled. The undo of "a" failed and will be tried again: no.
        retry => Being undone, as it was canceled. The undo of "a" runs at attempt 2.
        fail a => Stuck until a person retries or skips. The undo of "a" failed at attempt 2: no.
        wait 30d => nothing
        retry => Being undone, as it was canceled. The undo of "a" runs at attempt 3.
        fail a => Being undone, as it was canceled. The undo of "a" failed at attempt 3 and will be tried again: no.
        skip => Undone but for 1 that a person skipped, as it was canceled."#,
    );
}

#[test]
fn a_claim_that_expires_leaves_the_step_in_doubt() {
    check(
        r#"{"name": "pay", "worker": "q", "retry": {"attempts": 2}, "undo": "y"}"#,
        r#"
        ok pay => nothing
        claim pay => Step "pay" is with a worker of queue "q".
        claim pay => nothing
        wait 20s => nothing
        renew pay => Step "pay" is with a worker of queue "q".
        wait 20s => nothing
        wait 10s => Step "pay" failed and will be tried again: timeout after 30s.
        ok pay => nothing
        wait 1s => Step "pay" waits for a worker of queue "q" at attempt 2.
        claim pay => Step "pay" is with a worker of queue "q" at attempt 2.
        fail pay => Being undone, as step "pay" failed: no. The undo of "pay" runs."#,
    );
}

#[test]
fn compensation_waits_for_what_is_outside() {
    check(
        r#"{"name": "a", "http": "https://x/secret", "undo": "y"}, {"name": "b", "saga": "s", "after": [], "undo": "y"},
           {"name": "c", "sql": "x", "after": [], "undo": "y"}"#,
        r#"
        call a => Step "a" calls x. Step "b" starts saga "s". Step "c" runs.
        lose a => Step "a" calls x at attempt 2. Step "b" starts saga "s". Step "c" runs.
        call a => Step "a" calls x at attempt 2. Step "b" starts saga "s". Step "c" runs.
        nest b => Step "a" calls x at attempt 2. Step "b" waits for saga 7 (s). Step "c" runs.
        cancel => Being undone, as it was canceled. Step "a" calls x at attempt 2. Step "b" waits for saga 7 (s).
        ok c => nothing
        ok b => Being undone, as it was canceled. Step "a" calls x at attempt 2.
        lose a => Being undone, as it was canceled. The undo of "a" runs.
        ok a => Being undone, as it was canceled. The undo of "b" runs.
        ok b => Undone, as it was canceled."#,
    );
}

#[test]
fn a_signal_that_comes_early_is_kept() {
    check(
        r#"{"name": "a", "sleep": "1h"}, {"name": "b", "signal": "go"}, {"name": "c", "signal": "more", "timeout": "1d"}"#,
        r#"
        signal og => no step of saga "" waits for signal "og"
        signal go => Step "a" sleeps for 1h.
        signal go => nothing
        wait 1h => Step "c" waits for signal "more".
        wait 1d => Undone, as step "c" failed: timeout after 1day.
        signal more => nothing"#,
    );
}

#[test]
fn a_former_owner_is_refused() {
    let definition = Definition::parse(r#"{"steps": [{"name": "a", "sql": "x"}]}"#).unwrap();
    let mut saga = Saga::start(&definition, Origin::default(), 0);
    let adopted = [1, 1, 3, 2, 3].map(|token| saga.adopt(token));
    assert_eq!(adopted, [true, true, true, false, true]);
}
