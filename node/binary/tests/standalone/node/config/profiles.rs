//! The profiles, and the configuration for production.

use clicktally_node::config::{Config, PRODUCTION};

use super::load;
use crate::project::root;

#[test]
fn the_configuration_for_production_is_valid_and_closed() {
    let config = load(PRODUCTION).unwrap();
    assert!(config.insecure_listeners().is_empty() && config.access.covers_capture);
    assert_eq!((config.log.copies(), Config::default().log.copies()), (Some(3), None));
    assert_eq!([&config, &load("").unwrap()].map(|config| config.fraud.mode().as_str()), ["enforce", "observe"]);
    let periods = |config: &Config| (config.privacy.personal_days, config.privacy.archive_days);
    assert_eq!([&config, &load("").unwrap()].map(periods), [(90, 1_096), (0, 0)]);
    assert_eq!(config.fraud.thresholds(), Default::default());
}

/// The lines of `config show` that differ from the defaults.
fn changed_by(text: &str) -> Vec<String> {
    let defaults = toml::to_string(&Config::default()).unwrap();
    let shown = toml::to_string(&load(text).unwrap()).unwrap();
    shown.lines().filter(|line| !defaults.lines().any(|default| default == *line)).map(str::to_owned).collect()
}

/// After its release, a change of this profile would reach installations through an upgrade.
#[test]
fn the_profile_0_3_is_frozen() {
    let expected = [
        "profile = \"0.3\"",
        "window_counts_days = 7",
        "mode = \"enforce\"",
        "log_days_max = 10",
        "free_after_stop_s = 3600",
        "writes_minutes = false",
        "schedule = \"0 3 * * *\"",
        "postgres_days = 7",
    ];
    assert_eq!(changed_by("profile = '0.3'"), expected);
    assert_eq!(changed_by("profile = 0.3"), expected);
    // A further line could equal the default of another section, which `changed_by` does not show.
    let file = std::fs::read_to_string(root().join("node/src/config/profiles/0.3.toml")).unwrap();
    assert_eq!(file.lines().filter(|line| !line.starts_with('#') && line.contains('=')).count(), expected.len() - 1);
}

#[test]
fn the_manual_has_every_setting_of_the_recommended_profile() {
    let expected = changed_by("profile = '0.4'");
    assert_eq!(changed_by("profile = 0.4"), expected);
    assert_eq!(Config::recommended().profile, "0.4");
    let page = std::fs::read_to_string(root().join("docs/operating/profile.md")).unwrap();
    assert!(expected.iter().all(|setting| page.contains(setting)), "the manual lacks a setting");
    assert_eq!(expected[1..], changed_by("profile = '0.3'")[1..], "the manual says that both have the same settings");
}

#[test]
fn without_a_profile_the_defaults_apply() {
    assert_eq!([changed_by(""), changed_by("profile = ''")].concat(), [""; 0]);
}
