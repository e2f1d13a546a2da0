//! The arguments of `phantomdb cert`.

use crate::config::Period;
use clap::{Args, Subcommand};
use std::path::PathBuf;

/// The folder of `phantomdb cert` if none is given.
const DEFAULT_CERTS_DIR: &str = "certs";

#[derive(Clone, Debug, Subcommand)]
#[command(after_help = "Examples:
  phantomdb cert create-ca
  phantomdb cert create-node --host db1.example.com --host 10.0.0.1 --out certs-db1
  phantomdb cert create-client ann

Make the authority once for a cluster, and keep ca.key off the nodes. A node is started with the folder
that holds its own node.crt and node.key, and ca.crt: phantomdb start --certs-dir certs-db1")]
pub enum CertCommand {
    /// Make a cluster's certificate authority: ca.crt and ca.key
    CreateCa(CreateCaArgs),
    /// Make a node's certificate: node.crt and node.key
    CreateNode(CreateNodeArgs),
    /// Make a SQL client's certificate: client.ROLE.crt and client.ROLE.key
    CreateClient(CreateClientArgs),
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  phantomdb cert create-ca
  phantomdb cert create-ca --certs-dir /secure/shop-cluster")]
pub struct CreateCaArgs {
    /// Folder to write to; made if it is not there
    #[arg(long, value_name = "DIR", env = "PHANTOMDB_CERTS_DIR", default_value = DEFAULT_CERTS_DIR)]
    pub certs_dir: PathBuf,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  phantomdb cert create-node --host localhost --host 127.0.0.1
  phantomdb cert create-node --host db1.example.com --host 10.0.0.1 --out certs-db1
  phantomdb cert create-node --host db1.example.com --valid-for 90d --overwrite

Nodes know each other by the authority, whatever their addresses. The hosts are for SQL clients that
verify whom they talk to (sslmode=verify-full).")]
pub struct CreateNodeArgs {
    /// Name or address that SQL clients use for this node; may be given several times
    #[arg(long, value_name = "HOST", required = true)]
    pub host: Vec<String>,

    /// Folder of ca.crt and ca.key
    #[arg(long, value_name = "DIR", env = "PHANTOMDB_CERTS_DIR", default_value = DEFAULT_CERTS_DIR)]
    pub certs_dir: PathBuf,

    /// Folder to write to, with a copy of ca.crt: all that the node needs [default: the one of --certs-dir]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,

    /// How long the certificate is good for [default: 1825d]
    #[arg(long, value_name = "TIME")]
    pub valid_for: Option<Period>,

    /// Replace a certificate that is there
    #[arg(long)]
    pub overwrite: bool,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  phantomdb cert create-client ann
  phantomdb cert create-client report --valid-for 30d

With it the role logs in without a password, at nodes that were started with --certs-dir of this authority.")]
pub struct CreateClientArgs {
    /// The SQL role
    #[arg(value_name = "ROLE")]
    pub role: String,

    /// Folder of ca.crt and ca.key, and to write to
    #[arg(long, value_name = "DIR", env = "PHANTOMDB_CERTS_DIR", default_value = DEFAULT_CERTS_DIR)]
    pub certs_dir: PathBuf,

    /// How long the certificate is good for [default: 1825d]
    #[arg(long, value_name = "TIME")]
    pub valid_for: Option<Period>,

    /// Replace a certificate that is there
    #[arg(long)]
    pub overwrite: bool,
}
