//! What must be true of the [`super::shop`] once all its sagas have ended.

use super::node::Node;
use super::shop::{MONEY, Orders, Shop};
use std::collections::BTreeMap;

/// All in one snapshot.
const QUERIES: [&str; 4] = [
    "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT id, name, key, state, story FROM phantom.sagas",
    "SELECT id, trail FROM orders",
    "SELECT saga, times FROM ticks",
    "SELECT balance FROM accounts",
];

type Notes = crate::business::Notes<Orders>;
type Rows = Vec<Vec<String>>;

/// Looks until all sagas of orders have ended, and retries those that are stuck, as a person would.
pub async fn reach(shop: &Shop, node: &Node) {
    'look: loop {
        node.sleep(700 + node.below(700)).await;
        let (mut session, mut answers) = (None, Vec::<Rows>::new());
        // The snapshot is not older than these.
        let (started, canceled) = {
            let notes = shop.notes.lock();
            (notes.books.started.clone(), notes.books.canceled.clone())
        };
        for sql in QUERIES {
            let Some(rows) = shop.checked(node.run(&mut session, sql).await) else {
                continue 'look;
            };
            let cells = |row: &String| row.split('|').map(String::from).collect();
            answers.push(rows.iter().map(cells).collect());
        }
        drop(session);
        let is_open = |saga: &&Vec<String>| {
            saga[1] != "schedule:tick" && !["done", "compensated"].contains(&&*saga[3])
        };
        let open: Vec<_> = answers[0].iter().filter(is_open).collect();
        for saga in open.iter().filter(|saga| saga[3] == "stuck") {
            shop.count("sagas that were stuck");
            let retry = format!("SELECT phantom.retry_saga({})", saga[0]);
            shop.checked(node.run(&mut None, &retry).await);
        }
        let mut notes = shop.notes.lock();
        notes.state = format!("these have not ended: {open:?}");
        if open.is_empty() && notes.verdict.is_none() {
            (notes.books.started, notes.books.canceled) = (started, canceled);
            let verdict = check_orders(&mut notes, &answers[0], &answers[1])
                .and_then(|()| check_schedule(&mut notes, &answers[0], &answers[2]))
                .and_then(|()| check_money(&answers[3]));
            notes.verdict = Some(verdict);
        }
    }
}

fn require(holds: bool, what: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(what()) }
}

fn by_first(rows: &Rows) -> BTreeMap<&str, &str> {
    rows.iter().map(|row| (&*row[0], &*row[1])).collect()
}

fn check_orders(notes: &mut Notes, sagas: &Rows, orders: &Rows) -> Result<(), String> {
    let mut trails = by_first(orders);
    for saga in sagas.iter().filter(|saga| saga[1] == "order") {
        let (id, is_done) = (&saga[0], saga[3] == "done");
        let trail = trails.remove(&*saga[2]);
        let allowed: &[&str] = match is_done {
            true => &["debit pack credit"],
            false => &["", "debit refund", "debit pack unpack refund"],
        };
        require(trail.is_some_and(|trail| allowed.contains(&trail)), || {
            format!("the trail is {trail:?} of {saga:?}")
        })?;
        require(!is_done || !notes.books.canceled.contains(id), || {
            format!("{saga:?} was canceled")
        })?;
        for step in ["pay", "book"] {
            let keys = |is_undo| notes.books.effects.get(&(id.clone(), step, is_undo));
            let counts = [false, true].map(|is_undo| keys(is_undo).map_or(0, |keys| keys.len()));
            let fits = match is_done {
                true => counts == [1, 0],
                false => {
                    counts[0] <= counts[1]
                        && counts[1] <= 1
                        && (counts[1] == 0 || keys(false) != keys(true))
                }
            };
            require(fits, || {
                format!("{step} and its undo had {counts:?} keys in {saga:?}")
            })?;
        }
        notes
            .books
            .started
            .retain(|order, started| (order.to_string(), &*started) != (saga[2].clone(), id));
        notes.count(if is_done {
            "orders done"
        } else {
            "orders compensated"
        });
    }
    require(trails.is_empty(), || {
        format!("orders without a saga: {trails:?}")
    })?;
    require(notes.books.started.is_empty(), || {
        format!("acknowledged and lost: {:?}", notes.books.started)
    })
}

/// One saga for each second, each with its effect once.
fn check_schedule(notes: &mut Notes, sagas: &Rows, ticks: &Rows) -> Result<(), String> {
    let (ticks, mut seconds) = (by_first(ticks), Vec::new());
    for saga in sagas.iter().filter(|saga| saga[1] == "schedule:tick") {
        let times = ticks.get(&*saga[0]).copied();
        let fits = matches!((&*saga[3], times), ("done", Some("1")) | ("running", None));
        require(fits, || format!("{saga:?} has ticked {times:?} times"))?;
        let time = saga[2]
            .trim_end_matches('Z')
            .split('T')
            .nth(1)
            .expect("a time");
        let parts = time
            .split(':')
            .map(|part| part.parse::<i64>().expect("a number"));
        seconds.push(parts.fold(0, |sum, part| 60 * sum + part));
        notes.count("moments of the schedule");
    }
    seconds.sort_unstable();
    require(seconds.is_sorted_by(|a, b| a + 1 == *b), || {
        format!("the schedule has fired at the seconds {seconds:?}")
    })
}

fn check_money(balances: &Rows) -> Result<(), String> {
    let money: i64 = balances
        .iter()
        .map(|row| row[0].parse::<i64>().expect("a number"))
        .sum();
    require(money == MONEY, || {
        format!("there is {money} in the accounts")
    })
}
