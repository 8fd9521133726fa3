//! `GET /v1/click?t=TOKEN`: writes the click, and sends the browser on.
//!
//! A person is never held up. If the log does not answer at once, the browser goes on, and the click is written behind
//! it, to the log or else to the spool. One that neither takes is in
//! `clicktally_capture_clicks_total{outcome="unavailable"}`.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{ConnectInfo, RawQuery, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use clicktally_capture::arrival::Arrival;
use clicktally_capture::click_fields::{ClickRefusal, IncomingClick, check};
use clicktally_capture::records::pack;
use clicktally_fraud_marks::evidence::mark;
use clicktally_fraud_marks::mode::Mode;
use clicktally_proto::click::invalid_traffic::{EVIDENCE_AUTOMATED, is_invalid};
use clicktally_proto::click::record::Click;
use clicktally_proto::limits::USER_AGENT_BYTES_MAX;

use super::followed::FollowedLink;
use crate::access::client_address::client_address;
use crate::access::signed_link::SignedLink;
use crate::access::source::{ROBOT_ON_LINK, SIGNED_LINK};
use crate::capture::post_clicks::{count, is_prefetch, minimise};
use crate::capture::price_token::with_checked_price;
use crate::problem::{Problem, ProblemKind};
use crate::quality::findings::Findings;
use crate::state::ApiState;

/// How long a browser waits for the log.
const PATIENCE: Duration = Duration::from_millis(500);
/// Stands for the id of the click in a destination.
const CLICK_ID: &str = "{click_id}";

/// Follow a signed click link
///
/// Counts the click once and redirects the browser to the destination that is signed in the token. `HEAD` requests and
/// browser prefetches are not counted, and a robot does not use the link up. Other parameters are ignored. With the
/// header `Sec-GPC: 1` the click is stored without its personal fields.
/// `{click_id}` in the destination is replaced by the id of the click, for `POST /v1/conversions`.
#[utoipa::path(
    get, path = "/v1/click", tag = "capture", params(("t" = String, Query, description = "The token of `clicktally link make`, or your own: docs/guides/links.md")),
    responses(
        (status = 302, description = "To the signed destination"),
        (status = 400, description = "The token is not signed with a key of this cluster", body = Problem),
    )
)]
pub async fn follow_link(
    State(state): State<Arc<ApiState>>,
    method: Method,
    headers: HeaderMap,
    client: Option<Extension<ConnectInfo<SocketAddr>>>,
    RawQuery(query): RawQuery,
) -> Result<Response, Problem> {
    let keys = state.links.keys();
    let link = keys.read_query(&query.unwrap_or_default()).map_err(|error| Problem::invalid(error.to_string()))?;
    let location_with = |click_id: &str| {
        HeaderValue::from_str(&link.to.replace(CLICK_ID, click_id))
            .map_err(|_| Problem::new(ProblemKind::InvalidRequest, "the destination is not a URL"))
    };
    let mut location = location_with("")?;
    let is_expired = state.clock.now_ms() / 1_000 >= link.until;
    if is_expired {
        count("expired", 1);
        // Robots keep fetching old links, and no click is lost by that.
        if method == Method::GET && !is_prefetch(&headers) && robot_agent(&state, &headers).is_none() {
            state.quality.add(SIGNED_LINK, state.clock.now_ms(), Findings::of_unread("link_expired"));
        }
    } else if method == Method::GET && !is_prefetch(&headers) {
        let address = client
            .and_then(|Extension(ConnectInfo(peer))| client_address(peer.ip(), &headers, state.links.trusted_proxies));
        let is_limited = |address| state.address_rates.take(address, 1, state.clock.monotonic()).is_err();
        match click_of(&state, &link, &headers, address) {
            // No person follows so many links. If it is one after all, the way to the destination is open.
            Ok(_) if address.is_some_and(is_limited) => count("limited", 1),
            Ok((click, followed)) => {
                // A click without consent has lost both, and its person must not be followed to a conversion.
                if !(click.user_agent.is_empty() && click.ip_address.is_empty()) {
                    location = location_with(&click.click_id.to_string())?;
                }
                write_once(&state, click, followed).await;
            }
            Err(refusal) => {
                count("invalid", 1);
                let mut findings = Findings::default();
                findings.note_refused(&refusal);
                state.quality.add(SIGNED_LINK, state.clock.now_ms(), findings);
                // Only the refusal of a whole click repeats its text, which may name a person.
                let refusal = refusal.field().map_or("click is not a JSON object".to_owned(), |_| refusal.to_string());
                tracing::warn!(%refusal, "a signed link has no valid click, so following it counts nothing");
            }
        }
    }
    // A browser that kept the answer would not report the next click.
    let answer = [(header::LOCATION, location), (header::CACHE_CONTROL, HeaderValue::from_static("no-store"))];
    Ok((StatusCode::FOUND, answer).into_response())
}

