//! What people are shown of fraud: the rates, and how much of the archive a list of invalid clicks may read.

use clicktally_billing::Day;
use clicktally_billing::listed_clicks::{ListedCampaign, ListedFiles, listed_files, read_clicks, read_verdicts};
use clicktally_database::billing::{ArchivedStream, files_between};
use clicktally_database::fraud::{RateDimension, fraud_rates, write_day_rates, write_minute_rates};
use clicktally_database::reports::delete_expired;
use clicktally_database::{AdvisoryLock, DatabaseError};
use clicktally_fraud::listing::{ListQuestion, Listing};
use clicktally_fraud::reason::Reason;
use clicktally_fraud::tally::{Dimension, OTHER_NAME, Tally};
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};

use crate::billing_claims::{count, valid_clicks};
use crate::clicks::{HOUR_MS, NOON_MS, produce, record};
use crate::environment::{Environment, hold, partitioner};
use crate::verdict_claims::Judges;

fn tally(minute_ms: u64, slice: u16, name: &str, reason: Option<Reason>, clicks: u64) -> Tally {
    Tally { minute_ms, slice, dimension: Dimension::Source, name: name.to_owned(), reason, enforced: true, clicks }
}

pub(crate) async fn rates_count_each_click_once_however_often_they_are_written(environment: &Environment) {
    let world = environment.world().await;
    let (database, day, next_ms) = (&world.database, Day::of(NOON_MS).unwrap(), NOON_MS + 24 * HOUR_MS);
    let span = day.start_ms()..day.end_ms() + 24 * HOUR_MS;
    let shown = async |by| -> Vec<String> {
        let (total, rows) = fraud_rates(database, span.clone(), by, 2).await.unwrap();
        let all = [total].into_iter().chain(rows);
        all.map(|row| format!("{} {} {} {}", row.value, row.clicks, row.marked_clicks, row.enforced_clicks)).collect()
    };
    assert_eq!(shown(RateDimension::Source).await, [" 0 0 0"]);

    write_minute_rates(database, &[tally(NOON_MS, 0, "replaced", None, 5)]).await.unwrap();
    let minutes = [
        tally(NOON_MS, 0, "shop", None, 90),
        tally(NOON_MS, 1, "shop", Some(Reason::Burst), 10),
        Tally { enforced: false, ..tally(next_ms, 0, "app'\0", Some(Reason::Drain), 4) },
        tally(next_ms, 0, "quiet", None, 6),
        Tally { dimension: Dimension::Campaign, ..tally(NOON_MS, 0, OTHER_NAME, None, 90) },
        Tally { dimension: Dimension::Campaign, ..tally(NOON_MS, 1, "7", Some(Reason::Burst), 10) },
    ];
    let (first, second) = tokio::join!(write_minute_rates(database, &minutes), write_minute_rates(database, &minutes));
    first.and(second).unwrap();
    assert_eq!(shown(RateDimension::Source).await, [" 110 14 10", "shop 100 10 10", "app'\u{fffd} 4 4 0"]);
    assert_eq!(shown(RateDimension::Campaign).await, [" 100 10 10", "7 10 10 10", "(other) 90 0 0"]);

    let night = [tally(NOON_MS, 0, "shop", None, 70), tally(NOON_MS, 1, "shop", Some(Reason::SlowDrip), 30)];
    for _ in 0..2 {
        write_day_rates(database, day, &night).await.unwrap();
    }
    assert_eq!(shown(RateDimension::Reason).await, [" 110 34 30", "slow_drip 30 30 30", "drain 4 4 0"]);

    let mut session = hold(database, AdvisoryLock::RollUps).await;
    for (level, rows_left) in [("minutes", 2), ("sums", 0)] {
        let expire = "UPDATE reports.kept SET since = '2100-01-01Z', changed_at = 'epoch' WHERE level = $1";
        sqlx::query(expire).bind(level).execute(&world.pool).await.unwrap();
        while delete_expired(&mut session).await.unwrap() {}
        assert_eq!(count(&world, "SELECT count(*) FROM reports.fraud_rate").await, rows_left, "{level}");
    }
    let expired = fraud_rates(database, span.clone(), RateDimension::Source, 1).await;
    assert!(matches!(expired, Err(DatabaseError::Expired { .. })), "{expired:?}");
}

pub(crate) async fn a_list_that_would_read_too_much_is_told_a_range_that_fits(environment: &Environment) {
    let world = environment.world().await;
    let shard = partitioner().shard(7, ClickId(1));
    for event_time_ms in [NOON_MS, NOON_MS + 3 * HOUR_MS] {
        let click = Click { click_id: 1, campaign_id: 7, ad_id: 9, event_time_ms, ..Click::default() };
        produce(&world, &[record(shard, vec![click])]);
        world.archive_all().await;
    }
    let files = async |hours: u64, rows_max| {
        listed_files(&world.database, shard.group(), NOON_MS..NOON_MS + hours * HOUR_MS, rows_max).await.unwrap()
    };
    assert_eq!(files(4, 15_000).await, ListedFiles::TooMany { fitting_to_ms: Some(NOON_MS + 2 * HOUR_MS) });
    assert!(matches!(files(2, 15_000).await, ListedFiles::Files(files) if files.len() == 1));
    assert!(matches!(files(2, 1_000_000).await, ListedFiles::Files(files) if files.len() == 2), "a wider margin");
    assert_eq!(files(4, 1).await, ListedFiles::TooMany { fitting_to_ms: None });
}

pub(crate) async fn a_verdict_that_names_another_campaign_or_shard_lists_no_click(environment: &Environment) {
    let world = environment.world().await;
    let records = valid_clicks(3, NOON_MS);
    produce(&world, &records);
    world.archive_all().await;
    let invalid = |place: usize, campaign_id: u64, shards_off: u32| Verdict {
        click_id: records[place].clicks[0].click_id,
        event_time_ms: NOON_MS,
        traffic: TrafficClass::GeneralInvalid.into(),
        tier: VerdictTier::Review.into(),
        campaign_id,
        shard: Some(u32::from(records[place].shard.0) + shards_off),
        ..Verdict::default()
    };
    Judges::of(&world).await.send(&world, &[invalid(0, 1, 0), invalid(1, 2, 0), invalid(2, 1, 1)]).await;

    let files = files_between(&world.database, NOON_MS..NOON_MS + HOUR_MS, 0).await.unwrap();
    let mut listing = Listing::new(ListQuestion {
        campaign_id: 1,
        campaign_text: String::new(),
        from: (NOON_MS, 0),
        to_ms: NOON_MS + HOUR_MS,
        max_ahead_ms: 0,
        items_max: 10,
    });
    for file in files.iter().filter(|file| file.stream == ArchivedStream::Clicks) {
        read_clicks(&world.store, file, &mut listing).await.unwrap();
    }
    let (mut listing, campaign) = (listing.judge(), ListedCampaign { campaign_id: 1, group: partitioner().group(1) });
    for file in files.iter().filter(|file| file.stream == ArchivedStream::Verdicts) {
        read_verdicts(&world.store, file, campaign, &mut listing).await.unwrap();
    }
    let listed: Vec<u64> = listing.page().items.iter().map(|item| item.click_id).collect();
    assert_eq!(listed, [records[0].clicks[0].click_id]);
}
