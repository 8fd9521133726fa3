//! Campaigns and their leases, asked of a node that leads its only group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, Request, StatusCode, header};
use clicktally_proto::clock::SystemClock;
use clicktally_proto::command::{COMMAND_LEVEL, CampaignTerms, Command, NodeRecord};
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_raft_store::disk_storage::DiskStorage;
use clicktally_raft_store::peers::transport::HttpTransport;
use clicktally_raft_store::store::RaftStore;
use clicktally_raft_store::store_config::{RaftTiming, SnapshotRules, StoreConfig};
use clicktally_state::catalogue::Campaign;
use serde_json::{Value, json};
use tower::ServiceExt;

use super::campaign_body::CampaignInput;
use super::etag::IfMatch;
use crate::access::access_file::tests::one_key_each;
use crate::access::gate::Gate;
use crate::access::signed_link::{LinkKeys, Links, secret_text};
use crate::access::source::Sources;
use crate::catalogue::campaign_edit::guarded;
use crate::problem::ProblemKind;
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
        let keys = LinkKeys::new(&BTreeMap::from([("k".to_owned(), secret_text([7; 32]))])).unwrap();
        state.links = Arc::new(Links::new(keys, 0));
        state.groups = vec![Arc::new(store.group(GroupId(0)).unwrap().clone())];
        World { store, node: router(state), _folder: folder }
    }

    /// The node joins its group, as it does when it starts. Newer commands are proposed from then on.
    async fn join(&self) {
        let group = self.store.group(GroupId(0)).unwrap();
        let (http_address, peer_address) = ("a:1".to_owned(), "a:2".to_owned());
        let record = NodeRecord { node: 1, http_address, peer_address, can_aggregate: true };
        let level = Command::AnnounceLevel { node: 1, level: COMMAND_LEVEL };
        for command in [Command::RegisterNode(record), level, Command::HandOver(Box::default())] {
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
    async fn send_with<'a>(
        &self,
        method: &str,
        path: &str,
        headers: impl IntoIterator<Item = (HeaderName, &'a str)> + Clone,
        body: &Value,
    ) -> (StatusCode, Value) {
        loop {
            let mut request = Request::builder().method(method).uri(path);
            for (name, value) in headers.clone() {
                request = request.header(name, value);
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
    assert_eq!((status, &refused["type"]), (StatusCode::PRECONDITION_FAILED, &json!(ProblemKind::RevisionMoved.uri())));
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
    assert_eq!((status, &refused["type"]), (StatusCode::PRECONDITION_FAILED, &json!(ProblemKind::RevisionMoved.uri())));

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
async fn a_planned_put_sets_only_what_differs_and_no_plan_undoes_a_later_cut() {
    let world = World::start().await;
    world.join().await;
    let money = |micros: i64| json!({"amount_micros": micros, "currency": "USD"});
    let patch = async |body: Value| world.send("PATCH", "/v1/campaigns/7", None, &body).await.1;
    let plan = async |year: u32, price_micros: i64, budget_micros: i64, if_match: Option<&str>| {
        let mut body = body("USD", budget_micros);
        (body["effective_from"], body["cost_per_click"]) = (json!(format!("{year}-01-01")), money(price_micros));
        world.send("PUT", "/v1/campaigns/7", if_match, &body).await.1
    };
    let plans = |campaign: &Value| {
        let row = |plan: &Value| json!([plan["changes"], plan["budget"]["amount_micros"]]);
        Value::from_iter(campaign["planned"].as_array().unwrap().iter().map(row))
    };
    world.send("POST", "/v1/campaigns", None, &body("USD", 100)).await;
    let same = plan(2998, 10, 100, None).await;
    assert!(same["warnings"].to_string().contains("the plan changes nothing"), "{same}");
    assert_eq!(plans(&plan(2998, 10, 900, None).await), json!([[["budget"], 900]]));
    assert_eq!(plan(2998, 20, 100, Some("\"0\"")).await["status"], 412);
    assert_eq!(plans(&patch(json!({})).await), json!([[["budget"], 900]]), "a refused PUT leaves the plan");
    assert_eq!(plans(&plan(2998, 20, 100, None).await), json!([[["cost_per_click"], 100]]));
    assert_eq!(plans(&patch(json!({"budget": money(200)})).await), json!([[["cost_per_click"], 200]]));

    // The second plan repeats the price of the first one.
    plan(2998, 20, 300, None).await;
    let both = plan(2999, 20, 400, None).await;
    assert_eq!(plans(&both), json!([[["cost_per_click", "budget"], 300], [["budget"], 400]]));
    let cut = patch(json!({"budget": money(50)})).await;
    assert_eq!(plans(&cut), json!([[["cost_per_click"], 50]]));
    let warnings = cut["warnings"].to_string();
    assert!(warnings.contains("so it keeps the lower amount") && warnings.contains("so it is cancelled"), "{cut}");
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
    assert_eq!(get("/v1/budget/campaigns?advertiser_id=3").await.1["items"], json!([]));
    for (list, field, expected) in [
        ("/v1/campaigns", "campaign_id", ["2", "4"]),
        ("/v1/budget/campaigns", "campaign_id", ["2", "4"]),
        ("/v1/ads", "ad_id", ["12", "14"]),
    ] {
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_get_returns_can_be_put_back_and_keeps_its_advertiser() {
    let world = World::start().await;
    world.join().await;
    let put = async |body: &Value| world.send("PUT", "/v1/campaigns/7", None, body).await;
    let (_, created) = put(&body("USD", 100)).await;
    assert!(created["warnings"][0].as_str().unwrap().starts_with("advertiser '3' "), "{created}");
    let (_, mut read) = world.send("GET", "/v1/campaigns/7", None, &Value::Null).await;
    for unchanged in [&created, &read] {
        let (status, answer) = put(unchanged).await;
        assert_eq!((status, &answer["revision"]), (StatusCode::OK, &created["revision"]), "{answer}");
    }
    read["name"] = json!("spring");
    for _retry in 0..2 {
        let (status, answer) = put(&read).await;
        assert_eq!((status, &answer["name"]), (StatusCode::OK, &json!("spring")), "{answer}");
    }
    let with = |field: &str, value: Value| {
        let mut changed = body("USD", 100);
        changed[field] = value;
        changed
    };
    for (changed, kind) in [
        (with("advertiser_id", json!(4)), ProblemKind::AdvertiserFixed),
        (with("effective_from", json!("2020-01-01T00:00:00Z")), ProblemKind::InvalidRequest),
        (with("state", json!("paused")), ProblemKind::InvalidRequest),
    ] {
        assert_eq!(put(&changed).await.1["type"], kind.uri(), "{changed}");
    }
    world.send("PUT", "/v1/ads/1", None, &json!({"campaign_id": 7})).await;
    let (_, ad) = world.send("GET", "/v1/ads/1", None, &Value::Null).await;
    assert_eq!(world.send("PUT", "/v1/ads/1", None, &ad).await.0, StatusCode::OK);
    world.store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_patch_changes_its_own_fields_alone_and_a_refusal_names_one() {
    let world = World::start().await;
    world.join().await;
    let patch = async |body: Value| world.send("PATCH", "/v1/campaigns/7", None, &body).await;
    let money = |micros: i64| json!({"amount_micros": micros, "currency": "USD"});
    assert_eq!(patch(json!({})).await.0, StatusCode::NOT_FOUND);
    world.send("POST", "/v1/campaigns", None, &body("USD", 100)).await;
    let daily = json!({"delivery": {"daily_budget": money(5)}});
    tokio::join!(patch(json!({"name": "spring"})), patch(json!({"budget": money(200)})), patch(daily.clone()));
    let (_, all) = world.send("GET", "/v1/campaigns/7", None, &Value::Null).await;
    assert_eq!(
        json!([all["name"], all["budget"], all["delivery"]["daily_budget"], all["delivery"]["time_zone"]]),
        json!(["spring", money(200), money(5), "UTC"])
    );
    assert_eq!(patch(daily.clone()).await.1["revision"], all["revision"], "a repeat changes nothing");
    assert_eq!(world.send("PATCH", "/v1/campaigns/7", Some("\"0\""), &daily).await.0, StatusCode::PRECONDITION_FAILED);

    let later = "2999-01-01T00:00:00Z";
    patch(json!({"effective_from": later, "delivery": {"pacing": "even"}})).await;
    let (_, shown) = patch(json!({"effective_from": later, "budget": money(300)})).await;
    let plan = &shown["planned"][0];
    assert_eq!(
        json!([shown["budget"], plan["budget"], plan["delivery"]["pacing"]]),
        json!([money(200), money(300), "even"])
    );
    let (_, renamed) = patch(json!({"name": "summer"})).await;
    assert!(renamed["planned"][0]["name"] == "summer" && !renamed["warnings"].to_string().contains(later), "{renamed}");
    assert!(patch(json!({"budget": money(250)})).await.1["warnings"].to_string().contains(later));
    patch(json!({"effective_from": later, "delivery": {"begins_at": "2999-01-01T00:00"}})).await;
    let (_, ended) = patch(json!({"delivery": {"ends_at": "2998-01-01T00:00"}})).await;
    assert!(ended["warnings"].to_string().contains("will not serve"), "{ended}");
    assert_eq!(ended["planned"][0]["delivery"]["ends_at"], ended["delivery"]["ends_at"]);

    for (method, wrong, field) in [
        ("PATCH", json!({"budget": money(-1)}), "budget"),
        ("PATCH", json!({"budget": {"amount_micros": 1.5, "currency": "USD"}}), "budget"),
        ("PATCH", json!({"budget": {"amount_micros": 1, "currency": "EUR"}}), "budget"),
        ("PATCH", json!({"delivery": {"ends_at": "soon"}}), "delivery.ends_at"),
        ("PATCH", json!({"delivery": {"daily_buget": 1}}), "delivery.daily_buget"),
        ("PUT", json!({"advertiser_id": 3, "budget": money(1)}), "cost_per_click"),
    ] {
        let (_, refused) = world.send(method, "/v1/campaigns/7", None, &wrong).await;
        assert_eq!(refused["errors"][0]["field"], field, "{refused}");
    }
    world.store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_finds_the_ads_of_a_campaign_and_gets_their_trackers() {
    let (world, bearers) = guarded_world().await;
    let ask = async |method: &str, path: &str, body: Value| {
        world.send_with(method, path, [(header::AUTHORIZATION, bearers[3].as_str())], &body).await.1
    };
    ask("POST", "/v1/ads", json!([{"ad_id": 1, "campaign_id": 7}, {"ad_id": 2, "campaign_id": 8}])).await;
    let page = ask("GET", "/v1/ads?campaign_id=8&limit=1", Value::Null).await;
    assert_eq!(json!([page["items"][0]["ad_id"], page["next_cursor"]]), json!(["2", null]));
    let wanted = |to: &str| json!({"base_url": "https://clicks.example/", "to": to, "for": "kevel"});
    let made = ask("POST", "/v1/ads/2/tracker", wanted("https://shop.example/")).await;
    let url = made["url"].as_str().unwrap_or_else(|| panic!("{made}"));
    assert!(url.starts_with("https://clicks.example/v1/click?t=k."), "{url}");
    assert!(url.ends_with("{{timestamp}}&url=https%3A%2F%2Fshop.example%2F"), "{url}");
    assert_eq!(ask("POST", "/v1/ads/2/tracker", wanted("shop")).await["errors"][0]["field"], "to");
    assert_eq!(ask("POST", "/v1/ads/3/tracker", wanted("https://shop.example/")).await["status"], 404);
    world.store.shutdown().await;
}

/// A node with an access file and the campaigns 7, of the advertiser with a key, and 8. Returns the headers of the roles.
async fn guarded_world() -> (World, Vec<String>) {
    let (rules, keys) = one_key_each();
    let world = World::with_gate(Some(Arc::new(Gate::new(rules, Arc::new(SystemClock))))).await;
    world.join().await;
    let bearers: Vec<String> = keys.iter().map(|key| format!("Bearer {key}")).collect();
    for id in [7, 8] {
        let mut new = body("USD", 100);
        (new["campaign_id"], new["advertiser_id"]) = (json!(id), json!(id));
        world.send_with("POST", "/v1/campaigns", [(header::AUTHORIZATION, bearers[3].as_str())], &new).await;
    }
    (world, bearers)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_advertiser_pauses_resumes_and_archives_its_own_campaign_alone() {
    let (world, bearers) = guarded_world().await;
    let by = |role: usize| [(header::AUTHORIZATION, bearers[role].as_str())];
    let ask = async |method: &str, path: &str| world.send_with(method, path, by(0), &Value::Null).await;
    assert_eq!(ask("POST", "/v1/campaigns/8/pause").await.0, StatusCode::NOT_FOUND);
    let (_, active) = ask("GET", "/v1/campaigns/7").await;
    assert_eq!(ask("POST", "/v1/campaigns/7/pause").await.1["state"], "paused");
    let (_, edited) = world.send_with("PUT", "/v1/campaigns/7", by(3), &active).await;
    assert!(edited["state"] == "paused" && edited["warnings"].to_string().contains("stays paused"), "{edited}");
    for (state, found) in [("paused", 1), ("active", 0)] {
        let (_, list) = ask("GET", &format!("/v1/campaigns?state={state}")).await;
        assert_eq!(list["items"].as_array().unwrap().len(), found, "{state}");
    }
    assert_eq!(ask("POST", "/v1/campaigns/7/resume").await.1["state"], "active");

    let operate = async |method: &str, path: &str, body: &Value| world.send_with(method, path, by(3), body).await.1;
    let held = operate("POST", "/v1/campaigns/7/pause", &Value::Null).await;
    let stopped = &held["stopped"];
    assert!(stopped["by"] == "operator 4" && stopped["role"] == "operator" && stopped["at"].is_string(), "{held}");
    assert_eq!(&operate("PUT", "/v1/campaigns/7", &held).await["stopped"], stopped);
    assert_eq!(&ask("POST", "/v1/campaigns/7/pause").await.1["stopped"], stopped);
    assert_eq!(ask("POST", "/v1/campaigns/7/resume").await.0, StatusCode::FORBIDDEN);
    assert_eq!(operate("POST", "/v1/campaigns/7/resume", &Value::Null).await.get("stopped"), None);

    assert_eq!(ask("POST", "/v1/campaigns/7/archive").await.1["state"], "archived");
    assert_eq!(ask("POST", "/v1/campaigns/7/resume").await.1["type"], ProblemKind::CampaignArchived.uri());
    world.store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_advertiser_gets_its_usual_time_zone_and_the_budget_and_state_of_each_campaign() {
    let (world, bearers) = guarded_world().await;
    let by = |role: usize| [(header::AUTHORIZATION, bearers[role].as_str())];
    let ask = async |method: &str, path: &str| world.send_with(method, path, by(0), &Value::Null).await.1;
    assert_eq!(ask("GET", "/v1/session").await["time_zone"], Value::Null);
    let (berlin, kolkata) = ("Europe/Berlin", "Asia/Kolkata");
    for (id, owner, zone) in [(1, 7, berlin), (2, 7, kolkata), (3, 7, kolkata), (4, 8, berlin)] {
        let mut new = body("USD", 100 * id);
        (new["campaign_id"], new["advertiser_id"], new["name"]) = (json!(id), json!(owner), json!(zone));
        new["delivery"] = json!({
            "time_zone": zone, "begins_at": "at_once", "ends_at": "never", "hours": "always", "daily_budget": "none",
            "pacing": "as_soon_as_possible",
        });
        assert_eq!(world.send_with("POST", "/v1/campaigns", by(3), &new).await.0, StatusCode::CREATED);
    }
    let session = ask("GET", "/v1/session").await;
    assert_eq!([&session["advertiser_id"], &session["time_zone"]], ["7", kolkata]);
    ask("POST", "/v1/campaigns/2/pause").await;
    let list = ask("GET", "/v1/budget/campaigns?limit=2").await;
    let row = |item: &Value| json!([item["name"], item["state"], item["budget"]["amount_micros"]]);
    let rows: Vec<Value> = list["items"].as_array().unwrap().iter().map(row).collect();
    assert_eq!(rows, [json!([berlin, "active", 100]), json!([kolkata, "paused", 200])]);
    world.store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_key_of_a_lease_belongs_to_its_caller_and_grants_nothing_after_settling() {
    let (world, bearers) = guarded_world().await;
    let post = async |role: usize, path: &str, body: Value| {
        let headers =
            [(header::AUTHORIZATION, bearers[role].as_str()), (HeaderName::from_static("idempotency-key"), "1")];
        world.send_with("POST", path, headers, &body).await
    };
    let money = |micros: i64| json!({"amount_micros": micros, "currency": "USD"});
    let draw = async |role| post(role, "/v1/budget/leases", json!({"campaign_id": 7, "amount": money(100)})).await;
    let (status, lease) = draw(1).await;
    assert_eq!((status, &draw(1).await.1), (StatusCode::CREATED, &lease));
    assert_eq!(draw(3).await.1["type"], ProblemKind::BudgetShort.uri(), "another caller with the same key");
    let settle = format!("/v1/budget/leases/{}/settle", lease["lease_id"].as_str().unwrap());
    assert_eq!(post(1, &settle, json!({"used": money(0)})).await.0, StatusCode::NO_CONTENT);
    assert_eq!(draw(3).await.0, StatusCode::CREATED);
    assert_eq!(draw(1).await.1["type"], ProblemKind::AlreadyExists.uri());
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
