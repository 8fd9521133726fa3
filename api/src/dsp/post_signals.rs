//! `POST /v1/dsp/signals`: one result for each campaign or ad.

use std::sync::Arc;

use axum::Json;
use axum::extract::{FromRequest, Request, State};
use axum::response::{IntoResponse, Response};
use clicktally_budget::{LaneFailure, close};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use super::question::{SignalsQuery, SignalsRequest};
use super::spans::{OpenRtbMetric, SignalSpan, metrics_of, spans_of};
use crate::access::principal::{Advertisers, Principal};
use crate::budget::post_check::check_closed;
use crate::problem::Problem;
use crate::request::body_bytes::BodyBytes;
use crate::state::ApiState;
use crate::state::recent_counts::{Clicks, GroupCounts, MINUTES, Snapshot, Subject};

/// The thread that received a request answers it if it has at most so many ids. That takes about 0.1 ms.
const INLINE_IDS_MAX: usize = 64;

#[derive(Debug, Serialize, ToSchema)]
struct Signals {
    /// When the current minute began. The full minutes end here.
    minute: String,
    /// Every click that arrived before this is counted. Null if a shard has counted nothing yet.
    as_of: Option<String>,
    /// The time since `as_of`, by this node's clock.
    age_ms: Option<u64>,
    /// In the order asked.
    results: Vec<Signal>,
}

#[derive(Debug, Serialize, ToSchema)]
struct Signal {
    /// If ads were asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    ad_id: Option<String>,
    /// For an ad: its campaign in the catalogue, or else that of its newest click. Null if there is none.
    campaign_id: Option<String>,
    /// Whether a budget check of the campaign answers `serve` or `throttle`.
    may_serve: bool,
    /// How many of a thousand impressions to serve: 0 to 1,000.
    serve_permille: u16,
    /// As in a budget check. `unknown_campaign` also for what belongs to an advertiser that the key does not list.
    reason: &'static str,
    /// How long `may_serve` is valid, measured from when the request was sent.
    valid_for_ms: u64,
    current: SignalSpan,
    last_1m: SignalSpan,
    last_5m: SignalSpan,
    last_15m: SignalSpan,
    /// With `openrtb`: the same numbers, for `imp.metric` of a bid request.
    #[serde(skip_serializing_if = "Option::is_none")]
    metric: Option<Vec<OpenRtbMetric>>,
}

/// Read the recent clicks of campaigns or ads
///
/// Returns, for up to 1,000 campaigns or ads, the valid and invalid clicks of the current minute and of the 1, 5 and 15
/// full minutes before it, their velocity, and whether the campaign may be served. It reads only this node's replicas.
/// A key that lists advertisers sees only those.
#[utoipa::path(
    post, path = "/v1/dsp/signals", tag = "dsp", request_body = SignalsRequest,
    responses(
        (status = 200, description = "One result for each id; an unknown one has no clicks and may not be served", body = Signals),
        (status = 400, body = Problem),
        (status = 429, description = "The caller has used up its requests on this node", body = Problem),
    )
)]
pub async fn read_dsp_signals(State(state): State<Arc<ApiState>>, request: Request) -> Result<Response, Problem> {
    let caller = request.extensions().get::<Principal>();
    let admitted = state.dsp_quotas.admit(caller.map_or("", |caller| caller.name.as_str()), state.clock.monotonic())?;
    let advertisers = Advertisers::of(caller);
    let BodyBytes(body) = BodyBytes::from_request(request, &()).await?;
    let question = SignalsQuery::read(&body).map_err(Problem::invalid)?;
    let snapshot = state.recent_counts.newest(question.subject, &state.groups, &state.clock).await?;
    let is_large = question.asked.len() > INLINE_IDS_MAX;
    let answer = move || {
        let reader = Reader { state: &state, snapshot: &snapshot, advertisers: &advertisers };
        Json(reader.signals(&question)).into_response()
    };
    if is_large { admitted.run_large(answer).await } else { Ok(answer()) }
}

/// What one caller sees of a snapshot.
struct Reader<'a> {
    state: &'a ApiState,
    snapshot: &'a Snapshot,
    advertisers: &'a Advertisers,
}

/// What a caller sees of one campaign or ad.
struct Found {
    campaign: Option<CampaignId>,
    spans: [SignalSpan; 4],
    as_of_ms: UnixMillis,
}

