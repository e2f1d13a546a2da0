//! `phantomdb reference`: what this program has, as JSON, of which `cargo xtask site` makes pages.

use crate::cli::Cli;
use clap::CommandFactory;
use serde_json::json;
use sql::functions::extensions::AVAILABLE;
use std::process::ExitCode;
use types::SqlType;

/// PostgreSQL gives its own objects the ids below this one.
const FIRST_UNASSIGNED_OID: u32 = 10_000;

pub fn run() -> ExitCode {
    let types = (0..FIRST_UNASSIGNED_OID).filter_map(SqlType::from_oid);
    // Not the pseudo-types, nor `unknown`.
    let types = types.filter(|it| !it.is_array() && !matches!(it.category(), 'P' | 'X'));
    let mut types = Vec::from_iter(types.map(|it| [it.name(), it.internal_name()]));
    types.sort();
    let tables = sql::pg_catalog::virtual_tables();
    let views = tables.iter().filter(|table| table.schema == "phantom");
    let views = views.map(|view| {
        let columns = view.columns.iter().map(|it| (it.0, it.1.name()));
        (view.name, Vec::from_iter(columns))
    });
    let extensions = AVAILABLE.iter().map(|it| [it.name, it.version, it.comment]);
    let mut program = Cli::command().disable_help_subcommand(true);
    program.build();
    let mut commands = Vec::new();
    add_help(&mut program, "phantomdb", &mut commands);
    let reference = json!({
        "functions": sql::reference::functions(),
        "settings": sql::reference::settings(),
        "types": types,
        "extensions": Vec::from_iter(extensions),
        "views": Vec::from_iter(views),
        "commands": commands,
    });
    println!("{reference}");
    ExitCode::SUCCESS
}

/// Of a command and of those below it. The values that variables have here are nobody's business.
fn add_help(command: &mut clap::Command, name: &str, all: &mut Vec<[String; 2]>) {
    let mut plain = command.clone().mut_args(|it| match it.get_env() {
        Some(_) if it.get_action().takes_values() => it.hide_env_values(true),
        _ => it,
    });
    all.push([name.to_owned(), plain.render_help().to_string()]);
    for inner in command.get_subcommands_mut().filter(|it| !it.is_hide_set()) {
        let name = format!("{name} {}", inner.get_name());
        add_help(inner, &name, all);
    }
}
