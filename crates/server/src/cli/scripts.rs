//! `-e` and `-f` of `phantomdb sql`.

use crate::shell::Source;
use clap::{ArgMatches, Args, Command, Error, FromArgMatches};
use std::path::PathBuf;

/// In the order of the command line, on which `-e BEGIN -f changes.sql -e COMMIT` counts.
#[derive(Clone, Debug)]
pub struct Scripts(pub Vec<Source>);

#[derive(Args)]
struct Given {
    /// Run this statement and exit; several of -e and -f run in their order
    #[arg(short = 'e', long, short_alias = 'c', value_name = "SQL")]
    execute: Vec<String>,

    /// Run the statements of this file and exit
    #[arg(short = 'f', long, value_name = "FILE")]
    file: Vec<PathBuf>,
}

impl FromArgMatches for Scripts {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let Given { execute, file } = Given::from_arg_matches(matches)?;
        let places = |name| matches.indices_of(name).into_iter().flatten();
        let texts = places("execute").zip(execute.into_iter().map(Source::Text));
        let files = places("file").zip(file.into_iter().map(Source::File));
        let mut all = Vec::from_iter(texts.chain(files));
        all.sort_by_key(|(place, _)| *place);
        Ok(Scripts(all.into_iter().map(|it| it.1).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Scripts::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for Scripts {
    fn augment_args(command: Command) -> Command {
        Given::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Given::augment_args_for_update(command)
    }
}
