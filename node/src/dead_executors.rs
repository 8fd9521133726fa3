//! The check of `doctor` that calls each of `[billing] executors` as the coordinator of a run does.

use clicktally_billing::engines::executor_engine;
use futures::future::join_all;

use crate::config::Config;

/// A fault for each executor that could not take part in a run.
pub(crate) async fn faults(config: &Config) -> anyhow::Result<Vec<String>> {
    if config.billing.executors.is_empty() {
        return Ok(Vec::new());
    }
    let engine = executor_engine()?;
    let addresses: Vec<&str> = config.billing.executors.split(',').map(str::trim).collect();
    let probes = addresses.iter().map(|address| engine.probe((*address).to_owned(), config.executor_tls()));
    let answers = join_all(probes).await;
    let remedy = "start `clicktally billing executor` there, or remove the address from [billing] executors";
    let faults = addresses.into_iter().zip(answers).filter_map(|(address, answer)| {
        answer.err().map(|cause| format!("the executor {address} cannot take part in a run: {cause}; {remedy}"))
    });
    Ok(faults.collect())
}
