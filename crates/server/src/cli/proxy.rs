//! The arguments of `phantomdb proxy`.

use crate::config::Address;
use crate::proxy::limits::MAX_SESSIONS;
use crate::proxy::node_tls::NodeTlsMode;
use clap::{Args, ValueEnum};
use std::path::PathBuf;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  phantomdb proxy --join 127.0.0.1
  phantomdb proxy --join dns:db.example.com --certs-dir certs-proxy
  phantomdb proxy --nodes 10.0.0.1:5450,10.0.0.2:5450=3 --policy weighted
  phantomdb proxy --join db1,db2:5451 --listen 0.0.0.0:5440 --tls-cert p.crt --tls-key p.key

Clients connect to it as to a node. It sends each to a node that is well; when a node drains, its sessions
are ended outside of transactions, so that they come back on another. SIGUSR1 prints a table of the nodes,
as does the page /stats.

Who may come in:
  A node lets clients of its own machine in without a password, and the proxy is such a client if it runs
  there. So the proxy carries clients of other machines only to nodes with addresses that are not loopback
  ones: those ask for a password. Another listen address than a loopback one needs --tls-cert and --tls-key,
  --tls-passthrough, or --insecure, which lets everybody in.

TLS:
  With a certificate, clients' TLS ends at the proxy and begins anew to the nodes (--node-tls, --node-ca).
  Clients that bind their password to the certificate (channel_binding, the default of libpq) need a proxy
  with the nodes' own certificate, or channel_binding=disable. Without a certificate, clients get no TLS; with
  --tls-passthrough it ends at the nodes: such sessions are not moved when a node drains.")]
pub struct ProxyArgs {
    /// Some nodes, as `start --join` takes them: host, host:port, `[v6]:port`, or `dns:NAME[:PORT]`; the others
    /// are found by them. Or http://host:port, where nodes answer HTTP, for a proxy without a certificate
    #[arg(
        long,
        value_name = "ADDRS",
        value_delimiter = ',',
        env = "PHANTOMDB_PROXY_JOIN",
        required_unless_present = "nodes"
    )]
    pub join: Vec<String>,

    /// Folder with ca.crt, node.crt and node.key: to ask nodes that were started with --certs-dir
    #[arg(long, value_name = "DIR", env = "PHANTOMDB_CERTS_DIR")]
    pub certs_dir: Option<PathBuf>,

    /// SQL addresses of all nodes, each with a weight if wanted, instead of --join
    #[arg(
        long,
        value_name = "HOST:PORT[=WEIGHT]",
        value_delimiter = ',',
        env = "PHANTOMDB_PROXY_NODES",
        conflicts_with = "join"
    )]
    pub nodes: Vec<String>,

    /// Address for PostgreSQL clients
    #[arg(
        long,
        value_name = "ADDR",
        env = "PHANTOMDB_PROXY_LISTEN",
        default_value = "127.0.0.1:5440"
    )]
    pub listen: Address,

    /// Address for /health, /ready, /metrics and /stats, or `none`
    #[arg(
        long,
        value_name = "ADDR",
        env = "PHANTOMDB_PROXY_HTTP_ADDR",
        default_value = "127.0.0.1:5442"
    )]
    pub http_addr: Address,

    /// How a node is chosen for a new session
    #[arg(
        long,
        value_enum,
        env = "PHANTOMDB_PROXY_POLICY",
        default_value = "least-connections"
    )]
    pub policy: ProxyPolicy,

    /// Most sessions at a time
    #[arg(long, value_name = "N", default_value_t = MAX_SESSIONS)]
    pub max_connections: usize,

    /// Certificate chain for clients' TLS, a PEM file
    #[arg(
        long,
        value_name = "FILE",
        env = "PHANTOMDB_TLS_CERT",
        requires = "tls_key"
    )]
    pub tls_cert: Option<PathBuf>,

    /// Private key for clients' TLS, a PEM file
    #[arg(
        long,
        value_name = "FILE",
        env = "PHANTOMDB_TLS_KEY",
        requires = "tls_cert"
    )]
    pub tls_key: Option<PathBuf>,

    /// Clients' TLS ends at the nodes
    #[arg(long, conflicts_with = "tls_cert")]
    pub tls_passthrough: bool,

    /// When connections to the nodes are encrypted
    #[arg(long, value_enum, default_value = "auto")]
    pub node_tls: NodeTlsMode,

    /// Certificates, a PEM file, that nodes' certificates must be signed with; makes TLS a must
    #[arg(long, value_name = "FILE")]
    pub node_ca: Option<PathBuf>,

    /// Tell the nodes each client's address (PROXY protocol); they must have this proxy in --trusted-proxies
    #[arg(long)]
    pub proxy_protocol: bool,

    /// Take clients of any machine without TLS; unless --proxy-protocol is given, nodes that trust the proxy let them all in
    #[arg(long)]
    pub insecure: bool,

    /// Stop when the standard input ends: a parent's proxy does not outlive it
    #[arg(long, hide = true)]
    pub until_stdin_ends: bool,

    /// What to log: error, warn, info, debug, or a filter
    #[arg(
        long,
        value_name = "LEVEL",
        env = "PHANTOMDB_LOG",
        default_value = "warn"
    )]
    pub log: String,

    #[command(flatten)]
    pub log_output: crate::logging::LogOutput,
}

/// See `sharding::Policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ProxyPolicy {
    /// The one with the fewest sessions
    LeastConnections,
    /// Each in turn
    RoundRobin,
    /// Any
    Random,
    /// In turn, each as often as its weight says
    Weighted,
    /// Of two drawn at random the one that answers sooner
    Latency,
}
