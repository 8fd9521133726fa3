//! Clicks without terms stay open until they are billed or written off, also after their day is final.

use clicktally_billing::Day;
use clicktally_billing::batch::{BatchOptions, Counting, run};
use clicktally_database::billing::unknown_campaigns::{
    Decided, DecisionRefusal, Resolution, decide, find_live_unknown, unknown_campaigns, withdraw,
};
use clicktally_database::billing::{days_to_bill, statement};
use clicktally_database::catalog::{BackdatingRefusal, NewAdvertiser, Precondition, note_backdating, set_advertiser};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::TextId;

use crate::billing_claims::{finalize_day, reconcile_day, run_day, set_terms, valid_clicks_of};
use crate::clicks::{HOUR_MS, NOON_MS, produce};
use crate::environment::{Environment, World};
use crate::fraud_claims::VerdictLog;
use crate::hand_over_claims::bills_of;
use crate::import_claims::{clicks, import};
use crate::issue_claims::{berlin, issue_month};
use crate::night_claims::bill;
use crate::proof_claims::audit_line;
use crate::stream::stream_counts;

const AUTHOR: (&str, &str) = ("ann", "the ad server was wrong");

fn id(campaign: u64) -> TextId {
    TextId::of(campaign.to_string()).unwrap()
}

async fn assign(world: &World, name: u64, to: u64) -> Decided {
    decide(&world.database, &Resolution::Assign { name: id(name), to: id(to) }, AUTHOR).await.unwrap()
}

async fn open(world: &World) -> Vec<(u64, i64)> {
    let open = unknown_campaigns(&world.database, None, 10).await.unwrap();
    assert_eq!(open.clicks, open.largest.iter().map(|name| name.clicks).sum::<i64>());
    open.largest.iter().map(|name| (name.campaign_id.parse().unwrap(), name.clicks)).collect()
}

/// Bills the day if it is due, by both engines. Returns the amounts of the documents that this adds.
async fn bill_if_due(world: &World, day: Day) -> Option<Vec<i64>> {
    days_to_bill(&world.database, Day::of(day.end_ms()).unwrap()).await.unwrap().first()?;
    let by_sql = BatchOptions { counting: Counting::Sql, ..BatchOptions::default() };
    let by_sql = run(&world.database, &world.store, day, &by_sql, &SystemClock).await.unwrap();
    let summary = run_day(world, day).await;
    assert_eq!(summary, by_sql);
    let reconciled = reconcile_day(world, day).await;
    assert_eq!(reconciled.unexplained, 0, "{reconciled:?}");
    finalize_day(world, day).await.unwrap();
    let documents = statement(&world.database, day).await.unwrap().documents;
    Some(documents[documents.len() - summary.documents..].iter().map(|document| document.amount_micros).collect())
}

pub(crate) async fn clicks_without_terms_stay_open_until_they_are_billed_or_written_off(environment: &Environment) {
    let world = environment.world().await;
    let (database, day) = (&world.database, Day::of(NOON_MS).unwrap());
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    // Campaign 5 is created between its clicks. The others never are, except 7 at last.
    set_terms(&world, 5, 2, 30, 1_000_000, NOON_MS + HOUR_MS).await;
    let history = [(1, 2, 0), (5, 3, 1), (5, 1, 2 * HOUR_MS), (6, 9, 2), (7, 5, 3), (8, 1, 4), (9, 2, 5)];
    let history =
        history.map(|(campaign, count, later_ms)| clicks(&valid_clicks_of(campaign, count, NOON_MS + later_ms)));
    import(&world, "history", 1, &history.concat()).await;
    assert_eq!(bill_if_due(&world, day).await.unwrap(), [200, 30], "unknown names hold no invoice back");
    assert_eq!(open(&world).await, [(6, 9), (7, 5), (5, 3), (9, 2), (8, 1)]);

    let small = decide(database, &Resolution::WriteOffSmall { clicks_max: 2 }, AUTHOR).await.unwrap().unwrap();
    assert_eq!((small.clicks, bill_if_due(&world, day).await), (3, None));
    assert_eq!(assign(&world, 8, 1).await, Err(DecisionRefusal::NothingOpen));
    assert_eq!(assign(&world, 6, 4).await, Err(DecisionRefusal::NoCampaign("4".to_owned())));
    let wrong = assign(&world, 6, 5).await.unwrap();
    assert_eq!(assign(&world, 5, 1).await.unwrap().clicks, 3);
    assert_eq!(open(&world).await, [(7, 5)]);
    run_day(&world, day).await;
    assert_eq!(bill_if_due(&world, day).await.unwrap(), [300, 270], "a draft leaves the day due");
    assert_eq!(bill_if_due(&world, day).await, None);

    let date_back =
        async |campaign| note_backdating(database, None, campaign, day.start_ms(), SystemClock.now_ms()).await.unwrap();
    assert_eq!(date_back(6).await, Err(BackdatingRefusal::Decided(2)));
    assert_eq!(date_back(1).await, Err(BackdatingRefusal::Billed(day)));
    for _ in 0..2 {
        let withdrawn = withdraw(database, wrong.decision_id.parse().unwrap(), ("bob", "no")).await.unwrap().unwrap();
        assert_eq!(withdrawn.withdrawn_by.as_deref(), Some("bob"));
    }
    assert_eq!(open(&world).await, [(6, 9), (7, 5)]);
    assert_eq!(bill_if_due(&world, day).await.unwrap(), [-270]);
    assert_eq!(open(&world).await, [(6, 9), (7, 5)]);

    assert_eq!((date_back(7).await, bill_if_due(&world, day).await), (Ok(()), None), "the terms may never come");
    set_terms(&world, 7, 3, 11, 1_000_000, day.start_ms()).await;
    assert_eq!(open(&world).await, [(6, 9)]);
    assert_eq!(bill_if_due(&world, day).await.unwrap(), [55]);
    assert_eq!(bill_if_due(&world, day).await, None);

    import(&world, "more", 1, &clicks(&valid_clicks_of(9, 4, NOON_MS + 6))).await;
    assert_eq!(bill_if_due(&world, day).await.unwrap(), [0; 0]);
    assert_eq!(open(&world).await, [(6, 9), (9, 4)], "a write-off covers no click that came after it");
}

