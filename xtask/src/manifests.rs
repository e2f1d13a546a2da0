//! The manifests in `deploy/kubernetes` against the schemas of Kubernetes' API, with the validator `kubernetes-validate`,
//! which brings the schemas along and needs no cluster.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::clients::Scratch;
use crate::peer::workspace_folder;

#[derive(clap::Args)]
pub struct Args {
    /// Keep the scratch folder with the installed validator for the next run.
    #[arg(long)]
    keep: bool,
}

pub fn run(args: Args) -> Result<bool> {
    let scratch = Scratch::open(args.keep)?;
    let validator = scratch.kubernetes_validator()?;
    let validate = |file: &Path| {
        let mut command = Command::new(&validator);
        command.arg("--strict").arg(file).output()
    };
    let folder = workspace_folder().join("deploy/kubernetes");
    // A validator that takes anything would prove nothing.
    let misspelt = tempfile::Builder::new().suffix(".yaml").tempfile()?;
    let text = fs::read_to_string(folder.join("phantomdb.yaml"))?;
    fs::write(&misspelt, text.replace("readinessProbe", "readyProbe"))?;
    let is_taken = validate(misspelt.path())?.status.success();
    ensure!(!is_taken, "the validator takes a field that does not exist");

    let mut all_valid = true;
    for file in fs::read_dir(folder)? {
        let output = validate(&file?.path())?;
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said);
        print!("{said}");
        // It only warns of a kind for which it has no schema.
        all_valid &= output.status.success() && !said.contains("WARN");
    }
    Ok(all_valid)
}
