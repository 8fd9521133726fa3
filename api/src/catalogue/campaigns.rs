//! `/v1/campaigns`: terms and budgets, changed through Raft, guarded by revision (ETag / If-Match).

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use clicktally_capture::json_scalar::text_id;
use clicktally_proto::command::CampaignTerms;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_raft_store::group::Group;
use clicktally_state::group_state::GroupState;
use serde::Serialize;
use utoipa::ToSchema;

use super::campaign_body::{CampaignInput, CampaignOutput, NamedTerms};
use super::campaign_edit::set;
use super::campaign_view::{CampaignView, unknown};
use super::etag::{IfMatch, Tagged};
use super::fields::{PASSED_MAX, PageRequest};
use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::request::body_bytes::BodyBytes;
use crate::request::idempotency::idempotency_key;
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;

#[derive(Debug, Serialize, ToSchema)]
pub struct CampaignPage {
    /// In order of campaign id.
    pub items: Vec<CampaignOutput>,
    /// Send it as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
}

/// Create a campaign
///
/// Sets the advertiser, budget, cost per click and delivery of a new campaign. Its currency cannot change later. Send
/// an `Idempotency-Key` to make retries safe.
#[utoipa::path(
    post, path = "/v1/campaigns", tag = "campaigns", request_body = CampaignInput,
    params(("Idempotency-Key" = Option<String>, Header, description = "a repeat of a request that succeeded gets the same answer")),
    responses(
        (status = 201, body = CampaignOutput),
        (status = 400, body = Problem),
        (status = 409, description = "The campaign already exists, or the group is full", body = Problem),
        (status = 503, description = "The commit timed out; the change may have been applied", body = Problem),
    )
)]
pub async fn create_campaign(
    State(state): State<Arc<ApiState>>,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<Tagged<CampaignOutput>, Problem> {
    let may_be_a_repeat = idempotency_key(&headers)?.is_some();
    // Revision 0 means that the campaign does not exist yet.
    let named =
        body.json::<CampaignInput>()?.into_terms(None, Some(0), state.clock.now_ms()).map_err(Problem::invalid)?;
    if named.are_planned {
        let detail = "a campaign has terms from its beginning: create it without effective_from, with a budget of 0 if it \
                      is to start later, and plan its terms with PUT";
        return Err(Problem::invalid(detail));
    }
    let wanted = named.clone();
    let created = set(&state, named, false, ProblemKind::AlreadyExists, StatusCode::CREATED).await;
    if may_be_a_repeat
        && created.is_err()
        && let Some(there) = CampaignView::look_up(&state, wanted.terms.campaign_id)
        && has_created(&state, &wanted, &there)
    {
        return Ok(there.answer(&state, StatusCode::CREATED));
    }
    created
}

/// Whether an earlier request for the same campaign has these terms, and nothing has changed them since.
fn has_created(state: &ApiState, wanted: &NamedTerms, there: &CampaignView) -> bool {
    let effective_from_ms = there.campaign.terms.effective_from_ms;
    there.campaign.terms == CampaignTerms { effective_from_ms, ..wanted.terms.clone() }
        && wanted.delivery.as_ref() == there.delivery.as_deref()
        && wanted.texts.iter().all(|id| state.written(id.id) == id.text)
}

/// Create or update a campaign
///
/// Replaces the campaign's terms now, or plans them for a later `effective_from`. The currency cannot change. Send
/// `If-Match` to avoid overwriting a concurrent change.
#[utoipa::path(
    put, path = "/v1/campaigns/{campaign_id}", tag = "campaigns", request_body = CampaignInput,
    params(
        ("campaign_id" = String, Path),
        ("If-Match" = Option<String>, Header, description = "the ETag of the revision to replace; *: the campaign must exist, at any revision; without it, any revision, and a campaign that does not exist is created"),
    ),
    responses(
        (status = 200, body = CampaignOutput),
        (status = 400, body = Problem),
        (status = 409, description = "The group is full, or the currency would change", body = Problem),
        (status = 412, description = "The campaign has changed in the meantime", body = Problem),
        (status = 503, description = "The commit timed out; the change may have been applied", body = Problem),
    )
)]
pub async fn put_campaign(
    State(state): State<Arc<ApiState>>,
    PathText(campaign_id): PathText,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<Tagged<CampaignOutput>, Problem> {
    let campaign = id_of(&campaign_id)?;
    let (expected, must_exist) = match IfMatch::of(&headers)? {
        IfMatch::Absent => (None, false),
        IfMatch::Exists => (None, true),
        IfMatch::Revision(revision) => (Some(revision), false),
    };
    let terms = body
        .json::<CampaignInput>()?
        .into_terms(Some(campaign), expected, state.clock.now_ms())
        .map_err(Problem::invalid)?;
    set(&state, terms, must_exist, ProblemKind::RevisionMoved, StatusCode::OK).await
}

/// Get a campaign
///
/// Returns the current and planned terms, and the clicks and spend that the stream has counted. The `ETag` header is
/// the revision.
#[utoipa::path(
    get, path = "/v1/campaigns/{campaign_id}", tag = "campaigns", params(("campaign_id" = String, Path)),
    responses((status = 200, description = "With its ETag", body = CampaignOutput), (status = 404, body = Problem))
)]
pub async fn get_campaign(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(campaign_id): PathText,
) -> Result<Tagged<CampaignOutput>, Problem> {
    let found = CampaignView::look_up(&state, id_of(&campaign_id)?.id);
    let found = found.filter(|found| tenant.sees(found.campaign.terms.advertiser_id));
    Ok(found.ok_or_else(|| unknown(&campaign_id))?.answer(&state, StatusCode::OK))
}

