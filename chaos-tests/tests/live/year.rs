//! A month whose old days are cold answers as one that is in PostgreSQL, whatever happens to it.

use std::collections::BTreeMap;

use clicktally_archive::{ReportFiles, erase, index_people, tally, verify_archive};
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::engines::{AnswerForm, QueryOptions, sql_engine};
use clicktally_billing::recalculation::count_incomplete_days;
use clicktally_chaos_tests::year::{AllWritten, CAMPAIGNS, Installation, first_ad_of, user_of};
use clicktally_database::dump::Load;
use clicktally_database::reports::ReportStore;
use clicktally_database::reports::files::note_lost_files;
use clicktally_database::reports::read::attribution::{AttributionQuestion, attribution_page};
use clicktally_database::reports::tiering::incomplete_days;
use clicktally_database::reports::{
    Breakdown, ReportQuestion, ReportSubject, movements, report_page, restatements_of_window,
};
use clicktally_database::schema::newest_migration;
use clicktally_database::{Database, DatabaseError, Day, RowFilter};
use clicktally_embedded::postgres::{Postgres, PostgresOptions};
use clicktally_privacy::{Subject, SubjectKey, Subjects};
use clicktally_proto::counts::dimensions::{Dimension, DimensionFilter};
use clicktally_proto::event_time::Minute;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const CLICKS: u64 = 200;
const DAY: u32 = 24 * 60;

fn first_minute(day: Day) -> u32 {
    Minute::of(day.start_ms()).0
}

/// `unit`: every bound is a multiple of so many minutes.
fn random_question(rng: &mut ChaCha8Rng, days: &[Day], unit: u32) -> ReportQuestion {
    let campaign = rng.random_range(1..=4);
    let subject = match rng.random_range(0..5) {
        0 => ReportSubject::Campaigns(vec![campaign]),
        1 => ReportSubject::Campaigns(vec![1, campaign + 1, CAMPAIGNS]),
        2 => ReportSubject::Ad(first_ad_of(campaign)),
        3 => ReportSubject::AdInCampaigns(first_ad_of(campaign), vec![1, 2]),
        _ => ReportSubject::AllCampaigns,
    };
    let mut filter = DimensionFilter::default();
    for (dimension, value) in [(Dimension::Country, "DE"), (Dimension::DeviceType, "mobile")] {
        if rng.random_bool(0.2) {
            filter.add(dimension, value).unwrap();
        }
    }
    let mut flag = || rng.random_bool(0.3);
    let breakdown = Breakdown { by_campaign: flag(), by_ad: flag(), by_dimension: [flag(), flag(), false, flag()] };
    let (step, periods) = [(1, 600), (60, 72), (DAY, 31), (7 * DAY, 4)][rng.random_range(0..4)];
    // Days begin at midnight, in Kolkata, or at any minute.
    let offset = [0, 18 * 60 + 30, rng.random_range(0..DAY)][rng.random_range(0..3)] / unit * unit;
    let from = first_minute(days[rng.random_range(0..days.len())]) + offset;
    let bounds = (0..=rng.random_range(1..=periods)).map(|period| Minute(from + period * step.max(unit))).collect();
    ReportQuestion { subject, filter, breakdown, bounds, after: None, rows_max: [7, 10_000][rng.random_range(0..2)] }
}

/// Everything that the routes ask, as text.
async fn answers(reports: &ReportStore, days: &[Day], unit: u32) -> Vec<String> {
    let (mut rng, mut answers) = (ChaCha8Rng::seed_from_u64(81), Vec::new());
    for _ in 0..120 {
        let mut question = random_question(&mut rng, days, unit);
        for _ in 0..3 {
            let page = report_page(reports, &question, &AllWritten).await.map(|page| (page.rows, page.has_more));
            answers.push(format!("{:?} {:?}: {page:?}", question.subject, question.minutes()));
            let Ok((rows, true)) = page else { break };
            question.after = rows.last().map(|(key, _)| key.clone());
        }
    }
    let month = Minute(first_minute(days[0]))..Minute(first_minute(days[days.len() - 1]));
    for (advertiser, campaign) in [(None, None), (Some(2), None), (Some(2), Some(2)), (None, Some(1))] {
        let filter = RowFilter { advertiser, ..RowFilter::default() };
        answers.push(format!("{:?}", movements(reports, filter, campaign, month.clone()).await));
    }
    let credits = AttributionQuestion {
        advertiser_id: 2,
        days: days[0]..days[days.len() - 1],
        goal: String::new(),
        models: vec!["last"],
        by_ad: true,
        after: Vec::new(),
        rows_max: 100,
    };
    let rows = attribution_page(reports, &credits).await.unwrap().rows;
    assert!(!rows.is_empty());
    answers.push(format!("{rows:?}"));
    answers
}