/// What the browser tells of itself completes what is signed.
fn click_of(
    state: &ApiState,
    link: &SignedLink,
    headers: &HeaderMap,
    address: Option<IpAddr>,
) -> Result<(Click, FollowedLink), ClickRefusal> {
    let mut incoming = IncomingClick::read(link.click.get().as_bytes())?;
    if incoming.event_id.is_none() {
        return Err(ClickRefusal::Missing("event_id"));
    }
    let now_ms = state.clock.now_ms();
    incoming.timestamp = Some((now_ms / 1_000).to_string());
    let followed = FollowedLink::of(&incoming, link.until);
    // A robot is one whatever agent was signed, and also if its name is in the part that is cut off.
    let agents = headers.get_all(header::USER_AGENT);
    let robot = robot_agent(state, headers);
    let evidence = if robot.is_some() { EVIDENCE_AUTOMATED } else { 0 };
    incoming.user_agent =
        robot.map(agent_text).or(incoming.user_agent).or_else(|| agents.iter().next().map(agent_text));
    let signed_address = incoming.ip_address.as_deref().and_then(|signed| signed.parse().ok());
    let denied = state.inline_rules.of_link(incoming.user_id.as_deref().unwrap_or_default(), signed_address, address);
    incoming.ip_address = incoming.ip_address.or(address.map(|address| address.to_string()));
    let rules = state.group_rules.of(&state.groups).unwrap_or(&[]);
    let arrival = Arrival { now_ms, partitioner: state.partitioner, rules, behind_max_ms: state.age_limits.named_ms };
    let agent = incoming.user_agent.as_deref().unwrap_or_default();
    let is_robot = robot.is_some() || state.inline_rules.agents.is_robot(agent.as_bytes());
    let is_barred = denied.is_some() && state.inline_rules.mode == Mode::Enforce;
    let source = if is_robot || is_barred { ROBOT_ON_LINK } else { SIGNED_LINK };
    let click = check(incoming, source, evidence, &arrival, &|ad| state.campaign_of_ad(ad))?;
    let mut click = with_checked_price(click, &state.links.keys())?;
    state.enrichment.complete(&mut click);
    state.inline_rules.agents.apply(&mut click);
    if let Some(reason) = denied {
        mark(&mut click, reason, state.inline_rules.mode);
    }
    minimise(state, headers, std::slice::from_mut(&mut click));
    Ok((click, followed))
}

fn robot_agent<'a>(state: &ApiState, headers: &'a HeaderMap) -> Option<&'a HeaderValue> {
    headers.get_all(header::USER_AGENT).into_iter().find(|agent| state.inline_rules.agents.is_robot(agent.as_bytes()))
}

/// As much of the header as a click holds. A header may have any bytes.
fn agent_text(agent: &HeaderValue) -> String {
    let mut text = String::from_utf8_lossy(agent.as_bytes()).into_owned();
    while text.len() > USER_AGENT_BYTES_MAX {
        text.pop();
    }
    text
}

async fn write_once(state: &Arc<ApiState>, click: Click, link: FollowedLink) {
    let state = Arc::clone(state);
    let writing = tokio::spawn(async move {
        if is_invalid(click.evidence, click.user_agent.as_bytes()) {
            write(&state, click).await;
            return;
        }
        if link.has_counted(&state).await {
            count("repeated", 1);
        } else if !write(&state, click).await {
            return;
        }
        // Also after a repeat: the link may have been signed again, for longer.
        tokio::spawn(async move { link.note(&state).await });
    });
    // The browser goes on after this time. The task goes on, too.
    let _ = tokio::time::timeout(PATIENCE, writing).await;
}

/// Returns whether the click is stored.
async fn write(state: &ApiState, click: Click) -> bool {
    let (mut findings, arrival_ms) = (Findings::default(), click.ingest_time_ms);
    findings.note_accepted(&click);
    state.quality.shared_ids.note(std::slice::from_ref(&click), &mut findings);
    let records = pack(vec![click], state.partitioner);
    let written = match state.publish_clicks(records.clone()).await {
        Err(of_log) => state.spool.keep(&records).await.map_err(|of_spool| format!("{of_log}; {of_spool}")),
        published => published,
    };
    count(if written.is_ok() { "accepted" } else { "unavailable" }, 1);
    match &written {
        Ok(()) => state.quality.add(SIGNED_LINK, arrival_ms, findings),
        Err(error) => tracing::warn!(error, "a click by a signed link was not written, so it is not counted"),
    }
    written.is_ok()
}

#[cfg(test)]
mod tests {
    use clicktally_privacy::{Hidden, Subject};
    use serde_json::json;
    use serde_json::value::to_raw_value;

