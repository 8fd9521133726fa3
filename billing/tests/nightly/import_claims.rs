//! History that is imported is billed as of its own time, once.

use clicktally_archive::{Importer, Overlaps, Undecided, match_later_posts, verify_archive};
use clicktally_billing::Day;
use clicktally_database::AdvisoryLock;
use clicktally_database::billing::imports::NewImport;
use clicktally_database::billing::{days_to_bill, statement};
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::ids::ClickId;

use crate::billing_claims::{
    finalize_by_override, finalize_day, reconcile_day, run_day, set_terms, valid_clicks, valid_clicks_of,
};
use crate::clicks::{HOUR_MS, Logged, NOON_MS, produce, record};
use crate::environment::{Environment, World, hold, partitioner};
use crate::hand_over_claims::bills_of;
use crate::stream::stream_counts;

/// The clicks are the lines from `first_line` on of the log with this hash. Nothing counts before it is finished.
async fn start(world: &World, sha256: &str, first_line: u64, clicks: &[Click]) -> Importer {
    let session = hold(&world.database, AdvisoryLock::Importer).await;
    let log = NewImport { sha256, file: "old.log", options: "" };
    let mut importer =
        Importer::start(session, &world.database, world.store.clone(), partitioner(), log).await.unwrap();
    for (line, click) in (first_line..).zip(clicks) {
        importer.add(line, click.clone()).await.unwrap();
    }
    importer
}

/// Returns how many clicks it replaces.
pub(crate) async fn import(world: &World, sha256: &str, first_line: u64, clicks: &[Click]) -> u64 {
    let imported = start(world, sha256, first_line, clicks).await.finish(false).await.unwrap();
    assert_eq!(imported.clicks, clicks.len() as u64);
    imported.replaced_clicks
}

pub(crate) fn clicks(records: &[Logged]) -> Vec<Click> {
    records.iter().flat_map(|record| record.clicks.clone()).collect()
}

pub(crate) async fn imported_history_is_billed_once_at_the_terms_of_its_time(environment: &Environment) {
    let world = environment.world().await;
    // The campaign has terms from noon on.
    set_terms(&world, 1, 1, 100, 1_000_000, NOON_MS).await;
    let logged = valid_clicks(10, NOON_MS + HOUR_MS);
    produce(&world, &logged);
    world.archive_all().await;
    let day = Day::of(NOON_MS).unwrap();
    run_day(&world, day).await;
    stream_counts(&world, NOON_MS + HOUR_MS).await;

    // Four clicks that the log has, five from before the terms, and six from after.
    let (before, after) = (valid_clicks(5, NOON_MS - HOUR_MS), valid_clicks(6, NOON_MS + 2 * HOUR_MS));
    let history = [clicks(&after), clicks(&logged[..4]), clicks(&before)].concat();
    for log in ["a log", "its grown copy"] {
        assert_eq!(import(&world, log, 1, &history).await, 0);
        let summary = run_day(&world, day).await;
        assert_eq!((summary.unique_valid_clicks, summary.billed_clicks), (21, 16));
        assert_eq!((summary.clicks_without_terms, summary.billed[0].amount_micros), (5, 1_600));
    }
    let campaigns = statement(&world.database, day).await.unwrap().campaigns;
    let unbilled: Vec<_> = campaigns.iter().filter_map(|row| row.unbilled_cause.clone()).collect();
    assert_eq!(unbilled, ["unknown_campaign"]);
    let reconciled = reconcile_day(&world, day).await;
    assert_eq!((reconciled.imported, reconciled.unexplained, reconciled.pages()), (11, 0, false));
    let total = bills_of(&world, 1).await.total;
    assert_eq!(total.billed_micros, 1_600, "a draft is handed over");
    finalize_by_override(&world, day).await;
    assert_eq!(bills_of(&world, 1).await.total, total);
    let archive = verify_archive(&world.database, &world.store).await.unwrap();
    assert!(archive.faults.is_empty() && archive.orphans.is_empty(), "{archive:?}");
}

