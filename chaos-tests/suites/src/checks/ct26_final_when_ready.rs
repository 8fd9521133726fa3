//! CT-26: a day becomes final after its end and lateness, from a run that saw all of it and was reconciled without a
//! page, or by a recorded override.

use clicktally_proto::event_time::UnixMillis;

use super::{Invariant, Violation};

/// A day that has become final, and what was known of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finalised {
    pub day: String,
    /// No click of the day is counted after this time.
    pub complete_at_ms: UnixMillis,
    pub computed_at_ms: UnixMillis,
    pub finalised_at_ms: UnixMillis,
    /// A reconciliation has compared this very bill since the day was complete.
    pub is_reconciled: bool,
    /// Stream or batch has made a mistake that is larger than what is tolerated.
    pub must_page: bool,
    pub is_overridden: bool,
}

pub fn check(finalised: &Finalised) -> Vec<Violation> {
    if finalised.is_overridden {
        return Vec::new();
    }
    let mut reasons = Vec::new();
    if finalised.finalised_at_ms < finalised.complete_at_ms {
        reasons.push("its clicks could still come");
    }
    if finalised.computed_at_ms < finalised.complete_at_ms {
        reasons.push("its run did not see all of it");
    }
    if !finalised.is_reconciled {
        reasons.push("its run was not reconciled since");
    }
    if finalised.must_page {
        reasons.push("its reconciliation had to page");
    }
    let detail = |reason| format!("{} became final although {reason}", finalised.day);
    reasons
        .into_iter()
        .map(|reason| Violation { invariant: Invariant::FinalWhenReady, detail: detail(reason) })
        .collect()
}
