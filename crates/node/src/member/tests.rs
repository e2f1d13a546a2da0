//! Three members of a group, without the loop around them: whom support binds.

use super::*;
use crate::inbox::Inbox;
use crate::lease_ends::LeaseEnds;
use consensus::log_store::Applied;
use consensus::{Change, GroupId, GroupOptions, LogStore, Membership, Message};
use membership::liveness::record::Record;
use membership::liveness::{Effects, Epoch, Kind, Message as Heartbeat, Options, Support};
use shard::{CommitName, LockManager, Metrics, Outcome, Prepare, ReadLease, Shared};
use sharding::{Replica as Place, ShardMap};
use storage::{Engine, SimDisk, WriteBatch};
use txn::node_clock::NodeClock;
use txn::testing::still_env;

const NOW: Timestamp = Timestamp(1000 << 16);

/// The replica of store N is named N.
struct Node {
    store: StoreId,
    disk: SimDisk,
    member: Member,
    liveness: Liveness,
    clock: Arc<NodeClock>,
}

fn three() -> [Node; 3] {
    [1, 2, 3].map(Node::new)
}

impl Node {
    fn new(name: u64) -> Node {
        Self::among(name, Membership::of_voters([1, 2, 3].map(ReplicaId)))
    }

    fn among(name: u64, members: Membership) -> Node {
        let store = StoreId(name);
        let place = |name| Place::voter(StoreId(name), name);
        let mut descriptor = ShardMap::single(place(1)).shards()[0].clone();
        descriptor.replicas = [1, 2, 3].map(place).to_vec();
        descriptor.next_replica = 4;
        let disk = SimDisk::new();
        let mut batch = WriteBatch::default();
        let id = GroupId(descriptor.id.0);
        LogStore::create(id, members, &mut batch);
        disk.write(batch).expect("a sound disk");
        let log = LogStore::load(id, &disk).expect("a sound disk");
        let log = log.expect("it was made");
        let group = Group::new(ReplicaId(name), log, GroupOptions::default()).expect("a group");

        let env = still_env(1_000_000, 0);
        let metrics = Arc::new(Metrics::new());
        let wall = || Arc::clone(&env.clock);
        let locks = LockManager::new(Default::default(), wall(), Arc::clone(&metrics));
        let clock = Arc::new(NodeClock::new(wall(), Timestamp::ZERO));
        let shared = Shared::new(
            store,
            Arc::new(Inbox::new(env.clone())),
            Arc::new(locks),
            metrics,
            Arc::clone(&clock),
            100,
        );
        shared.set_cluster_version(types::Release::OWN);
        let replica = Arc::new(Replica::new(descriptor.clone(), Arc::new(shared)));
        let record = ReplicaRecord {
            id: ReplicaId(name),
            presence: Presence::Whole,
            descriptor,
        };
        Node {
            store,
            disk,
            member: Member::new(group, replica, record),
            liveness: Liveness::new(store, Record::default(), Options::default(), NOW),
            clock,
        }
    }

    fn persist(&mut self, effects: Effects) {
        if let Some(record) = effects.record {
            self.liveness.persisted(record);
        }
    }

    fn hears(&mut self, from: u64, kind: Kind, epoch: u64, until: u64) {
        let heartbeat = Heartbeat {
            from: StoreId(from),
            to: self.store,
            kind,
            support: Support {
                epoch: Epoch(epoch),
                expiry: Timestamp::from_millis(until),
            },
        };
        let effects = self.liveness.step(NOW, [heartbeat]);
        self.persist(effects);
    }

    /// Writes, and applies what may be applied. Returns what it says.
    fn drive(&mut self) -> Vec<Message> {
        let mut said = Vec::new();
        let member = &mut self.member;
        loop {
            if member.group.has_effects() {
                member.end_own_read_lease();
                let mut batch = WriteBatch::default();
                said.extend(member.group.effects(&mut batch).messages);
                self.disk.write(batch).expect("a sound disk");
                let persisted = member.group.persisted().expect("readable entries");
                said.extend(persisted.messages);
                for entry in persisted.committed {
                    let taken = member.take_committed(entry, &mut Vec::new());
                    taken.expect("it is whole");
                }
            } else if member.has_to_apply(NOW) {
                member.committed.clear();
                let applied = Applied {
                    position: member.committed_to.take().expect("it is committed"),
                    commit_ts: Timestamp::ZERO,
                };
                let record = member
                    .group
                    .put_applied(applied, &mut WriteBatch::default());
                member.group.applied(record.expect("in order"));
            } else {
                return said;
            }
        }
    }

