//! Invoice, proof, report, publishers, `trace` and `simulate` name the same clicks as given away.

use std::collections::BTreeSet;

use clicktally_billing::Day;
use clicktally_billing::batch::{BatchOptions, run};
use clicktally_billing::publishers::{Recount, file_publishers};
use clicktally_billing::repricing::{OtherTerms, reprice};
use clicktally_billing::trace::{BillOutcome, TraceTarget, Tracer};
use clicktally_database::reports::publishers::publisher_report;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::delivery::{Delivery, LocalTime};
use clicktally_proto::event_time::{DAY_MS, Minute};
use sqlx::types::Json;

use crate::attribution_claims::click;
use crate::billed_claims::{close_day, recount, summed_world};
use crate::billing_claims::{run_day, set_terms};
use crate::clicks::HOUR_MS;
use crate::correction_claims::set_buyer;
use crate::environment::{Environment, World};
use crate::issue_claims::issue_month;
use crate::price_claims::proven;
use crate::proof_claims::prove_all;
use crate::stage_claims::{add_clicks, assert_executor_died, dying_executor};

const CENT: i64 = 10_000;

/// Its publisher is named after its id.
fn signed(day: Day, hour: u64, number: u64, cents: i64) -> Click {
    let click = click("ann", 1, day.start_ms() + hour * HOUR_MS + number);
    let attributes = serde_json::json!({ "publisher": click.click_id.to_string() }).to_string();
    Click { attributes, impression_token: format!("price1.{}.key.signature", cents * CENT).into_bytes(), ..click }
}

async fn traced(world: &World, day: Day, click: &Click) -> BillOutcome {
    let (database, store, options) = (&world.database, &world.store, &BatchOptions::default());
    let tracer = Tracer { database, store, options, now_ms: day.end_ms(), has_billing: true };
    let mut trace = tracer.trace(None, &TraceTarget::Click(click.id()), day..=day).await.unwrap();
    trace.clicks.remove(0).billing.unwrap().outcome
}

async fn paid_publishers(world: &World, day: Day) -> BTreeSet<u64> {
    file_publishers(&world.database, &world.store, day, Recount::Always, &BatchOptions::default()).await.unwrap();
    let report = publisher_report(&world.reports(), None, day..Day::of(day.end_ms()).unwrap()).await.unwrap();
    let paid = report.by_currency["USD"].rows().filter(|(_, figures)| figures.billed_micros > 0);
    paid.map(|(name, _)| name.parse().unwrap()).collect()
}

async fn simulated(world: &World, cost_per_click_micros: Option<i64>) -> String {
    let options = BatchOptions::default();
    let work = Box::pin(options.open(&world.database, &world.store));
    let other = OtherTerms { campaign_id: "1".to_owned(), cost_per_click_micros, budget_micros: None };
    reprice(&world.database, work, "2024-03".parse().unwrap(), &[other]).await.unwrap().remove(0).would_bill
}

pub(crate) async fn every_view_of_a_bill_gives_the_same_clicks_away(environment: &Environment) {
    let (world, day) = summed_world(environment).await;
    set_buyer(&world, 10, ("DE", None)).await;
    // A day gets 100 cents, and begins at 05:00. The campaign is edited at 08:00.
    set_terms(&world, 1, 1, 50 * CENT, 10_000 * CENT, 0).await;
    set_terms(&world, 1, 2, 50 * CENT, 10_000 * CENT, day.start_ms() + 8 * HOUR_MS).await;
    let lima = LocalTime::new("America/Lima".to_owned(), vec![(Minute(0), -300)]).unwrap();
    let delivery = Delivery { daily_budget_micros: Some(100 * CENT), ..Delivery::always(lima) };
    let deliver = sqlx::query("UPDATE catalog.campaign_terms SET delivery = $1");
    deliver.bind(Json(delivery)).execute(&world.pool).await.unwrap();
    let billed = [signed(day, 9, 0, 10), signed(day, 2, 0, 50), signed(day, 1, 0, 30)];
    let free = [signed(day, 4, 0, 10), signed(day, 3, 0, 30)];
    let tied = [0, 1, 2, 3].map(|number| signed(day, 6, number, 30));
    // The free clicks arrive first.
    add_clicks(&world, free.clone()).await;
    add_clicks(&world, [&tied[..], &billed].concat()).await;
    // This stage runs within the day's transaction, whose lock a failure must release.
    let (_executor, options) = dying_executor(&world, "price").await;
    assert_executor_died("price", run(&world.database, &world.store, day, &options, &SystemClock).await);
    close_day(&world, day).await;
    assert_eq!(prove_all(&world).await.left_out, []);
    issue_month(&world, day).await.unwrap();

    let (mut invoiced, mut cents) = (BTreeSet::new(), Vec::new());
    for line in ["T-000001/1", "T-000001/2", "T-000001/3"] {
        let (clicks, amount) = proven(&world, line).await;
        invoiced.extend(clicks);
        cents.push(amount);
    }
    assert_eq!(cents, [10, 120, 50]);
    let among = |clicks: &[Click]| clicks.iter().filter(|click| invoiced.contains(&click.click_id)).count();
    assert_eq!([among(&billed), among(&tied), among(&free)], [3, 3, 0]);
    assert_eq!(paid_publishers(&world, day).await, invoiced);
    for click in tied.iter().chain(&free) {
        let outcome = if invoiced.contains(&click.click_id) { BillOutcome::Billed } else { BillOutcome::GivenAway };
        assert_eq!(traced(&world, day, click).await, outcome);
    }
    recount(&world, day).await;
    let hours = "SELECT sum(spend_micros - unbilled_micros)::bigint / 10000 FROM reports.cube_hour GROUP BY begins ORDER BY begins";
    let hours: Vec<i64> = sqlx::query_scalar(hours).fetch_all(&world.pool).await.unwrap();
    assert_eq!(hours, [30, 50, 0, 0, 90, 10]);
    assert_eq!(simulated(&world, None).await, "1.800000 USD");
    assert_eq!(simulated(&world, Some(30 * CENT)).await, "2.000000 USD");

    // The next day becomes final before the upgrade is finalised, so its dearest clicks stay billed first.
    let next = Day::of(day.start_ms() + DAY_MS).unwrap();
    add_clicks(&world, [signed(next, 12, 0, 10)]).await;
    let renumber = async |sql: &'static str| sqlx::query(sql).execute(&world.pool).await.unwrap();
    renumber("UPDATE _sqlx_migrations SET version = -version WHERE version > 96").await;
    close_day(&world, next).await;
    renumber("UPDATE _sqlx_migrations SET version = -version WHERE version < 0").await;
    add_clicks(&world, [signed(next, 13, 0, 30), signed(next, 14, 0, 50), signed(next, 15, 0, 50)]).await;
    close_day(&world, next).await;
    let again = run_day(&world, next).await;
    assert_eq!((again.is_unchanged, again.billed[0].amount_micros), (true, 100 * CENT));
    assert_eq!(simulated(&world, None).await, "2.800000 USD");
}
