//! `/v1/budget/leases`: an ad server reserves a part of a campaign's budget, and gives back what it did not use.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use clicktally_capture::json_scalar::{Scalar, text_id};
use clicktally_proto::command::{Command, Outcome, Rejection};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::lease::{DrawLease, LEASE_LIFE_MS, LeaseToken, SettleLease};
use clicktally_proto::money::Money;
use clicktally_proto::text::time::format_time;
use clicktally_raft_store::group::Group;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use utoipa::ToSchema;

use super::post_check::check_closed;
use crate::access::principal::{Advertisers, Principal};
use crate::catalogue::campaign_view::unknown;
use crate::problem::{Problem, ProblemKind};
use crate::request::body_bytes::BodyBytes;
use crate::request::idempotency::idempotency_key;
use crate::request::path_text::PathText;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;

const LIFE_S_DEFAULT: u64 = 30;

#[derive(Debug, Clone, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaseRequest {
    pub campaign_id: Scalar,
    /// In the currency of the campaign. A lease of 0, as for a campaign whose clicks are free, reserves one micro.
    pub amount: MoneyBody,
    /// 1 to 120, default 30. The amount then returns to the budget, even if the ad server has crashed.
    pub life_s: Option<u64>,
}

#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct LeaseOutput {
    /// Names the lease when it is settled. Keep it secret, and send it as `impression_token` with each click that the
    /// lease pays for. Then no money is reserved twice.
    pub lease_id: String,
    pub campaign_id: String,
    pub amount: MoneyBody,
    /// In the time of the click log.
    pub expires_at: String,
    /// How long the lease is valid, measured from when the request was sent. Use this if clocks may differ.
    pub valid_for_ms: u64,
    /// How many of a thousand impressions pacing allows now, at least 1. While the lease lasts, go by this and not by
    /// checks, which count the lease as spent. Null if the node cannot tell: go by the previous lease or check.
    pub serve_permille: Option<u32>,
}

#[derive(Debug, Clone, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LeaseSettlement {
    /// The cost of the clicks sent or still expected for this lease. The rest is released immediately.
    pub used: MoneyBody,
}

/// Lease part of a campaign's budget
///
/// Reserves an amount for one ad server for `life_s` seconds. Send the `lease_id` as the `impression_token` of each
/// click that the lease pays for, then settle the lease. An unsettled lease returns to the budget when it expires. Send
/// an `Idempotency-Key` to make retries safe.
#[utoipa::path(
    post, path = "/v1/budget/leases", tag = "budget", request_body = LeaseRequest,
    params(("Idempotency-Key" = Option<String>, Header, description = "a repeat by the same caller gets the same lease until that is settled, used up or expired, and 409 for 15 minutes after its expiry")),
    responses(
        (status = 201, body = LeaseOutput),
        (status = 400, body = Problem),
        (status = 404, description = "The campaign does not exist", body = Problem),
        (status = 409, description = "The remaining budget is too small, the campaign is not serving now, or the key belongs to another lease or to one that is over", body = Problem),
        (status = 503, description = "The counts are stale, or the commit timed out", body = Problem),
    )
)]
pub async fn draw_lease(
    State(state): State<Arc<ApiState>>,
    caller: Option<Extension<Principal>>,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<(StatusCode, Json<LeaseOutput>), Problem> {
    let given_key = idempotency_key(&headers)?;
    let key = match given_key {
        Some(key) => key_of(caller.as_deref(), key),
        None => own_key(&state)?,
    };
    let LeaseRequest { campaign_id, amount, life_s } = body.json()?;
    let campaign = text_id("campaign_id", &campaign_id.into_text()).map_err(Problem::invalid)?;
    let life_ms = life_s.unwrap_or(LIFE_S_DEFAULT).saturating_mul(1_000);
    if !LEASE_LIFE_MS.contains(&life_ms) {
        let (shortest, longest) = (LEASE_LIFE_MS.start() / 1_000, LEASE_LIFE_MS.end() / 1_000);
        return Err(Problem::invalid(format!("life_s must be from {shortest} to {longest}")));
    }
    let group = state.replica_of(campaign.id)?;
    if !state.lists(&Advertisers::of(caller.as_deref()), campaign.id) {
        return Err(unknown(&campaign.written()));
    }
    let amount_micros = micros_of(group, campaign.id, &campaign.written(), "amount", amount)?.max(1);
    let log_now_ms = log_now_ms(&state)?;
    #[allow(clippy::disallowed_methods)] // No one may guess it. The log keeps it, so every replica has the same.
    let secret = rand::random();
    let draw = DrawLease { campaign_id: campaign.id, amount_micros, life_ms, key, secret, log_now_ms };
    let command = if given_key.is_some() { Command::DrawLeaseOnce(draw) } else { Command::DrawLease(draw) };
    let lease = match group.propose(&command).await? {
        Outcome::LeaseDrawn { lease: id, secret } => LeaseToken { campaign_id: campaign.id, id, secret },
        Outcome::Rejected(
            rejection
            @ (Rejection::BudgetShort { available_micros } | Rejection::DailyBudgetShort { available_micros }),
        ) => {
            let available = Money { amount_micros: available_micros, currency: amount.currency };
            return Err(Problem { available: Some(Box::new(available.into())), ..refused(&rejection) });
        }
        Outcome::Rejected(rejection) => return Err(refused(&rejection)),
        other => return Err(Problem::new(ProblemKind::Undecided, format!("unexpected outcome {other:?}"))),
    };
    let ends_ms = lease.id.ends_s.saturating_mul(1_000);
    let checked = check_closed(&state, &[campaign.id]).0.pop().filter(|answer| answer.remaining.is_some());
    let output = LeaseOutput {
        serve_permille: checked.map(|answer| 1_000_u32.saturating_sub(answer.risk_inputs.withheld_ppm / 1_000).max(1)),
        lease_id: lease.to_string(),
        campaign_id: campaign.written(),
        amount: Money { amount_micros, currency: amount.currency }.into(),
        expires_at: format_time(ends_ms),
        valid_for_ms: ends_ms.saturating_sub(log_now_ms).min(life_ms),
    };
    Ok((StatusCode::CREATED, Json(output)))
}

/// Settle a lease
///
/// Reports how much of the lease was used, and returns the rest to the budget immediately. The request is safe to
/// retry.
#[utoipa::path(
    post, path = "/v1/budget/leases/{lease_id}/settle", tag = "budget", request_body = LeaseSettlement,
    params(("lease_id" = String, Path)),
    responses(
        (status = 204, description = "Settled, or already settled or expired: the request is safe to retry"),
        (status = 400, description = "A field is not valid, or `used` exceeds the lease", body = Problem),
        (status = 503, description = "The commit timed out; retry the request", body = Problem),
    )
)]
pub async fn settle_lease(
    State(state): State<Arc<ApiState>>,
    advertisers: Advertisers,
    PathText(lease_id): PathText,
    body: BodyBytes,
) -> Result<StatusCode, Problem> {
    let lease = LeaseToken::read(lease_id.as_bytes()).ok_or_else(|| {
        Problem::invalid(format!("'{lease_id}' is not a lease_id: send the lease_id of the response unchanged"))
    })?;
    let campaign_id = lease.campaign_id;
    let group = state.replica_of(campaign_id)?;
    // A link shows its lease to everybody.
    if !state.lists(&advertisers, campaign_id) {
        return Err(unknown(&campaign_id.to_string()));
    }
    let LeaseSettlement { used } = body.json()?;
    let used_micros = micros_of(group, campaign_id, &state.written(campaign_id), "used", used)?;
    // The lease may have been granted through another node a moment ago.
    if group.read(|replica| replica.granted_micros(&lease)).is_none() {
        group.read_barrier().await?;
    }
    if group.read(|replica| replica.granted_micros(&lease)).is_some_and(|granted_micros| used_micros > granted_micros) {
        tracing::warn!(campaign = state.written(campaign_id), used_micros, "an ad server has served beyond its lease");
        let detail = "used is more than the lease was granted, so the budget may be exceeded: the lease keeps its money \
                      until it expires. Draw another lease before this one is used up";
        return Err(Problem::invalid(detail).at("used"));
    }
    let settlement = SettleLease { lease, used_micros, log_now_ms: log_now_ms(&state)? };
    match group.propose(&Command::SettleLease(settlement)).await? {
        Outcome::Done | Outcome::AlreadyApplied => Ok(StatusCode::NO_CONTENT),
        Outcome::Rejected(rejection) => Err(refused(&rejection)),
        other => Err(Problem::new(ProblemKind::Undecided, format!("unexpected outcome {other:?}"))),
    }
}

