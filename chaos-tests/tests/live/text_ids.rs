//! A sender of `ad_456` reads `ad_456`: in every answer, in the topics and in the tables.

use clicktally_chaos_tests::cluster::{ClusterOptions, binary_beside_this_program};
use clicktally_chaos_tests::cluster_client::ClusterView;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_node::config::Config;
use clicktally_program::tools::quarantine;
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::{TWINS, id_of};
use clicktally_proto::text::time::format_time;
use rdkafka::producer::FutureRecord;
use serde_json::{Value, json};

/// As the descriptions of this problem show it.
fn click(event_id: &str, at_s: u64) -> Value {
    json!({
        "event_id": event_id, "timestamp": at_s, "campaign_id": "campaign_123", "ad_id": "ad_456", "user_id": "user_hash",
        "ip": "203.0.113.4", "device": "mobile", "contry": "US", "cost_per_click": 0.50,
    })
}

/// Needs a cluster without campaigns and clicks that publishes every revision.
pub(crate) async fn a_text_comes_back_from_every_endpoint_and_table(trial: &Trial) {
    let client = &trial.cluster.client;
    let money = |micros: i64| json!({"amount_micros": micros, "currency": "USD"});
    // A zone in which midnight is far away. The day's budget is for two clicks.
    let time_zone = if SystemClock.now_ms() / 3_600_000 % 24 < 12 { "UTC" } else { "Etc/GMT+12" };
    let terms = json!({
        "campaign_id": "campaign_123", "advertiser_id": "acme", "name": "spring",
        "cost_per_click": money(500_000), "budget": money(1_000_000_000),
        "delivery": {
            "time_zone": time_zone, "begins_at": "at_once", "ends_at": "never", "hours": "always",
            "daily_budget": money(1_000_000), "pacing": "as_soon_as_possible",
        },
    });
    let set = async || client.post("/v1/campaigns", &terms).await;
    let campaign = eventually("the campaign exists", HANG_MAX, set).await.unwrap();
    assert_eq!((&campaign["campaign_id"], &campaign["advertiser_id"]), (&json!("campaign_123"), &json!("acme")));
    let listed = async || {
        let campaigns = client.get("/v1/campaigns").await?;
        anyhow::ensure!(campaigns["items"][0]["campaign_id"] == "campaign_123", "{campaigns}");
        Ok::<_, anyhow::Error>(())
    };
    eventually("every replica has the campaign", HANG_MAX, listed).await.unwrap();

    let advertiser = json!({"advertiser_id": "acme", "name": "Acme Ltd"});
    eventually("the advertiser exists", HANG_MAX, async || client.post("/v1/advertisers", &advertiser).await)
        .await
        .unwrap();
    assert_eq!(client.get("/v1/advertisers/acme").await.unwrap()["name"], "Acme Ltd");
    assert_eq!(client.get("/v1/advertisers").await.unwrap()["items"][0]["advertiser_id"], "acme");

    // One click through the interface, and one written to the log by another program, into some partition.
    let minute_s = SystemClock.now_ms() / 60_000 * 60;
    let answer = client.post("/v1/clicks", &click("9f1c", minute_s)).await.unwrap();
    assert_eq!((&answer["accepted"], &answer["ignored_fields"]), (&json!(1), &json!(["contry"])));
    assert_eq!(answer["misspelt_fields"], json!({"contry": "country"}));
    write_to_log(trial, &click("9f1d", minute_s)).await;

    let range = format!("from={minute_s}&to={}", minute_s + 60);
    eventually("both clicks are counted", HANG_MAX, async || {
        let count = client.get(&format!("/v1/ads/ad_456/aggregated_count?{range}")).await?;
        anyhow::ensure!(count["ad_id"] == "ad_456" && count["click_count"] == 2, "{count}");
        let short = client.get(&format!("/ads/ad_456/aggregated_count?{range}")).await?;
        anyhow::ensure!(short == json!({"ad_id": "ad_456", "count": 2}), "{short}");
        let hot = client.get("/v1/cluster/hot_keys").await?;
        let key = &hot["keys"][0];
        anyhow::ensure!(key["ad_id"] == "ad_456" && key["campaign_id"] == "campaign_123", "{hot}");
        let actors = client.get("/v1/cluster/actors?ad_id=ad_456").await?;
        let (last, budget) = (&actors["aggregators"][15], &actors["budget"]);
        anyhow::ensure!(
            last["salt"] == 15 && last["node"].is_u64() && budget["campaign_id"] == "campaign_123",
            "{actors}"
        );
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
    eventually("the day's budget is spent", HANG_MAX, async || {
        let budget = client.post("/v1/budget/check", &json!({"campaign_id": "campaign_123"})).await?;
        let answer = &budget["results"][0];
        anyhow::ensure!(
            answer["campaign_id"] == "campaign_123" && answer["reason"] == "daily_budget_spent",
            "{budget}"
        );
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();

    // A click that names its ad only gets the campaign of the catalogue.
    let brief = json!({"ad_id": "ad_12345", "click_timestamp": minute_s, "user_id": "usr_78901", "ip": "192.0.2.100"});
    let refused = client.post("/v1/clicks", &brief).await.unwrap_err().to_string();
    assert!(refused.contains("the catalogue has no ad 'ad_12345'"), "{refused}");
    let ad = json!({"ad_id": "ad_12345", "campaign_id": "campaign_123"});
    assert_eq!(client.post("/v1/ads", &ad).await.unwrap()["accepted"], 1);
    let stray = client.post("/v1/ads", &json!({"ad_id": 1, "campaign_id": "none"})).await.unwrap_err().to_string();
    assert!(stray.contains("campaign none does not exist"), "{stray}");
    assert_eq!(client.get("/v1/ads/ad_12345").await.unwrap()["campaign_id"], "campaign_123");
    let accepted = async || client.post("/v1/clicks", &brief).await;
    eventually("every node knows the ad", HANG_MAX, accepted).await.unwrap();

    let ad_id = i64::try_from(id_of("ad_456").unwrap()).unwrap();
    eventually("the most popular ad and the table have the text", HANG_MAX, async || {
        let popular = client.get("/ads/popular_ads?window_size=15&top_n=1").await?;
        anyhow::ensure!(popular == json!([{"ad_id": "ad_456", "count": 2}]), "{popular}");
        let texts = trial.database.texts_of_ad(ad_id).await?;
        anyhow::ensure!(texts == Some(("ad_456".to_owned(), "campaign_123".to_owned())), "{texts:?}");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
}

/// The clicks and the questions of three descriptions of this problem, each in its own spelling.
pub(crate) async fn clicks_and_questions_are_understood_in_the_spellings_of_their_senders(trial: &Trial) {
    let client = &trial.cluster.client;
    let campaign = |budget: u64| {
        let columns = "cost_per_click.amount_micros,cost_per_click.currency,budget.amount_micros,budget.currency";
        format!("campaign_id,advertiser_id,{columns}\ncampaign_123,acme,500000,USD,{budget},USD\n")
    };
    let tables = [
        ("advertisers", "advertiser_id,name\nacme,Acme Ltd\n".to_owned()),
        ("campaigns", campaign(500_000)),
        ("ads", "ad_id,campaign_id\nad_12345,campaign_123\nad_001,campaign_123\n".to_owned()),
    ];
    // Each twice: a repeat is no error.
    for (kind, table) in tables.iter().chain(&tables) {
        eventually("the file is imported", HANG_MAX, async || import(trial, kind, table).await).await.unwrap();
    }
    let raised = import(trial, "campaigns", &campaign(900_000)).await.unwrap_err().to_string();
    assert!(raised.contains("line 2: "), "{raised}");
    let empty = import(trial, "ads", "ad_id,campaign_id\nad_alone,\n").await.unwrap_err().to_string();
    assert!(empty.contains("line 2: missing field `campaign_id`") && !empty.contains("line 1"), "{empty}");
    import(trial, "campaigns", &campaign(500_000).replace("campaign_123,acme", "campaign_456,buyer")).await.unwrap();
    import(trial, "ads", "ad_id,campaign_id\nad_sold,campaign_123\n").await.unwrap();
    let warnings = import(trial, "ads", "ad_id,campaign_id\nad_sold,campaign_456\n").await.unwrap();
    assert!(warnings.contains("ad ad_sold goes to another advertiser"), "{warnings}");
    an_old_etag_replaces_nothing(trial, "/v1/ads/ad_001", &json!({"campaign_id": "campaign_123"})).await;
    an_old_etag_replaces_nothing(trial, "/v1/advertisers/acme", &json!({"name": "Acme Inc"})).await;

    let at_s = SystemClock.now_ms() / 60_000 * 60 - 60;
    let [at, later] = [at_s, at_s + 300].map(|time_s| format_time(time_s * 1_000));
    let clicks = [
        json!({
            "event_id": "3f2b6c1e-8f57-4f0e-9f43-0d5a5a0b9a11", "timestamp": at, "campaign_id": "campaign_123",
            "ad_id": "ad_456", "user_id": "user_hash", "ip_address": "203.0.113.4", "device_type": "mobile",
            "country": "US", "cost_per_click": 0.50,
        }),
        json!({
            "ad_id": "ad_12345", "click_timestamp": at_s, "user_id": "usr_78901", "ip": "192.0.2.100", "country": "US",
            "user_agent": "Mozilla/5.0 (iPhone; CPU iPhone OS 16_0 like Mac OS X)",
        }),
        json!({
            "ad_id": "ad_001", "timestamp": at[..19].replace('T', " "), "user_id": "user_789", "ip": "203.0.113.42",
            "country": "US", "device": "mobile", "ad_format": "banner",
        }),
    ];
    for click in &clicks {
        eventually("the click is accepted", HANG_MAX, async || client.post("/v1/clicks", click).await).await.unwrap();
    }
    let (minutes, seconds) =
        (format!("from={}&to={}", &at[..16], &later[..16]), format!("from={at_s}&to={}", at_s + 60));
    for ad in ["ad_456", "ad_12345", "ad_001"] {
        eventually("every question finds the click", HANG_MAX, async || {
            let short = client.get(&format!("/ads/{ad}/aggregated_count?{minutes}&filter_id=country:US")).await?;
            anyhow::ensure!(short == json!({"ad_id": ad, "count": 1, "filter_id": "country:US"}), "{short}");
            let filters = "filter_region=US&filter_user_agent=mobile";
            let count = client.get(&format!("/v1/ads/{ad}/aggregated_count?{seconds}&{filters}")).await?;
            anyhow::ensure!(count["ad_id"] == ad && count["click_count"] == 1, "{count}");
            let report = format!("/v1/reports?campaign_id=campaign_123&{seconds}&granularity=minute&dimensions=ad");
            for path in [report.as_str(), "/v1/ads/top_k?window_minutes=15&k=100"] {
                let answer = client.get(path).await?.to_string();
                anyhow::ensure!(answer.contains(&format!("\"{ad}\"")), "{path}: {answer}");
            }
            Ok(())
        })
        .await
        .unwrap();
    }
}

/// Returns the warnings.
async fn import(trial: &Trial, kind: &str, table: &str) -> anyhow::Result<String> {
    let file = trial.folder().join("catalogue.csv");
    std::fs::write(&file, table)?;
    let mut command = tokio::process::Command::new(binary_beside_this_program()?);
    command
        .args(["catalog", "import", "--output=json", "--of", kind])
        .arg(file)
        .env("CLICKTALLY_URL", &trial.cluster.client.urls[0]);
    let imported = command.output().await?;
    let is_json = serde_json::from_slice::<Value>(&imported.stdout).is_ok();
    assert!(
        is_json || imported.stdout.is_empty(),
        "warnings and refused rows are not mixed with the JSON: {imported:?}"
    );
    anyhow::ensure!(imported.status.success(), "{imported:?}");
    Ok(String::from_utf8(imported.stderr)?)
}

async fn an_old_etag_replaces_nothing(trial: &Trial, path: &str, body: &Value) {
    let (http, url) = (reqwest::Client::new(), format!("{}{path}", trial.cluster.client.urls[0]));
    let put = async |etag| http.put(&url).header("if-match", etag).json(body).send().await;
    let replace = async || {
        let etag = http.get(&url).send().await?.error_for_status()?.headers()["etag"].clone();
        put(etag.clone()).await?.error_for_status().map(|_| etag)
    };
    let old = eventually("the present ETag is taken", HANG_MAX, replace).await.unwrap();
    assert_eq!(put(old).await.unwrap().status(), reqwest::StatusCode::PRECONDITION_FAILED, "{path}");
}

/// As another program does, into some partition.
pub(crate) async fn write_to_log(trial: &Trial, click: &Value) {
    let producer = trial.services.log().probe_producer().unwrap();
    let line = click.to_string();
    let record: FutureRecord<'_, (), _> = FutureRecord::to(RAW_CLICKS).payload(&line).partition(0);
    producer.send(record, HANG_MAX).await.unwrap();
}

/// Needs a cluster that has read no click yet.
pub(crate) async fn a_click_whose_ad_nobody_knew_is_counted_from_quarantine(trial: &Trial) {
    let client = &trial.cluster.client;
    let minute_s = SystemClock.now_ms() / 60_000 * 60;
    write_to_log(trial, &json!({"event_id": "e", "timestamp": minute_s, "ad_id": "stray", "country": "US"})).await;
    let mut config = Config::default();
    config.log.brokers = trial.services.kafka.bootstrap();
    config.postgres.url = trial.services.postgres.url();
    let listed = eventually("the click is set aside", HANG_MAX, async || {
        let listed = quarantine::list(&config).await?;
        anyhow::ensure!(listed.records == 1, "{listed:?}");
        Ok::<_, anyhow::Error>(listed)
    });
    assert_eq!(listed.await.unwrap().reasons[0].reason, "a click lacks campaign_id");
    let replay = async || quarantine::replay(&config, &client.urls[0], reqwest::Client::new()).await;
    let left = replay().await.unwrap();
    assert_eq!((left.clicks_replayed, left.left[0].records), (0, 1));

    let money = |micros: i64| json!({"amount_micros": micros, "currency": "USD"});
    let mut terms = json!({
        "campaign_id": "march", "advertiser_id": "strays", "name": "march",
        "cost_per_click": money(500_000), "budget": money(1_000_000_000),
    });
    eventually("the campaign exists", HANG_MAX, async || client.post("/v1/campaigns", &terms).await).await.unwrap();
    client.post("/v1/ads", &json!({"ad_id": "stray", "campaign_id": "march"})).await.unwrap();
    eventually("the click is replayed", HANG_MAX, async || {
        let replayed = replay().await?;
        anyhow::ensure!(replayed.clicks_replayed == 1 && replayed.left.is_empty(), "{replayed:?}");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
    // A second replay repeats the click under its first campaign, although the ad has another one by now.
    terms["campaign_id"] = json!("june");
    client.post("/v1/campaigns", &terms).await.unwrap();
    client.post("/v1/ads", &json!({"ad_id": "stray", "campaign_id": "june"})).await.unwrap();
    assert_eq!(client.get("/v1/ads/stray").await.unwrap()["campaign_id"], "june");
    assert_eq!(replay().await.unwrap().clicks_replayed, 1);
    let path = format!("/v1/ads/stray/aggregated_count?from={minute_s}&to={}&filter_country=US", minute_s + 60);
    eventually("it is counted once", HANG_MAX, async || {
        let count = client.get(&path).await?;
        let outcomes = client.cluster().await?.shards().into_values().map(|shard| shard.outcomes);
        let (counted, repeats) = outcomes.fold((0, 0), |all, it| (all.0 + it.counted, all.1 + it.duplicate));
        anyhow::ensure!(count["click_count"] == 1 && (counted, repeats) == (1, 1), "{count}, {repeats} repeats");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
}

pub(crate) async fn a_node_shows_each_change_of_the_catalogue_that_it_has_acknowledged(trial: &Trial) {
    let client = &trial.cluster.client;
    let money = json!({"amount_micros": 1, "currency": "USD"});
    for round in 0..150 {
        let [one, other] = [round, round + 1].map(|node| client.through(vec![client.urls[node % 3].clone()]));
        let campaign = format!("round_{round}");
        let terms = json!({"campaign_id": campaign, "advertiser_id": 1, "cost_per_click": money, "budget": money});
        one.post("/v1/campaigns", &terms).await.unwrap();
        one.get(&format!("/v1/campaigns/{campaign}")).await.unwrap();
        other.post("/v1/ads", &json!({"ad_id": "banner", "campaign_id": campaign})).await.unwrap();
        assert_eq!(other.get("/v1/ads/banner").await.unwrap()["campaign_id"], campaign);
    }
}

pub(crate) async fn two_texts_with_one_id_are_never_added_together(trial: &Trial) {
    assert_eq!(id_of(TWINS[0]), id_of(TWINS[1]));
    let client = &trial.cluster.client;
    let minute_s = SystemClock.now_ms() / 60_000 * 60;
    let clicks = |ad: &str| {
        let click =
            |n: usize| json!({"event_id": format!("{ad}-{n}"), "timestamp": minute_s, "ad_id": ad, "campaign_id": ad});
        (0..20).map(click).collect::<Value>()
    };
    let path = |ad: &str| format!("/v1/ads/{ad}/aggregated_count?from={minute_s}&to={}", minute_s + 60);
    client.post("/v1/clicks", &clicks(TWINS[0])).await.unwrap();
    eventually("the first text is counted", HANG_MAX, async || {
        let count = client.get(&path(TWINS[0])).await?;
        anyhow::ensure!(count["click_count"] == 20, "{count}");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
    let quarantined = |view: ClusterView| view.shards().values().map(|shard| shard.outcomes.quarantined).sum::<u64>();
    let before = quarantined(trial.view().await.unwrap());
    client.post("/v1/clicks", &clicks(TWINS[1])).await.unwrap();
    eventually("the clicks of the second are set aside", HANG_MAX, async || {
        let after = quarantined(client.cluster().await?);
        anyhow::ensure!(after == before + 20, "{after}, and {before} before");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
    assert_eq!(client.get(&path(TWINS[0])).await.unwrap()["click_count"], 20);
    let refused = client.get(&path(TWINS[1])).await.unwrap_err().to_string();
    assert!(refused.contains(&format!("'{}' has the same 64-bit id", TWINS[0])), "{refused}");
}

#[tokio::test]
#[ignore = "long"]
async fn clicks_with_text_ids_are_counted_exactly_over_a_kill() {
    let mut trial = Trial::start_with(ClusterOptions::soon_final()).await.unwrap();
    let load = trial.start_load(&["--ids=text"]).unwrap();
    eventually("every shard has counted", HANG_MAX, async || {
        let view = trial.cluster.client.cluster().await?;
        anyhow::ensure!(view.shards().values().all(|shard| shard.committed_offset > 0), "some shard has not");
        Ok::<_, anyhow::Error>(())
    })
    .await
    .unwrap();
    trial.cluster.node(1).unwrap().kill().await;
    trial.cluster.node(1).unwrap().start(&[]).await.unwrap();
    let summary = load.end().await.unwrap();
    trial.until_final(&summary).await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
    let ad_id = i64::try_from(id_of("ad_1").unwrap()).unwrap();
    let (ad, campaign) = trial.database.texts_of_ad(ad_id).await.unwrap().unwrap();
    assert_eq!((ad.as_str(), campaign.as_str()), ("ad_1", "campaign_2"));
}
