//! Records up to which revision the campaigns' terms are written to PostgreSQL.

use clicktally_proto::command::{Outcome, Rejection};

use crate::group_state::GroupState;

impl GroupState {
    /// Keeps the highest reported revision. Two writers may overlap briefly, and PostgreSQL holds what either of them
    /// reports.
    pub(super) fn terms_exported(&mut self, index: u64, through_revision: u64) -> Result<Outcome, Rejection> {
        // Cap the revision at this entry's index, because no writer can have read later terms.
        let is_news = self.catalogue.exported(through_revision.min(index));
        Ok(if is_news { Outcome::Done } else { Outcome::AlreadyApplied })
    }
}
