//! SQL that a person writes reads everything and changes nothing.

use std::sync::Arc;

use clicktally_billing::engines::{AnswerForm, QueryOptions, sql_engine};
use clicktally_billing::{BillingError, Day};
use clicktally_database::billing::all_files;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::id_text::TextId;
use serde_json::{Value, json};

use crate::billing_claims::valid_clicks;
use crate::clicks::{Logged, NOON_MS, produce, record};
use crate::environment::{Environment, World, partitioner};
use crate::reader_claims::run;
use crate::view_claims::ROWS;

async fn ask(world: &World, sql: &str, form: AnswerForm) -> Result<Vec<u8>, BillingError> {
    let day = Day::of(NOON_MS).unwrap();
    let options = QueryOptions { days: day..=day, memory_bytes_max: 64 << 20, progress: Arc::default() };
    let mut out = Vec::new();
    sql_engine().unwrap().answer(&world.database, &world.store, sql, &options, (form, &mut out)).await?;
    Ok(out)
}

pub(crate) async fn objects(world: &World, sql: &str) -> Vec<Value> {
    let text = String::from_utf8(ask(world, sql, AnswerForm::Json).await.unwrap()).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

pub(crate) async fn a_question_in_sql_reads_clicks_and_windows_and_changes_nothing(environment: &Environment) {
    let world = environment.world().await;
    let count = "SELECT count(*) AS rows, count(DISTINCT click_id) AS clicks FROM clicks";
    assert_eq!(objects(&world, count).await, [json!({"rows": 0, "clicks": 0})], "a day without files has its tables");
    let clicks = valid_clicks(20, NOON_MS);
    produce(&world, &clicks);
    produce(&world, &clicks[..5]);
    world.archive_all().await;
    assert_eq!(objects(&world, count).await, [json!({"rows": 25, "clicks": 20})]);
    let first = objects(&world, "SELECT min(event_time) AS first FROM clicks").await;
    assert!(first[0]["first"].as_str().unwrap().contains("T12:00:00"), "{first:?}");

    sqlx::query(
        "INSERT INTO reports.ad_minute (minute, ad_id, campaign_id, ad_text, clicks, invalid_clicks, spend_micros, revision, state)
         SELECT to_timestamp($1::bigint / 1000), ad, 1, CASE ad WHEN 7 THEN 'banner' ELSE '' END, ad, 0, 10, 1, 'final'
         FROM unnest(ARRAY[7, 8]) ad",
    )
    .bind(i64::try_from(NOON_MS).unwrap())
    .execute(&world.pool)
    .await
    .unwrap();
    let windows = "SELECT ad_id, clicks FROM windows ORDER BY clicks";
    let expected = [json!({"ad_id": "banner", "clicks": 7}), json!({"ad_id": "8", "clicks": 8})];
    assert_eq!(objects(&world, windows).await, expected);
    assert_eq!(ask(&world, windows, AnswerForm::Csv).await.unwrap(), b"ad_id,clicks\nbanner,7\n8,8\n");
    assert!(ask(&world, windows, AnswerForm::Parquet).await.unwrap().starts_with(b"PAR1"));
    let table = String::from_utf8(ask(&world, windows, AnswerForm::Table).await.unwrap()).unwrap();
    assert!(table.contains("| banner | 7      |"), "{table}");
    let long =
        String::from_utf8(ask(&world, "SELECT * FROM generate_series(1, 1500)", AnswerForm::Table).await.unwrap());
    assert!(long.unwrap().ends_with("These are 1000 of 1500 rows: save the answer to a file for all.\n"));

    let elsewhere = world.folder.path().join("stolen.csv");
    for refused in [
        "CREATE TABLE copied AS SELECT * FROM clicks".to_owned(),
        "DROP TABLE clicks".to_owned(),
        "INSERT INTO clicks SELECT * FROM clicks".to_owned(),
        format!("COPY clicks TO '{}'", elsewhere.display()),
        "CREATE EXTERNAL TABLE passwords STORED AS CSV LOCATION '/etc/passwd'".to_owned(),
        "SELECT * FROM '/etc/passwd'".to_owned(),
        "SET datafusion.execution.batch_size = 1".to_owned(),
        "SELEC 1".to_owned(),
    ] {
        let outcome = ask(&world, &refused, AnswerForm::Csv).await;
        assert!(matches!(outcome, Err(BillingError::Query(_))), "{refused}: {outcome:?}");
    }
    assert!(!elsewhere.exists());
    assert_eq!(objects(&world, count).await, [json!({"rows": 25, "clicks": 20})]);

    let lost = all_files(&world.database).await.unwrap().remove(0);
    std::fs::remove_file(world.folder.path().join(&lost.file)).unwrap();
    let error = ask(&world, count, AnswerForm::Csv).await.unwrap_err().to_string();
    assert!(error.contains(&lost.file), "{error}");
    std::fs::write(world.folder.path().join(&lost.file), "").unwrap();
    let error = ask(&world, count, AnswerForm::Csv).await.unwrap_err().to_string();
    assert!(error.contains(&lost.file), "{error}");
}

pub(crate) async fn a_question_in_sql_has_string_ids_names_and_amounts_and_keeps_text_harmless(
    environment: &Environment,
) {
    let world = environment.world().await;
    run(&world.pool, ROWS).await.unwrap();
    let logged = |(some, text): (Logged, &str)| {
        let TextId { id: campaign_id, text: campaign_text } = TextId::of(text).unwrap();
        let click = Click { campaign_id, campaign_text, ..some.clicks[0].clone() };
        record(partitioner().shard(campaign_id, click.id()), vec![click])
    };
    let clicks: Vec<Logged> = valid_clicks(3, NOON_MS).into_iter().zip(["summer", "2", "2"]).map(logged).collect();
    produce(&world, &clicks);
    world.archive_all().await;
    let csv = async |sql: &str| String::from_utf8(ask(&world, sql, AnswerForm::Csv).await.unwrap()).unwrap();
    let in_digits = format!("campaign_id = '{}'", TextId::of("summer").unwrap().id);
    for (condition, rows) in [
        ("campaign_id = 'summer'", 1),
        ("'summer' <> campaign_id", 2),
        ("campaign_id IN ('summer', '2', 'winter')", 3),
        ("campaign_id = 2", 2),
        (in_digits.as_str(), 1),
    ] {
        let counted = csv(&format!("SELECT count(*) AS n FROM clicks WHERE {condition}")).await;
        assert_eq!(counted, format!("n\n{rows}\n"), "{condition}");
    }
    let named = csv("SELECT DISTINCT campaign_id, campaign_name FROM bi_clicks ORDER BY 1").await;
    assert_eq!(named, "campaign_id,campaign_name\n2,Other\nsummer,\n");
    let invoices = csv("SELECT issued_on, net FROM bi_invoices WHERE advertiser_id = 'acme' ORDER BY number").await;
    assert_eq!(invoices, "issued_on,net\n2026-01-02,4.800000\n2026-01-02,-0.800000\n");

    let day: Day = "2026-01-01".parse().unwrap();
    let options = QueryOptions { days: day..=day, memory_bytes_max: 64 << 20, progress: Arc::default() };
    let (sql, mut out) = ("SELECT begins, billed FROM bi_campaign_days WHERE campaign_id = 'spring'", Vec::new());
    sql_engine()
        .unwrap()
        .answer(&world.database, &world.store, sql, &options, (AnswerForm::Csv, &mut out))
        .await
        .unwrap();
    assert_eq!(String::from_utf8(out).unwrap(), "begins,billed\n2026-01-01T00:00:00Z,4.000000\n");

    let ids =
        "SELECT arrow_cast(7, 'UInt64') AS click_id, 18446744073709551615 AS renamed, arrow_cast(7, 'UInt64') AS n";
    assert_eq!(objects(&world, ids).await, [json!({"click_id": "7", "renamed": "18446744073709551615", "n": 7})]);
    assert_eq!(csv("SELECT '=1+1' AS agent, -1 AS n").await, "agent,n\n'=1+1,-1\n");
    let table = String::from_utf8(ask(&world, "SELECT '\u{1b}[31m' AS agent", AnswerForm::Table).await.unwrap());
    assert!(table.unwrap().contains("\u{fffd}[31m"));
}

pub(crate) async fn a_question_in_sql_names_its_days_or_is_refused(environment: &Environment) {
    let world = environment.world().await;
    let day = |text: &str| text.parse::<Day>().unwrap();
    let days_of = async |from: &str, given| {
        let (sql, today) = (format!("SELECT count(*) FROM {from}"), day("2026-03-31"));
        match sql_engine().unwrap().days_of(&world.database, &world.store, &sql, given, today).await {
            Ok(days) => days.map(|days| format!("{} {}", days.start(), days.end())).unwrap_or("none".to_owned()),
            Err(error) => error.to_string(),
        }
    };
    let (both, no_day, outside) = ("2026-03-01 2026-03-02", "no first day", "outside --from");
    let mut wrong = Vec::new();
    for (from, alone, with_both_given) in [
        ("clicks WHERE event_time >= '2026-03-01' AND event_time < '2026-03-03'", both, both),
        ("clicks WHERE event_time_ms BETWEEN 1772323200000 AND 1772409600000", both, both),
        ("bi_clicks WHERE CAST(event_time AS DATE) IN ('2026-03-01', '2026-03-02')", both, both),
        ("verdicts WHERE date_trunc('day', event_time) BETWEEN '2026-03-01' AND '2026-03-02'", both, both),
        ("bi_ad_days WHERE day > '2026-02-28' AND '2026-03-03' > day AND clicks > 0", both, both),
        ("windows WHERE minute >= DATE '2026-03-01' AND minute <= TIMESTAMP '2026-03-02 10:00:00'", both, both),
        ("bi_ad_hours WHERE begins >= '2026-03-01T00:00:00+01:00'", "2026-02-28 9998-12-31", outside),
        ("clicks WHERE event_time >= '2026-03-01'", "2026-03-01 9998-12-31", outside),
        ("clicks WHERE event_time > now() - interval '2 days'", " 9998-12-31", outside),
        ("clicks WHERE event_time >= current_date", " 9998-12-31", outside),
        (
            "bi_ad_days WHERE day = '2026-03-02' AND ad_id IN (SELECT ad_id FROM bi_ad_days WHERE day = '2026-01-05')",
            "2026-01-05 2026-03-02",
            outside,
        ),
        ("clicks", no_day, both),
        ("clicks WHERE event_time < '2026-03-02'", no_day, outside),
        ("clicks WHERE event_time >= '2026-03-01' OR country = 'DE'", no_day, both),
        ("bi_ad_days WHERE date_trunc('month', begins) = '2026-03-01'", "2026-03-01 2026-03-31", outside),
        ("clicks c JOIN verdicts USING (click_id) WHERE CAST(c.event_time AS DATE) = '2026-03-01'", no_day, both),
        ("bi_invoices", "none", both),
    ] {
        let found = [days_of(from, None).await, days_of(from, Some(day("2026-03-01")..=day("2026-03-02"))).await];
        if !(found[0].contains(alone) && found[1].contains(with_both_given)) {
            wrong.push((from, found));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
