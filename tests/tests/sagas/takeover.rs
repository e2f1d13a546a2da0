//! How long sagas stand still when the machine that runs them dies or hangs.

use super::node::{Members, Node, simulate};
use parking_lot::Mutex;
use saga::http::{self, Request, Response};
use sim::cluster_world::guest::{Guest, Seat};
use sim::cluster_world::{Fault, Options};
use sim::executor::{NodeId, running};
use std::sync::Arc;
use std::time::Duration;
use types::env::{BoxFuture, Env};

const MILLI: u64 = 1_000_000;
const STEPS: usize = 30;

/// One saga of many requests, each of which takes a tenth of a second. No client is there to find the new lease holder.
#[derive(Default)]
struct Relay {
    members: Members,
    /// By which node each was sent, when, and with which key.
    requests: Mutex<Vec<(NodeId, u64, String)>>,
}

struct Server(Arc<Relay>, Env);

impl http::Client for Server {
    fn send(&self, request: Request) -> BoxFuture<Result<Response, String>> {
        let (node, nanos) = running();
        self.0
            .requests
            .lock()
            .push((node, nanos, request.idempotency_key));
        let pause = self.1.clock.sleep(Duration::from_millis(100));
        Box::pin(async move {
            pause.await;
            let (status, body) = (200, Vec::new());
            Ok(Response { status, body })
        })
    }
}

impl Guest for Relay {
    fn start(self: Arc<Self>, seat: Seat) {
        let spawn = Arc::clone(&seat.env.spawn);
        let life = async move {
            let node = Node::open(seat, Arc::clone(&self.members)).await;
            node.instance
                .send_http_with(Arc::new(Server(self, node.env.clone())));
            let steps =
                (0..STEPS).map(|step| format!(r#"{{"name": "{step}", "http": "http://x"}}"#));
            let steps = steps.collect::<Vec<_>>().join(",");
            let sql = format!(
                r#"SELECT phantom.define_saga('relay', '{{"steps": [{steps}]}}'); SELECT phantom.start_saga('relay', key => 'k')"#
            );
            while node.run(&mut None, &sql).await.is_err() {}
            std::future::pending::<()>().await;
        };
        spawn.spawn("relay", Box::pin(life));
    }

    fn wind_down(&self) {}

    fn verdict(&self) -> Option<Result<(), String>> {
        let requests = self.requests.lock();
        let last = format!("-{STEPS}");
        requests.last()?.2.ends_with(&last).then_some(Ok(()))
    }

    fn describe(&self) -> String {
        format!("{:?}", self.requests.lock())
    }
}

#[test]
fn a_saga_goes_on_within_two_seconds_of_its_owners_death() {
    for seed in 1..5 {
        let crash = Fault::Crash {
            node: NodeId(1),
            machine: true,
            away_nanos: 60_000 * MILLI,
            moves: false,
        };
        // It closes no connection.
        let hang = Fault::Stop {
            node: NodeId(1),
            nanos: 60_000 * MILLI,
        };
        let fault = if seed % 2 == 1 { crash } else { hang };
        let options = Options {
            fault_nanos: 4000 * MILLI,
            faults: Some(vec![(1000 * MILLI + seed * 70 * MILLI, fault)]),
            ..Options::default()
        };
        let relay = Arc::new(Relay::default());
        simulate(seed, &options, relay.clone()).unwrap_or_else(|it| panic!("{it}"));
        let requests = relay.requests.lock();
        let moves = requests.windows(2).filter(|pair| pair[0].0 != pair[1].0);
        let gaps: Vec<u64> = moves.map(|pair| (pair[1].1 - pair[0].1) / MILLI).collect();
        println!("seed {seed}: {gaps:?} ms");
        assert!(
            !gaps.is_empty() && gaps.iter().all(|gap| *gap < 2000),
            "{gaps:?}"
        );
        assert!(requests.len() <= STEPS + gaps.len());
    }
}
