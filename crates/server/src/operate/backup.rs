//! `phantomdb backup` and `phantomdb restore`: a statement that starts a job, and a look at `phantom.backups` until it has ended.

use super::client::Client;
use super::progress::Progress;
use super::sagas::literal;
use super::{draw, picture, run};
use crate::cli::Reach;
use crate::client::Settings;
use crate::demo::child::DemoChild;
use clap::{Args, Subcommand};
use sql::ddl::quote_ident;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Between two looks at a job.
const POLL: Duration = Duration::from_millis(200);
/// The parts that progress is counted in.
const WHOLE: f64 = 1000.0;

#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true,
    after_help = "Examples:
  phantomdb backup /var/backups/phantom                 the whole cluster, on the disk of the node
  phantomdb backup s3://bucket/phantom --incremental    what has changed since the last one there
  phantomdb backup gs://bucket/shop --database shop --rate 50MiB --passphrase-file secret.txt
  phantomdb backup list s3://bucket/phantom             what a location has
  phantomdb backup verify s3://bucket/phantom           restore it into a scratch folder, and compare

A folder is on the machine of the node; in a cluster it must be one that all nodes share.
Credentials come from the node's environment (AWS_…, GOOGLE_…, AZURE_…), or follow the location:
  's3://bucket/phantom?access_key_id=…&secret_access_key=…&region=eu-west-1'
