//! Three clusters write one row and tell each other of it in any order, with clocks that show anything. A model that keeps all writes
//! and what each had seen says what the row must be.

use crate::conflict::{Conflict, Status};
use crate::{Cell, ColumnId, Life, Plain, Rule, Rules, State, Value, Written};
use bytes::Bytes;
use proptest::prelude::*;
use std::collections::BTreeSet;

const CLUSTERS: usize = 3;
const WORD: ColumnId = 1;
const NUMBER: ColumnId = 2;
const TAGS: ColumnId = 3;
const CHOOSING: [Rule; 5] = [
    Rule::LastWriterWins,
    Rule::FirstWriterWins,
    Rule::KeepBoth,
    Rule::DeadLetter,
    Rule::Function,
];

#[derive(Clone, Copy, Debug)]
enum Step {
    Word,
    Add(i64),
    Toggle(u8),
    Delete,
    HearFrom(usize),
}

/// Where, at what time of its clock, and what.
type Story = Vec<(usize, u64, Step)>;

#[derive(Clone, Debug, Default, PartialEq)]
struct Row {
    word: usize,
    number: i64,
    tags: BTreeSet<u8>,
}

/// A write, by its place among all.
struct Write {
    step: Step,
    row: Option<Row>,
    seen: BTreeSet<usize>,
    /// The hybrid time, and the cluster.
    time: (u64, usize),
}

#[derive(Default)]
struct World {
    rules: Rules,
    states: [State; CLUSTERS],
    seen: [BTreeSet<usize>; CLUSTERS],
    writes: Vec<Write>,
    /// Every state that there ever was.
    past: Vec<State>,
}

fn stories(deletions: u32) -> impl Strategy<Value = Story> {
    let step = prop_oneof![
        4 => Just(Step::Word),
        4 => (-9..9i64).prop_map(Step::Add),
        4 => (0..4u8).prop_map(Step::Toggle),
        8 => (0..CLUSTERS).prop_map(Step::HearFrom),
        3 => Just(if deletions > 0 { Step::Delete } else { Step::Word }),
    ];
    proptest::collection::vec((0..CLUSTERS, 0..60u64, step), 0..40)
}

fn any_rules() -> impl Strategy<Value = Rules> {
    let choosing = || proptest::sample::select(&CHOOSING[..]);
    let word = proptest::option::of(choosing());
    (choosing(), word, any::<[bool; 2]>()).prop_map(|(row, word, [delta, set])| {
        let columns = [
            word.map(|rule| (WORD, rule)),
            delta.then_some((NUMBER, Rule::Delta)),
            set.then_some((TAGS, Rule::Set)),
        ];
        let columns = columns.into_iter().flatten().collect();
        Rules { row, columns }
    })
}

impl Row {
    fn values(&self) -> [Value; 3] {
        let tags: Vec<String> = self.tags.iter().map(u8::to_string).collect();
        let tags = format!("{{{}}}", tags.join(","));
        [self.word.to_string(), self.number.to_string(), tags].map(|it| Some(Bytes::from(it)))
    }

    fn of(state: &State, rules: &Rules) -> Option<Row> {
        let shown = state.resolve(rules)?;
        let text = |cell: &Cell| String::from_utf8(cell.value.clone().unwrap().to_vec()).unwrap();
        let [word, number, tags] = [0, 1, 2].map(|at| text(&shown.cells[at]));
        let tags = tags.split(['{', ',', '}']).filter(|it| !it.is_empty());
        Some(Row {
            word: word.parse().unwrap(),
            number: number.parse().unwrap(),
            tags: tags.map(|it| it.parse().unwrap()).collect(),
        })
    }
}

impl World {
    /// All clusters begin with one row.
    fn play(rules: Rules, story: &Story) -> World {
        let mut world = World {
            rules,
            ..World::default()
        };
        let start = [Step::Word, Step::HearFrom(0), Step::HearFrom(0)];
        let start = (0..).zip(start).map(|(at, step)| (at, 0, step));
        for (at, clock, step) in start.chain(story.iter().copied()) {
            match step {
                Step::HearFrom(other) => {
                    let (state, seen) = (world.states[other].clone(), world.seen[other].clone());
                    world.states[at].merge(&state);
                    world.seen[at].extend(seen);
                }
                _ => world.write(at, clock, step),
            }
            world.past.push(world.states[at].clone());
        }
        world
    }

