//! `clicktally completions`: a script with which a shell completes subcommands and options.

use clap_complete::{Shell, generate};
use serde_json::json;

use super::{Output, say};

pub(super) fn run(shell: Shell, mut program: clap::Command, output: Output) -> anyhow::Result<()> {
    let (name, mut script) = (program.get_name().to_owned(), Vec::new());
    generate(shell, &mut program, name, &mut script);
    let script = String::from_utf8(script)?;
    match output {
        Output::Table => say(script.trim_end()),
        Output::Json => say(&json!({ "shell": shell.to_string(), "script": script }).to_string()),
    }
    Ok(())
}
