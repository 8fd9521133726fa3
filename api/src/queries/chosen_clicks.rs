//! Counts for filters that no cell knows. The clicks of the range are read for them, so they take seconds.

use std::time::Duration;

use clicktally_ports::RawCounts;
use clicktally_proto::click::click_rule::{ClickRule, RawQuestion};
use clicktally_proto::identity::ids::AdId;

use super::minute_range::MinuteRange;
use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::state::ApiState;

/// A question that takes longer is given up.
const DEADLINE: Duration = Duration::from_secs(60);

/// `ad_id`: `None` for all ads.
///
/// # Errors
/// The caller may not see every campaign; or the archive cannot be read, or not in time.
pub async fn count_chosen(
    state: &ApiState,
    tenant: Tenant,
    ad_id: Option<AdId>,
    range: MinuteRange,
    rule: ClickRule,
) -> Result<RawCounts, Problem> {
    if tenant.0.is_some() {
        let detail = "filters by address, browser and os read the clicks of all advertisers: leave them out";
        return Err(Problem::new(ProblemKind::Forbidden, detail));
    }
    let rules = state.group_rules.of(&state.groups).and_then(<[_]>::first).copied().unwrap_or_default();
    let question = RawQuestion {
        ad_id,
        from_ms: range.from.start_ms(),
        to_ms: range.to.start_ms(),
        max_ahead_ms: rules.max_ahead_ms,
        rule,
    };
    let unavailable = |reason: String| Problem::new(ProblemKind::HistoryUnavailable, reason);
    match tokio::time::timeout(DEADLINE, state.raw_clicks.count(question)).await {
        Ok(counted) => counted.map_err(unavailable),
        Err(_) => Err(unavailable(format!(
            "reading the clicks took longer than {} s: ask for fewer minutes",
            DEADLINE.as_secs()
        ))),
    }
}