    fn write(&mut self, at: usize, clock: u64, step: Step) {
        let (state, number) = (&mut self.states[at], self.writes.len());
        let old = Row::of(state, &self.rules);
        let mut new = old.clone().unwrap_or_default();
        match step {
            Step::Word => new.word = number,
            Step::Add(change) => new.number += change,
            Step::Toggle(tag) => new.tags = &new.tags ^ &BTreeSet::from([tag]),
            _ => {}
        }
        let row = (!matches!(step, Step::Delete)).then_some(new);
        match &row {
            None => state.delete((at as u64, clock), Life::Deleted, Vec::new()),
            Some(new) => {
                let values = old.as_ref().map(Row::values).unwrap_or_default();
                let columns = (WORD..).zip(values).zip(new.values());
                let columns = columns.map(|((column, old), new)| Written { column, old, new });
                state.write((at as u64, clock), &self.rules, old.is_none(), columns);
            }
        }
        assert_eq!(Row::of(state, &self.rules), row, "a client reads its write");
        let seen = self.seen[at].clone();
        let newest = seen.iter().map(|it| self.writes[*it].time.0).max();
        let time = (clock.max(newest.unwrap_or(0) + 1), at);
        self.writes.push(Write {
            step,
            row,
            seen,
            time,
        });
        self.seen[at].insert(number);
    }

    fn merged(&self) -> State {
        self.states
            .iter()
            .fold(State::default(), |a, b| joined(&a, b))
    }

    fn row(&self) -> Option<Row> {
        Row::of(&self.merged(), &self.rules)
    }

    /// Of the writes of some kind, those that no other of them has seen, by time.
    fn unseen(&self, counts: impl Fn(&Write) -> bool) -> Vec<&Write> {
        let all = || self.writes.iter().enumerate().filter(|(_, it)| counts(it));
        let unseen = all().filter(|(number, _)| all().all(|(_, it)| !it.seen.contains(number)));
        let mut unseen: Vec<&Write> = unseen.map(|(_, it)| it).collect();
        unseen.sort_by_key(|it| it.time);
        unseen
    }
}

fn joined(a: &State, b: &State) -> State {
    let mut state = a.clone();
    assert_eq!(state.merge(b), state != *a);
    state
}