pub(crate) async fn a_corrected_import_replaces_the_wrong_one_even_on_a_final_day(environment: &Environment) {
    let world = environment.world().await;
    set_terms(&world, 1, 1, 100, 1_000_000, 0).await;
    set_terms(&world, 5, 2, 300, 1_000_000, 0).await;
    let days = [0, 24, 48].map(|hours| Day::of(NOON_MS + hours * HOUR_MS).unwrap());
    let bill_due_days = async || {
        let mut billed = Vec::new();
        for day in days_to_bill(&world.database, days[2]).await.unwrap() {
            billed.push(run_day(&world, day).await.billed.iter().map(|money| money.amount_micros).sum::<i64>());
            reconcile_day(&world, day).await;
            finalize_day(&world, day).await.unwrap();
        }
        billed
    };
    assert_eq!(import(&world, "log", 1, &clicks(&valid_clicks_of(1, 4, NOON_MS))).await, 0);
    assert_eq!(import(&world, "log", 1, &[]).await, 0, "an import that takes nothing replaces nothing");
    assert_eq!(bill_due_days().await, [400]);
    assert_eq!(bills_of(&world, 1).await.total.late_micros, 400);

    // Import the same lines again with another campaign and another day. Then add other lines of the log.
    assert_eq!(import(&world, "log", 1, &clicks(&valid_clicks_of(5, 4, NOON_MS + 24 * HOUR_MS))).await, 4);
    assert_eq!(import(&world, "log", 5, &clicks(&valid_clicks_of(5, 1, NOON_MS + 25 * HOUR_MS))).await, 0);
    assert_eq!(bill_due_days().await, [0, 1_500]);
    assert_eq!(bills_of(&world, 1).await.total.billed_micros, 0);
    assert_eq!(bills_of(&world, 5).await.total.late_micros, 1_500);
    let documents = statement(&world.database, days[0]).await.unwrap().documents;
    assert_eq!(documents.iter().map(|document| document.amount_micros).collect::<Vec<_>>(), [400, -400]);
    assert!(bill_due_days().await.is_empty());
}

pub(crate) async fn a_click_that_is_posted_before_or_after_its_import_is_billed_once(environment: &Environment) {
    let world = &environment.world().await;
    set_terms(world, 1, 1, 100, 1_000_000, 0).await;
    let day = Day::of(NOON_MS).unwrap();
    let click = |source: &str, prefix: &str, n: u64| {
        let (event_id, event_time_ms) = (format!("{prefix}{n}"), NOON_MS + n * 10_000);
        let (click_id, user_id) = (ClickId::foreign(source, 1, &event_id).0, format!("user-{n}"));
        let (source, ingest_time_ms) = (source.to_owned(), event_time_ms);
        Click {
            click_id,
            campaign_id: 1,
            ad_id: 7,
            event_time_ms,
            ingest_time_ms,
            event_id,
            source,
            user_id,
            ..Click::default()
        }
    };
    let post = async |numbers: std::ops::Range<u64>| {
        let clicks = numbers.map(|n| click("shop", "e", n));
        produce(world, &Vec::from_iter(clicks.map(|click| record(partitioner().shard(1, click.id()), vec![click]))));
        world.archive_all().await;
    };
    let resolved = async |sha256: &str, mut rows: Vec<Click>| {
        let mut overlaps = Overlaps::new(&world.database, &world.store, sha256, Undecided::Refuse);
        overlaps.resolve(&mut rows, None).await.map(|()| rows)
    };
    let billed = async || {
        match_later_posts(&world.database, &world.store, partitioner(), day).await.unwrap();
        run_day(world, day).await.billed_clicks
    };
    post(0..10).await;
    let log = Vec::from_iter((5..20).map(|n| click("anonymous", "row-", n)));
    import(world, "log", 1, &resolved("log", log.clone()).await.unwrap()).await;
    assert_eq!(billed().await, 20);

    let nameless = Click { user_id: String::new(), ..click("other", "row-", 12) };
    let refusal = resolved("another log", vec![nameless]).await.unwrap_err().to_string();
    assert!(refusal.contains("imported from old.log") && refusal.contains("ad '7'"), "{refusal}");

    post(17..25).await;
    assert_eq!([billed().await, billed().await], [25, 25]);
    assert_eq!(import(world, "log", 1, &resolved("log", log).await.unwrap()).await, 15, "a correction replaces it all");
    assert_eq!(billed().await, 25);
    let archive = verify_archive(&world.database, &world.store).await.unwrap();
    assert!(archive.faults.is_empty() && archive.orphans.is_empty(), "{archive:?}");
}