async fn queried(year: &Installation) -> Vec<String> {
    let days = year.days[0]..=year.days[year.days.len() - 1];
    let (options, mut answers) =
        (QueryOptions { days, memory_bytes_max: 256 << 20, progress: Default::default() }, Vec::new());
    for table in ["bi_ad_hours", "bi_ad_days", "bi_attribution", "windows"] {
        // PostgreSQL is asked for each minute of `windows`.
        let days = if table == "windows" { year.days[8]..=year.days[8] } else { options.days.clone() };
        clicktally_sql::link();
        let (mut out, sql, options) =
            (Vec::new(), format!("SELECT * FROM {table}"), QueryOptions { days, ..options.clone() });
        assert!(
            sql_engine()
                .unwrap()
                .answer(&year.database, &year.store, &sql, &options, (AnswerForm::Csv, &mut out))
                .await
                .unwrap()
                > 0,
            "{table}"
        );
        answers.extend(String::from_utf8(out).unwrap().lines().map(str::to_owned));
    }
    answers.sort();
    answers
}

fn assert_same(one: &[String], other: &[String]) {
    one.iter().zip(other).for_each(|(one, other)| assert_eq!(one, other));
    assert_eq!(one.len(), other.len());
}

async fn number(year: &Installation, sql: &'static str) -> i64 {
    sqlx::query_scalar(sql).fetch_one(year.sql.pool()).await.unwrap()
}

async fn keep_in_postgres(year: &mut Installation, days: u16) {
    year.retention.in_postgres = days;
    year.keep_reports().await.unwrap();
}

/// By the rows of ads, and by the sums of all campaigns. The clicks of the last two days are not all billed yet.
async fn assert_recounted(year: &Installation) {
    let days = &year.days[..year.days.len() - 1];
    for by_ad in [true, false] {
        let question = ReportQuestion {
            subject: ReportSubject::AllCampaigns,
            filter: DimensionFilter::default(),
            breakdown: Breakdown { by_ad, ..Breakdown::default() },
            bounds: days.iter().map(|day| Minute(first_minute(*day))).collect(),
            after: None,
            rows_max: 100_000,
        };
        let mut found = BTreeMap::new();
        for (key, counts) in report_page(&year.database, &question, &AllWritten).await.unwrap().rows {
            *found.entry(Day::of(key.begins.start_ms()).unwrap()).or_default() += counts.clicks;
        }
        assert_eq!(found, year.valid_clicks.clone().into_iter().take(days.len() - 1).collect::<BTreeMap<Day, u64>>());
    }
}

const ROWS_BY_AD: &str = "SELECT sum(hashtext(row))::bigint FROM (
    SELECT t::text FROM reports.classed_minute t UNION ALL SELECT t::text FROM reports.overruled_minute t
    UNION ALL SELECT t::text FROM reports.restatement t UNION ALL SELECT t::text FROM reports.late_click t
    UNION ALL SELECT t::text FROM reports.unbilled_minute t UNION ALL SELECT t::text FROM reports.ad_hour t
    UNION ALL SELECT t::text FROM reports.ad_day t) rows (row)";
const DAYS_BY_AD: &str = "SELECT count(DISTINCT begins) FROM reports.ad_day";

async fn a_backup_is_small_and_whole(year: &Installation, url: &str, expected: &[String]) {
    sqlx::raw_sql("CREATE DATABASE restored").execute(year.sql.pool()).await.unwrap();
    let restored = Database::connect(&format!("{}/restored", url.rsplit_once('/').unwrap().0)).await.unwrap();
    let mut load = Load::begin(&restored, newest_migration()).await.unwrap();
    for (table, rows) in year.dump().await.unwrap() {
        let loaded = load.add(&table, &rows).await.unwrap();
        assert!(
            table.name != "ad_minute" || (1..=CLICKS).contains(&loaded),
            "only the day that is not billed: {loaded}"
        );
    }
    load.commit().await.unwrap();
    assert_same(&answers(&ReportFiles::beside(&restored, &year.store), &year.days, 1).await, expected);
}

async fn a_lost_file_is_named_and_its_day_counted_again(year: &Installation) {
    let file =
        sqlx::query_scalar("SELECT min(file) FROM reports.day_file WHERE kind = 'ad_day' AND replaced_at IS NULL");
    let file: String = file.fetch_one(year.sql.pool()).await.unwrap();
    year.store.remove(&file).await.unwrap();
    let question = ReportQuestion {
        subject: ReportSubject::Ad(first_ad_of(1)),
        bounds: vec![Minute(first_minute(year.days[0])), Minute(first_minute(year.days[1]))],
        ..random_question(&mut ChaCha8Rng::seed_from_u64(1), &year.days, 1)
    };
    let refused = report_page(&year.database, &question, &AllWritten).await;
    assert!(matches!(&refused, Err(DatabaseError::DayFileLost { file: named, .. }) if *named == file), "{refused:?}");
    assert_eq!(verify_archive(&year.database, &year.store).await.unwrap().faults[0].file, file);
    assert_eq!(note_lost_files(&year.database, &[]).await.unwrap(), [year.days[0]]);
    count_incomplete_days(&year.database, &year.store, &BatchOptions::default(), (1, 0)).await.unwrap();
    assert_eq!(incomplete_days(&year.database).await.unwrap(), []);
    year.keep_reports().await.unwrap();
    assert_recounted(year).await;
}

