//! The command line.

mod cert;
mod operate;
mod proxy;
mod scripts;

pub use cert::{CertCommand, CreateCaArgs, CreateClientArgs, CreateNodeArgs};
pub use operate::{ClusterCommand, NodeAction, NodeCommand, Reach, SagaCommand, SagaId};
pub use proxy::{ProxyArgs, ProxyPolicy};
pub use scripts::Scripts;

use crate::config::{Address, Bytes, LoopbackAuth, Period};
use crate::demo::Bounds;
use crate::discovery::settings::ClusterArgs;
use crate::operate::workload::{SessionCommand, StatementCommand, TableCommand};
use crate::scaling::ScaleWith;
use crate::wire::proxy_protocol::TrustedProxies;
use clap::{Args, Parser, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Parser)]
#[command(
    name = "phantomdb",
    version,
    about = "A distributed SQL database that speaks PostgreSQL",
    arg_required_else_help = true,
    after_help = "Examples:
  phantomdb demo                          a node with sample data, and a SQL shell on it
  phantomdb start --data ./data           a node; connect with any PostgreSQL client
  phantomdb sql                           a SQL shell on the node of this machine
  phantomdb sql -e 'SELECT version()'     one statement, then exit
  phantomdb proxy --join db1              one address in front of a cluster"
)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a node
    Start(Box<StartArgs>),
    /// Run nodes with sample data in temporary folders, and open a SQL shell on them
    Demo(DemoArgs),
    /// Open a SQL shell, or run statements
    Sql(SqlArgs),
    /// Make certificates for the nodes of a cluster and for clients
    #[command(subcommand)]
    Cert(CertCommand),
    /// Run a load balancer in front of a cluster
    Proxy(Box<ProxyArgs>),
    /// See the nodes of a cluster, drain them, remove or replace them
    #[command(subcommand)]
    Node(NodeCommand),
    /// See how a cluster stands; recover it from one node
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// See sagas and their stories; retry or cancel one
    #[command(subcommand)]
    Saga(SagaCommand),
    /// See the sessions of all nodes and who blocks whom; end one
    #[command(subcommand)]
    Session(SessionCommand),
    /// See which statements are slow
    #[command(subcommand)]
    Statement(StatementCommand),
    /// See which tables are large
    #[command(subcommand)]
    Table(TableCommand),
    /// Back up a cluster or a database; list and verify backups
    Backup(Box<crate::operate::BackupArgs>),
    /// Restore a cluster, a database or a table, also as it was at some time
    Restore(Box<crate::operate::RestoreArgs>),
    /// Run the planner and scaling policies against a model of a large cluster
    Simulate(crate::simulate::SimulateArgs),
    /// Print the functions, types, settings and commands of this program, for the documentation
    #[command(hide = true)]
    Reference,
    /// Print the version
    Version,
}

#[derive(Clone, Debug, Default, Args)]
#[command(after_help = "Examples:
  phantomdb start
  phantomdb start --data /var/lib/phantomdb --cache-size 1GiB
  phantomdb start --sql-addr 0.0.0.0:5450 --tls-cert server.crt --tls-key server.key
  phantomdb start --sql-addr 0.0.0.0:5450 --rpc-addr 0.0.0.0:5451 --certs-dir certs
  phantomdb start --config phantomdb.toml
  phantomdb start --join db1,db2:5451 --advertise-addr db3:5451

