//! An actuator that starts nodes as processes of this machine, each in a folder of its own below one that all share.
//!
//! The folders are all its state, so any node can remove one that another has started. `node-PORT` belongs to the node
//! with that port for other nodes. Its file `log` is the process's output and is locked before the process inherits it:
//! the lock is free exactly when the process has ended, which it does by itself once it is decommissioned.
//!
//! A process outlives the node that has started it, unless that one ends with its standard input: then they share it.

use super::join_list;
use crate::config::{Config, LoopbackAuth};
use cluster::scaling::{Actuator, Member, Order};
use std::fs::{self, File};
use std::io;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use types::StoreId;
use types::env::BoxFuture;

const FOLDER_PREFIX: &str = "node-";
const LOG: &str = "log";
/// A slip of the finger in a policy must not bring the machine down.
const MAX_PROCESSES: usize = 32;
/// Between two looks whether a process has ended.
const POLL: Duration = Duration::from_millis(100);

/// See the module.
#[derive(Clone)]
pub struct Local {
    folder: PathBuf,
    /// What new nodes have in common with this one.
    settings: Vec<String>,
    shares_stdin: bool,
}

impl Local {
    pub(super) fn new(folder: &Path, config: &Config) -> Result<Local, String> {
        if !config.rpc_addr.ip().is_loopback() {
            return Err("local: is for clusters on one machine, with a loopback --rpc-addr".into());
        }
        let made = fs::create_dir_all(folder).and_then(|()| folder.canonicalize());
        let folder = made.map_err(|error| format!("{}: {error}", folder.display()))?;
        let (cluster, millis) = (&config.cluster, |it: Duration| {
            format!("{}ms", it.as_millis())
        });
        let certs = config.certs_dir.as_ref().map(|it| it.display().to_string());
        let client_ca = config.tls_client_ca.as_ref().filter(|_| certs.is_some());
        let client_ca = client_ca.map_or("none".to_owned(), |it| it.display().to_string());
        let loopback_auth = match config.loopback_auth {
            LoopbackAuth::Trust => "trust",
            LoopbackAuth::Password => "password",
        };
        let shown =
            |file: &Option<PathBuf>| file.iter().map(|it| it.display().to_string()).collect();
        let settings = [
            ("scale-with", format!("local:{}", folder.display())),
            ("cluster-name", cluster.cluster_name.clone()),
            ("locality", cluster.locality.to_string()),
            ("max-clock-offset", millis(cluster.max_clock_offset)),
            ("time-until-dead", millis(cluster.time_until_dead)),
            ("unavailable-after", millis(cluster.unavailable_after)),
            ("gc-ttl", millis(config.gc_ttl)),
            ("shard-max-bytes", config.shard_max_bytes.to_string()),
            ("cache-size", config.cache_bytes.to_string()),
            ("memory-limit", config.memory_limit_bytes.to_string()),
            ("max-connections", config.max_connections.to_string()),
            ("certs-dir", certs.unwrap_or_default()),
            ("tls-client-ca", client_ca),
            ("loopback-auth", loopback_auth.to_owned()),
            ("hba-file", shown(&config.hba_file)),
            ("ident-file", shown(&config.ident_file)),
            ("trusted-proxies", config.trusted_proxies.to_string()),
            ("log", config.log.clone()),
        ];
        let settings = settings.iter().filter(|(_, value)| !value.is_empty());
        Ok(Local {
            settings: settings
                .map(|(name, value)| format!("--{name}={value}"))
                .chain(
                    (config.settings.iter()).map(|(name, value)| format!("--set={name}={value}")),
                )
                .collect(),
            shares_stdin: config.until_stdin_ends,
            folder,
        })
    }

    fn folder_of(&self, member: &Member) -> PathBuf {
        let port = member.address.rsplit(':').next().unwrap_or_default();
        let port: u16 = port.parse().unwrap_or(0);
        self.folder.join(format!("{FOLDER_PREFIX}{port}"))
    }

    fn start_missing(&self, order: &Order) -> io::Result<()> {
        let running = running(&self.folder)?;
        let members = Vec::from_iter(order.members.iter().map(|it| self.folder_of(it)));
        let on_their_way = running.iter().filter(|it| !members.contains(it)).count();
        let count = order.missing().saturating_sub(on_their_way);
        if running.len() + count > MAX_PROCESSES {
            let why = format!("at most {MAX_PROCESSES} are started on one machine");
            return Err(io::Error::other(why));
        }
        (0..count).try_for_each(|_| self.start(&join_list(order)))
    }

    fn start(&self, join: &str) -> io::Result<()> {
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let folder = self
            .folder
            .join(format!("{FOLDER_PREFIX}{}", address.port()));
        fs::create_dir(&folder)?;
        let log = File::create(folder.join(LOG))?;
        log.try_lock().map_err(io::Error::other)?;
        let mut command = tokio::process::Command::new(std::env::current_exe()?);
        // This node's own folder, addresses and file may stand there.
        let variables = std::env::vars_os().map(|(name, _)| name);
        for name in variables.filter(|it| it.as_encoded_bytes().starts_with(b"PHANTOMDB_")) {
            command.env_remove(name);
        }
        command
            .args(["start", "--join", join, "--rpc-addr", &address.to_string()])
            .args(["--sql-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"])
            .arg("--data")
            .arg(folder.join("data"))
            .args(&self.settings)
            .stdout(log.try_clone()?)
            .stderr(log)
            // A Ctrl-C at this node's terminal is for this node.
            .process_group(0);
        match self.shares_stdin {
            true => command.arg("--until-stdin-ends").stdin(Stdio::inherit()),
            false => command.stdin(Stdio::null()),
        };
        let mut child = command.spawn()?;
        tokio::spawn(async move { child.wait().await });
        Ok(())
    }
}

impl Actuator for Local {
    fn removable(&self, members: &[Member]) -> Vec<StoreId> {
        let own = members.iter().filter(|it| self.folder_of(it).is_dir());
        own.map(|member| member.id).collect()
    }

    fn add(&self, order: Order) -> BoxFuture<Result<(), String>> {
        let this = self.clone();
        Box::pin(async move {
            let started = tokio::task::spawn_blocking(move || this.start_missing(&order)).await;
            let started = started.unwrap_or_else(|panic| Err(panic.into()));
            started.map_err(|error| format!("a node cannot be started: {error}"))
        })
    }

    fn remove(&self, _order: Order, node: Member) -> BoxFuture<Result<(), String>> {
        let folder = self.folder_of(&node);
        Box::pin(async move {
            until_ended(&folder).await;
            match tokio::fs::remove_dir_all(&folder).await {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(format!("{}: {error}", folder.display()))
                }
                _ => Ok(()),
            }
        })
    }
}

/// Waits for the end of the processes that were started below this folder. The caller bounds the time.
pub(crate) async fn until_all_ended(folder: &Path) {
    for node in running(folder).unwrap_or_default() {
        until_ended(&node).await;
    }
}

async fn until_ended(node: &Path) {
    while is_running(node) {
        tokio::time::sleep(POLL).await;
    }
}

fn running(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let nodes = fs::read_dir(folder)?.flatten().map(|entry| entry.path());
    Ok(nodes.filter(|node| is_running(node)).collect())
}

fn is_running(node: &Path) -> bool {
    File::open(node.join(LOG)).is_ok_and(|log| log.try_lock_shared().is_err())
}
