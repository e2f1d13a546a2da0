use super::*;
use proptest::prelude::*;

#[test]
fn a_mistake_is_named_with_its_place() {
    let story = r#"
        {"name": "a"} => steps[0]: there must be exactly one action
        {"name": "a", "sql": "x", "sleep": "1s"} => steps[0]: there must be exactly one action
        {"sql": "x"} => steps[0]: "name" is missing
        {"name": "a", "sql": "x", "retries": 3} => steps[0]: unknown key "retries"
        {"name": "a", "sql": " "} => steps[0].sql: a text that is not empty is expected
        {"name": "a", "sql": "x"}, {"name": "a", "sql": "x"} => steps[1].name: there is a step "a" already
        {"name": "a", "sql": "x", "after": ["a"]} => steps[0].after[0]: no earlier step is named "a"
        {"name": "a", "sleep": 5} => steps[0].sleep: a duration from a millisecond to a hundred years is expected
        {"name": "a", "sleep": "1s", "retry": {}} => steps[0].retry: it does not go with "sleep"
        {"name": "a", "sql": "x", "retry": {"attempts": 0}} => steps[0].retry.attempts: a number from 1 to 1000000 is expected
        {"name": "a", "sql": "x", "undo": {"sleep": "1s"}} => steps[0].undo: unknown key "sleep"
        {"name": "a", "worker": "two words"} => steps[0].worker: "two words" cannot be the name of a queue
        {"name": "a", "http": "ftp://x"} => steps[0].http: a URL begins with http:// or https://
        {"name": "a", "http": "http://me:pw@x/"} => steps[0].http: credentials belong in a header, not in the URL
        {"name": "a", "http": {"url": "http://x", "headers": {"A": "b\r\nC: d"}}} => steps[0].http.headers.A: this cannot be sent as a header
        {"name": "a", "http": {"url": "http://x", "headers": {"Host": "y"}}} => steps[0].http.headers.Host: the server sets this header itself
        {"name": "a", "sql": "x"}, {"name": "b", "saga": "s", "after": [], "send": "a"} => steps[1].send: this step does not wait for that one
         => steps: there must be 1 to 100 steps"#;
    for line in story.lines().skip(1) {
        let (steps, expected) = line.split_once(" => ").unwrap();
        let error = Definition::parse(&format!(r#"{{"steps": [{steps}]}}"#)).unwrap_err();
        assert_eq!(
            error.message,
            format!("invalid saga definition at {expected}")
        );
        assert_eq!(error.state.as_str(), "22023");
    }
}

#[test]
fn a_step_follows_the_one_before_unless_it_says_otherwise() {
    let json = r#"{"steps": [
        {"name": "a", "sql": "x", "undo": "y"},
        {"name": "b", "worker": "q"},
        {"name": "c", "sleep": "2h 30min", "after": ["a"]},
        {"name": "d", "saga": "s", "after": ["b", "c"], "send": "a"}]}"#;
    let definition = Definition::parse(json).unwrap();
    let after: Vec<_> = definition.steps.iter().map(|it| &it.after[..]).collect();
    assert_eq!(after, [&[][..], &[0], &[0], &[1, 2]]);
    let attempts = definition.actions().map(|(_, it)| it.retry.attempts);
    assert_eq!(attempts.collect::<Vec<_>>(), [1, 20, 5, 1, 1]);
}

proptest! {
    #[test]
    fn a_pause_doubles_up_to_its_limit(failures in 1..200_u32, chance: u64) {
        let (delay, max_delay) = (Duration::from_secs(1), Duration::from_secs(60));
        let pause = Retry { attempts: 1, delay, max_delay }.pause(failures, chance);
        let full = Duration::from_secs(1 << (failures - 1).min(6)).min(max_delay);
        prop_assert!(full * 3 / 4 <= pause && pause <= full);
    }
}
