//! Impressions count once, wherever their rows are.

use clicktally_billing::Day;
use clicktally_database::catalog::grant_reports;
use clicktally_database::reports::files::sum_files::delete_needless_files;
use clicktally_database::reports::impressions::{
    Batch, CountKey, Counts, Import, Lowering, Stored, delete_old_batches, hour_of, import_impressions,
    impression_rows, relist_batches, store_batch, sum_batches,
};
use clicktally_database::reports::tiering::{cool_impressions, delete_expired_impressions};
use clicktally_database::reports::{Breakdown, ReportQuestion, ReportSubject, RetentionDays};
use clicktally_database::{AdvisoryLock, DatabaseError};
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::text::time::parse_time;
use serde_json::json;

use crate::billing_claims::count;
use crate::clicks::{HANG_MAX, HOUR_MS, NOON_MS};
use crate::environment::{Environment, World, hold};
use crate::query_claims::objects;
use crate::reader_claims::{new_login, run};
use crate::view_claims::{ACME, ROWS, lines};

/// Campaign, ad, time, publisher and count.
pub(crate) type Shown<'a> = (u64, u64, u64, &'a str, u64);

pub(crate) fn counts(shown: &[Shown<'_>]) -> Counts {
    let id = |id| TextId { id, text: String::new() };
    let counted = |&(campaign, ad, time_ms, publisher, count): &Shown<'_>| {
        (
            CountKey { campaign: id(campaign), ad: id(ad), hour: hour_of(time_ms), publisher: publisher.to_owned() },
            count,
        )
    };
    shown.iter().map(counted).collect()
}