    fn admits(&self, message: &Message) -> bool {
        let from = StoreId(message.from);
        let member = &self.member;
        member.admits(self.store, from, message, &self.liveness, NOW)
    }

    fn campaign(&mut self) -> Vec<Message> {
        self.member.group.campaign().expect("it has a vote");
        self.drive()
    }

    /// Takes those of the messages that are for this one and that it admits. Returns what it says to them.
    fn takes(&mut self, messages: &[Message]) -> Vec<Message> {
        for message in messages {
            if message.to == self.store.0 && self.admits(message) {
                self.member.group.step(message.clone());
            }
        }
        self.drive()
    }
}

/// The first leads, and the second follows it. Returns what is on its way to the third.
fn elect(one: &mut Node, two: &mut Node) -> Vec<Message> {
    let mut said = one.campaign();
    let mut lost = Vec::new();
    while !said.is_empty() {
        lost.extend(said.iter().filter(|m| m.to == 3).cloned());
        let answers = two.takes(&said);
        said = one.takes(&answers);
    }
    assert!(one.member.group.is_leader());
    assert_eq!(two.member.leader_store(), Some(one.store));
    lost
}

/// Found by the simulator: the third's disk had stalled while all three stood for election, and when it went on it knew
/// of nothing but old answers, which made it a candidate of a later term.
#[test]
fn an_old_answer_does_not_free_a_follower_from_a_leader_whom_its_store_supports() {
    let [mut one, mut two, mut three] = three();
    two.hears(1, Kind::Heartbeat, 1, 1900);

    // All ask whether they would be elected, and the third is slow from then on.
    let asked = three.campaign();
    let mut answers = one.takes(&asked);
    answers.extend(two.takes(&asked));
    let late = two.campaign();
    let lost = elect(&mut one, &mut two);
    assert!(two.member.is_bound(two.store, &two.liveness));
    let term = two.member.group.term();

    // One answer makes it a candidate, and the other one of the next term.
    let mut said = three.takes(&answers[..1]);
    said.extend(three.campaign());
    said.extend(three.takes(&answers[1..]));
    assert!(three.member.group.term() > term);
    said.extend(three.takes(&late));
    said.extend(three.takes(&lost));
    two.takes(&said);
    assert_eq!(two.member.group.term(), term);
    assert_eq!(two.member.leader_store(), Some(one.store));
    assert!(!two.member.should_campaign(two.store, &two.liveness));

    // Nothing holds it back any more.
    let effects = two.liveness.tick(Timestamp::from_millis(9000));
    two.persist(effects);
    two.takes(&said);
    assert!(two.member.group.term() > term);
    assert!(two.member.should_campaign(two.store, &two.liveness));
}

/// Found by the simulator: the lease went to a replica that was being removed, and of the others one was dead.
#[test]
fn a_leader_that_is_removed_leaves_when_the_others_know() {
    let [mut one, mut two, mut three] = three();
    elect(&mut one, &mut two);
    let mut descriptor = one.member.record.descriptor.clone();
    descriptor.replicas.retain(|replica| replica.id != 1);
    let mut attached = Vec::new();
    descriptor.put(&mut attached);
    let leave = [Change::Remove(ReplicaId(1))];
    let proposed = one.member.group.propose_membership(&leave, &attached);
    let at = proposed.expect("it leads").index;
    let applied = |node: &Node| node.member.group.log().applied().position.index >= at;

    let mut said = one.drive();
    for _ in 0..4 {
        // The third is cut off.
        let answers = two.takes(&said);
        said = one.takes(&answers);
        one.member.group.ping();
        said.extend(one.drive());
    }
    assert!(applied(&two));
    assert!(!applied(&one), "the third would need it");
    for _ in 0..4 {
        let mut answers = two.takes(&said);
        answers.extend(three.takes(&said));
        said = one.takes(&answers);
        one.member.group.ping();
        said.extend(one.drive());
    }
    assert!(applied(&three) && applied(&one));
    assert!(!one.member.group.is_leader());
}

