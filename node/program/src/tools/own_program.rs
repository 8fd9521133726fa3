//! Runs this program's own subcommands, as an operator would.

use std::path::Path;

use anyhow::{Context, ensure};

/// Runs a subcommand, and returns what it prints. No argument in `line` may have a space, and `$DATA` is the folder. The
/// working directory stays, because the settings may have relative paths.
pub(super) async fn run(folder: &Path, line: &str) -> anyhow::Result<String> {
    let mut command = tokio::process::Command::new(std::env::current_exe().context("finding this program's own file")?);
    command.arg("--output=json").args(line.split(' ').map(|word| word.replace("$DATA", &folder.to_string_lossy())));
    command.env("CLICKTALLY_LOG", "warn").env_remove("CLICKTALLY_TOKEN").env_remove("CLICKTALLY_CLIENT_CERTIFICATE");
    // Ctrl-C goes to `up` alone, which then ends the subcommand.
    let output = command.process_group(0).kill_on_drop(true).output().await?;
    let (printed, complaint) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let cause = if complaint.trim().is_empty() { printed.trim() } else { complaint.trim() };
    ensure!(output.status.success(), "`clicktally {line}` ended with {}: {cause}", output.status);
    Ok(printed.into_owned())
}
