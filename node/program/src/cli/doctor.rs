//! `clicktally doctor`.

use std::path::Path;
use std::process::ExitCode;

use clicktally_node::config::Config;
use clicktally_node::doctor::{Fault, advice, examine, findings};
use serde_json::json;

use super::{Output, say};

/// Exits with 1 on a fault. Advice is none.
pub(super) async fn run(file: Option<&Path>, output: Output) -> ExitCode {
    let (faults, advice, lists) = match Config::load(file) {
        Ok(config) => {
            let ((mut faults, lists), (of_rules, findings)) = tokio::join!(examine(&config), findings(&config));
            faults.extend(of_rules);
            (faults, [findings, advice(&config)].concat(), lists)
        }
        Err(error) => (vec![Fault { check: "files", fault: error.to_string() }], Vec::new(), Vec::new()),
    };
    match output {
        Output::Json => say(&json!({ "faults": faults, "advice": advice, "lists": lists }).to_string()),
        Output::Table => {
            faults.iter().for_each(|Fault { check, fault }| say(&format!("{check}: {fault}")));
            lists.iter().for_each(|list| say(&format!("list: {list}")));
            advice.iter().for_each(|advice| say(&format!("advice: {advice}")));
        }
    }
    if faults.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
