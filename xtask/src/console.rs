//! The web console in a real browser, against the demo's cluster and shop. The steps are in `xtask/console`.

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use crate::clients::Scratch;
use crate::peer::{Peer, tied_to_this_task, within, workspace_folder};

/// The whole tour takes two minutes on a quiet machine.
const TOUR_LIMIT: Duration = Duration::from_secs(900);

#[derive(clap::Args)]
#[command(after_help = "Needs node, npm and Chromium (apt-get install chromium).")]
pub struct Args {
    /// A PhantomDB program to start instead of this workspace's release build.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// The browser [default: chromium, found on PATH].
    #[arg(long)]
    browser: Option<PathBuf>,
    /// So many nodes without regions, instead of nine in three.
    #[arg(long)]
    nodes: Option<u32>,
    /// Replace the screenshots in docs/console.
    #[arg(long)]
    publish: bool,
    /// Keep the scratch folder with the installed packages for the next run.
    #[arg(long)]
    keep: bool,
}

/// `phantomdb demo`, which lives as long as its standard input.
struct Demo(Child);

impl Drop for Demo {
    fn drop(&mut self) {
        // Waiting closes that first.
        let _ = self.0.wait();
    }
}

pub fn run(args: Args) -> Result<bool> {
    let browser = args.browser.or_else(|| {
        let path = std::env::var_os("PATH")?;
        let mut all = std::env::split_paths(&path).map(|folder| folder.join("chromium"));
        all.find(|program| program.exists())
    });
    let browser = browser.context("no chromium on PATH; name a browser with --browser")?;
    let program = Peer::Phantom.program(args.binary.as_deref())?;
    let scratch = Scratch::open(args.keep)?;
    let packages = scratch.folder_with_browser_driver()?;

    let shape = match args.nodes {
        Some(nodes) => format!("--nodes={nodes}"),
        None => "--regions=3".to_owned(),
    };
    let started = tied_to_this_task(program.path(), "TERM")
        .args(["demo", shape.as_str()])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let mut demo = Demo(started.context("cannot start the demo")?);
    let url = url_of(&mut demo)?;

    let mut tour = within(TOUR_LIMIT, "node");
    tour.arg(workspace_folder().join("xtask/console/tour.js"))
        .env("NODE_PATH", packages.join("node_modules"))
        .env("DSN", url)
        .env("BROWSER", browser);
    if args.publish {
        tour.env("SCREENSHOTS", workspace_folder().join("docs/console"));
    }
    Ok(tour.status().context("cannot run node")?.success())
}

/// What the demo says once the shop is loaded.
fn url_of(demo: &mut Demo) -> Result<String> {
    let stderr = demo.0.stderr.take().context("the demo has no output")?;
    let mut lines = BufReader::new(stderr).lines().map_while(Result::ok);
    let mut said = Vec::new();
    while let Some(line) = lines.next() {
        if line.starts_with("postgres://") {
            // Its nodes must never block on a full pipe.
            std::thread::spawn(move || lines.for_each(drop));
            return Ok(line);
        }
        said.push(line);
    }
    bail!("the demo did not start:\n{}", said.join("\n"))
}
