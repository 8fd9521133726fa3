//! `GET /v1/regions`: how far each secondary region has delivered its clicks to the primary.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::region::{Gap, RegionProgress};
use clicktally_proto::text::time::format_time;
use clicktally_raft_store::regions::progress;
use serde::Serialize;
use utoipa::ToSchema;

use crate::state::ApiState;

/// Beyond it no lease is granted, and budgets pause by default.
const CURRENT_LAG_MAX_MS: u64 = 10_000;

#[derive(Debug, Serialize, ToSchema)]
pub struct Regions {
    /// The region of the node that answers. Null without `[region]`.
    pub region: Option<String>,
    /// Null without `[region]`, and in a secondary that has never reached its primary.
    pub primary: Option<String>,
    /// The primary lists all secondaries. A secondary lists itself, as the primary last reported it.
    pub regions: Vec<RegionStatus>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct RegionStatus {
    pub name: String,
    /// current; behind: by more than 10 s; never_heard; not_listed: the primary does not wait for it.
    pub state: &'static str,
    /// The primary has every click that the region accepted before this time, except those of `gaps`.
    pub complete_to: Option<String>,
    /// The age of `complete_to`.
    pub lag_ms: Option<u64>,
    /// Clicks that would be lost with the region. The primary estimates them from the region's latest rate, and a
    /// secondary counts them. Null if unknown.
    pub clicks_at_risk: Option<u64>,
    /// Where the mirror skipped records, oldest first. Only the primary knows them.
    pub gaps: Vec<RegionGap>,
    /// Settings that do not fit the primary's, each with its remedy.
    pub misfits: Vec<String>,
    #[serde(skip)]
    pub(crate) progress: RegionProgress,
}

/// Clicks that the region accepted from `from` to `to` may be missing.
#[derive(Debug, Serialize, ToSchema)]
pub struct RegionGap {
    pub from: String,
    pub to: String,
    pub noticed_at: String,
}

impl RegionStatus {
    fn of(progress: RegionProgress, clicks_at_risk: Option<u64>, misfits: Vec<String>, now_ms: UnixMillis) -> Self {
        let lag_ms = (progress.complete_to_ms > 0).then(|| progress.lag_ms(now_ms));
        let gap = |gap: &Gap| RegionGap {
            from: format_time(gap.from_ms),
            to: format_time(gap.to_ms),
            noticed_at: format_time(gap.noticed_ms),
        };
        RegionStatus {
            name: progress.name.clone(),
            state: match lag_ms {
                _ if !progress.is_expected => "not_listed",
                None => "never_heard",
                Some(..=CURRENT_LAG_MAX_MS) => "current",
                Some(_) => "behind",
            },
            complete_to: lag_ms.map(|_| format_time(progress.complete_to_ms)),
            lag_ms,
            clicks_at_risk: clicks_at_risk.filter(|_| progress.is_expected),
            gaps: progress.gaps.iter().map(gap).collect(),
            misfits,
            progress,
        }
    }
}

/// Empty without regions.
pub(crate) fn region_statuses(state: &ApiState) -> Vec<RegionStatus> {
    let (link, now_ms) = (&state.region_link, state.clock.now_ms());
    if link.primary.is_some() {
        return vec![own_status(state, now_ms)];
    }
    let all = progress(state.groups.iter().map(|group| &**group));
    let status = |region: &RegionProgress| {
        let clicks_at_risk = state.region_rates.clicks_at_risk(region, now_ms);
        RegionStatus::of(region.clone(), clicks_at_risk, link.misfits_of(region, &all), now_ms)
    };
    all.iter().map(status).collect()
}

/// That of a secondary. During a cut, it keeps the primary's last report.
fn own_status(state: &ApiState, now_ms: UnixMillis) -> RegionStatus {
    let own = state.region_link.own();
    let (primary, delivered) = {
        let copy = state.region_link.copy.lock();
        (copy.primary.clone(), copy.delivered)
    };
    let read: u64 = state.groups.iter().map(|group| group.read(|replica| replica.outcomes().read)).sum();
    let clicks_at_risk = delivered.filter(|_| read > 0).map(|delivered| read.saturating_sub(delivered.clicks));
    let misfits = primary.as_ref().map(|primary| primary.misfits(&own)).unwrap_or_default();
    let progress = RegionProgress {
        is_expected: primary.is_none_or(|primary| primary.secondaries.contains(&own.name)),
        complete_to_ms: delivered.unwrap_or_default().complete_to_ms,
        name: own.name,
        ..RegionProgress::default()
    };
    RegionStatus::of(progress, clicks_at_risk, misfits, now_ms)
}

/// Show the lag of regions
///
/// Returns how far the primary has the clicks of each secondary region, the clicks at risk, the gaps that a mirror has
/// left, and settings that do not fit. It needs neither PostgreSQL nor another region.
#[utoipa::path(get, path = "/v1/regions", tag = "regions", responses((status = 200, body = Regions)))]
pub async fn show_regions(State(state): State<Arc<ApiState>>) -> Json<Regions> {
    let link = &state.region_link;
    let region = Some(link.configured.name.clone()).filter(|name| !name.is_empty());
    let copied = link.copy.lock().primary.as_ref().map(|primary| primary.name.clone());
    let primary = if link.is_primary() { region.clone() } else { copied };
    Json(Regions { region, primary, regions: region_statuses(&state) })
}
