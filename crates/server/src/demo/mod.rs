//! `phantomdb demo`: nodes with a sample database, a proxy in front of them if there are several, and the shell.
//! Leaving the shell stops all of them and removes their folders; so do SIGTERM and the end of this process.

mod autoscale;
pub(crate) mod child;
mod node;
mod regions;
mod shop;

pub use autoscale::Bounds;

use crate::cli::DemoArgs;
use crate::shell::{Shell, Source};
use bytes::Bytes;
use child::{DemoChild, STOP_TIMEOUT, free};
use futures::future::join_all;
use futures::{SinkExt, pin_mut};
use indicatif::{ProgressBar, ProgressStyle};
use node::DemoNode;
use regions::{REGIONS, RegionCommands, ZONES};
use std::io::IsTerminal;
use std::process::ExitCode;
use std::sync::Arc;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Mutex;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls};

/// Generated rows are sent in pieces of about this many bytes.
const PIECE_BYTES: usize = 64 << 10;
/// What a shell's exit code is after SIGTERM.
const EXIT_TERMINATED: i32 = 143;

/// More than this a laptop would not run well.
const MOST_NODES: u32 = 9;

/// The port of `phantomdb proxy`, or any free one.
const PROXY_ADDR: &str = "127.0.0.1:5440";

/// What the demo has started.
#[derive(Default)]
struct Started {
    nodes: Vec<DemoNode>,
    proxy: Option<DemoChild>,
    /// Of the nodes that the cluster starts by itself. They end with the first one's standard input.
    scaled: Option<TempDir>,
    /// Of the processes' logs, which would stand between the lines of the shell.
    logs: Option<TempDir>,
}

type Processes = Arc<Mutex<Started>>;