async fn an_erasure_reads_only_the_files_of_its_people(year: &Installation) {
    let (key, options) = (SubjectKey([3; 16]), BatchOptions::default().reading());
    let beyond = Day::of(year.days[year.days.len() - 1].end_ms()).unwrap();
    while index_people(&year.database, &year.store, &BatchOptions::default().reading(), key, beyond).await.unwrap() {}
    let people = (0..3).map(|person| Subject::user(&user_of(9, person, CLICKS)).unwrap());
    let hashes = key.hashes(&people.collect::<Vec<_>>());
    let subjects = Subjects::new(key, hashes.iter().copied());
    let all = clicktally_archive::count_matches(&year.database, &year.store, &subjects, u64::MAX).await.unwrap();
    assert_eq!(tally(&year.database, &year.store, &options, &subjects).await.unwrap(), all.tally);
    let erased = erase(&year.database, &year.store, &options, &subjects).await.unwrap();
    assert!(erased.clicks == all.matched && all.matched > 0, "{erased:?}");
    let read: u64 = options.progress.stages().iter().map(|stage| stage.bytes_read).sum();
    assert!(
        read * 10 < number(year, "SELECT sum(bytes)::bigint FROM billing.stored_file").await.unsigned_abs(),
        "{read}"
    );
    assert_eq!(
        year.store.files("people").await.unwrap().len() as u64,
        number(year, "SELECT count(*) FROM billing.stored_file").await.unsigned_abs()
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn a_month_answers_the_same_with_cold_days() {
    let folder = tempfile::tempdir().unwrap();
    let mut postgres = Postgres::start(PostgresOptions::for_tests(folder.path().join("postgres"))).await.unwrap();
    let mut year = Installation::found(&postgres.url(), &folder.path().join("archive"), CLICKS).await.unwrap();
    // The 21st day brings late clicks for the ninth, which is cold by then.
    for number in 1..=30 {
        year.take_clicks().await.unwrap();
        if [20, 21, 30].contains(&number) {
            year.night().await.unwrap();
            year.keep_reports().await.unwrap();
        }
    }
    assert_eq!(number(&year, DAYS_BY_AD).await, 7);
    assert_recounted(&year).await;
    sqlx::raw_sql("INSERT INTO billing.attribution_day SELECT day, 1, '', '', now() FROM reports.billed_day")
        .execute(year.sql.pool())
        .await
        .unwrap();
    Box::pin(an_erasure_reads_only_the_files_of_its_people(&year)).await;
    let (cold, cold_tables) = (answers(&year.database, &year.days, 1).await, queried(&year).await);

    keep_in_postgres(&mut year, 0).await;
    assert_eq!(number(&year, DAYS_BY_AD).await, 30);
    assert_same(&answers(&year.database, &year.days, 1).await, &cold);
    assert_same(&queried(&year).await, &cold_tables);
    Box::pin(a_backup_is_small_and_whole(&year, &postgres.url(), &cold)).await;
    let (rows, whole_hours) = (number(&year, ROWS_BY_AD).await, answers(&year.database, &year.days, 30).await);
    let changed = sqlx::query_as(
        "SELECT ad_id, extract(epoch FROM minute)::bigint FROM reports.restatement ORDER BY minute LIMIT 1",
    );
    let (ad, at_s): (i64, i64) = changed.fetch_one(year.sql.pool()).await.unwrap();
    let window = (ad.unsigned_abs(), Minute::of(at_s.unsigned_abs() * 1_000));
    let revisions = restatements_of_window(&year.database, RowFilter::default(), window, 10).await.unwrap();
    keep_in_postgres(&mut year, 1).await;
    assert_eq!(restatements_of_window(&year.database, RowFilter::default(), window, 10).await.unwrap(), revisions);
    keep_in_postgres(&mut year, 0).await;
    assert_eq!(number(&year, ROWS_BY_AD).await, rows);

    // Minutes expire. What is still answered, also for Kolkata, is answered as before.
    keep_in_postgres(&mut year, 7).await;
    year.retention.minutes = 7;
    year.keep_reports().await.unwrap();
    assert_eq!(
        number(
            &year,
            "SELECT count(DISTINCT day) FROM reports.day_file WHERE kind = 'ad_minute' AND replaced_at IS NULL"
        )
        .await,
        8
    );
    let later = answers(&year.database, &year.days, 30).await;
    let answered = Vec::from_iter(later.iter().filter(|answer| !answer.contains("Err(Expired")));
    assert!(answered.len() > later.len() / 2 && answered.iter().all(|answer| whole_hours.contains(answer)));
    Box::pin(a_lost_file_is_named_and_its_day_counted_again(&year)).await;

    year.expire_archive(10).await.unwrap();
    assert_eq!(number(&year, "SELECT count(*) FROM billing.expired_file").await, 16, "one row for each shard");
    assert_eq!(verify_archive(&year.database, &year.store).await.unwrap().faults, []);
    postgres.stop().await.unwrap();
}