fn of_column(column: ColumnId, rule: Rule, row: Rule) -> Rules {
    let columns = [(column, rule)].into();
    Rules { row, columns }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn merging_is_commutative_associative_and_idempotent(
        rules in any_rules(), story in stories(1), picks in any::<[prop::sample::Index; 3]>(),
    ) {
        let world = World::play(rules, &story);
        let [a, b, c] = picks.map(|pick| pick.get(&world.past));
        prop_assert_eq!(joined(a, b), joined(b, a));
        prop_assert_eq!(joined(&joined(a, b), c), joined(a, &joined(b, c)));
        prop_assert_eq!(&joined(a, a), a);
    }

    #[test]
    fn a_plain_state_is_replaced_and_updated_as_any_other(
        story in stories(1), pick in any::<prop::sample::Index>(), writer in (0..5u64, 0..90u64),
    ) {
        let world = World::play(Rules::default(), &story);
        let (mut state, mut bytes) = (pick.get(&world.past).clone(), Vec::new());
        state.encode(&mut bytes);
        let bytes = Bytes::from(bytes);
        let Some(plain) = Plain::of(&bytes) else {
            prop_assert_ne!(state.versions().len(), 1);
            return Ok(());
        };
        for other in world.past.iter().filter(|it| it.versions().len() == 1) {
            prop_assert_eq!(plain.yields_to(other), *other != state && joined(&state, other) == *other);
        }
        let (columns, mut out) = ([WORD, NUMBER, TAGS].map(|id| (id, id)), Vec::new());
        let updated = plain.update(writer, &columns[..], &mut out, |id, before, text| {
            assert_eq!(before, state.versions()[0].cell(*id).unwrap().value.as_deref());
            text.push(b'7');
            Some(*id != TAGS)
        });
        prop_assert_eq!(updated.is_none(), state.is_tombstone());
        if updated.is_some() {
            let written = columns.map(|(column, _)| Written { column, old: None, new: (column != TAGS).then(|| Bytes::from("7")) });
            state.write(writer, &world.rules, false, written.into_iter());
            prop_assert_eq!(State::decode(Bytes::from(out)).unwrap(), state);
        }
    }

    #[test]
    fn every_order_of_arrival_gives_the_same_bytes(
        rules in any_rules(), story in stories(1), order in any::<[u8; 43]>(),
    ) {
        let world = World::play(rules, &story);
        let mut shuffled: Vec<_> = order.iter().zip(&world.past).collect();
        shuffled.sort_by_key(|(rank, _)| **rank);
        let mut state = State::default();
        for (_, heard) in shuffled {
            let mut bytes = Vec::new();
            heard.encode(&mut bytes);
            state.merge(&State::decode(bytes.into()).unwrap());
        }
        prop_assert_eq!(state, world.merged());
    }

    #[test]
    fn the_rule_chooses_among_the_writes_that_no_other_has_seen(
        row in proptest::sample::select(&CHOOSING[..]), story in stories(0),
    ) {
        let world = World::play(Rules { row, ..Rules::default() }, &story);
        let unseen = world.unseen(|_| true);
        let is_first = [Rule::FirstWriterWins, Rule::DeadLetter].contains(&row);
        let winner = unseen[if is_first { 0 } else { unseen.len() - 1 }];
        prop_assert_eq!(&world.row(), &winner.row);
        let state = world.merged();
        let shown = state.resolve(&world.rules);
        let conflict = Conflict::of_writes(&state, &world.rules, shown.as_ref(), |_| String::new());
        prop_assert_eq!(conflict.is_some(), unseen.iter().any(|it| it.row != winner.row));
        if let Some(conflict) = conflict {
            prop_assert_eq!(conflict.status == Status::Open, [Rule::KeepBoth, Rule::DeadLetter].contains(&row));
            let mut bytes = Vec::new();
            conflict.encode(&mut bytes);
            prop_assert_eq!(Conflict::decode(bytes.into()).unwrap(), conflict);
        }
    }

    #[test]
    fn a_column_with_its_own_rule_ignores_writes_of_the_others(story in stories(0)) {
        let world = World::play(of_column(WORD, Rule::LastWriterWins, Rule::FirstWriterWins), &story);
        let unseen = world.unseen(|it| matches!(it.step, Step::Word));
        let latest = unseen.last().unwrap().row.as_ref().unwrap();
        prop_assert_eq!(world.row().unwrap().word, latest.word);
    }

    #[test]
    fn every_increment_counts_once(row in proptest::sample::select(&CHOOSING[..]), story in stories(0)) {
        let world = World::play(of_column(NUMBER, Rule::Delta, row), &story);
        let changes = story.iter().map(|it| if let Step::Add(change) = it.2 { change } else { 0 });
        prop_assert_eq!(world.row().unwrap().number, changes.sum::<i64>());
    }

    #[test]
    fn an_element_stays_unless_a_removal_has_seen_it(story in stories(0)) {
        let world = World::play(of_column(TAGS, Rule::Set, Rule::LastWriterWins), &story);
        let is_there = |tag: &u8| {
            let unseen = world.unseen(|it| matches!(it.step, Step::Toggle(own) if own == *tag));
            unseen.iter().any(|it| it.row.as_ref().unwrap().tags.contains(tag))
        };
        prop_assert_eq!(world.row().unwrap().tags, (0..4).filter(is_there).collect::<BTreeSet<_>>());
    }

    #[test]
    fn any_bytes_are_a_state_or_an_error(bytes in any::<Vec<u8>>()) {
        let _ = State::decode([&[1, 1], &bytes[..]].concat().into());
        let _ = Conflict::decode([&[0, 0, 1], &bytes[..]].concat().into());
    }
}

#[test]
fn a_deletion_meets_an_update_as_the_rule_says() {
    let of_row = |row| Rules {
        row,
        ..Rules::default()
    };
    // Whether the row stays if it is deleted before, and after, the other cluster updates it.
    let cases = [
        (of_row(Rule::LastWriterWins), [true, false]),
        (of_row(Rule::FirstWriterWins), [false, true]),
        (of_row(Rule::DeadLetter), [false, true]),
        (of_row(Rule::KeepBoth), [true, true]),
        (
            of_column(NUMBER, Rule::Delta, Rule::LastWriterWins),
            [true, true],
        ),
        (
            of_column(TAGS, Rule::Set, Rule::FirstWriterWins),
            [true, true],
        ),
    ];
    for (rules, stays) in cases {
        let story = |clock| vec![(0, clock, Step::Delete), (1, 20, Step::Add(1))];
        let seen = [10, 30].map(|clock| World::play(rules.clone(), &story(clock)).row().is_some());
        assert_eq!(seen, stays, "{rules:?}");
    }
}

#[test]
fn a_deletion_does_not_reach_a_row_that_was_inserted_again() {
    let story = vec![
        (0, 50, Step::Delete),
        (1, 10, Step::Delete),
        (1, 20, Step::Add(7)),
    ];
    assert_eq!(
        World::play(Rules::default(), &story).row().unwrap().number,
        7
    );
}