pub(crate) async fn assigned_clicks_that_the_stream_has_counted_are_reconciled_and_use_up_the_budget(
    environment: &Environment,
) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    set_terms(&world, 1, 1, 100, 1_000, 0).await;
    produce(&world, &[valid_clicks_of(1, 6, NOON_MS), valid_clicks_of(2, 7, NOON_MS + 1)].concat());
    world.archive_all().await;
    stream_counts(&world, NOON_MS).await;
    sqlx::query("UPDATE reports.ad_minute SET spend_micros = 0 WHERE campaign_id = 2")
        .execute(&world.pool)
        .await
        .unwrap();
    find_live_unknown(&world.database).await.unwrap();
    assert_eq!(open(&world).await, [(2, 7)], "the reports count them before the first run");
    assign(&world, 2, 1).await.unwrap();
    assert_eq!(bill_if_due(&world, day).await.unwrap(), [1_000]);
    let reconciled = reconcile_day(&world, day).await;
    assert_eq!((reconciled.assigned, reconciled.budget_cap, reconciled.unexplained_amounts), (14, 3, 0));
    assert_eq!(bills_of(&world, 1).await.total.billed_micros, 1_000);

    // The day's minutes expire, so the stream's side of a reconciliation is gone.
    let expire = "DELETE FROM reports.ad_minute; UPDATE reports.kept SET since = now() WHERE level = 'minutes'";
    sqlx::raw_sql(expire).execute(&world.pool).await.unwrap();
    withdraw(&world.database, 1, AUTHOR).await.unwrap().unwrap();
    let verdicts = VerdictLog::start(&world).await;
    assert_eq!(bill(&world).await, [(day, None)]);
    assert_eq!(statement(&world.database, day).await.unwrap().documents[1].amount_micros, -400);
    verdicts.stop().await;
}

pub(crate) async fn an_invoiced_assignment_is_audited_by_its_own_clicks_and_withdrawn_without_others(
    environment: &Environment,
) {
    let world = environment.world().await;
    let day = Day::of(NOON_MS).unwrap();
    set_terms(&world, 1, 1, 250_000, 5 * 250_000, 0).await;
    let acme = NewAdvertiser { name: "Acme", address: Some(&berlin()), ..Default::default() };
    set_advertiser(&world.database, None, &id(10), acme, Precondition::Any).await.unwrap();
    let misspelt = clicks(&valid_clicks_of(6, 9, NOON_MS));
    import(&world, "log", 1, &[clicks(&valid_clicks_of(1, 2, NOON_MS + HOUR_MS)), misspelt.clone()].concat()).await;
    bill_if_due(&world, day).await.unwrap();
    issue_month(&world, day).await.unwrap();
    assign(&world, 6, 1).await.unwrap();
    assert_eq!(bill_if_due(&world, day).await.unwrap(), [750_000]);
    issue_month(&world, day).await.unwrap();
    let audited = audit_line(&world, "T-000002/1").await.unwrap().clicks;
    let is_assigned = |click_id: u64| misspelt.iter().any(|click| click.click_id == click_id);
    assert!(
        audited.len() == 3 && audited.iter().all(|click| is_assigned(click.click_id.parse().unwrap())),
        "{audited:?}"
    );

    withdraw(&world.database, 1, AUTHOR).await.unwrap().unwrap();
    assert_eq!(bill_if_due(&world, day).await.unwrap(), [-750_000], "the campaign's own clicks stay billed");
    issue_month(&world, day).await.unwrap();
}