pub(crate) async fn send(world: &World, key: &str, shown: &[Shown<'_>]) -> Stored {
    clicktally_archive::ArchiveStore::open_own(world.folder.path().to_str().unwrap(), &world.database).await.unwrap();
    let counts_hash = shown.iter().map(|shown| shown.4).sum::<u64>().to_string();
    let batch = Batch { key: key.to_owned(), counts_hash, counts: counts(shown) };
    store_batch(&world.reports(), &batch, Day::of(NOON_MS).unwrap()).await.unwrap()
}

pub(crate) async fn sum_all(world: &World) {
    let mut session = hold(&world.database, AdvisoryLock::ImpressionBatches).await;
    while sum_batches(&world.reports(), &mut session).await.unwrap() {}
}

async fn cool(world: &World, postgres_hours: u16, now_ms: u64) {
    let mut session = hold(&world.database, AdvisoryLock::OldImpressions).await;
    let kept = RetentionDays { minutes: 90, sums: 1_098, in_postgres: 7, postgres_hours };
    cool_impressions(&world.reports(), &mut session, kept, now_ms).await.unwrap();
}

/// The campaign, the ad and the impressions of each row of two days, read two rows at a time.
async fn rows(
    world: &World,
    subject: ReportSubject,
    breakdown: Breakdown,
) -> Result<Vec<(u64, u64, i64)>, DatabaseError> {
    let bounds = vec![Minute::of(NOON_MS - DAY_MS / 2), Minute::of(NOON_MS + 3 * DAY_MS / 2)];
    let mut asked = ReportQuestion { subject, filter: Default::default(), breakdown, bounds, after: None, rows_max: 1 };
    let mut all = Vec::new();
    loop {
        let page = impression_rows(&world.reports(), &asked, HANG_MAX).await?;
        all.extend(page.iter().map(|(key, (_, sum))| (key.campaign_id, key.ad_id, *sum)));
        let Some((last, _)) = page.into_iter().next_back() else { return Ok(all) };
        asked.after = Some(last);
    }
}

const BY_AD: Breakdown = Breakdown { by_campaign: true, by_ad: true, by_dimension: [false; 4] };

/// Every level must agree with the rows by ad.
pub(crate) async fn assert_shown(world: &World, expected: &[(u64, u64, i64)]) {
    let sum = |is_wanted: &dyn Fn(&(u64, u64, i64)) -> bool| {
        expected.iter().filter(|row| is_wanted(row)).map(|row| row.2).sum()
    };
    assert_eq!(rows(world, ReportSubject::AllCampaigns, BY_AD).await.unwrap(), expected);
    for (subject, impressions) in [
        (ReportSubject::AllCampaigns, sum(&|_| true)),
        (ReportSubject::Campaigns(vec![1]), sum(&|row| row.0 == 1)),
        (ReportSubject::Ad(7), sum(&|row| row.1 == 7)),
        (ReportSubject::AdInCampaigns(7, vec![2]), sum(&|row| (row.0, row.1) == (2, 7))),
    ] {
        assert_eq!(
            rows(world, subject.clone(), Breakdown::default()).await.unwrap(),
            [(0, 0, impressions)],
            "{subject:?}"
        );
    }
}

pub(crate) async fn a_batch_counts_once_warm_cold_and_in_an_older_database(environment: &Environment) {
    for postgres_hours in [0, 6] {
        let world = environment.world().await;
        let first = [
            (1, 7, NOON_MS, "news", 100),
            (1, 7, NOON_MS, "", 20),
            (1, 8, NOON_MS + DAY_MS, "", 3),
            (2, 7, NOON_MS, "", 4),
        ];
        assert_eq!([send(&world, "a", &first).await, send(&world, "a", &first).await], [Stored::New, Stored::Repeated]);
        assert_eq!(send(&world, "a", &first[1..]).await, Stored::Conflicting);
        // PostgreSQL returns to a state before this batch.
        send(&world, "b", &[(2, 7, NOON_MS + HOUR_MS, "", 50)]).await;
        run(&world.pool, "DELETE FROM reports.impression_batch WHERE key = 'b'").await.unwrap();
        // A damaged batch holds up no other.
        send(&world, "damaged", &[(1, 7, NOON_MS, "", 1)]).await;
        let damaged = world.store.files("impressions").await.unwrap().into_iter().find(|file| file.contains("damaged"));
        let damaged = world.folder.path().join(damaged.unwrap());
        std::fs::write(&damaged, "PAR1").unwrap();
        sum_all(&world).await;
        assert!(!damaged.exists());
        for found in [1, 0] {
            assert_eq!(relist_batches(&world.reports(), NOON_MS..NOON_MS).await.unwrap(), found);
            sum_all(&world).await;
            assert_shown(&world, &[(1, 7, 120), (1, 8, 3), (2, 7, 54)]).await;
        }

        let later_ms = NOON_MS + 9 * DAY_MS;
        cool(&world, postgres_hours, later_ms).await;
        assert_eq!(count(&world, "SELECT count(*) FROM reports.impression_sum WHERE level = 'ad_hour'").await, 0);
        // Two late batches have the same rows, and so have their files.
        for (key, number) in [("c", 1), ("d", 2)] {
            send(&world, key, &[(1, 7, NOON_MS, "", 5)]).await;
            sum_all(&world).await;
            assert_shown(&world, &[(1, 7, 120 + 5 * number), (1, 8, 3), (2, 7, 54)]).await;
            cool(&world, postgres_hours, later_ms + number.cast_unsigned()).await;
        }
        assert_shown(&world, &[(1, 7, 130), (1, 8, 3), (2, 7, 54)]).await;
        for view in ["bi_impression_hours", "bi_impression_days"] {
            let sql = format!("SELECT sum(impressions) AS shown FROM {view}");
            assert_eq!(objects(&world, &sql).await, [json!({ "shown": 184 })], "{view}");
        }

        let file = world.store.files("reports/sums").await.unwrap().remove(0);
        std::fs::remove_file(world.folder.path().join(&file)).unwrap();
        let error = rows(&world, ReportSubject::AllCampaigns, BY_AD).await.unwrap_err();
        assert!(matches!(error, DatabaseError::DayFileLost { .. }), "{error}");
        check_expiry(&world).await;
    }
}

async fn check_expiry(world: &World) {
    let age = "UPDATE reports.impression_batch SET accepted_at = accepted_at - interval '36 days'";
    run(&world.pool, age).await.unwrap();
    delete_old_batches(&world.reports()).await.unwrap();
    assert_eq!(world.store.files("impressions").await.unwrap().len(), 4, "their publishers are not filed yet");
    let expire = "UPDATE reports.kept SET since = '2025-01-01Z', changed_at = now() - interval '1 hour'";
    let mut session = hold(&world.database, AdvisoryLock::OldImpressions).await;
    for step in [expire, "UPDATE reports.sum_file SET replaced_at = replaced_at - interval '8 days'"] {
        run(&world.pool, step).await.unwrap();
        delete_expired_impressions(&mut session).await.unwrap();
        delete_old_batches(&world.reports()).await.unwrap();
        delete_needless_files(&world.reports(), &mut session, NOON_MS + 99 * DAY_MS).await.unwrap();
    }
    assert_eq!((stored_rows(world).await, world.store.files("").await.unwrap()), (0, vec!["archive-id".to_owned()]));
}

async fn stored_rows(world: &World) -> i64 {
    let all = "SELECT (SELECT count(*) FROM reports.impression_sum) + (SELECT count(*) FROM reports.impression_batch)
        + (SELECT count(*) FROM reports.unfiled_batch) + (SELECT count(*) + coalesce(sum(rows), 0)::bigint FROM reports.sum_file)";
    count(world, all).await
}

pub(crate) async fn a_hundred_times_the_counts_store_the_same_rows(environment: &Environment) {
    let mut stored = Vec::new();
    for count in [3, 300] {
        let world = environment.world().await;
        let shown = Vec::from_iter((0..500).map(|ad| (ad % 10, ad, NOON_MS + ad % 3 * HOUR_MS, "news", count)));
        for key in ["a", "b"] {
            send(&world, key, &shown).await;
        }
        sum_all(&world).await;
        let warm = stored_rows(&world).await;
        cool(&world, 0, NOON_MS + 9 * DAY_MS).await;
        stored.push([warm, stored_rows(&world).await]);
    }
    // Ads, campaigns by hour and by day, hours, and two rows for each batch. Then one more for the file.
    assert_eq!(stored, [[547, 548]; 2]);
}

pub(crate) async fn an_import_replaces_what_its_source_has_imported(environment: &Environment) {
    let world = environment.world().await;
    let import = async |import: &Import<'_>, shown: &[Shown<'_>]| {
        let replaced = import_impressions(&world.database, import.clone(), &counts(shown)).await.unwrap();
        replaced.map(|replaced| (replaced.replaced_impressions, replaced.lowered_impressions)).ok()
    };
    let [revive, gam] = ["revive", "gam"].map(|source| Import { source, ..Import::default() });
    send(&world, "a", &[(1, 7, NOON_MS, "", 1)]).await;
    sum_all(&world).await;
    let export = [(1, 7, NOON_MS, "news", 100), (1, 7, NOON_MS, "games", 10), (2, 7, NOON_MS, "", 40)];
    for (source, replaced) in [(&revive, 0), (&revive, 150), (&gam, 0)] {
        assert_eq!(import(source, &export).await, Some((replaced, 0)));
    }
    for (shown, twin) in [(&export[..], Some("revive")), (&[(1, 7, NOON_MS, "news", 99)], None)] {
        let tried = Import { is_dry_run: true, ..gam.clone() };
        let replacement = import_impressions(&world.database, tried, &counts(shown)).await.unwrap().unwrap();
        assert_eq!(replacement.twin_source.as_deref(), twin);
    }
    assert_shown(&world, &[(1, 7, 221), (2, 7, 80)]).await;
    cool(&world, 0, NOON_MS + 9 * DAY_MS).await;

    // A site's correction leaves the other sites. Another sum by other publishers may be that of another site.
    let corrected = [(1, 7, NOON_MS, "News", 90), (1, 7, NOON_MS + HOUR_MS, "news", 5)];
    for other_site in [(1, 7, NOON_MS, "", 90), (1, 7, NOON_MS, "", 900), (2, 7, NOON_MS, "blog", 900)] {
        let unsplit = Import { source: "unsplit", ..Import::default() };
        import(&unsplit, &export[..2]).await.and(import(&unsplit, &export[2..]).await).unwrap();
        assert_eq!(import(&unsplit, &[other_site]).await, None);
        let nothing = [(1, 7, NOON_MS, "", 0), (2, 7, NOON_MS, "", 0)];
        assert_eq!(import(&Import { lowering: Lowering::Any, ..unsplit }, &nothing).await, Some((150, 150)));
    }
    assert_eq!(import(&Import { lowering: Lowering::Never, ..revive.clone() }, &corrected).await, None);
    assert_eq!(import(&Import { is_dry_run: true, ..revive.clone() }, &corrected).await, Some((100, 10)));
    assert_shown(&world, &[(1, 7, 221), (2, 7, 80)]).await;
    assert_eq!(import(&revive, &corrected).await, Some((100, 10)));
    assert_shown(&world, &[(1, 7, 216), (2, 7, 80)]).await;
    assert_eq!(import(&Import { follows_ads: true, ..gam }, &[(2, 7, NOON_MS, "", 150)]).await, Some((150, 0)));
    assert_shown(&world, &[(1, 7, 106), (2, 7, 190)]).await;

    // A day replaces its hours. Some hours replace their day only by force, even if they have more.
    assert_eq!(import(&Import { is_daily: true, ..revive.clone() }, &[(1, 7, NOON_MS, "", 105)]).await, Some((105, 0)));
    // A previous release has stored no bounds of the day.
    run(&world.pool, "UPDATE reports.imported_impression SET day_begins = NULL, day_ends = NULL").await.unwrap();
    for impressions in [20, 200] {
        assert_eq!(import(&revive, &[(1, 7, NOON_MS - HOUR_MS, "", impressions)]).await, None);
    }
    assert_shown(&world, &[(1, 7, 106), (2, 7, 190)]).await;
    let forced = Import { lowering: Lowering::Any, ..revive };
    assert_eq!(import(&forced, &[(1, 7, NOON_MS - HOUR_MS, "", 20)]).await, Some((105, 85)));
    assert_shown(&world, &[(1, 7, 21), (2, 7, 190)]).await;
}

