//! The clicks that arrive while something else is measured.

use clicktally_agent::load::LoadOptions;
use clicktally_chaos::trial_load::load_options;

use crate::services::Services;

/// So many a second, packed and straight into the log.
pub(crate) fn steady_load(services: &Services, rate: u64, seconds: u64, seed: u64) -> anyhow::Result<LoadOptions> {
    load_options(&[
        "load".to_owned(),
        "--quiet".to_owned(),
        format!("--kafka={}", services.kafka.bootstrap()),
        format!("--rate={rate}"),
        format!("--clicks={}", rate * seconds),
        format!("--seed={seed}"),
        "--ads=10000".to_owned(),
    ])
}