The backup goes on if this command is ended. SQL ends it: CANCEL BACKUP id."
)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,

    /// A folder, or file://, s3://, gs:// or az:// with a path
    #[arg(required = true)]
    location: Option<String>,

    /// Only this database [default: the cluster]
    #[arg(long, value_name = "NAME")]
    database: Option<String>,

    /// Every change since the last backup there, if they are still kept; else a full backup
    #[arg(long)]
    incremental: bool,

    #[command(flatten)]
    job: JobArgs,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// List the backups of a location, or without one those that the cluster has made
    List {
        location: Option<String>,
        #[command(flatten)]
        reach: Reach,
    },
    /// Restore the newest backup into a scratch folder on this machine, and compare its checksums; needs no cluster
    Verify {
        location: String,
        /// This backup, by the name that `list` shows
        #[arg(long, value_name = "NAME")]
        backup: Option<String>,
        /// Where the scratch folder is made; it gets as large as the data [default: the system's]
        #[arg(long, value_name = "DIR")]
        scratch: Option<PathBuf>,
        #[command(flatten)]
        secret: Secret,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  phantomdb restore s3://bucket/phantom                 all of the newest backup, into an empty cluster
  phantomdb restore /var/backups/phantom --database shop --as shop_copy
  phantomdb restore s3://bucket/phantom --table shop.public.orders --as orders_before \\
      --as-of '2026-03-01 14:29:59+01'                  a table as it was, into the database of --url

Nothing shows before all is there. The restore goes on if this command is ended. SQL ends it: CANCEL RESTORE id.")]
pub struct RestoreArgs {
    /// A folder, or file://, s3://, gs:// or az:// with a path
    location: String,

    /// Only this database
    #[arg(long, value_name = "NAME", group = "object")]
    database: Option<String>,

    /// Only this table: [[database.]schema.]table
    #[arg(long, value_name = "NAME", group = "object")]
    table: Option<String>,

    /// Under this name
    #[arg(long = "as", value_name = "NAME", requires = "object")]
    new_name: Option<String>,

    /// As it was at this time, in UTC unless it names a zone [default: the end of the newest backup]
    #[arg(long, value_name = "TIME")]
    as_of: Option<String>,

    /// From this backup, by the name that `phantomdb backup list` shows
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,

    #[command(flatten)]
    job: JobArgs,
}

#[derive(Debug, Args)]
struct JobArgs {
    /// At most so much in a second, before compression
    #[arg(long, value_name = "SIZE")]
    rate: Option<String>,

    /// Say the job's id and end
    #[arg(long)]
    no_wait: bool,

    #[command(flatten)]
    secret: Secret,

    #[command(flatten)]
    reach: Reach,
}

#[derive(Debug, Args)]
struct Secret {
    /// A file whose first line is the passphrase that the backup is encrypted with
    #[arg(long, value_name = "FILE", env = "PHANTOMDB_PASSPHRASE_FILE")]
    passphrase_file: Option<PathBuf>,
}

/// `phantomdb backup`.
pub fn backup(args: &BackupArgs) -> Result<ExitCode, String> {
    match &args.command {
        None => {
            let what = args.database.as_deref().map(quote_ident);
            let what = what.map_or(String::new(), |name| format!("DATABASE {name}"));
            let location = location(args.location.as_deref().unwrap_or_default())?;
            let incremental = Some(args.incremental.to_string());
            let statement = format!("BACKUP {what} TO {location}");
            args.job.run(&statement, ("incremental", incremental))
        }
        Some(BackupCommand::List { location, reach }) => run(reach, async |client| {
            list(client, location.as_deref()).await
        }),
        Some(BackupCommand::Verify {
            location: from,
            backup,
            scratch,
            secret,
        }) => {
            let verified = ("verify", Some("true".to_owned()));
            let options = with([verified, ("backup", backup.clone()), secret.option()?]);
            let statement = format!("RESTORE FROM {} {options}", location(from)?);
            verify(
                &statement,
                scratch.clone().unwrap_or_else(std::env::temp_dir),
            )
        }
    }
}

/// `phantomdb restore`.
pub fn restore(args: &RestoreArgs) -> Result<ExitCode, String> {
    let mut statement = "RESTORE".to_owned();
    if let Some(name) = &args.database {
        statement += &format!(" DATABASE {}", quote_ident(name));
    }
    if let Some(name) = &args.table {
        let parts = Vec::from_iter(name.split('.').map(quote_ident));
        statement += &format!(" TABLE {}", parts.join("."));
    }
    if let Some(name) = &args.new_name {
        statement += &format!(" AS {}", quote_ident(name));
    }
    statement += &format!(" FROM {}", location(&args.location)?);
    if args.as_of.is_some() {
        statement += &format!(" AS OF {}", literal(args.as_of.as_deref()));
    }
    args.job.run(&statement, ("backup", args.backup.clone()))
}

/// A name, and its value if it is given.
type JobOption = (&'static str, Option<String>);

impl JobArgs {
    fn run(&self, statement: &str, own: JobOption) -> Result<ExitCode, String> {
        let options = with([own, ("rate", self.rate.clone()), self.secret.option()?]);
        run(&self.reach, async |client| {
            let id = start(client, &format!("{statement} {options}")).await?;
            match self.no_wait {
                true => println!("{id}"),
                false => println!("{}", follow(client, &id).await?),
            }
            Ok(ExitCode::SUCCESS)
        })
    }
}

impl Secret {
    fn option(&self) -> Result<JobOption, String> {
        let read = |file: &PathBuf| match std::fs::read_to_string(file) {
            Ok(text) => Ok(text.lines().next().unwrap_or_default().to_owned()),
            Err(error) => Err(format!("cannot read {}: {error}", file.display())),
        };
        let passphrase = self.passphrase_file.as_ref().map(read).transpose()?;
        Ok(("passphrase", passphrase))
    }
}

fn with(options: [JobOption; 3]) -> String {
    let given = options.iter().filter(|(_, value)| value.is_some());
    let given = given.map(|(name, value)| format!(", {name} = {}", literal(value.as_deref())));
    format!("WITH (detached{})", String::from_iter(given))
}

/// As a literal of SQL.
fn location(text: &str) -> Result<String, String> {
    if text.contains("://") {
        return Ok(literal(Some(text)));
    }
    let path = std::path::absolute(text).map_err(|error| format!("{text}: {error}"))?;
    let url = reqwest::Url::from_file_path(path).map_err(|()| format!("{text} is no folder"))?;
    Ok(literal(Some(url.as_str())))
}

/// Gives the job's id.
async fn start(client: &mut Client, statement: &str) -> Result<String, String> {
    // So that the job can be followed when this node is lost.
    let nodes = picture::nodes(client).await?;
    client.remember(nodes.iter().map(|node| node.sql_address.as_str()));
    // For `--as-of`, whatever zone the role or the database has.
    client.query("SET TimeZone = 'UTC'").await?;
    let rows = client.query_once(statement).await?;
    let id = rows.into_iter().flatten().flatten().next();
    id.ok_or_else(|| "the node has started no job".to_owned())
}

/// Waits for a job's end, and says what it has done.
async fn follow(client: &mut Client, id: &str) -> Result<String, String> {
    let query = format!(
        "SELECT state, progress, pg_size_pretty(bytes), concat_ws(' ', error || '.', note), \
         format('%s of %s as of %s: %s', replace(kind || ' backup', 'restore backup', 'restore'), what, as_of, name) \
         FROM phantom.backups WHERE id = {id}"
    );
    let (began, mut progress) = (
        Instant::now(),
        Progress::of(WHOLE as u64, "phantom.backups"),
    );
    loop {
        let row = client.query(&query).await?.pop().unwrap_or_default();
        let row = Vec::from_iter(row.into_iter().map(Option::unwrap_or_default));
        let [state, share, size, remarks, what] = &row[..] else {
            return Err(format!("job {id} is not known any more"));
        };
        match state.as_str() {
            "running" => {
                let left = WHOLE * (1.0 - share.parse::<f64>().unwrap_or(0.0));
                progress.show(began.elapsed(), left as u64, size);
            }
            "done" => return Ok(format!("{what}, {size}\n{remarks}").trim_end().to_owned()),
            _ => return Err(remarks.clone()),
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn list(client: &mut Client, of: Option<&str>) -> Result<ExitCode, String> {
    let (header, query): (&[&str], _) = match of {
        Some(of) => (
            &["name", "kind", "what", "since", "as of", "bytes", "rows", "encrypted"],
            format!("SHOW BACKUPS IN {}", location(of)?),
        ),
        None => (
            &["id", "kind", "what", "location", "as of", "size", "state"],
            "SELECT id, kind, what, location, as_of, pg_size_pretty(bytes), concat_ws(': ', state, error) \
             FROM phantom.backups ORDER BY begun"
                .to_owned(),
        ),
    };
    let mut table = draw::table(header);
    for row in client.query(&query).await? {
        let cells = row.into_iter().take(header.len());
        table.add_row(cells.map(Option::unwrap_or_default));
    }
    println!("{table}");
    Ok(ExitCode::SUCCESS)
}

/// Runs a restore in a node of its own.
fn verify(statement: &str, scratch: PathBuf) -> Result<ExitCode, String> {
    let folder = tempfile::tempdir_in(&scratch);
    let folder = folder.map_err(|error| format!("no folder in {}: {error}", scratch.display()))?;
    let data = folder.path().display().to_string();
    super::runtime()?.block_on(async {
        let any = "127.0.0.1:0";
        let addresses = ["--sql-addr", any, "--rpc-addr", any, "--http-addr", "none"];
        // The restored jobs of pg_cron may act on other servers.
        let own = ["--data", &data, "--set", "cron.launch_active_jobs=off"];
        let arguments = [&["start"][..], &own[..], &addresses[..]].concat();
        let mut node = DemoChild::start(&arguments).await?;
        let restore = async {
            let mut client = Client::connect(Settings::parse_alone(&node.url)?).await?;
            let id = start(&mut client, statement).await?;
            follow(&mut client, &id).await
        };
        // Interrupted, it still removes the folder.
        let done = tokio::select! {
            done = restore => done,
            _ = tokio::signal::ctrl_c() => Err("interrupted".to_owned()),
        };
        node.stop().await;
        println!(
            "{}\nAll files, rows and index entries have their checksums.",
            done?
        );
        Ok(ExitCode::SUCCESS)
    })
}