#[test]
fn a_lease_that_was_given_up_stands_only_on_who_is_bound_after_that() {
    let [mut one, mut two, _] = three();
    one.liveness.ask(StoreId(2));
    let effects = one.liveness.tick(NOW);
    one.persist(effects);
    let epoch = one.liveness.epoch().0;
    elect(&mut one, &mut two);
    let mut ends = LeaseEnds::new(100);
    let mut look = |one: &mut Node| {
        ends.refresh(&one.liveness);
        let Node {
            member,
            liveness,
            clock,
            ..
        } = one;
        member.update_lease(liveness, &mut ends, clock);
        member.replica.lease_end().millis()
    };
    let hear_out = |one: &mut Node, two: &mut Node| {
        let said = one.drive();
        let answers = two.takes(&said);
        one.takes(&answers);
    };
    assert_eq!(look(&mut one), 0, "nobody supports it");
    one.hears(2, Kind::Reply, epoch, 1900);
    look(&mut one);
    hear_out(&mut one, &mut two);
    assert_eq!(look(&mut one), 1800);

    // The other store withdraws, may vote, and gives support anew before the leader has looked.
    one.hears(2, Kind::Reply, epoch + 1, 0);
    one.hears(2, Kind::Reply, epoch + 1, 1950);
    one.member.give_lease_up();
    assert_eq!(look(&mut one), 0);
    hear_out(&mut one, &mut two);
    assert_eq!(look(&mut one), 1850);
}

/// The successor may be elected at any moment, whichever stores support this one.
#[test]
fn a_leader_that_hands_over_before_it_had_a_lease_gets_none() {
    for (hands_over, lease_end) in [(false, 1800), (true, 0)] {
        let [mut one, mut two, _] = three();
        one.liveness.ask(StoreId(2));
        let effects = one.liveness.tick(NOW);
        one.persist(effects);
        one.hears(2, Kind::Reply, one.liveness.epoch().0, 1900);
        elect(&mut one, &mut two);
        if hands_over {
            one.member.hand_over_to(ReplicaId(3));
        }
        let mut ends = LeaseEnds::new(100);
        ends.refresh(&one.liveness);
        (one.member).update_lease(&one.liveness, &mut ends, &one.clock);
        assert_eq!(one.member.replica.lease_end().millis(), lease_end);
    }
}

#[test]
fn a_handover_is_given_up_only_when_its_own_time_is_over() {
    let [mut one, mut two, _] = three();
    elect(&mut one, &mut two);
    one.member.wake_for = WakeFor::OrdinaryNews;
    one.member.hand_over_to(ReplicaId(3));
    assert!(!one.member.has_handed_over_in_vain());
    one.member.wake_for = WakeFor::Transfer;
    assert!(one.member.has_handed_over_in_vain());
}

#[test]
fn the_lease_of_an_only_voter_is_waited_for_when_a_second_one_comes() {
    let mut one = Node::among(1, Membership::of_voters([ReplicaId(1)]));
    let mut ends = LeaseEnds::new(100);
    let mut descriptor = Vec::new();
    one.member.record.descriptor.put(&mut descriptor);
    one.campaign();
    let changes = [Change::AddLearner, Change::AddVoter].map(|add| add(ReplicaId(2)));
    let states = changes.map(|change| {
        let proposed = one.member.group.propose_membership(&[change], &descriptor);
        assert!(proposed.is_some());
        one.drive();
        (one.member).update_lease(&one.liveness, &mut ends, &one.clock);
        let (replica, now) = (&one.member.replica, one.clock.peek());
        (now <= replica.lease_end(), replica.has_lapsed(now))
    });
    assert_eq!(states, [(true, false), (false, true)]);
    let (replica, later) = (&one.member.replica, one.clock.peek().plus_millis(3000));
    assert!(replica.lease().is_some() && !replica.has_lapsed(later));
}

#[test]
fn the_last_leader_stands_first_and_no_two_have_one_rank() {
    let ranks = |nodes: &[Node; 3]| {
        let rank = |node: &Node| node.member.rank_to_stand(node.store, &node.liveness);
        nodes.each_ref().map(rank)
    };
    let mut nodes = three();
    assert_eq!(ranks(&nodes), [None; 3], "each has heard of no other");
    for (node, others) in nodes.iter_mut().zip([[2, 3], [1, 3], [1, 2]]) {
        for other in others {
            node.hears(other, Kind::Heartbeat, 1, 5000);
        }
    }
    assert_eq!(ranks(&nodes), [Some(2), Some(0), Some(1)]);

    let [one, two, _] = &mut nodes;
    elect(one, two);
    assert_eq!(ranks(&nodes)[..2], [Some(0), Some(1)]);
}

#[test]
fn a_follower_leaves_only_so_many_ordinary_entries_for_later() {
    let [mut one, mut two, _] = three();
    elect(&mut one, &mut two);
    (one.member.may_defer, two.member.may_defer) = (true, true);
    // Returns how many entries the follower has left.
    let mut commit = |command: Command| {
        one.member.group.propose([command.encode().into()]);
        let answers = two.takes(&one.drive());
        one.takes(&answers);
        one.member.group.ping();
        two.takes(&one.drive());
        assert!(one.member.committed.is_empty());
        two.member.committed.len()
    };
    let ordinary = || Command::Forget(Vec::new());
    for left in (1..=deferring::MOST_DEFERRED).chain([0, 1]) {
        assert_eq!(commit(ordinary()), left);
    }
    assert_eq!(commit(Command::Thaw(1)), 0);
}

