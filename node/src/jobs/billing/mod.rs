//! The nightly run, the metrics of its reconciliation, its alerts, what budgets take from its bills, and the expiry of
//! kept proofs.

mod alerts;
pub(super) mod hand_over;
pub(super) mod import_pricing;
pub mod issuing;
pub mod nights;
mod proof_expiry;
mod reconciliation;
pub mod stages;

use std::sync::Arc;

use clicktally_billing::reconcile::ReconciliationFigures;
use clicktally_database::Database;
use clicktally_runtime::job::Jobs;
use clicktally_stream::sink::postgres_tables::OwnCluster;

use self::reconciliation::ReconciliationMetrics;
use super::cluster_job::start_locked;
use crate::config::{Config, Role};

pub(super) fn start(jobs: &Jobs, config: &Config, database: &Database, own: &OwnCluster) {
    let clock = Arc::clone(&jobs.clock);
    match ReconciliationFigures::register(prometheus::default_registry()) {
        Ok(figures) => {
            jobs.start(ReconciliationMetrics { database: database.clone(), clock: Arc::clone(&clock), figures })
        }
        Err(error) => jobs.halts.halted(reconciliation::PART, &error),
    }
    start_locked(jobs, database, proof_expiry::ProofExpiry);
    if !config.billing.alert_url_file.is_empty() {
        start_locked(jobs, database, alerts::Alerts { url_file: config.billing.alert_url_file.clone() });
    }
    if let Some(schedule) = config.nightly.schedule().filter(|_| config.has(Role::Archive)) {
        start_locked(jobs, database, nights::Nights { config: config.clone(), schedule, own: Arc::clone(own), clock });
    }
}
