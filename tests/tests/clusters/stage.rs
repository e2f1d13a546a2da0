//! A story told over clusters of one node each, in virtual time and without faults.

use super::net::{Net, Remote, simulate};
use crate::sagas::node::Node;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use sim::cluster_world::Options;
use sim::cluster_world::guest::{Guest, Seat};
use sim::cluster_world::neighbours::Neighbour;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// No story takes longer, in virtual nanoseconds.
const STORY_NANOS: u64 = 600_000_000_000;
/// Streams have done all that they will after so many virtual milliseconds, also if they had to give a silent link up first.
const QUIET_MILLIS: u64 = 7000;

type Story = Box<dyn FnOnce(Stage) -> BoxFuture<'static, ()> + Send>;

/// A session in each cluster.
pub struct Stage {
    net: Arc<Net>,
    node: Node,
    sessions: Vec<Remote>,
}

struct Play {
    net: Arc<Net>,
    story: Mutex<Option<Story>>,
    clusters: usize,
    is_over: AtomicBool,
}

struct Cast(Arc<Play>, usize);

/// Tells a story over clusters whose clocks are so many seconds ahead.
pub fn tell<F>(ahead_seconds: &[u64], story: impl FnOnce(Stage) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    let play = Arc::new(Play {
        net: Arc::default(),
        story: Mutex::new(Some(Box::new(|stage| Box::pin(story(stage))))),
        clusters: ahead_seconds.len(),
        is_over: AtomicBool::new(false),
    });
    let clusters = (0..).zip(ahead_seconds).map(|(number, seconds)| Neighbour {
        options: Options {
            nodes: 1,
            fault_nanos: STORY_NANOS,
            faults: Some(Vec::new()),
            ..Options::default()
        },
        guest: Arc::new(Cast(Arc::clone(&play), number)),
        ahead_nanos: seconds * 1_000_000_000,
    });
    simulate(1, &Vec::from_iter(clusters)).unwrap_or_else(|violation| panic!("{violation}"));
}

impl Guest for Cast {
    fn start(self: Arc<Self>, seat: Seat) {
        let spawn = Arc::clone(&seat.env.spawn);
        let life = async move {
            let Cast(play, cluster) = &*self;
            let (node, _presence) = play.net.join(*cluster, seat).await;
            let story = play.story.lock().take();
            if let Some(story) = story {
                node.sleep(2000).await;
                let sessions =
                    (0..play.clusters).map(|it| play.net.connect(it, 0).expect("it serves"));
                let (net, sessions) = (Arc::clone(&play.net), sessions.collect());
                story(Stage {
                    net,
                    node,
                    sessions,
                })
                .await;
                play.is_over.store(true, Ordering::Relaxed);
            }
            std::future::pending::<()>().await;
        };
        spawn.spawn("story", Box::pin(life));
    }

    fn wind_down(&self) {}

    fn verdict(&self) -> Option<Result<(), String>> {
        self.0.is_over.load(Ordering::Relaxed).then_some(Ok(()))
    }

    fn describe(&self) -> String {
        "the story has not ended".into()
    }
}

impl Stage {
    /// Each statement is later than the one before, by every clock that is not ahead.
    pub async fn at(&self, cluster: usize, sql: &str) -> Vec<String> {
        self.pass(50).await;
        let result = self.sessions[cluster].run(sql).await;
        result.unwrap_or_else(|error| panic!("cluster {cluster}: {sql}: {error:?}"))
    }

    /// The state and the message of an error.
    pub async fn fails(&self, cluster: usize, sql: &str) -> String {
        let error = self.sessions[cluster].run(sql).await.expect_err(sql);
        format!("{}: {}", error.state.as_str(), error.message)
    }

    pub async fn everywhere(&self, sql: &str) {
        for cluster in 0..self.sessions.len() {
            self.at(cluster, sql).await;
        }
    }

    /// Once streams have had their time, a query gives these rows in every cluster.
    pub async fn expect(&self, sql: &str, rows: &[&str]) {
        self.pass(1500).await;
        for cluster in 0..self.sessions.len() {
            let found = self.at(cluster, sql).await;
            if found != rows {
                let streams = self
                    .at(0, "SELECT name, state, last_error FROM phantom.streams")
                    .await;
                panic!("cluster {cluster}: {sql}\n{found:#?}\nis not\n{rows:#?}\n{streams:?}");
            }
        }
    }

    /// Makes the stream `far` of these tables, in both directions between the first two clusters.
    pub async fn join(&self, tables: &str) {
        self.at(0, &format!("SELECT phantom.replicate(from => '1', tables => '{{{tables}}}', direction => 'both', name => 'far')")).await;
        self.pass(1500).await;
    }

    pub fn cut(&self) {
        self.net.cut_off.lock().extend(0..self.sessions.len());
    }

    pub async fn heal(&self) {
        self.net.cut_off.lock().clear();
        self.pass(QUIET_MILLIS).await;
    }

    /// Runs statements in their order while no cluster reaches another.
    pub async fn apart(&self, statements: &[(usize, &str)]) {
        self.cut();
        for (cluster, sql) in statements {
            self.at(*cluster, sql).await;
        }
        self.heal().await;
    }

    pub async fn pass(&self, millis: u64) {
        self.node.sleep(millis).await;
    }
}
