//! The settings that `clicktally up` gives its nodes.

use clicktally_fraud::settings::Mode;
use clicktally_node::config::Config;
use clicktally_node::doctor::advice;
use clicktally_node::profile_gaps::profile_gaps;
use clicktally_program::tools::up::settings::{production_settings, up_settings};

#[test]
fn a_new_folder_keeps_its_profile_and_a_used_folder_never_gets_one() {
    for sign in ["layout.toml", "postgres"] {
        for (is_new, mode) in [(true, Mode::Enforce), (false, Mode::Observe)] {
            let folder = tempfile::tempdir().unwrap();
            let start = || up_settings(folder.path(), None, false).unwrap();
            let first = if is_new { start() } else { Config::default() };
            std::fs::write(folder.path().join(sign), "").unwrap();
            assert_eq!(toml::to_string(&start()), toml::to_string(&first));
            assert_eq!(start().fraud.mode, mode);
        }
    }
}

#[test]
fn settings_override_the_profile_and_the_defaults_of_the_folder() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("settings.toml");
    let with = |text: &str| {
        std::fs::write(&file, text).unwrap();
        up_settings(folder.path(), Some(&file), false).unwrap()
    };
    let config = with("fraud.mode = 'off'\nbilling.writes_minutes = false");
    assert_eq!((&*config.profile, config.fraud.mode, config.billing.writes_minutes), ("0.4", Mode::Off, false));
    assert!(config.nightly.schedule().is_some() && config.nightly.not_before_ms > 0);
    assert_eq!(with("nightly.schedule = '0 3 * * *'").nightly.not_before_ms, 0);
    assert_eq!(with("profile = '0.3'").nightly.not_before_ms, config.nightly.not_before_ms);
    assert_eq!(with("profile = ''").fraud.mode, Mode::Observe);
}

#[test]
fn a_folder_in_production_never_starts_without_keys_and_a_trial_never_gets_into_production() {
    let (real, trial) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    production_settings(real.path(), None).unwrap();
    up_settings(trial.path(), None, false).unwrap();
    assert!(up_settings(real.path(), None, false).unwrap_err().to_string().contains("add --production"));
    assert!(production_settings(trial.path(), None).unwrap_err().to_string().contains("holds a trial"));
}

#[test]
fn no_nightly_run_races_with_the_sample() {
    let folder = tempfile::tempdir().unwrap();
    assert!(up_settings(folder.path(), None, true).unwrap().nightly.schedule().is_none());
}

#[test]
fn up_gives_advice_on_the_settings_of_the_operator_and_not_on_its_own() {
    let gaps = |config: Config| profile_gaps(&config).into_iter().map(|gap| gap.key).collect::<Vec<_>>();
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    assert_eq!(advice(&up_settings(&path("trial"), None, false).unwrap()), [""; 0]);
    assert_eq!(gaps(up_settings(&path("sample"), None, true).unwrap()), [""; 0]);
    assert_eq!(gaps(production_settings(&path("real"), None).unwrap()), [""; 0]);
    std::fs::write(path("own.toml"), "nightly.schedule = ''").unwrap();
    assert_eq!(gaps(up_settings(&path("trial"), Some(&path("own.toml")), false).unwrap()), ["nightly.schedule"]);
}