/// Each caller has keys of its own. Without an access file, all callers are one. Two keys meet once in 2^128 pairs.
fn key_of(caller: Option<&Principal>, text: &str) -> u128 {
    // Neither a role nor a header has a line break, so no two callers give the same bytes.
    let caller = caller.map(|Principal { name, grant, .. }| format!("{}\n{name}\n", grant.role()));
    let digest = Sha256::digest(caller.unwrap_or_default() + text);
    let mut head = [0; 16];
    head.copy_from_slice(&digest[..16]);
    u128::from_be_bytes(head)
}

/// For a request that will not be repeated.
fn own_key(state: &ApiState) -> Result<u128, Problem> {
    let minted = state.minter.mint(state.clock.now_ms());
    let minted =
        minted.ok_or_else(|| Problem::new(ProblemKind::NotReady, "this node has not joined its cluster yet"))?;
    Ok(minted.0.into())
}

fn log_now_ms(state: &ApiState) -> Result<UnixMillis, Problem> {
    let unknown = || Problem::new(ProblemKind::NotReady, "this node does not know the time of the click log");
    state.budget.log_now_ms().map(|reached| reached.0).ok_or_else(unknown)
}

/// The currency of a campaign never changes, so an older replica knows it as well.
fn micros_of(
    group: &Group,
    campaign: CampaignId,
    written: &str,
    field: &str,
    money: MoneyBody,
) -> Result<i64, Problem> {
    let currency = group.read(|state| state.campaign(campaign).map(|campaign| campaign.terms.currency));
    let currency = currency.ok_or_else(|| unknown(written))?;
    if money.currency != currency {
        return Err(Problem::invalid(format!("{field} is in {}, the campaign in {currency}", money.currency)));
    }
    let micros = money.amount_micros.to_i64().filter(|micros| *micros >= 0);
    micros.ok_or_else(|| Problem::invalid(format!("{field} must not be negative")))
}

fn refused(rejection: &Rejection) -> Problem {
    let kind = match rejection {
        Rejection::BudgetShort { .. } | Rejection::DailyBudgetShort { .. } => ProblemKind::BudgetShort,
        Rejection::NotShown(_) => ProblemKind::NotShown,
        Rejection::KeyReused { .. } | Rejection::LeaseOver => ProblemKind::AlreadyExists,
        Rejection::Limit(_) => ProblemKind::LimitReached,
        Rejection::UnknownCampaign(_) => ProblemKind::NotFound,
        Rejection::CountingBehind { .. } | Rejection::NeedsUpgrade { .. } => ProblemKind::NotReady,
        _ => ProblemKind::InvalidRequest,
    };
    Problem::new(kind, rejection.to_string())
}