impl Reader<'_> {
    fn signals(&self, question: &SignalsQuery) -> Signals {
        let found: Vec<Found> = question.asked.iter().map(|named| self.find(question.subject, named)).collect();
        let campaigns: Vec<CampaignId> = found.iter().filter_map(|found| found.campaign).collect();
        let (decisions, now_ms) = check_closed(self.state, &campaigns);
        let mut decisions = decisions.into_iter();
        let signal = |(named, found): (&TextId, &Found)| {
            let decided = found.campaign.and_then(|_| decisions.next());
            let decided = decided.unwrap_or_else(|| close(named.id, LaneFailure::UnknownCampaign, now_ms));
            let (ad_id, campaign_id) = match question.subject {
                Subject::Campaigns => (None, Some(named.written())),
                Subject::Ads => (Some(named.written()), found.campaign.map(|id| self.state.written(id))),
            };
            let [current, last_1m, last_5m, last_15m] = found.spans;
            Signal {
                ad_id,
                campaign_id,
                may_serve: decided.decision.is_positive(),
                serve_permille: decided.decision.serve_permille(),
                reason: decided.reason,
                valid_for_ms: decided.expires_at_ms.saturating_sub(now_ms),
                current,
                last_1m,
                last_5m,
                last_15m,
                metric: question.wants_openrtb.then(|| metrics_of(&found.spans)),
            }
        };
        let as_of_ms = found.iter().map(|found| found.as_of_ms).min().filter(|as_of_ms| *as_of_ms > 0);
        Signals {
            minute: format_time(self.snapshot.current.start_ms()),
            as_of: as_of_ms.map(format_time),
            age_ms: as_of_ms.map(|as_of_ms| now_ms.saturating_sub(as_of_ms)),
            results: question.asked.iter().zip(&found).map(signal).collect(),
        }
    }

    fn find(&self, subject: Subject, named: &TextId) -> Found {
        let groups = self.groups_of(subject, named.id);
        let mut minutes = [Clicks::default(); MINUTES];
        // A text whose id belongs to another text has no clicks of its own.
        let is_own = named.text.is_empty() || self.state.require_own_id(named).is_ok();
        let campaign = if is_own { self.add_clicks(subject, named.id, groups, &mut minutes) } else { None };
        let complete_to_ms = groups.iter().map(|group| group.complete_to_ms).min().unwrap_or(0);
        let minutes_held = groups.iter().map(|group| group.minutes_held).min().unwrap_or(0);
        let counted_ms = complete_to_ms.saturating_sub(self.snapshot.current.start_ms());
        let as_of_ms = groups.iter().map(|group| group.as_of_ms).min().unwrap_or(0);
        Found { campaign, spans: spans_of(&minutes, minutes_held, counted_ms), as_of_ms }
    }

    /// An ad may have clicks in campaigns of any group.
    fn groups_of(&self, subject: Subject, id: u64) -> &[GroupCounts] {
        match subject {
            Subject::Ads => &self.snapshot.groups,
            Subject::Campaigns => {
                let group = usize::from(self.state.partitioner.group(id).0);
                self.snapshot.groups.get(group..=group).unwrap_or_default()
            }
        }
    }

    /// Adds the clicks that the caller may see. Returns the campaign whose budget decides, if the caller may see one.
    fn add_clicks(
        &self,
        subject: Subject,
        id: u64,
        groups: &[GroupCounts],
        minutes: &mut [Clicks; MINUTES],
    ) -> Option<CampaignId> {
        let listed = match subject {
            Subject::Campaigns => Some(id),
            Subject::Ads => {
                self.state.group_of_ad(id).and_then(|group| group.read(|state| state.ad(id))).map(|ad| ad.campaign_id)
            }
        };
        // Nearly all rows of an id have one campaign, so the replica is asked once.
        let mut last: Option<(CampaignId, bool)> = None;
        let mut sees = |campaign: CampaignId| {
            let known = last.filter(|(asked, _)| *asked == campaign);
            last.insert(known.unwrap_or_else(|| (campaign, self.state.lists(self.advertisers, campaign)))).1
        };
        let listed = listed.filter(|campaign| sees(*campaign));
        let mut newest: Option<(usize, CampaignId)> = None;
        for group in groups {
            group.each(id, |ago, campaign, clicks| {
                if sees(campaign) {
                    minutes[ago].add(clicks);
                    newest = Some(newest.map_or((ago, campaign), |newest| newest.min((ago, campaign))));
                }
            });
        }
        listed.or(newest.map(|(_, campaign)| campaign))
    }
}