    use super::*;
    use crate::router::tests::state_of;
    use crate::state::Roles;
    use crate::state::inline_rules::tests::rules;

    const PERSON: &str = "Mozilla/5.0 (X11; Linux x86_64; rv:130.0) Gecko/20100101 Firefox/130.0";

    #[tokio::test]
    async fn a_click_is_judged_by_all_that_was_sent_and_only_a_person_gets_the_identity_of_the_link() {
        let state = state_of(Roles { capture: true, serve: false }, Default::default());
        let follow = |signed_agent: Option<&str>, agents: &[&str]| {
            let click = json!({"ad_id": 1, "campaign_id": 1, "event_id": "e", "user_agent": signed_agent});
            let link = SignedLink { to: String::new(), until: 0, click: to_raw_value(&click).unwrap() };
            let header = |agent: &&str| (header::USER_AGENT, HeaderValue::from_bytes(agent.as_bytes()).unwrap());
            let (click, _) = click_of(&state, &link, &agents.iter().map(header).collect(), None).unwrap();
            (is_invalid(click.evidence, click.user_agent.as_bytes()), click.click_id)
        };
        let (is_robot, own_id) = follow(None, &[PERSON]);
        assert!(!is_robot);
        let long = format!("{PERSON} {}", "Größe/1 ".repeat(200));
        assert_eq!(follow(None, &[&long]), (false, own_id));
        assert_eq!(follow(None, &[&format!("{PERSON} MicroMessenger/8.0 Process/tools")]), (false, own_id));
        for (is_robot, id) in [
            follow(None, &["Slackbot-LinkExpanding 1.0"]),
            follow(None, &["Googlebot/2.1 (Zürich)"]),
            follow(None, &[&format!("{long} Googlebot/2.1")]),
            follow(None, &[PERSON, "Googlebot/2.1"]),
            follow(Some(PERSON), &["Googlebot/2.1"]),
        ] {
            assert!(is_robot && id != own_id);
        }
    }

    #[tokio::test]
    async fn a_click_without_consent_keeps_its_identity_its_device_and_its_mark_of_fraud() {
        let roles = Roles { capture: true, serve: false };
        let (inline_rules, hidden) = (rules(Mode::Observe), Hidden::of(&[Subject::user("erased").unwrap()]));
        let state = ApiState { inline_rules, hidden, ..state_of(roles, Default::default()) };
        let follow = |user: &str, consent: bool, gpc: &'static str| {
            let click = json!({"ad_id": 1, "campaign_id": 1, "event_id": "e", "user_id": user, "consent": consent});
            let link = SignedLink { to: String::new(), until: 0, click: to_raw_value(&click).unwrap() };
            let mut headers = HeaderMap::new();
            headers.insert(header::USER_AGENT, HeaderValue::from_static(PERSON));
            headers.insert("sec-gpc", HeaderValue::from_static(gpc));
            click_of(&state, &link, &headers, Some([192, 0, 2, 1].into())).unwrap().0
        };
        let whole = follow("ann", true, "0");
        assert_eq!([&whole.user_id, &whole.ip_address, &whole.user_agent], ["ann", "192.0.2.1", PERSON]);
        for click in [follow("ann", true, "1"), follow("ann", false, "0"), follow("erased", true, "0")] {
            assert_eq!([&click.user_id, &click.ip_address, &click.user_agent], [""; 3]);
            assert_eq!((click.click_id, click.device_type.as_str()), (whole.click_id, "desktop"));
            assert!(clicktally_fraud_marks::evidence::observed(&click.attributes).is_some());
        }
    }

    #[tokio::test]
    async fn a_denied_address_does_not_use_a_link_up_and_observing_it_changes_no_identity() {
        let follow = |mode: Mode, address: [u8; 4]| {
            let roles = Roles { capture: true, serve: false };
            let state = ApiState { inline_rules: rules(mode), ..state_of(roles, Default::default()) };
            let click = json!({"ad_id": 1, "campaign_id": 1, "event_id": "e", "ip_address": "203.0.113.1"});
            let link = SignedLink { to: String::new(), until: 0, click: to_raw_value(&click).unwrap() };
            let (click, _) = click_of(&state, &link, &HeaderMap::new(), Some(address.into())).unwrap();
            let found = clicktally_fraud_marks::evidence::of_click(click.evidence, "", &click.attributes);
            (found.map(|found| found.is_enforced), click.click_id)
        };
        let (found, own_id) = follow(Mode::Enforce, [203, 0, 113, 1]);
        assert_eq!(found, None);
        assert_eq!(follow(Mode::Observe, [192, 0, 2, 1]), (Some(false), own_id));
        let (found, id) = follow(Mode::Enforce, [192, 0, 2, 1]);
        assert!(found == Some(true) && id != own_id);
    }
}
