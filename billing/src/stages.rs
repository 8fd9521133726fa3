//! The kinds of tasks that an executor knows by name.

use clicktally_archive::work::Stage;

/// Every stage that an executor can run.
pub fn stages() -> impl Iterator<Item = Stage> {
    let shared = clicktally_archive::day::STAGES.into_iter().chain(clicktally_billing_fraud::STAGES);
    shared
        .chain(clicktally_archive::erasure::STAGES)
        .chain(crate::batch::STAGES)
        .chain(crate::report_rows::STAGES)
        .chain(crate::reconcile::STAGES)
        .chain(crate::recalculation::STAGES)
        .chain(crate::publishers::STAGES)
        .chain(crate::proofs::STAGES)
        .chain(crate::attribution::STAGES)
}
