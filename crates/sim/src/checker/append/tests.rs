use super::model::{self, Bug};
use super::*;
use Isolation::{ReadCommitted, RepeatableRead, Serializable};
use proptest::prelude::*;
use std::collections::BTreeSet;

const LEVELS: [Isolation; 3] = [ReadCommitted, RepeatableRead, Serializable];

/// `x+1` appends 1 to list x, `x=12` reads it as 1, 2. `10-20` before them says when (0-100), `!` that it was refused,
/// `?` that its outcome is unknown.
fn transaction(isolation: Isolation, text: &str) -> Transaction {
    let mut txn = Transaction {
        client: 1,
        interval: Interval {
            begin: 0,
            end: Some(100),
        },
        isolation,
        outcome: Outcome::Acknowledged,
        operations: Vec::new(),
    };
    for word in text.split(' ') {
        let digits = |text: &str| text.bytes().map(|digit| u64::from(digit - b'0')).collect();
        let list = u64::from(word.as_bytes()[0].saturating_sub(b'w'));
        if word == "!" {
            txn.outcome = Outcome::Refused;
        } else if word == "?" {
            txn.outcome = Outcome::Unknown;
            txn.interval.end = None;
        } else if let Some((begin, end)) = word.split_once('-') {
            txn.interval.begin = begin.parse().unwrap();
            txn.interval.end = Some(end.parse().unwrap());
        } else if let Some((_, values)) = word.split_once('=') {
            let values = digits(values);
            txn.operations.push(Operation::Read { list, values });
        } else if let Some((_, value)) = word.split_once('+') {
            let value = value.parse().unwrap();
            txn.operations.push(Operation::Append { list, value });
        }
    }
    txn
}

/// The rule that each level finds broken; nothing: none.
fn found(texts: &[&str]) -> [&'static str; 3] {
    LEVELS.map(|level| {
        let history: Vec<_> = texts.iter().map(|text| transaction(level, text)).collect();
        check(&history).map_or_else(|broken| broken.rule, |_| "")
    })
}

#[test]
fn sound_histories_pass() {
    for texts in [
        &["x=", "x+1 x=1 x+2 x=12", "x=12 y="][..],
        &[],
        // What nobody knows of may have happened or not.
        &["0-10 x=", "? x+1 y+2", "20-30 x=", "40-50 x=1", "60-70 y=2"],
        &["? x+1", "! x+2", "200-300 x="],
        // Nobody has read them, so they may stand in any order.
        &["x= x+1", "y+2", "x+3 y+4"],
    ] {
        assert_eq!(found(texts), [""; 3], "{texts:?}");
    }
}

#[test]
fn what_no_level_allows_is_found_at_each() {
    for (rule, texts) in [
        ("G1a (aborted read)", &["! x+1", "x=1"][..]),
        ("G1b (intermediate read)", &["x+1 x+2", "x=1"]),
        ("G0 (write cycle)", &["x+1 y+2", "x+3 y+4", "x=13", "y=42"]),
        ("G1c (circular information flow)", &["x+1 y=2", "y+2 x=1"]),
        ("lost append", &["x+1", "x+2", "x=1", "x=2"]),
        ("own append missed", &["x+1 x="]),
        ("append done twice", &["x+1", "x=11"]),
        ("append misplaced", &["x+1", "x=17"]),
        ("append misplaced", &["x+1", "y=1"]),
        ("append misplaced", &["x=1 x+1"]),
        // Acknowledged, and not there.
        ("lost append", &["0-10 x+1", "20-30 x="]),
        ("real time", &["0-10 x+1", "20-30 x=", "40-50 x=1"]),
        // There, and gone again; or half of it there.
        ("real time", &["? x+1", "0-10 x=1", "20-30 x="]),
        ("real time", &["? x+1 y+2", "0-10 x=1", "20-30 y="]),
    ] {
        assert_eq!(found(texts), [rule; 3], "{texts:?}");
    }
}

