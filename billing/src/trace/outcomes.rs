//! What became of a click, concluded from the facts. Pure.

use clicktally_archive_file::rows::Logged;
use clicktally_database::billing::{ClickFacts, IMPORTS};
use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::UnixMillis;
use serde::Serialize;

/// How long after its arrival a late click may still be missing from PostgreSQL.
const LATE_WRITTEN_WITHIN_MS: u64 = 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamOutcome {
    Counted,
    Pending,
    Late,
    Imported,
    Expired,
    SetAside,
}

impl StreamOutcome {
    /// The stream keeps no record of a counted click, only of a late one.
    pub fn of(first: &Logged<Click>, facts: &ClickFacts, now_ms: UnixMillis) -> StreamOutcome {
        let is_fresh = now_ms < first.arrival_ms.saturating_add(LATE_WRITTEN_WITHIN_MS);
        match facts.window_state.as_deref() {
            _ if first.place.generation == IMPORTS => StreamOutcome::Imported,
            _ if facts.late_offset == Some(first.place.offset) => StreamOutcome::Late,
            Some("final") if is_fresh => StreamOutcome::Pending,
            Some(_) => StreamOutcome::Counted,
            None if facts.is_expired => StreamOutcome::Expired,
            None => StreamOutcome::Pending,
        }
    }

    pub fn meaning(self) -> &'static str {
        match self {
            StreamOutcome::Counted => "counted: it arrived in time, and its window is in the reports",
            StreamOutcome::Pending => {
                "pending: PostgreSQL does not have its window yet, which may have to become final first"
            }
            StreamOutcome::Late => "late: its window was final, so only the batch counts it",
            StreamOutcome::Imported => "imported: only the batch counts it",
            StreamOutcome::Expired => "expired: it was not late, and the reports no longer keep its minute",
            StreamOutcome::SetAside => "set aside: no copy can be counted",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BillOutcome {
    Billed,
    Invalid,
    NoTerms,
    AwaitsRun,
    Draft,
    GivenAway,
    OnNoLine,
    SetAside,
}

/// What is known about a click beside [`ClickFacts`].
#[derive(Debug, Clone, Copy)]
pub struct Standing {
    pub is_on_a_line: bool,
    /// Whether the newest final run pays for the click. `None`: no budget has cut its campaign's clicks in that run.
    pub is_paid: Option<bool>,
    pub is_valid: bool,
    pub has_terms: bool,
    /// The day's newest run read the click, and the verdict in force.
    pub is_read: bool,
}

impl BillOutcome {
    pub fn of(standing: Standing, facts: &ClickFacts) -> BillOutcome {
        match standing {
            Standing { is_on_a_line: true, is_paid: None | Some(true), .. } => BillOutcome::Billed,
            Standing { is_valid: false, .. } => BillOutcome::Invalid,
            Standing { has_terms: false, .. } => BillOutcome::NoTerms,
            Standing { is_read: false, .. } => BillOutcome::AwaitsRun,
            _ if facts.has_draft => BillOutcome::Draft,
            _ if facts.is_capped && standing.is_paid != Some(true) => BillOutcome::GivenAway,
            _ => BillOutcome::OnNoLine,
        }
    }

    pub fn meaning(self) -> &'static str {
        match self {
            BillOutcome::Billed => "billed",
            BillOutcome::Invalid => "not billed: it is invalid traffic",
            BillOutcome::NoTerms => {
                "not billed: its campaign had no terms; `billing unknown-campaigns` shows if it is written off"
            }
            BillOutcome::AwaitsRun => "not billed yet: it awaits the next run of its day",
            BillOutcome::Draft => "not billed yet: the run of its day is a draft",
            BillOutcome::GivenAway => "given away: the budget was spent, or the campaign was stopped",
            BillOutcome::OnNoLine => "on no line: a correction of its day left the campaign's sum unchanged",
            BillOutcome::SetAside => "not billed: no copy can be counted",
        }
    }
}