fn read_lease_for(holder: u64) -> ReadLease {
    ReadLease {
        since: NOW,
        at: NOW,
        until: NOW.plus_millis(800),
        catalog: Timestamp::ZERO,
        holders: vec![ReplicaId(holder)],
    }
}

/// The first leads, and the second holds a read lease by the last entry.
fn leader_and_reader() -> (Node, Node) {
    let [mut one, mut two, _] = three();
    elect(&mut one, &mut two);
    let (lease, index) = (read_lease_for(2), one.member.group.last_index());
    one.member.readers.grant(&lease.holders, index, lease.until);
    two.member.replica.read_lease_applied(&lease, index, true);
    (one, two)
}

#[test]
fn a_read_lease_ends_with_any_entry_but_its_renewal() {
    let lease = |holder| Command::ReadLease(read_lease_for(holder));
    let other = || Command::Forget(Vec::new());
    let cases = [
        (vec![lease(2)], true),
        (vec![lease(3)], false),
        (vec![other()], false),
        (vec![lease(2), other()], false),
        (vec![other(), lease(2)], false),
    ];
    for (commands, goes_on) in cases {
        let (mut one, mut two) = leader_and_reader();
        let entries = commands.iter().map(|it| it.encode().into());
        one.member.group.propose(entries);
        two.takes(&one.drive());
        let holds = two.member.replica.has_read_lease(NOW);
        assert_eq!(holds, goes_on, "{commands:?}");
    }
}

/// The entry may be a renewal, which another leader replaces in all logs but the holder's.
#[test]
fn a_leader_remembers_a_reader_that_has_acknowledged_only_one_more_entry() {
    let (mut one, mut two) = leader_and_reader();
    for is_remembered in [true, false] {
        one.member.group.propose([Bytes::new()]);
        let answers = two.takes(&one.drive());
        one.takes(&answers);
        assert_eq!(one.member.committed_to, None, "it is applied");
        assert_eq!(one.member.readers.until().is_some(), is_remembered);
    }
}

#[test]
fn a_commit_cannot_follow_an_outcome_that_has_not_entered_the_log() {
    let mut member = Node::new(1).member;
    let name = CommitName(7);
    let prepare = Prepare {
        name,
        at: NOW,
        shards: Arc::default(),
        writes: vec![("key".into(), None)],
    };
    let outcome = Outcome {
        name,
        commit_ts: Some(NOW),
        decided_at: NOW,
        shards: Arc::default(),
        replaced: Vec::new(),
    };
    let command = || Command::Outcome(outcome.clone());
    member.replica.prepare_applied(&prepare, 0);
    assert!(!member.has_outcomes(&[name], &[]));
    assert!(member.has_outcomes(&[name], &[command()]));
    for (term, counts) in [(0, false), (member.group.term(), true)] {
        member.proposed = [(Position { index: 5, term }, command())].into();
        assert_eq!(member.has_outcomes(&[name], &[]), counts);
    }
    member.proposed.clear();
    member.replica.outcome_applied(&outcome);
    assert!(member.has_outcomes(&[name], &[]));
}

/// Found by the simulator: a leader that was cut off had proposed more than its successor committed, and then led again. Its new
/// proposals stood behind the old ones, and counted as on their way, or as lost, when they were committed.
#[test]
fn an_entry_of_a_later_term_ends_all_proposals_of_earlier_ones() {
    let mut member = Node::new(1).member;
    let commit = |at| {
        Command::Commit(shard::Commit {
            name: None,
            commit_ts: Timestamp(at),
            writes: Vec::new(),
            replaced: Vec::new(),
        })
    };
    let at = |index, term| Position { index, term };
    let mut lost = Vec::new();
    let mut take = |member: &mut Member, position, data: Vec<u8>| {
        let entry = consensus::LogEntry {
            position,
            data: data.into(),
            is_change: false,
        };
        member
            .take_committed(entry, &mut lost)
            .expect("it is whole");
    };
    member.proposed = [(at(5, 2), commit(1)), (at(7, 2), commit(2))].into();
    take(&mut member, at(5, 4), Vec::new());
    for index in [6, 7] {
        member.proposed.push_back((at(index, 4), commit(index)));
        take(&mut member, at(index, 4), commit(index).encode());
        assert!(member.proposed.is_empty());
    }
    assert_eq!(lost, [commit(1), commit(2)]);
}
