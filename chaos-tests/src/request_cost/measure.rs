//! Asks one server for some seconds, while the others rest.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use clicktally_proto::clock::{Clock, SystemClock};

use super::load::{Questions, ask};
use super::report::Cost;
use crate::report_file::write_json;

#[derive(Debug, Clone, Args)]
pub struct CostOptions {
    /// Single checks, or clicks in batches or beside reports, per second. The rates of the other forms follow from it.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(100..=100_000))]
    pub rate: u32,
    /// How long each form is asked.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=60))]
    pub seconds: u32,
    /// The folder for the report.
    #[arg(long, default_value = "target/bench")]
    pub report: PathBuf,
}

/// The CPU time of a server so far.
pub(super) type CpuTime<'a> = &'a dyn Fn() -> anyhow::Result<Duration>;

impl CostOptions {
    /// The CPU time is that of the server alone, less what it takes without questions. `per_second`: `None` sends each
    /// text once, as fast as it is answered.
    pub(super) fn measure(
        &self,
        form: &'static str,
        questions: Questions,
        per_second: Option<u32>,
        cpu: CpuTime<'_>,
    ) -> anyhow::Result<Cost> {
        let rest = Duration::from_secs(self.seconds.into()) / 2;
        // What the form before has left to do must not count as idle work.
        std::thread::sleep(rest);
        let idle_since = cpu()?;
        std::thread::sleep(rest);
        let (cpu_before, begun) = (cpu()?, SystemClock.monotonic());
        let count = per_second.map_or(questions.texts.len(), |rate| (rate * self.seconds) as usize);
        let times = ask(&questions, count, per_second).with_context(|| format!("asking {form}"))?;
        let length = SystemClock.monotonic() - begun;
        let idle = cpu_before.saturating_sub(idle_since).mul_f64(length.div_duration_f64(rest));
        let used = cpu()?.saturating_sub(cpu_before).saturating_sub(idle);
        Ok(Cost::of(form, times, questions.items_of_each, length, used))
    }

    pub(super) fn write(&self, file: &str, costs: &[Cost]) -> anyhow::Result<()> {
        write_json(&self.report.join(file), &costs.iter().map(|cost| (cost.form, cost)).collect::<BTreeMap<_, _>>())
    }
}
