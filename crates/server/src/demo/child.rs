//! A process of the demo or of `backup verify`: this program again, as a child that ends with its parent.

use std::io;
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

/// How long a process may take to be ready, and to stop.
const START_TIMEOUT: Duration = Duration::from_secs(30);
pub const STOP_TIMEOUT: Duration = Duration::from_secs(15);

const ANY_PORT: &str = "127.0.0.1:0";

/// All that a child gets of the variables `PHANTOMDB_…`. The others are meant for the node of this machine, and would lead the
/// child into that one's cluster or files.
const INHERITED: [&str; 5] = [
    "CACHE_SIZE",
    "COLUMN_CACHE_SIZE",
    "LOG",
    "MEMORY_LIMIT",
    "ROW_CACHE_SIZE",
];

pub struct DemoChild {
    child: Child,
    /// Where clients connect.
    pub url: String,
}

impl DemoChild {
    /// Starts `phantomdb` with these arguments, and waits until it says where clients connect.
    pub async fn start(arguments: &[impl AsRef<str>]) -> Result<DemoChild, String> {
        let arguments: &[&str] = &Vec::from_iter(arguments.iter().map(AsRef::as_ref));
        let mut child =
            spawn(arguments).map_err(|error: io::Error| format!("cannot start: {error}"))?;
        let Some(stdout) = child.stdout.take() else {
            return Err("the process has no output".to_string());
        };
        let mut lines = BufReader::new(stdout).lines();
        let line = tokio::time::timeout(START_TIMEOUT, lines.next_line())
            .await
            .map_err(|_| format!("{} was not ready after {START_TIMEOUT:?}", arguments[0]))?
            .map_err(|error| format!("the output of {}: {error}", arguments[0]))?;
        let url = line
            .as_deref()
            .and_then(|line| {
                line.split_whitespace()
                    .find(|word| word.starts_with("postgres://"))
            })
            .ok_or("it did not start; its message is above")?
            .to_string();
        // It says no more, but must never block on a full pipe.
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        Ok(DemoChild { child, url })
    }

    /// For `kill -9`, by which a node's end can be tried.
    pub fn pid(&self) -> Option<u32> {
        self.child.id()
    }

    /// `kill -9`.
    pub async fn kill(&mut self) {
        // It fails for a process that has ended already.
        let _ = self.child.kill().await;
    }

    pub async fn stop(&mut self) {
        // It ends with its standard input.
        drop(self.child.stdin.take());
        let stopped = tokio::time::timeout(STOP_TIMEOUT, self.child.wait()).await;
        if stopped.is_err() {
            self.kill().await;
        }
    }
}

fn spawn(arguments: &[&str]) -> io::Result<Child> {
    let mut command = std::process::Command::new(std::env::current_exe()?);
    for (name, _) in std::env::vars_os() {
        let own = name.to_str().and_then(|it| it.strip_prefix("PHANTOMDB_"));
        if own.is_some_and(|it| !INHERITED.contains(&it)) {
            command.env_remove(name);
        }
    }
    command
        .args(arguments)
        .arg("--until-stdin-ends")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        // A Ctrl-C at the terminal is for the shell, not for the node.
        .process_group(0);
    Command::from(command).kill_on_drop(true).spawn()
}

/// The address itself if nobody listens there, else one with a port that is free now.
pub fn free(address: &str) -> Result<String, String> {
    let listener = TcpListener::bind(address).or_else(|_| TcpListener::bind(ANY_PORT));
    let address = listener.and_then(|listener| listener.local_addr());
    let address = address.map_err(|error| format!("no port is free: {error}"))?;
    Ok(address.to_string())
}
