//! The measured values, as a table and as a file.

use std::time::Duration;

use comfy_table::Table;
use serde::Serialize;

#[derive(Debug, Clone, Serialize)]
pub struct Cost {
    #[serde(skip)]
    pub form: String,
    /// Items: campaigns that are checked, or clicks.
    pub rate_per_s: f64,
    /// The time of a request, which may have many items.
    pub p50_us: u64,
    pub p99_us: u64,
    pub p999_us: u64,
    /// For a million items.
    pub cpu_s_per_million: f64,
    /// The broker's, for the same: writing them, and serving their readers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kafka_cpu_s_per_million: Option<f64>,
}

impl Cost {
    pub(super) fn of(
        form: &str,
        mut times: Vec<Duration>,
        items_of_each: u32,
        length: Duration,
        cpu: Duration,
    ) -> Cost {
        assert!(!times.is_empty(), "nothing was asked");
        times.sort_unstable();
        let items = times.len() as f64 * f64::from(items_of_each);
        let at = |permille: usize| {
            let rank = (times.len() * permille).div_ceil(1_000).max(1);
            u64::try_from(times[rank - 1].as_micros()).unwrap_or(u64::MAX)
        };
        Cost {
            form: form.to_owned(),
            rate_per_s: (items / length.as_secs_f64()).round(),
            p50_us: at(500),
            p99_us: at(990),
            p999_us: at(999),
            cpu_s_per_million: cpu.as_secs_f64() * 1e6 / items,
            kafka_cpu_s_per_million: None,
        }
    }
}

pub fn table(costs: &[Cost], items: &str) -> Table {
    let mut table = Table::new();
    let (rate, cpu) = (format!("{items}/s"), format!("CPU-s/M {items}"));
    let kafka = costs.iter().any(|cost| cost.kafka_cpu_s_per_million.is_some()).then_some("Kafka's");
    table.set_header(["form", rate.as_str(), "p50, µs", "p99", "p99.9", cpu.as_str()].into_iter().chain(kafka));
    for cost in costs {
        let cells = [
            cost.form.clone(),
            format!("{:.0}", cost.rate_per_s),
            cost.p50_us.to_string(),
            cost.p99_us.to_string(),
            cost.p999_us.to_string(),
            format!("{:.2}", cost.cpu_s_per_million),
        ];
        table.add_row(cells.into_iter().chain(cost.kafka_cpu_s_per_million.map(|kafka| format!("{kafka:.2}"))));
    }
    table
}