A configuration file has the same names:
  data = \"/var/lib/phantomdb\"
  sql-addr = \"127.0.0.1:5450\"
  cache-size = \"1GiB\"
  gc-ttl = \"4h\"
  join = [\"db1\", \"dns:db.example.com\"]

Who founds a cluster, when the data folder is empty:
  without --join and --discover    this node, at once; others join it
  with one of them                 never this node: it waits until somebody has a cluster, and joins
  with one of them and --bootstrap this node, once all addresses have answered and none has a cluster
A folder that is in use keeps its cluster. Two clusters never become one.

Clients on this machine need no password, unless --loopback-auth says so. Another listen address than a
loopback one needs TLS, and certificates for clients or a role with a password (CREATE ROLE ann LOGIN
PASSWORD '…'); or --hba-file; or --insecure. Files of certificates and keys are read again when they change.")]
pub struct StartArgs {
    /// Folder of the data; made if it is not there [default: ./phantomdb-data]
    #[arg(long, value_name = "DIR", env = "PHANTOMDB_DATA")]
    pub data: Option<PathBuf>,

    /// Address for PostgreSQL clients [default: 127.0.0.1:5450]
    #[arg(long, value_name = "ADDR", env = "PHANTOMDB_SQL_ADDR")]
    pub sql_addr: Option<Address>,

    /// Folder of a Unix socket for PostgreSQL clients (psql -h DIR), named after the port of --sql-addr. They log in
    /// as those of a loopback address do [default: there is none]
    #[arg(long, value_name = "DIR", env = "PHANTOMDB_SOCKET_DIR")]
    pub socket_dir: Option<PathBuf>,

    /// Folder in which COPY, pg_read_file and their like may read and write files [default: there is none]
    #[arg(long, value_name = "DIR", env = "PHANTOMDB_FILE_DIR")]
    pub file_dir: Option<PathBuf>,

    /// Address for other nodes [default: 127.0.0.1:5451, or any free port if that is taken]
    #[arg(long, value_name = "ADDR", env = "PHANTOMDB_RPC_ADDR")]
    pub rpc_addr: Option<Address>,

    /// Address for the web console, /health, /ready and /metrics, or `none` [default: 127.0.0.1:5452]
    #[arg(long, value_name = "ADDR", env = "PHANTOMDB_HTTP_ADDR")]
    pub http_addr: Option<Address>,

    #[command(flatten)]
    pub cluster: ClusterArgs,

    /// Configuration file (TOML); the command line wins over it
    #[arg(long, value_name = "FILE", env = "PHANTOMDB_CONFIG")]
    pub config: Option<PathBuf>,

    /// Memory for blocks read from disk [default: 64MiB]
    #[arg(long, value_name = "SIZE", env = "PHANTOMDB_CACHE_SIZE")]
    pub cache_size: Option<Bytes>,

    /// Memory for rows and index entries that are read often; 0: keep none
    /// [default: an eighth of --memory-limit if that is given, else of the machine's memory; less --cache-size]
    #[arg(long, value_name = "SIZE", env = "PHANTOMDB_ROW_CACHE_SIZE")]
    pub row_cache_size: Option<Bytes>,

    /// Memory for columns of tables that queries have read, kept for the next query; it counts
    /// as memory of statements, which take it back when they need it; 0: keep none [default, and at
    /// most: half of --memory-limit less 512MiB, or an eighth of it if that is more]
    #[arg(long, value_name = "SIZE", env = "PHANTOMDB_COLUMN_CACHE_SIZE")]
    pub column_cache_size: Option<Bytes>,

    /// Memory for running statements and buffered writes [default: half of the machine's or container's, at most 4GiB]
    #[arg(long, value_name = "SIZE", env = "PHANTOMDB_MEMORY_LIMIT")]
    pub memory_limit: Option<Bytes>,

    /// Most sessions at a time [default: 1000]
    #[arg(long, value_name = "N", env = "PHANTOMDB_MAX_CONNECTIONS")]
    pub max_connections: Option<usize>,

    /// How long old versions of rows are kept [default: 4h]
    #[arg(long, value_name = "TIME", env = "PHANTOMDB_GC_TTL")]
    pub gc_ttl: Option<Period>,

    /// A shard with more bytes of rows is split, in a cluster of several nodes; the same on all
    /// nodes. 0: none is split by itself [default: 512MiB]
    #[arg(long, value_name = "SIZE", env = "PHANTOMDB_SHARD_MAX_BYTES")]
    pub shard_max_bytes: Option<Bytes>,

    /// How much of the data is read in a second to find damage before it matters; 0: none [default: 4MiB]
    #[arg(long, value_name = "SIZE", env = "PHANTOMDB_SCRUB_RATE")]
    pub scrub_rate: Option<Bytes>,

    /// If the store in the data folder is too damaged to be opened: set it aside and join the cluster as a
    /// new, empty node, which is given copies by the others
    #[arg(long)]
    pub replace_damaged_store: bool,

    /// What starts and stops nodes for scaling policies; the same on all nodes: local:FOLDER (processes of this
    /// machine), command:LINE, the URL of a webhook, or kubernetes:STATEFULSET [default: policies are dry runs]
    #[arg(long, value_name = "ACTUATOR", env = "PHANTOMDB_SCALE_WITH")]
    pub scale_with: Option<ScaleWith>,

    /// Folder with ca.crt, node.crt and node.key (see `phantomdb cert`): TLS between nodes, and for SQL
    /// clients unless --tls-cert is given
    #[arg(long, value_name = "DIR", env = "PHANTOMDB_CERTS_DIR")]
    pub certs_dir: Option<PathBuf>,

    /// Certificate chain for TLS with SQL clients, a PEM file
    #[arg(long, value_name = "FILE", env = "PHANTOMDB_TLS_CERT")]
    pub tls_cert: Option<PathBuf>,

    /// Private key for TLS with SQL clients, a PEM file
    #[arg(long, value_name = "FILE", env = "PHANTOMDB_TLS_KEY")]
    pub tls_key: Option<PathBuf>,

    /// Authorities, a PEM file, whose certificates log in as the role of their common name; or `none`
    /// [default: ca.crt of --certs-dir]
    #[arg(long, value_name = "FILE", env = "PHANTOMDB_TLS_CLIENT_CA")]
    pub tls_client_ca: Option<PathBuf>,

    /// What is asked of clients on this machine [default: trust]
    #[arg(long, value_enum, value_name = "WHAT", env = "PHANTOMDB_LOOPBACK_AUTH")]
    pub loopback_auth: Option<LoopbackAuth>,

    /// A file whose first line becomes the password of the superuser phantom, if no role has a password yet
    #[arg(long, value_name = "FILE", env = "PHANTOMDB_INITIAL_PASSWORD_FILE")]
    pub initial_password_file: Option<PathBuf>,

    /// A pg_hba.conf, whose rules alone then decide on logins; read again on SIGHUP and pg_reload_conf()
    #[arg(long, value_name = "FILE", env = "PHANTOMDB_HBA_FILE")]
    pub hba_file: Option<PathBuf>,

    /// A pg_ident.conf with the maps of --hba-file
    #[arg(long, value_name = "FILE", env = "PHANTOMDB_IDENT_FILE")]
    pub ident_file: Option<PathBuf>,

    /// Load balancers, such as 10.0.0.7,10.0.1.0/24, whose connections must begin with the client's address (PROXY protocol)
    #[arg(long, value_name = "NETWORKS", env = "PHANTOMDB_TRUSTED_PROXIES")]
    pub trusted_proxies: Option<TrustedProxies>,

    /// Let any machine act as a node, and without --hba-file let everybody in without a password
    #[arg(long)]
    pub insecure: bool,

    /// Stop when the standard input ends: a parent's node does not outlive it
    #[arg(long, hide = true)]
    pub until_stdin_ends: bool,

    /// What to log: error, warn, info, debug, or a filter like node=debug [default: warn]
    #[arg(long, value_name = "LEVEL", env = "PHANTOMDB_LOG")]
    pub log: Option<String>,

    #[command(flatten)]
    pub log_output: crate::logging::LogOutput,

    /// Send traces to this OpenTelemetry receiver (OTLP over HTTP), like http://localhost:4318, or `none` [default: as
    /// OTEL_EXPORTER_OTLP_ENDPOINT says]
    #[arg(
        long,
        value_name = "URL",
        env = "PHANTOMDB_OTLP_ENDPOINT",
        hide_env_values = true
    )]
    pub otlp_endpoint: Option<String>,

    /// A setting that sessions begin with, like log_min_duration_statement=100ms; may be given several times
    #[arg(long = "set", value_name = "NAME=VALUE")]
    pub settings: Vec<String>,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  phantomdb demo
  phantomdb demo --keep
  echo 'SELECT count(*) FROM orders;' | phantomdb demo
  phantomdb demo --nodes 1
  phantomdb demo --regions 3
  phantomdb demo --autoscale 1..5")]