#[test]
fn each_level_allows_what_it_does_not_promise() {
    let (skew, lost, write_skew) = ("G-single (read skew)", "lost update", "G2 (write skew)");
    for (rules, texts) in [
        (["", skew, skew], &["x+1 y+2", "y= x=1"][..]),
        // A later read sees no less than an earlier one.
        ([skew; 3], &["x+1 y+2", "x=1 y="]),
        (["", lost, lost], &["x= x+1", "x= x+2", "x=12"]),
        // Nobody has seen which one was first.
        (["", "", write_skew], &["x= x+1", "x= x+2"]),
        (["", "", write_skew], &["x= y= x+1", "x= y= y+2", "x=1 y=2"]),
        (["", "", write_skew], &["x= y= x+1", "x= y= y+2"]),
        // One sees only the first of two commits that do not know of each other, another one only the second.
        (
            ["", write_skew, write_skew],
            &["x+1", "y+2", "y= x=1", "x= y=2"],
        ),
        // The second one began when the first had ended, and is seen without it.
        (
            ["", "real time", "real time"],
            &["10-20 x+1", "30-40 y+2", "x= y=2"],
        ),
    ] {
        assert_eq!(found(texts), rules, "{texts:?}");
    }
}

#[test]
fn write_skew_counts_only_between_serializable_transactions() {
    for (other, rule) in [(RepeatableRead, ""), (Serializable, "G2 (write skew)")] {
        let history = [
            transaction(ReadCommitted, "x+1 y+2"),
            transaction(Serializable, "x=1 y=2 x+3"),
            transaction(other, "x=1 y=2 y+4"),
            transaction(ReadCommitted, "x=13 y=24"),
        ];
        assert_eq!(check(&history).map_or_else(|it| it.rule, |_| ""), rule);
    }
}

#[test]
fn a_report_says_who_comes_before_whom_and_why() {
    let texts = ["x= x+1", "x= x+2", "x=12"];
    let history = texts.map(|text| transaction(RepeatableRead, text));
    let broken = check(&history).unwrap_err();
    let expected = "lost update: these transactions cannot have happened in any order:
  T1: client 1, REPEATABLE READ, [0.000 to 0.000 ms]: reads list 1 as [], appends 1 to list 1
  T2: client 1, REPEATABLE READ, [0.000 to 0.000 ms]: reads list 1 as [], appends 2 to list 1
  T1 comes before T2: in list 1 its 1 stands before 2
  T2 comes before T1: it has read list 1 without 1";
    assert_eq!(broken.to_string(), expected);
}

/// The rules that some hundred histories of a model break.
fn broken(levels: &[Isolation], bug: Bug) -> BTreeSet<&'static str> {
    let histories = (0..300).map(|seed| model::history(seed, levels, false, bug));
    let rules = histories.filter_map(|history| Some(check(&history).err()?.rule));
    rules.collect()
}

#[test]
fn snapshot_isolation_is_not_serializable() {
    assert_eq!(
        broken(&[RepeatableRead], Bug::NoValidation),
        BTreeSet::new()
    );
    // The second: some order explains it, which is not that of the clock.
    let allowed = BTreeSet::from(["G2 (write skew)", "real time"]);
    assert_eq!(broken(&[Serializable], Bug::NoValidation), allowed);
}

#[test]
fn bugs_of_a_database_are_found() {
    for (levels, bug, rule) in [
        (&[RepeatableRead][..], Bug::OldLists, "lost update"),
        (&[RepeatableRead], Bug::OldSnapshots, "real time"),
        (&LEVELS, Bug::HalfCommits, "lost append"),
        (&LEVELS, Bug::NoValidation, "G2 (write skew)"),
    ] {
        let found = broken(levels, bug);
        assert!(found.contains(rule), "{bug:?} at {levels:?}: {found:?}");
    }
}

proptest! {
    #[test]
    fn serial_executions_pass(seed in any::<u64>()) {
        let history = model::history(seed, &LEVELS, true, Bug::None);
        prop_assert!(check(&history).is_ok(), "{:?}", check(&history));
    }

    #[test]
    fn sound_databases_pass(seed in any::<u64>(), level in 0..4usize) {
        let levels = LEVELS.get(level..=level).unwrap_or(&LEVELS);
        let history = model::history(seed, levels, false, Bug::None);
        let checked = check(&history);
        prop_assert!(checked.is_ok(), "{}", checked.unwrap_err());
    }
}
