//! The settings that `clicktally up` gives its nodes.

use clicktally_fraud::settings::Mode;
use clicktally_node::config::Config;
use clicktally_program::tools::up::settings::{production_settings, up_settings};

#[test]
fn up_takes_the_keys_that_are_gone_out_of_its_own_files_and_keeps_the_others() {
    let (trial, real) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let released = "profile = \"0.4\"\nbilling.writes_minutes = true\n# Otherwise …\nnightly.not_before_ms = 1799000000000\n\
                    # Our lawyer wants this.\nprivacy.personal_days = 30\n";
    let files = [trial.path().join("up-defaults.toml"), real.path().join("production-defaults.toml")];
    files.iter().for_each(|file| std::fs::write(file, released).unwrap());
    for _ in 0..2 {
        for config in [up_settings(trial.path(), None, false), production_settings(real.path(), None)] {
            let config = config.unwrap();
            assert_eq!((config.fraud.mode, config.privacy.personal_days), (Mode::Enforce, 30));
        }
        for text in files.iter().map(|file| std::fs::read_to_string(file).unwrap()) {
            let rules = Config::from_toml(&text).unwrap().named_rules;
            assert!(rules.contains("fraud.mode") && text.contains("# Our lawyer wants this."), "{text}");
        }
    }
}

#[test]
fn settings_override_the_defaults_of_the_folder_and_are_never_rewritten() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("settings.toml");
    let with = |text: &str| {
        std::fs::write(&file, text).unwrap();
        production_settings(folder.path(), Some(&file))
    };
    assert_eq!(with("privacy.personal_days = 30").unwrap().privacy.personal_days, 30);
    assert!(format!("{:#}", with("profile = '0.4'").unwrap_err()).contains("profile is gone"));
}

#[test]
fn a_folder_in_production_never_starts_without_keys_and_a_trial_never_gets_into_production() {
    let (real, trial) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    production_settings(real.path(), None).unwrap();
    std::fs::write(trial.path().join("layout.toml"), "").unwrap();
    assert!(up_settings(real.path(), None, false).unwrap_err().to_string().contains("add --production"));
    assert!(production_settings(trial.path(), None).unwrap_err().to_string().contains("holds a trial"));
}

#[test]
fn no_nightly_run_races_with_the_sample() {
    let folder = tempfile::tempdir().unwrap();
    assert!(up_settings(folder.path(), None, true).unwrap().nightly.schedule().is_none());
}

#[test]
fn production_may_listen_on_a_private_address_because_it_has_keys() {
    let (folder, settings) = (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&settings, "[node]\nhttp_listen = '10.0.0.1:80'\ninsecure = true").unwrap();
    assert_eq!(production_settings(folder.path(), Some(settings.path())).unwrap().node.http_listen, "10.0.0.1:80");
}
