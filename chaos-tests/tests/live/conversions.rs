//! Conversions by every way in reach the archive once, and exports and erasures cover them.

use clicktally_archive::{ArchiveStore, wait_for_conversions};
use clicktally_archive_file::records::Records;
use clicktally_archive_file::touches::user_key;
use clicktally_archive_file::{ConversionsInForce, FileError, each_conversion};
use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::HANG_MAX;
use clicktally_chaos_tests::trial::Trial;
use clicktally_client::Conversion;
use clicktally_database::billing::{archived_days, conversion_files, days_to_bill};
use clicktally_database::{Database, Day};
use clicktally_node::config::Config;
use reqwest::redirect::Policy;
use serde_json::{Value, json};

use crate::signed_links::link;

const BROWSER: &str = "Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0";
const ORDERS: &str = "Event ID;timestamp;advertiser_id;user_id;value;currency;retracted;goal
imported;2025-03-02 10:00;shop;planted-ann;19,99;EUR;;purchase
refunded;2025-03-02 00:00;shop;;;;yes;
copy;2025-03-02 11:00;shop;bob;;;;
broken;yesterday;shop;bob;;;;
";

#[tokio::test]
#[ignore = "long"]
async fn conversions_count_once_by_every_way_in_and_leave_with_their_user() {
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let (keys, orders) = (trial.folder().join("link-keys.toml").display().to_string(), trial.folder().join("o.csv"));
    link(&keys, &["add-key"]).await;
    trial.cluster.start_nodes(&[("CLICKTALLY_CAPTURE__LINK_KEYS", keys.as_str())]).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let (node, url) = (&trial.cluster.nodes[0], &trial.cluster.client.urls[0]);
    let run = async |arguments: &[&str]| {
        let mut command = tokio::process::Command::new(node.binary());
        let output = command.args(arguments).env("CLICKTALLY_URL", url).output().await.unwrap();
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(!printed.is_empty(), "{}", String::from_utf8_lossy(&output.stderr));
        (output.status.code(), printed)
    };

    let to = "--to=https://shop.example/?c={click_id}";
    let signed = link(&keys, &["make", "--ad=1", "--campaign=1", to, "--url", url]).await;
    let browser = reqwest::Client::builder().redirect(Policy::none()).user_agent(BROWSER).build().unwrap();
    let passed = async |gpc: &str| {
        let answer = browser.get(&signed).header("sec-gpc", gpc).send().await.unwrap();
        answer.headers()["location"].to_str().unwrap().strip_prefix("https://shop.example/?c=").unwrap().to_owned()
    };
    let click_id = passed("0").await;
    assert_eq!((passed("0").await, passed("1").await), (click_id.clone(), String::new()));

    let order = |event_id: &str, timestamp: &str, user_id: &str| Conversion {
        event_id: event_id.to_owned(),
        timestamp: timestamp.to_owned(),
        advertiser_id: "shop".to_owned(),
        user_id: Some(user_id.to_owned()),
        ..Conversion::default()
    };
    let sent = [
        order("copy", "2025-02-20T09:00:00Z", "bob"),
        order("refunded", "2025-03-02T09:00:00Z", "bob"),
        order("no user", "2025-03-02T09:00:00Z", ""),
        Conversion { click_id: Some(click_id.clone()), ..order("linked", "2025-03-02T12:00:00Z", "") },
        Conversion { consent: Some(false), ..order("no consent", "2025-03-02T13:00:00Z", "planted-ann") },
    ];
    let send = async |sent: &[Conversion]| trial.cluster.client.post("/v1/conversions", &json!(sent)).await;
    for _ in 0..2 {
        let answer = trial.until("accepted", async || send(&sent).await).await.unwrap();
        assert!(answer["errors"][0]["index"] == 2 && answer["errors"][1].is_null(), "{answer}");
    }
    std::fs::write(&orders, ORDERS).unwrap();
    let (code, printed) = run(&["conversions", "import", orders.to_str().unwrap()]).await;
    assert!(code == Some(1) && printed.contains(r#"line 5: column timestamp is "yesterday""#), "{printed}");

    let config = Config::load(Some(node.config())).unwrap();
    let database = Database::connect_to_read(&config.postgres.url).await.unwrap();
    let day: Day = "2025-03-02".parse().unwrap();
    let counted = async || {
        wait_for_conversions(&database, &config.log.connection(), HANG_MAX).await.unwrap();
        let store = ArchiveStore::open_own(&config.archive_location(), &database).await.unwrap();
        let _held = database.hold_archive_files().await.unwrap();
        let mut records = Records::default();
        let mut place = 0;
        for file in conversion_files(&database, "2025-02-01".parse().unwrap()..=day).await.unwrap() {
            each_conversion::<FileError>(&store.read_verified(&file).await.unwrap(), |conversion| {
                ConversionsInForce::put(&conversion, place, &(day.start_ms()..day.end_ms()), &mut records);
                place += 1;
                Ok(())
            })
            .unwrap();
        }
        let mut in_force = ConversionsInForce::default();
        records.sorted().for_each(|fields| in_force.add(fields));
        json!(in_force.conversions().map(|c| json!([c.event_id, c.user_key, c.click_id, c.value])).collect::<Vec<_>>())
    };
    let expected = |user_id: Option<&str>| {
        json!([
            ["imported", user_id.map(user_key), null, { "amount_micros": 19_990_000, "currency": "EUR" }],
            ["linked", null, click_id.parse::<u64>().unwrap(), null],
            ["no consent", null, null, null],
        ])
    };
    let file = format!("--config={}", node.config().display());
    let privacy = async |verb: &[&str]| {
        let (_, printed) =
            run(&[&["privacy"][..], verb, &["--user-id=planted-ann", "--output=json", file.as_str()]].concat()).await;
        serde_json::from_str::<Value>(printed.lines().last().unwrap()).unwrap()
    };
    let unarchived = privacy(&["export"]).await["conversions"].clone();
    assert_eq!(counted().await, expected(Some("planted-ann")));
    assert!(unarchived[0]["event_id"] == "imported" && unarchived[1].is_null(), "{unarchived}");
    assert_eq!(unarchived[0]["goal"], "purchase");
    assert_eq!(privacy(&["export"]).await["conversions"], unarchived);
    let billed = [
        archived_days(&database).await.unwrap(),
        days_to_bill(&database, Day::of(day.end_ms()).unwrap()).await.unwrap(),
    ];
    assert!(!billed.concat().contains(&day), "billing takes no notice of conversions");

    assert_eq!(privacy(&["erase", "--wait"]).await["state"], "erased");
    send(&[order("later", "2025-03-03T09:00:00Z", "planted-ann")]).await.unwrap();
    assert_eq!(counted().await, expected(None));
    assert_eq!(privacy(&["export"]).await["conversions"], json!([]));
    let scan = privacy(&["scan"]).await;
    let found = scan["stores"].as_array().unwrap().iter().filter(|store| store["found"] != 0);
    assert_eq!(found.map(|store| &store["store"]).collect::<Vec<_>>(), ["kafka conversions"], "{scan}");
    trial.cluster.run_verb("archive", &["verify"], &[]).await.unwrap();
}