pub(crate) async fn an_advertiser_reads_only_its_own_impressions_and_no_partial_sum(environment: &Environment) {
    let world = environment.world().await;
    run(&world.pool, ROWS).await.unwrap();
    let at = |day: &str| parse_time(&format!("2026-01-{day}T00:00:00Z")).unwrap();
    send(&world, "a", &[(1, 1, at("01"), "", 900), (2, 1, at("01"), "", 77), (1, 1, at("05"), "", 30)]).await;
    sum_all(&world).await;
    let acme = new_login(&world, "impressions tool", "").await;
    grant_reports(&world.database, "impressions tool", ACME).await.unwrap();
    let columns = "day, campaign_id, clicks, impressions, ctr";
    let [first, last] = ["2026-01-01 spring 9 900 0.010000", "2026-01-05 spring 0 30 0.000000"];
    let days = [first, "2026-01-02 spring 9", "2026-01-03 spring 10", last];
    assert_eq!(lines(&acme, columns, "bi_campaign_days").await, days);
    for view in ["bi_impression_days", "bi_impression_hours"] {
        assert_eq!(lines(&acme, columns, view).await, [first, last], "{view}");
        assert_eq!(lines(&world.pool, columns, view).await.len(), 3, "{view}");
        // A division by zero would leak that the other advertiser has 77 impressions.
        run(&acme, &format!("SELECT FROM reports.{view} WHERE 1 / (impressions - 77) = 0")).await.unwrap();
    }
    cool(&world, 0, at("10")).await;
    send(&world, "b", &[(1, 1, at("01"), "", 100)]).await;
    sum_all(&world).await;
    assert_eq!(lines(&acme, columns, "bi_impression_days").await, [last]);
    let with_coverage = format!("{columns}, ctr_coverage");
    assert_eq!(lines(&acme, &with_coverage, "bi_campaign_days").await[0], "2026-01-01 spring 9 1000 0.009000");

    // On the second day only another ad has impressions. On the third, 9 clicks are in the first hour, and 1 in the second.
    send(&world, "c", &[(1, 2, at("02"), "", 50), (1, 1, at("03") + HOUR_MS, "", 100)]).await;
    sum_all(&world).await;
    let rates = async || {
        lines(&acme, "day, ctr, ctr_coverage", "bi_campaign_days WHERE day IN ('2026-01-02', '2026-01-03')").await
    };
    assert_eq!(rates().await, ["2026-01-02 0.000000 0.000000", "2026-01-03 0.010000 0.100000"]);
    let of_the_ad =
        async |view: &str| lines(&acme, "clicks, impressions, ctr", &format!("{view} WHERE day = '2026-01-03'")).await;
    assert_eq!(of_the_ad("bi_impression_days").await, ["10 100 0.010000"]);
    let daily = Import { source: "daily", is_daily: true, ..Import::default() };
    import_impressions(&world.database, daily, &counts(&[(1, 1, at("03"), "", 400)])).await.unwrap().unwrap();
    assert_eq!(rates().await[1], "2026-01-03 0.020000 1.000000");
    assert_eq!(of_the_ad("bi_impression_days").await, ["10 500 0.020000"]);
    assert_eq!(of_the_ad("bi_impression_hours").await, ["0 400", "1 100 0.010000"]);

    // Without the rows by ad, the rate is by campaign and day, and only a day without clicks has a coverage.
    cool(&world, 0, at("20")).await;
    assert_eq!(count(&world, "SELECT count(*) FROM reports.impression_sum WHERE level = 'ad_hour'").await, 0);
    assert_eq!(
        lines(&acme, "day, ctr, ctr_coverage", "bi_campaign_days WHERE day > '2026-01-01'").await,
        ["2026-01-02 0.180000", "2026-01-03 0.020000", "2026-01-05 0.000000 1.000000"]
    );
}
