//! The sums of advertisers make a report cheaper, and never change its answer.

use std::collections::BTreeSet;

use clicktally_database::AdvisoryLock;
use clicktally_database::reports::{
    Breakdown, ReportQuestion, ReportSubject, group_campaigns, report_page, sum_advertisers_next,
};
use clicktally_proto::counts::user_mark::UserMark;
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::event_time::Minute;

use crate::billing_claims::count;
use crate::environment::{Environment, World, hold};
use crate::report_claims::{All, DAY, FIRST, HOUR, total};

/// Three days from `FIRST` on. Campaign 7 has no valid clicks, and unknown users.
const HOURS: &str = "INSERT INTO reports.campaign_hour (begins, campaign_id, campaign_text, clicks, invalid_clicks,
        sophisticated_clicks, spend_micros, cost_sum_micros, cost_count, revision, user_sketch, unbilled_micros, given_away_micros)
    SELECT '2026-11-01Z'::timestamptz + hour * interval '1 hour', id, '', CASE WHEN id = 7 THEN 0 ELSE id + hour END, 3, 2,
        50 * id, 9, 4, id, CASE WHEN id <> 7 THEN ($1::bytea[])[id + hour] END, 6, 5
    FROM generate_series(0, 71) hour, generate_series(1, 111) id";

/// Advertiser 1 has 10 campaigns. Advertiser 2 has 100, and advertiser 3 has one in another currency. As after an
/// upgrade, no trigger has seen the hours.
const STORED: &str = "DELETE FROM reports.unsummed_hour;
    UPDATE reports.rolled_up SET before = '2026-11-04Z' WHERE level = 'hour';
    INSERT INTO reports.billed_day VALUES ('2026-11-02', 1);
    INSERT INTO catalog.campaign_terms (campaign_id, revision, advertiser_id, name, currency, cost_per_click_micros,
        budget_micros, tolerance_micros, effective_from)
    SELECT id, 1, width_bucket(id, ARRAY[1, 11, 111]), '', CASE WHEN id = 111 THEN 'EUR' ELSE 'USD' END, 1, 1, 0, 'epoch'
    FROM generate_series(1, 111) id";

const NEW_OWNER: &str = "INSERT INTO catalog.campaign_terms (campaign_id, revision, advertiser_id, name, currency,
    cost_per_click_micros, budget_micros, tolerance_micros, effective_from) VALUES (110, 2, 1, '', 'USD', 1, 1, 0, now())";

/// Asks for two days of Berlin, compares the answer with the sum of its campaigns, and returns how many rows it read.
async fn rows_read(world: &World, campaigns: impl Iterator<Item = u64>) -> u64 {
    let mut question = ReportQuestion {
        subject: ReportSubject::Campaigns(campaigns.collect()),
        filter: Default::default(),
        breakdown: Breakdown::default(),
        bounds: (1..=3).map(|days| Minute(FIRST + days * DAY - HOUR)).collect(),
        after: None,
        rows_max: 1_000,
    };
    let chart = report_page(&world.reports(), &question, &All).await.unwrap();
    question.breakdown.by_campaign = true;
    let by_campaign = report_page(&world.reports(), &question, &All).await.unwrap();
    assert_eq!(chart.rows.len(), 2);
    for (key, found) in chart.rows {
        let mut parts = by_campaign.rows.iter().filter(|(other, _)| other.begins == key.begins);
        let mut expected = parts.next().unwrap().1.clone();
        parts.for_each(|(_, counts)| expected.merge(counts.clone()));
        let currencies = |paying: &BTreeSet<u64>| BTreeSet::from_iter(paying.iter().map(|id| *id == 111));
        assert_eq!(currencies(&found.paying), currencies(&expected.paying));
        expected.paying.clone_from(&found.paying);
        assert_eq!(found, expected);
    }
    chart.rows_read
}

pub(crate) async fn a_chart_reads_as_many_rows_for_100_campaigns_as_for_10(environment: &Environment) {
    let world = &environment.world().await;
    let run = |sql: &'static str| sqlx::raw_sql(sql).execute(&world.pool);
    let sketch = |number: u32| {
        let mut sketch = UserSketch::EMPTY;
        (0..30).for_each(|user| sketch.insert(UserMark::of(&(number * 20 + user).to_le_bytes()).unwrap()));
        sketch.to_bytes()
    };
    sqlx::query(HOURS).bind(Vec::from_iter((0..200).map(sketch))).execute(&world.pool).await.unwrap();
    run(STORED).await.unwrap();
    let session = &mut hold(&world.database, AdvisoryLock::RollUps).await;
    group_campaigns(session).await.unwrap();
    assert_eq!(rows_read(world, 1..=10).await, 480, "nothing is summed yet");
    while sum_advertisers_next(session).await.unwrap() {}
    assert_eq!([rows_read(world, 1..=10).await, rows_read(world, 11..=110).await], [48, 48]);
    assert_eq!(rows_read(world, 1..=111).await, 3 * 48, "two sets, and a campaign without sums");

    for change in [
        "UPDATE reports.campaign_hour SET unbilled_micros = 40 WHERE campaign_id = 2 AND begins = '2026-11-02 05:00Z'",
        "DELETE FROM reports.campaign_hour WHERE campaign_id = 2 AND begins = '2026-11-02 06:00Z'",
        "INSERT INTO reports.campaign_hour VALUES ('2026-11-02 06:00Z', 2, '', 1, 0, 0, 0, 0, '', 1)",
    ] {
        run(change).await.unwrap();
        assert!((56..=57).contains(&rows_read(world, 1..=10).await), "only the changed hour is read by campaign");
        while sum_advertisers_next(session).await.unwrap() {}
        assert_eq!(rows_read(world, 1..=10).await, 48);
    }

    run(NEW_OWNER).await.unwrap();
    let both = || async { [rows_read(world, (1..=10).chain([110])).await, rows_read(world, 11..110).await] };
    assert_eq!(both().await, [2 * 48, 99 * 48], "the sets lag behind");
    group_campaigns(session).await.unwrap();
    assert_eq!(both().await, [11 * 48, 99 * 48], "the sums lag behind");
    while sum_advertisers_next(session).await.unwrap() {}
    assert_eq!(both().await, [48, 48]);

    run("UPDATE reports.rolled_up SET before = '2026-11-04Z'").await.unwrap();
    let whole_day = total(world, ReportSubject::Campaigns((11..110).collect()), FIRST, FIRST + DAY);
    assert_eq!(whole_day.await.invalid_clicks, 99 * 24 * 3, "the hours also answer for a day of UTC");

    run("DELETE FROM reports.campaign_hour").await.unwrap();
    while sum_advertisers_next(session).await.unwrap() {}
    assert_eq!(count(world, "SELECT count(*) FROM reports.advertiser_hour").await, 0, "they expire together");
}