pub fn run(args: &DemoArgs) -> Result<ExitCode, String> {
    if !(1..=MOST_NODES).contains(&args.nodes) {
        return Err(format!("--nodes must be 1 to {MOST_NODES}"));
    }
    if args.regions.is_some_and(|count| count != REGIONS.len()) {
        return Err("--regions must be 3: fewer cannot survive the loss of one, and more a laptop would not run well".to_owned());
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .map_err(|error| error.to_string())?;
    let processes = Processes::default();
    runtime.spawn(stop_on_signal(Arc::clone(&processes)));
    let result = run_with(&runtime, args, &processes);
    runtime.block_on(stop(&processes));
    result
}

async fn start(args: &DemoArgs, processes: &Processes) -> Result<(), String> {
    let in_zones = |region| ZONES.map(|zone| Some((region, zone)));
    let places = match (args.regions, args.autoscale) {
        (Some(_), _) => REGIONS.into_iter().flat_map(in_zones).collect(),
        // Its policy starts the others.
        (None, Some(_)) => vec![None],
        (None, None) => vec![None; args.nodes as usize],
    };
    let mut more = Vec::new();
    if args.autoscale.is_some() {
        let folder = node::temporary_folder()?;
        more.push(format!("--scale-with=local:{}", folder.path().display()));
        processes.lock().await.scaled = Some(folder);
    }
    let mut logs = node::temporary_folder()?;
    logs.disable_cleanup(args.keep);
    let folder = logs.path().to_owned();
    let log_file = |name: &str| format!("--log-file={}/{name}.log", folder.display());
    processes.lock().await.logs = Some(logs);
    for (place, number) in places.into_iter().zip(1..) {
        let more = [&more[..], &[log_file(&format!("node-{number}"))]].concat();
        let first = processes
            .lock()
            .await
            .nodes
            .first()
            .map(|node| node.rpc.clone());
        let mut node = DemoNode::start(first.as_deref(), place, &more).await?;
        if args.keep {
            node.keep_folder();
        }
        processes.lock().await.nodes.push(node);
    }
    let mut started = processes.lock().await;
    // With regions it matters which node a client speaks to.
    if (started.nodes.len() > 1 || args.autoscale.is_some()) && args.regions.is_none() {
        let nodes: Vec<&str> = started.nodes.iter().map(|node| &node.rpc[..]).collect();
        let (join, listen) = (nodes.join(","), free(PROXY_ADDR)?);
        let log_file = log_file("proxy");
        let arguments = [
            "proxy",
            "--join",
            &join,
            "--listen",
            &listen,
            "--http-addr",
            "none",
            &log_file,
        ];
        started.proxy = Some(DemoChild::start(&arguments).await?);
    }
    Ok(())
}

fn run_with(runtime: &Runtime, args: &DemoArgs, processes: &Processes) -> Result<ExitCode, String> {
    runtime.block_on(start(args, processes))?;
    let started = runtime.block_on(processes.lock());
    let first = started.nodes.first().ok_or("there is no node")?;
    let loading = first.process.url.clone();
    let url = started
        .proxy
        .as_ref()
        .map_or(&loading, |proxy| &proxy.url)
        .clone();
    let introduction = introduction(&url, &started, args.keep);
    drop(started);
    if let Some(bounds) = args.autoscale {
        return runtime.block_on(async {
            tokio::select! {
                told = autoscale::run(&loading, &url, bounds) => told.map(|()| ExitCode::SUCCESS),
                _ = tokio::signal::ctrl_c() => Ok(ExitCode::FAILURE),
            }
        });
    }
    let bar = ProgressBar::new(0);
    let client = runtime
        .block_on(load(&loading, &bar, args.regions.is_some()))
        .map_err(|error| format!("loading the sample database failed: {}", chain(&error)))?;
    if args.regions.is_some() {
        runtime.block_on(regions::until_placed(&client))?;
    }
    drop(client);
    bar.finish_and_clear();

    let interactive = std::io::stdin().is_terminal();
    if interactive {
        println!("{introduction}");
    }
    let mut shell = Shell::connect(&url).map_err(|error| error.0)?;
    if args.regions.is_some() {
        shell.show_times();
        shell.extend(Box::new(RegionCommands {
            runtime: runtime.handle().clone(),
            processes: Arc::clone(processes),
            region: REGIONS[0],
        }));
    }
    if interactive {
        shell.interact();
        Ok(ExitCode::SUCCESS)
    } else {
        eprintln!("{url}");
        Ok(shell.run_sources(&[Source::Stdin]))
    }
}

/// All at once: nobody is left to hand leases to.
async fn stop(processes: &Processes) {
    let mut started = std::mem::take(&mut *processes.lock().await);
    if let Some(proxy) = &mut started.proxy {
        proxy.stop().await;
    }
    join_all(started.nodes.iter_mut().map(DemoNode::stop)).await;
    if let Some(folder) = &started.scaled {
        let ended = crate::scaling::until_all_ended(folder.path());
        if tokio::time::timeout(STOP_TIMEOUT, ended).await.is_err() {
            eprintln!("some of the demo's nodes are still stopping");
        }
    }
}

/// The shell's line editor blocks its thread, so the process is ended from here.
async fn stop_on_signal(processes: Processes) {
    let (Ok(mut terminate), Ok(mut hangup)) = (
        signal(SignalKind::terminate()),
        signal(SignalKind::hangup()),
    ) else {
        return;
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = hangup.recv() => {}
    }
    stop(&processes).await;
    std::process::exit(EXIT_TERMINATED);
}

/// What a person is told before the first prompt.
fn introduction(url: &str, started: &Started, kept: bool) -> String {
    let nodes = &started.nodes;
    let mut text = String::from(
        "\nA web shop is loaded: customers, products, orders, order_items, wallets, and the saga checkout.\n",
    );
    let mut say = |line: String| {
        text.push_str(&line);
        text.push('\n');
    };
    say(format!("  psql, drivers:  {url}"));
    say(format!("  another shell:  phantomdb sql {url}"));
    say(format!("  web console:    http://{}/", nodes[0].http));
    if let Some(logs) = &started.logs {
        say(format!("  logs:           {}", logs.path().display()));
    }
    let has_regions = nodes.iter().any(|node| node.region.is_some());
    if has_regions {
        say(format!(
            "That is a node in {}. Regions are {} apart, and any one of them may die:",
            REGIONS[0],
            regions::ROUND_TRIP
        ));
        for (region, nodes) in REGIONS.iter().zip(nodes.chunks(ZONES.len())) {
            say(format!("  {region:15} {}", nodes[0].process.url));
        }
    } else if nodes.len() > 1 {
        say("That is a proxy; behind it are".to_string());
        for (place, node) in nodes.iter().enumerate() {
            let pid = node.process.pid().unwrap_or_default();
            say(format!(
                "  node {}:         {} (process {pid})",
                place + 1,
                node.process.url
            ));
        }
        say(format!(
            "Any one of them may die: kill -9 one, and go on here. See them: phantomdb node ls --url {url}"
        ));
    }
    for folder in nodes.iter().filter(|_| kept).filter_map(DemoNode::folder) {
        say(format!("  kept on exit:   {}", folder.display()));
    }
    match has_regions {
        true => say(format!("\n{}", regions::TOUR)),
        false => say(format!("\nTry:\n\n{}\n", shop::SAMPLE_QUERIES.join("\n\n"))),
    }
    say("\\? for help, \\q to leave. Leaving stops the nodes and removes their data.".to_string());
    text
}

/// Ids whose rows are loaded by one COPY: its transaction's memory is what the node grows by.
const COPY_IDS: u32 = 2500;

async fn load(
    url: &str,
    bar: &ProgressBar,
    over_regions: bool,
) -> Result<Client, tokio_postgres::Error> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(async move {
        // An error shows in the statement that meets it.
        let _ = connection.await;
    });
    let orders = if over_regions {
        regions::ORDERS
    } else {
        shop::ORDERS
    };
    bar.set_length(u64::from(
        shop::CUSTOMERS + shop::PRODUCTS + orders + orders,
    ));
    if let Ok(style) = ProgressStyle::with_template("{msg:24} {wide_bar} {percent:>3} %") {
        bar.set_style(style);
    }
    bar.set_message("creating tables");
    for statement in shop::SCHEMA {
        persist(async || client.batch_execute(statement).await).await?;
    }
    copy(&client, bar, "customers", shop::CUSTOMERS, shop::customer).await?;
    copy(&client, bar, "products", shop::PRODUCTS, shop::product).await?;
    copy(&client, bar, "orders", orders, shop::order).await?;
    copy(&client, bar, "order_items", orders, shop::order_items).await?;
    bar.set_message("defining the checkout");
    persist(async || client.batch_execute(shop::CHECKOUT).await).await?;
    for statement in regions::SCHEMA.iter().filter(|_| over_regions) {
        bar.set_message("placing it in regions");
        persist(async || client.batch_execute(statement).await).await?;
    }
    Ok(client)
}

