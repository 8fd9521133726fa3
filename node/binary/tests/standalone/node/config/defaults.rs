//! The defaults, the keys that are gone, and the configuration for production.

use clicktally_node::config::{Config, GONE_KEYS, PRODUCTION};

use super::load;

#[test]
fn the_configuration_for_production_is_valid_and_closed() {
    let config = load(PRODUCTION).unwrap();
    assert!(config.insecure_listeners().is_empty() && !config.access.file.is_empty());
    assert_eq!((config.log.copies(), Config::default().log.copies()), (Some(3), None));
    let periods = |config: &Config| (config.privacy.personal_days, config.privacy.archive_days);
    assert_eq!([&config, &load("").unwrap()].map(periods), [(90, 1_096), (0, 0)]);
    assert_eq!(config.fraud.thresholds(), Default::default());
}

#[test]
fn an_empty_file_bills_no_fraud_bills_every_night_and_erases_nothing() {
    let config = load("").unwrap();
    assert_eq!((config.fraud.mode.as_str(), config.billing.free_after_stop_s), ("enforce", 3_600));
    assert_eq!((&*config.nightly.schedule, config.reports.postgres_days), ("0 3 * * *", 7));
    assert_eq!((config.personal_days(), config.reports.details_kept_days, config.log.window_counts_days), (None, 0, 0));
}

#[test]
fn every_key_that_is_gone_is_named_at_once_with_its_remedy() {
    let text = String::from_iter(GONE_KEYS.map(|(key, _)| format!("{key} = 1\n")));
    assert!(load("access.covers_capture = false").unwrap_err().to_string().contains("is gone: remove it"));
    let refusal = load(&text).unwrap_err().to_string();
    for (key, instead) in GONE_KEYS {
        assert!(refusal.contains(&format!("{key} is gone: {instead}")), "{refusal}");
    }
}
