//! The settings that the claims run with: those of the profile, read from its one definition.

use clicktally_billing::batch::BatchOptions;
use clicktally_fraud::settings::Mode;
use serde::de::DeserializeOwned;

const PROFILE: &str = include_str!("../../../node/src/config/profiles/0.4.toml");

fn setting<T: DeserializeOwned>(section: &str, key: &str) -> T {
    PROFILE.parse::<toml::Table>().unwrap()[section][key].clone().try_into().unwrap()
}

pub(crate) fn batch_options() -> BatchOptions {
    BatchOptions { writes_minutes: setting("billing", "writes_minutes"), ..BatchOptions::default() }
}

pub(crate) fn fraud_mode() -> Mode {
    setting("fraud", "mode")
}

pub(crate) fn postgres_days() -> u16 {
    setting("reports", "postgres_days")
}
