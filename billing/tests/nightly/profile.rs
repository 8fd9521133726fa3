//! The settings that the claims run with: the defaults of a node.

use clicktally_billing::batch::BatchOptions;
use clicktally_fraud::settings::Mode;

pub(crate) fn batch_options() -> BatchOptions {
    BatchOptions::default()
}

pub(crate) fn fraud_mode() -> Mode {
    Mode::Enforce
}

pub(crate) fn postgres_days() -> u16 {
    7
}
