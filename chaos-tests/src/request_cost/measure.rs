//! Asks one server for some seconds, while the others rest.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use clicktally_proto::clock::{Clock, SystemClock};

use super::load::{Questions, ask};
use super::report::Cost;
use crate::cluster::ClusterOptions;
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

/// A cluster that checkpoints and archives as often as the product does. Trials do both far more often.
pub(super) fn as_in_production() -> ClusterOptions {
    ClusterOptions { checkpoint_interval_ms: None, archive_flush_ms: 60_000, ..ClusterOptions::default() }
}

/// When questions are due.
#[derive(Debug, Clone, Copy)]
pub(super) enum Pace {
    PerSecond(u32),
    /// So many in all, each as soon as the one before it on its connection is answered.
    FullSpeed(u32),
}

impl Pace {
    pub(super) fn questions(self, seconds: u32) -> u32 {
        match self {
            Pace::PerSecond(rate) => rate * seconds,
            Pace::FullSpeed(count) => count,
        }
    }
}

/// The CPU time of a server so far.
pub(super) type CpuTime<'a> = &'a dyn Fn() -> anyhow::Result<Duration>;

impl CostOptions {
    /// The CPU time is that of the server alone, less what it takes without questions.
    pub(super) fn measure(
        &self,
        form: &str,
        questions: &Questions,
        pace: Pace,
        cpu: CpuTime<'_>,
    ) -> anyhow::Result<Cost> {
        self.measure_with_kafka(form, questions, pace, cpu, None)
    }

    /// As [`Self::measure`], and the same for the broker.
    pub(super) fn measure_with_kafka(
        &self,
        form: &str,
        questions: &Questions,
        pace: Pace,
        cpu: CpuTime<'_>,
        kafka: Option<CpuTime<'_>>,
    ) -> anyhow::Result<Cost> {
        self.measure_until(form, questions, pace, (cpu, kafka), &|| Ok(()))
    }

    /// Includes the work that follows the answers: `done` returns when it has ended.
    pub(super) fn measure_until(
        &self,
        form: &str,
        questions: &Questions,
        pace: Pace,
        (cpu, kafka): (CpuTime<'_>, Option<CpuTime<'_>>),
        done: &dyn Fn() -> anyhow::Result<()>,
    ) -> anyhow::Result<Cost> {
        let read = || anyhow::Ok([cpu()?, kafka.map_or(Ok(Duration::ZERO), |kafka| kafka())?]);
        let rest = Duration::from_secs(self.seconds.into()) / 2;
        // What the form before has left to do must not count as idle work.
        std::thread::sleep(rest);
        let idle_since = read()?;
        std::thread::sleep(rest);
        let (before, begun) = (read()?, SystemClock.monotonic());
        let per_second = if let Pace::PerSecond(rate) = pace { Some(rate) } else { None };
        let count = pace.questions(self.seconds);
        let times = ask(questions, count as usize, per_second).with_context(|| format!("asking {form}"))?;
        done()?;
        let length = SystemClock.monotonic() - begun;
        let after = read()?;
        let [used, kafka_used] = [0_usize, 1].map(|server| {
            let idle = before[server].saturating_sub(idle_since[server]).mul_f64(length.div_duration_f64(rest));
            after[server].saturating_sub(before[server]).saturating_sub(idle)
        });
        let items = f64::from(count) * f64::from(questions.items_of_each);
        let kafka_cpu_s_per_million = kafka.map(|_| kafka_used.as_secs_f64() * 1e6 / items);
        Ok(Cost { kafka_cpu_s_per_million, ..Cost::of(form, times, questions.items_of_each, length, used) })
    }

    pub(super) fn write(&self, file: &str, costs: &[Cost]) -> anyhow::Result<()> {
        write_json(&self.report.join(file), &costs.iter().map(|cost| (&cost.form, cost)).collect::<BTreeMap<_, _>>())
    }
}
