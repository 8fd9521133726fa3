//! The marks of live verdicts move clicks in every reader of the reports, and count once after a restatement.

use clicktally_database::reports::sums::top_ads::listed_ads;
use clicktally_database::reports::{
    Breakdown, Decision, Marked, Purpose, ReportQuestion, ReportSubject, delete_expired, marks_written, report_page,
    write_marks,
};
use clicktally_database::{AdvisoryLock, Day};
use clicktally_proto::counts::cell_counts::{CellId, CellKey};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::shard_key::GroupId;

use crate::billing_claims::{count, valid_clicks};
use crate::clicks::produce;
use crate::environment::{Environment, World, hold};
use crate::recalculation_claims::count_again;
use crate::report_claims::{All, DAY, FIRST, fill_before, roll_up_all, take_all_clicks, total};
use crate::view_claims::lines;

/// Sets the marked clicks of campaign 1, ad 10 and televisions in the first minute. Each costs 5 micros.
async fn mark(world: &World, clicks: u64, revision: u64) {
    let id = CellId { campaign_id: 1, ad_id: 10, dimensions: Dimensions::of([b"tv", b"", b"", b""]) };
    let marks = [(CellKey { minute: Minute(FIRST), id }, Marked::of(clicks, 5 * clicks.cast_signed(), revision))];
    write_marks(&world.database, None, GroupId(0), &marks).await.unwrap();
}

/// The valid and the invalid clicks of the first day.
async fn clicks_of(world: &World, subject: ReportSubject) -> (u64, u64) {
    let counts = total(world, subject, FIRST, FIRST + DAY).await;
    (counts.clicks, counts.invalid_clicks)
}

async fn assert_every_reader_has_the_mark(world: &World) {
    for subject in [ReportSubject::Campaigns(vec![1]), ReportSubject::Ad(10)] {
        let counts = total(world, subject, FIRST, FIRST + DAY).await;
        assert_eq!((counts.clicks, counts.invalid_clicks, counts.spend_micros, counts.revision), (2_879, 1, 14_395, 9));
    }
    assert_eq!(clicks_of(world, ReportSubject::Campaigns(vec![2])).await, (2_880, 0));
    assert_eq!(clicks_of(world, ReportSubject::AllCampaigns).await, (5_759, 1));

    let mut question = ReportQuestion {
        subject: ReportSubject::AllCampaigns,
        filter: Default::default(),
        breakdown: Breakdown { by_campaign: true, by_ad: true, by_dimension: [true; 4] },
        bounds: vec![Minute(FIRST), Minute(FIRST + 1), Minute(FIRST + 2)],
        after: None,
        rows_max: 1,
    };
    let mut paged = Vec::new();
    while let Some((key, counts)) = report_page(&world.reports(), &question, &All).await.unwrap().rows.pop() {
        paged.push(counts.clicks);
        question.after = Some(key);
    }
    assert_eq!(paged, [1, 0, 1, 1, 1, 1, 1, 1]);

    let listed = listed_ads(&world.database, &[Minute(FIRST), Minute(FIRST + 1)]).await.unwrap();
    assert_eq!([listed.ads[&10].0, listed.ads[&20].0], [3, 4]);
    for view in ["bi_campaign_days", "bi_ad_days", "bi_ad_hours"] {
        let of_campaign = format!("{view} WHERE campaign_id = '1'");
        let sums = lines(&world.pool, "sum(clicks), sum(invalid_clicks), sum(spend)", &of_campaign).await;
        assert_eq!(sums, ["2879 1 0.014395"], "{view}");
    }
}

pub(crate) async fn a_mark_moves_its_click_in_every_reader_and_counts_once(environment: &Environment) {
    let world = environment.world().await;
    fill_before(&world, FIRST + DAY).await;
    mark(&world, 1, 9).await;
    // A previous leader writes an older state.
    mark(&world, 0, 8).await;
    assert_eq!(marks_written(&world.database, GroupId(0)).await.unwrap(), 9);
    assert_every_reader_has_the_mark(&world).await;
    roll_up_all(&world.reports()).await;
    assert_every_reader_has_the_mark(&world).await;

    // The batch finds three valid clicks, so the marked one is not among them.
    produce(&world, &valid_clicks(3, Minute(FIRST).start_ms()));
    world.archive_all().await;
    // This verdict comes after the recalculation has chosen its files.
    mark(&world, 2, 10).await;
    let later = "UPDATE reports.marked_minute SET written_at = 'infinity' WHERE revision = 10";
    sqlx::query(later).execute(&world.pool).await.unwrap();
    let days = [Day::of(Minute(FIRST).start_ms()).unwrap()];
    count_again(&world, &days, 1, Purpose::Restate(Decision { by: "ann", reason: "a device was counted twice" })).await;
    assert_eq!(clicks_of(&world, ReportSubject::AllCampaigns).await, (2, 1));
    mark(&world, 3, 20).await;
    assert_eq!(clicks_of(&world, ReportSubject::AllCampaigns).await, (1, 2), "a verdict after the recalculation");

    // Readers see no mark of a day that follows a final run, even if it is written later.
    take_all_clicks(&world, FIRST).await;
    mark(&world, 4, 30).await;
    assert_eq!(count(&world, "SELECT count(*) FROM reports.marked_minute").await, 4);
    assert_eq!(count(&world, "SELECT count(*) FROM reports.live_mark").await, 0);
    let mut session = hold(&world.reports(), AdvisoryLock::RollUps).await;
    delete_expired(&mut session).await.unwrap();
    assert_eq!(count(&world, "SELECT count(*) FROM reports.marked_minute").await, 0);
}