pub struct DemoArgs {
    /// Number of nodes, each a process; with three, any one of them may die
    #[arg(long, value_name = "N", default_value_t = 3)]
    pub nodes: u32,

    /// Three regions of three nodes each, 40 ms apart; any one region may die
    #[arg(long, value_name = "3", conflicts_with = "nodes")]
    pub regions: Option<usize>,

    /// Instead of a shell: a load that rises and falls, and a cluster that grows and shrinks with it; two minutes
    #[arg(long, value_name = "MIN..MAX", conflicts_with_all = ["nodes", "regions", "keep"])]
    pub autoscale: Option<Bounds>,

    /// Leave the folder in place on exit
    #[arg(long)]
    pub keep: bool,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  phantomdb sql
  phantomdb sql postgres://ann@db.example.com:5450/shop
  phantomdb sql 'host=db1,db2 user=ann sslmode=verify-full sslrootcert=ca.crt'
  phantomdb sql -e 'SELECT 1' -e 'SELECT 2'
  phantomdb sql -f schema.sql -v owner=ann
  phantomdb sql 'host=/run/phantomdb' -At -e 'SELECT count(*) FROM orders'
  cat schema.sql | phantomdb sql

What the URL leaves out is taken from PGHOST, PGUSER, PGSSLMODE and their kin, and passwords from ~/.pgpass,
as psql does. With -e, -f or a pipe, the first error ends the run with exit code 1, unless -v ON_ERROR_STOP=off.")]
pub struct SqlArgs {
    /// Where to connect: a URL, keyword=value pairs, or a database's name [default: the node of this machine]
    #[arg(
        value_name = "URL",
        env = "PHANTOMDB_URL",
        hide_env_values = true,
        default_value = "",
        hide_default_value = true
    )]
    pub url: String,

    #[command(flatten)]
    pub scripts: Scripts,

    /// Set a variable, as \set does; may be given several times
    #[arg(
        short = 'v',
        long = "variable",
        alias = "set",
        value_name = "NAME=VALUE"
    )]
    pub variables: Vec<String>,

    /// Set an option of results, as \pset does; may be given several times
    #[arg(short = 'P', long, value_name = "OPTION=VALUE")]
    pub pset: Vec<String>,

    /// Print values without padding, with | between them
    #[arg(short = 'A', long)]
    pub no_align: bool,

    /// What stands between them instead
    #[arg(short = 'F', long, value_name = "TEXT")]
    pub field_separator: Option<String>,

    /// Print results as CSV
    #[arg(long)]
    pub csv: bool,

    /// Print only rows, without names and counts
    #[arg(short = 't', long)]
    pub tuples_only: bool,

    /// Do not tell what statements and commands have done
    #[arg(short = 'q', long)]
    pub quiet: bool,

    /// Write results to this file
    #[arg(short = 'o', long, value_name = "FILE")]
    pub output: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn is_consistent() {
        Cli::command().debug_assert();
    }
}
