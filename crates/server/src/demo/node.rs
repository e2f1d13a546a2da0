//! A node of the demo, in a temporary folder.

use super::child::{DemoChild, free};
use super::regions::ROUND_TRIP;
use std::path::Path;
use tempfile::TempDir;

/// The ports of `phantomdb start`; any free ones if they are taken.
const SQL_ADDR: &str = "127.0.0.1:5450";
const RPC_ADDR: &str = "127.0.0.1:5451";
const HTTP_ADDR: &str = "127.0.0.1:5452";

pub struct DemoNode {
    pub process: DemoChild,
    folder: Option<TempDir>,
    /// Where other nodes reach it.
    pub rpc: String,
    /// Where its console is.
    pub http: String,
    pub region: Option<&'static str>,
    arguments: Vec<String>,
}

impl DemoNode {
    /// The first node, or one that joins the node at `join`. `place`: its region and zone, if the demo has regions.
    pub async fn start(
        join: Option<&str>,
        place: Option<(&'static str, &str)>,
        more_arguments: &[String],
    ) -> Result<DemoNode, String> {
        let folder = temporary_folder()?;
        let data = folder.path().to_string_lossy().into_owned();
        let (sql, rpc, http) = (free(SQL_ADDR)?, free(RPC_ADDR)?, free(HTTP_ADDR)?);
        let mut arguments = vec!["start", "--data", &data];
        arguments.extend(["--sql-addr", &sql, "--rpc-addr", &rpc, "--http-addr", &http]);
        arguments.extend(join.into_iter().flat_map(|join| ["--join", join]));
        arguments.extend(more_arguments.iter().map(String::as_str));
        let locality = place.map(|(region, zone)| format!("region={region},zone={region}-{zone}"));
        if let Some(locality) = &locality {
            arguments.extend([
                "--locality",
                locality,
                "--simulate-region-delay",
                ROUND_TRIP,
            ]);
        }
        let arguments: Vec<String> = arguments.into_iter().map(str::to_owned).collect();
        Ok(DemoNode {
            process: DemoChild::start(&arguments).await?,
            folder: Some(folder),
            rpc,
            http,
            region: place.map(|(region, _)| region),
            arguments,
        })
    }

    /// As far as the demo knows: it was not killed from here.
    pub fn is_running(&self) -> bool {
        self.process.pid().is_some()
    }

    /// On the same folder and addresses.
    pub async fn restart(&mut self) -> Result<(), String> {
        self.process = DemoChild::start(&self.arguments).await?;
        Ok(())
    }

    pub fn folder(&self) -> Option<&Path> {
        self.folder.as_ref().map(TempDir::path)
    }

    /// Keeps the folder on exit.
    pub fn keep_folder(&mut self) {
        if let Some(folder) = &mut self.folder {
            folder.disable_cleanup(true);
        }
    }

    /// Stops the node, then removes its folder.
    pub async fn stop(&mut self) {
        self.process.stop().await;
        if let Some(folder) = self.folder.take()
            && let Err(error) = folder.close()
        {
            eprintln!("the demo's folder could not be removed: {error}");
        }
    }
}

pub fn temporary_folder() -> Result<TempDir, String> {
    let folder = tempfile::Builder::new().prefix("phantomdb-demo-").tempdir();
    folder.map_err(|error| format!("cannot make a temporary folder: {error}"))
}