async fn copy(
    client: &Client,
    bar: &ProgressBar,
    table: &'static str,
    count: u32,
    write: fn(u32, &mut String),
) -> Result<(), tokio_postgres::Error> {
    bar.set_message(format!("loading {table}"));
    let copy = format!("COPY {table} FROM STDIN");
    let mut first = 1;
    while first <= count {
        let last = count.min(first + COPY_IDS - 1);
        persist(async || {
            let sink = client.copy_in::<_, Bytes>(&copy).await?;
            pin_mut!(sink);
            let mut piece = String::new();
            for id in first..=last {
                write(id, &mut piece);
                if piece.len() >= PIECE_BYTES {
                    sink.send(Bytes::from(std::mem::take(&mut piece))).await?;
                }
            }
            sink.send(Bytes::from(piece)).await?;
            sink.finish().await.map(drop)
        })
        .await?;
        bar.inc(u64::from(last - first + 1));
        first = last + 1;
    }
    Ok(())
}

/// How often a transaction is tried that a moving lease makes fail: the cluster is still spreading its shards.
const ATTEMPTS: usize = 10;

async fn persist(
    transaction: impl AsyncFn() -> Result<(), tokio_postgres::Error>,
) -> Result<(), tokio_postgres::Error> {
    for _ in 1..ATTEMPTS {
        match transaction().await {
            Err(error) if error.code() == Some(&SqlState::T_R_SERIALIZATION_FAILURE) => {}
            done => return done,
        }
    }
    transaction().await
}

fn chain(error: &tokio_postgres::Error) -> String {
    match error.as_db_error() {
        Some(error) => format!("{} ({})", error.message(), error.code().code()),
        None => error.to_string(),
    }
}
