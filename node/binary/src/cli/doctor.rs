//! `clicktally doctor`.

use std::path::Path;
use std::process::ExitCode;

use clicktally_node::config::Config;
use clicktally_node::doctor::{Fault, examine};
use serde_json::json;

use super::{Output, say};

/// Exits with 1 on a fault.
pub(super) async fn run(file: Option<&Path>, output: Output) -> ExitCode {
    let faults = match Config::load(file) {
        Ok(config) => examine(&config).await,
        Err(error) => vec![Fault { check: "files", fault: error.to_string() }],
    };
    match output {
        Output::Json => say(&json!({ "faults": faults }).to_string()),
        Output::Table => faults.iter().for_each(|Fault { check, fault }| say(&format!("{check}: {fault}"))),
    }
    if faults.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