/// List campaigns
///
/// Returns one page of campaigns with their terms. Send `next_cursor` as `cursor` to get the next page.
#[utoipa::path(
    get, path = "/v1/campaigns", tag = "campaigns",
    params(
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100"),
    ),
    responses((status = 200, body = CampaignPage), (status = 400, body = Problem))
)]
pub async fn list_campaigns(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<CampaignPage>, Problem> {
    let page = PageRequest::of(&parameters)?;
    let mut campaigns: BTreeMap<CampaignId, CampaignView> = BTreeMap::new();
    for group in &state.groups {
        campaigns.extend(some_campaigns(group, tenant, page));
    }
    let next_cursor = page.next_cursor(campaigns.keys().copied());
    let items = campaigns.values().take(page.limit).map(|campaign| campaign.output(&state)).collect();
    Ok(Json(CampaignPage { items, next_cursor }))
}

/// What a page may have of one group.
fn some_campaigns(group: &Group, tenant: Tenant, page: PageRequest) -> Vec<(CampaignId, CampaignView)> {
    let (mut found, mut after) = (Vec::new(), page.after);
    let mut look_on = |state: &GroupState| {
        let mut passed = 0;
        let beyond = state.campaigns().range((Bound::Excluded(after), Bound::Unbounded));
        for (id, campaign) in beyond.take(PASSED_MAX) {
            (after, passed) = (*id, passed + 1);
            if tenant.sees(campaign.terms.advertiser_id) {
                found.extend(CampaignView::of(state, *id).map(|view| (*id, view)));
            }
            if found.len() == page.items_wanted() {
                return false;
            }
        }
        passed == PASSED_MAX
    };
    while group.read(&mut look_on) {}
    found
}

pub(super) fn id_of(text: &str) -> Result<TextId, Problem> {
    text_id("campaign_id", text).map_err(Problem::invalid)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::Router;
    use axum::body::Body;
    use axum::http::{HeaderName, Request, header};
    use clicktally_proto::clock::SystemClock;
    use clicktally_proto::command::{COMMAND_LEVEL, Command, NodeRecord};
    use clicktally_proto::identity::shard_key::GroupId;
    use clicktally_raft_store::disk_storage::DiskStorage;
    use clicktally_raft_store::peers::transport::HttpTransport;
    use clicktally_raft_store::store::RaftStore;
    use clicktally_raft_store::store_config::{RaftTiming, SnapshotRules, StoreConfig};
    use clicktally_state::catalogue::Campaign;
    use serde_json::{Value, json};
    use tower::ServiceExt;

    use super::*;
    use crate::access::access_file::tests::one_key_each;
    use crate::access::gate::Gate;
    use crate::access::source::Sources;
    use crate::catalogue::campaign_edit::guarded;
    use crate::router::router;
    use crate::router::tests::state_of;
    use crate::state::Roles;

    /// The interface of a node whose only group it leads alone.
    struct World {
        store: RaftStore,
        node: Router,
        _folder: tempfile::TempDir,
    }

    impl World {
        async fn start() -> World {
            World::with_gate(None).await
        }

        async fn with_gate(gate: Option<Arc<Gate>>) -> World {
            let folder = tempfile::tempdir().unwrap();
            let config = StoreConfig {
                cluster: "campaigns".to_owned(),
                node: 1,
                groups: 1,
                founders: BTreeMap::from([(1, "127.0.0.1:1".to_owned())]),
                timing: RaftTiming::FAST,
                snapshots: SnapshotRules::default(),
                heartbeat_gap_max: Duration::from_secs(1),
                command_level: COMMAND_LEVEL,
            };
            let transport = Arc::new(HttpTransport::new("campaigns").unwrap());
            let storage = Arc::new(DiskStorage::new(folder.path()));
            let store = RaftStore::open(config, storage, transport, Arc::new(SystemClock)).await.unwrap();
            let mut state = state_of(Roles { capture: false, serve: true }, Sources::default());
            state.gate = gate;
            state.groups = vec![Arc::new(store.group(GroupId(0)).unwrap().clone())];
            World { store, node: router(state), _folder: folder }
        }

        /// The node joins its group, as it does when it starts. Newer commands are proposed from then on.
        async fn join(&self) {
            let group = self.store.group(GroupId(0)).unwrap();
            let (http_address, peer_address) = ("a:1".to_owned(), "a:2".to_owned());
            let record = NodeRecord { node: 1, http_address, peer_address, can_aggregate: true };
            for command in [Command::RegisterNode(record), Command::AnnounceLevel { node: 1, level: COMMAND_LEVEL }] {
                while group.propose(&command).await.is_err() {}
            }
        }

        async fn send(&self, method: &str, path: &str, if_match: Option<&str>, body: &Value) -> (StatusCode, Value) {
            let header = if_match.map(|tag| (header::IF_MATCH, tag));
            self.send_with(method, path, header, body).await
        }

        /// A POST that may be a repeat.
        async fn repeat(&self, path: &str, body: &Value) -> (StatusCode, Value) {
            let header = (HeaderName::from_static("idempotency-key"), "8e03978e");
            self.send_with("POST", path, Some(header), body).await
        }

        /// Repeats a request that was not decided in time.
        async fn send_with(
            &self,
            method: &str,
            path: &str,
            header: Option<(HeaderName, &str)>,
            body: &Value,
        ) -> (StatusCode, Value) {
            loop {
                let mut request = Request::builder().method(method).uri(path);
                if let Some((name, value)) = &header {
                    request = request.header(name, *value);
                }
                let request = request.body(Body::from(body.to_string())).unwrap();
                let response = self.node.clone().oneshot(request).await.unwrap();
                let status = response.status();
                let answer = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
                if status != StatusCode::SERVICE_UNAVAILABLE {
                    let body = if answer.is_empty() { Ok(Value::Null) } else { serde_json::from_slice(&answer) };
                    return (status, body.unwrap());
                }
            }
        }
    }

    fn body(currency: &str, budget_micros: i64) -> Value {
        let money = |amount_micros: i64| json!({"amount_micros": amount_micros, "currency": currency});
        json!({"campaign_id": 7, "advertiser_id": 3, "cost_per_click": money(10), "budget": money(budget_micros)})
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_currency_of_a_campaign_never_changes() {
        let world = World::start().await;
        let (status, created) = world.send("POST", "/v1/campaigns", None, &body("USD", 100)).await;
        assert_eq!(status, StatusCode::CREATED, "{created}");
        let tag = format!("\"{}\"", created["revision"]);

        for if_match in [None, Some(tag.as_str())] {
            let (status, refused) = world.send("PUT", "/v1/campaigns/7", if_match, &body("JPY", 100)).await;
            assert_eq!((status, &refused["type"]), (StatusCode::CONFLICT, &json!(ProblemKind::CurrencyFixed.uri())));
            let detail = refused["detail"].as_str().unwrap();
            assert!(detail.contains("in USD") && detail.contains("create another campaign in JPY"), "{detail}");
        }
        // What would be refused whatever the currency is refused for that reason.
        let (status, refused) = world.send("PUT", "/v1/campaigns/7", Some("\"1000000\""), &body("JPY", 100)).await;
        assert_eq!(
            (status, &refused["type"]),
            (StatusCode::PRECONDITION_FAILED, &json!(ProblemKind::RevisionMoved.uri()))
        );
        let (status, refused) = world.send("POST", "/v1/campaigns", None, &body("JPY", 100)).await;
        assert_eq!((status, &refused["type"]), (StatusCode::CONFLICT, &json!(ProblemKind::AlreadyExists.uri())));
        let (_, kept) = world.send("GET", "/v1/campaigns/7", None, &Value::Null).await;
        assert_eq!((&kept["budget"]["currency"], &kept["revision"]), (&json!("USD"), &created["revision"]));

        // A repeat of the request that created it gets the same answer, until the campaign changes.
        let (status, repeated) = world.repeat("/v1/campaigns", &body("USD", 100)).await;
        assert_eq!((status, &repeated["revision"]), (StatusCode::CREATED, &created["revision"]), "{repeated}");
        let (status, _) = world.repeat("/v1/campaigns", &body("USD", 101)).await;
        assert_eq!(status, StatusCode::CONFLICT);

        // A star names any revision of a campaign that exists, and so never creates one.
        let (status, edited) = world.send("PUT", "/v1/campaigns/7", Some("*"), &body("USD", 150)).await;
        assert_eq!((status, &edited["budget"]["amount_micros"]), (StatusCode::OK, &json!(150)), "{edited}");
        let (status, _) = world.repeat("/v1/campaigns", &body("USD", 150)).await;
        assert_eq!(status, StatusCode::CONFLICT, "no request created it with these terms");
        let tag = format!("\"{}\"", edited["revision"]);
        let mut other = body("USD", 100);
        other["campaign_id"] = json!(8);
        let (status, refused) = world.send("PUT", "/v1/campaigns/8", Some("*"), &other).await;
        assert_eq!(
            (status, &refused["type"]),
            (StatusCode::PRECONDITION_FAILED, &json!(ProblemKind::RevisionMoved.uri()))
        );

        // In its currency the campaign changes as before: with a revision, without one, and with two edits at once.
        let (status, _) = world.send("PUT", "/v1/campaigns/7", Some(tag.as_str()), &body("USD", 200)).await;
        assert_eq!(status, StatusCode::OK);
        let (one, two) = (body("USD", 300), body("USD", 400));
        let edits = tokio::join!(
            world.send("PUT", "/v1/campaigns/7", None, &one),
            world.send("PUT", "/v1/campaigns/7", None, &two)
        );
        assert_eq!((edits.0.0, edits.1.0), (StatusCode::OK, StatusCode::OK), "{edits:?}");
        assert_ne!(edits.0.1["revision"], edits.1.1["revision"]);
        world.store.shutdown().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn terms_are_planned_shown_and_cancelled() {
        let world = World::start().await;
        world.join().await;
        let planned = |budget_micros| {
            let mut body = body("USD", budget_micros);
            body["effective_from"] = json!("2999-01-01T00:00:00Z");
            body
        };
        let (status, refused) = world.send("PUT", "/v1/campaigns/7", None, &planned(200)).await;
        assert_eq!(status, StatusCode::NOT_FOUND, "{refused}");
        let (status, refused) = world.send("POST", "/v1/campaigns", None, &planned(200)).await;
        assert_eq!(status, StatusCode::BAD_REQUEST, "{refused}");

        world.send("POST", "/v1/campaigns", None, &body("USD", 100)).await;
        let budgets = |campaign: &Value| {
            let planned = campaign["planned"].as_array().unwrap().iter().map(|terms| &terms["budget"]["amount_micros"]);
            (campaign["budget"]["amount_micros"].clone(), planned.cloned().collect::<Vec<_>>())
        };
        let (status, shown) = world.send("PUT", "/v1/campaigns/7", None, &planned(200)).await;
        assert_eq!((status, budgets(&shown)), (StatusCode::OK, (json!(100), vec![json!(200)])));
        let (_, shown) = world.send("PUT", "/v1/campaigns/7", None, &body("USD", 150)).await;
        assert_eq!(budgets(&shown), (json!(150), vec![json!(200)]), "an edit leaves the plan");
        let (_, list) = world.send("GET", "/v1/campaigns", None, &Value::Null).await;
        assert_eq!(budgets(&list["items"][0]), (json!(150), vec![json!(200)]));

        let plan = format!("/v1/campaigns/7/planned/{}", shown["planned"][0]["effective_from"].as_str().unwrap());
        assert_eq!(world.send("DELETE", &plan, None, &Value::Null).await.0, StatusCode::NO_CONTENT);
        assert_eq!(world.send("DELETE", &plan, None, &Value::Null).await.0, StatusCode::NOT_FOUND);
        world.store.shutdown().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_delivery_stays_until_another_one_is_sent() {
        let world = World::start().await;
        world.join().await;
        let delivered = |budget_micros: i64, daily_budget: Value| {
            let mut body = body("USD", budget_micros);
            body["delivery"] = json!({
                "time_zone": "America/New_York", "begins_at": "at_once", "ends_at": "never", "hours": "always",
                "daily_budget": daily_budget, "pacing": "as_soon_as_possible",
            });
            body
        };
        let daily = |campaign: &Value| campaign["delivery"]["daily_budget"]["amount_micros"].clone();
        let ten = delivered(100, json!({"amount_micros": 10, "currency": "USD"}));
        let (status, created) = world.send("POST", "/v1/campaigns", None, &ten).await;
        assert_eq!((status, daily(&created)), (StatusCode::CREATED, json!(10)), "{created}");
        assert_eq!(world.repeat("/v1/campaigns", &ten).await.0, StatusCode::CREATED);
        assert_eq!(world.repeat("/v1/campaigns", &body("USD", 100)).await.0, StatusCode::CONFLICT);
        // A client that knows no delivery raises the budget.
        let (_, edited) = world.send("PUT", "/v1/campaigns/7", None, &body("USD", 200)).await;
        assert_eq!((daily(&edited), &edited["budget"]["amount_micros"]), (json!(10), &json!(200)));
        let (status, refused) = world.send("PUT", "/v1/campaigns/7", None, &delivered(200, Value::Null)).await;
        assert_eq!(status, StatusCode::BAD_REQUEST, "{refused}");
        let (_, free) = world.send("PUT", "/v1/campaigns/7", None, &delivered(200, json!("none"))).await;
        assert_eq!(free["delivery"]["daily_budget"], "none");
        let (_, list) = world.send("GET", "/v1/campaigns", None, &Value::Null).await;
        assert_eq!(list["items"][0]["delivery"], free["delivery"]);
        world.store.shutdown().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn an_advertiser_finds_its_own_campaigns_and_ads_alone() {
        let (rules, keys) = one_key_each();
        let gate = Gate::new(rules, Arc::new(SystemClock));
        let world = World::with_gate(Some(Arc::new(gate))).await;
        let (advertiser, operator) = (format!("Bearer {}", keys[0]), format!("Bearer {}", keys[3]));
        let as_operator = || Some((header::AUTHORIZATION, operator.as_str()));
        for (campaign, owner) in [(1, 3), (2, 7), (3, 3), (4, 7)] {
            let mut new = body("USD", 100);
            (new["campaign_id"], new["advertiser_id"]) = (json!(campaign), json!(owner));
            assert_eq!(world.send_with("POST", "/v1/campaigns", as_operator(), &new).await.0, StatusCode::CREATED);
            let ad = json!({"campaign_id": campaign});
            let (status, _) = world.send_with("PUT", &format!("/v1/ads/{}", 10 + campaign), as_operator(), &ad).await;
            assert_eq!(status, StatusCode::OK);
        }
        let get = async |path: &str| {
            let header = Some((header::AUTHORIZATION, advertiser.as_str()));
            world.send_with("GET", path, header, &Value::Null).await
        };
        for (list, field, expected) in
            [("/v1/campaigns", "campaign_id", ["2", "4"]), ("/v1/ads", "ad_id", ["12", "14"])]
        {
            let (_, first) = get(&format!("{list}?limit=1")).await;
            let cursor = first["next_cursor"].as_str().unwrap_or_else(|| panic!("{first}"));
            let (_, second) = get(&format!("{list}?limit=1&cursor={cursor}")).await;
            assert_eq!([&first, &second].map(|page| page["items"][0][field].as_str().unwrap()), expected);
            assert_eq!(second["next_cursor"], Value::Null);
        }
        for (path, own, other) in [("/v1/campaigns/{}", 2, 1), ("/v1/ads/{}", 12, 11)] {
            let of = |id: u64| path.replace("{}", &id.to_string());
            assert_eq!(get(&of(own)).await.0, StatusCode::OK, "{path}");
            let ((status, hidden), (_, absent)) = (get(&of(other)).await, get(&of(99)).await);
            assert_eq!(status, StatusCode::NOT_FOUND, "{path}");
            let detail = hidden["detail"].as_str().unwrap().replace(&other.to_string(), "99");
            assert_eq!(absent["detail"], detail, "what belongs to others looks as if it did not exist");
        }
        world.store.shutdown().await;
    }

    #[test]
    fn terms_are_proposed_against_the_revision_they_were_checked_against() {
        let input: CampaignInput = serde_json::from_value(body("USD", 100)).unwrap();
        let terms = input.into_terms(None, None, 42).unwrap().terms;
        let current = Campaign { terms: terms.clone(), revision: 9, spend_micros: 0, clicks: 0 };
        let guarded = |current, terms| guarded(current, terms, |id| id.to_string());
        assert_eq!(guarded(None, terms.clone()).unwrap().expected_revision, Some(0));
        assert_eq!(guarded(Some(&current), terms.clone()).unwrap().expected_revision, Some(9));
        let stale = CampaignTerms { expected_revision: Some(8), ..terms };
        assert_eq!(guarded(Some(&current), stale).unwrap().expected_revision, Some(8));
    }

    #[test]
    fn an_etag_is_a_quoted_revision() {
        let of = |values: &[&str]| {
            let headers = values.iter().map(|value| (header::IF_MATCH, value.parse().unwrap()));
            IfMatch::of(&headers.fold(HeaderMap::new(), |mut headers, (name, value)| {
                headers.append(name, value);
                headers
            }))
        };
        assert_eq!(of(&[]), Ok(IfMatch::Absent));
        assert_eq!(of(&["\"42\""]), Ok(IfMatch::Revision(42)));
        assert_eq!(of(&[" * "]), Ok(IfMatch::Exists));
        for refused in [&["42"][..], &["W/\"42\""], &["\"x\""], &["**"], &["\"1\"", "\"2\""]] {
            assert!(of(refused).is_err(), "{refused:?}");
        }
    }
}
