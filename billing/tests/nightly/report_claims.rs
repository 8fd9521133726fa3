//! Minutes are summed up by hour and by day, once, and reports read as few rows as they can.

use std::collections::BTreeSet;

use clicktally_database::reports::ReportStore;
use clicktally_database::reports::{
    Breakdown, Decision, Purpose, ReportCounts, ReportKey, ReportPage, ReportQuestion, ReportSubject, Users,
    WrittenMinutes, report_page, roll_up_next,
};
use clicktally_database::{AdvisoryLock, Database, DatabaseError, Day};
use clicktally_proto::event_time::Minute;

use crate::billing_claims::{count, valid_clicks};
use crate::clicks::produce;
use crate::environment::{Environment, World, child, eventually, hold, is_killed_at};
use crate::recalculation_claims::count_again;

/// Set for a child process that rolls up until it dies: the URL of its database.
const CHILD: &str = "CLICKTALLY_TEST_ROLL_UP";

pub(crate) const HOUR: u32 = 60;
pub(crate) const DAY: u32 = 24 * HOUR;
/// 2026-11-01.
pub(crate) const FIRST: u32 = 20_758 * DAY;
const DAYS: u32 = 30;
pub(crate) const END: u32 = FIRST + DAYS * DAY;
/// For claims that need no whole month.
const EARLY_END: u32 = FIRST + 4 * DAY;

/// A click in each minute for each of two devices, of campaign 1, and as many of campaign 2.
const MINUTES: &str =
    "INSERT INTO reports.ad_minute (minute, ad_id, campaign_id, clicks, invalid_clicks, spend_micros, revision,
        state, unique_users, user_sketch, device_type)
    SELECT to_timestamp(minute::bigint * 60), 10 * campaign, campaign, 1, 0, 5, 7, 'final', 0, '', device
    FROM generate_series($1, $2 - 1) minute, generate_series(1, 2) campaign, unnest(ARRAY['mobile', 'tv']) device";

/// No replica holds anything.
pub(crate) struct All;

impl WrittenMinutes for All {
    fn shared_before(&self) -> Minute {
        Minute(END)
    }

    fn end(&self) -> Minute {
        Minute(END)
    }

    fn end_of(&self, _: u64) -> Minute {
        Minute(END)
    }
}

pub(crate) async fn fill(world: &World) {
    fill_before(world, END).await;
}

pub(crate) async fn fill_before(world: &World, end: u32) {
    sqlx::query(MINUTES).bind(FIRST.cast_signed()).bind(end.cast_signed()).execute(&world.pool).await.unwrap();
    complete_before(world, end).await;
}

/// The stream has written every window before this minute.
pub(crate) async fn complete_before(world: &World, minute: u32) {
    let complete = "INSERT INTO reports.complete_before VALUES (0, to_timestamp($1::bigint * 60))";
    sqlx::query("DELETE FROM reports.complete_before").execute(&world.pool).await.unwrap();
    sqlx::query(complete).bind(i64::from(minute)).execute(&world.pool).await.unwrap();
}

pub(crate) async fn roll_up_all(reports: &ReportStore) {
    let mut session = hold(reports, AdvisoryLock::RollUps).await;
    while roll_up_next(reports, &mut session, None, 1).await.unwrap() {}
}

/// Reports follow a run that has counted no click on the day which begins at this minute.
pub(crate) async fn take_all_clicks(world: &World, first: u32) {
    count_again(world, &[Day::of(Minute(first).start_ms()).unwrap()], 1, Purpose::FollowRun(1)).await;
}

pub(crate) async fn ask(world: &World, step: usize, from: u32, to: u32) -> ReportPage {
    try_to_ask(world, step, from, to).await.unwrap()
}

/// Campaign 1 in periods of `step` minutes.
pub(crate) async fn try_to_ask(world: &World, step: usize, from: u32, to: u32) -> Result<ReportPage, DatabaseError> {
    let question = ReportQuestion {
        subject: ReportSubject::Campaigns(vec![1]),
        filter: Default::default(),
        breakdown: Breakdown::default(),
        bounds: (from..to).step_by(step).chain([to]).map(Minute).collect(),
        after: None,
        rows_max: 10_000,
    };
    report_page(&world.reports(), &question, &All).await
}

/// The sum of a subject over these minutes.
pub(crate) async fn total(world: &World, subject: ReportSubject, from: u32, to: u32) -> ReportCounts {
    let question = ReportQuestion {
        subject,
        filter: Default::default(),
        breakdown: Breakdown::default(),
        bounds: vec![Minute(from), Minute(to)],
        after: None,
        rows_max: 1,
    };
    let mut page = report_page(&world.reports(), &question, &All).await.unwrap();
    page.rows.pop().map(|(_, counts)| counts).unwrap_or_default()
}

pub(crate) fn clicks(page: &ReportPage) -> u64 {
    page.rows.iter().map(|(_, counts)| counts.clicks).sum()
}

/// The rows as an answer shows them: with the number of their users instead of a sketch.
fn shown(page: &ReportPage) -> Vec<(ReportKey, ReportCounts)> {
    let users = |counts: &ReportCounts| counts.users.estimate().map_or(Users::Unknown, Users::Estimate);
    page.rows
        .iter()
        .map(|(key, counts)| (key.clone(), ReportCounts { users: users(counts), ..counts.clone() }))
        .collect()
}

/// How many rows of `reports.campaign_hour` PostgreSQL has read, once one of its figures has reached a number. Sessions
/// report their figures some seconds late.
async fn rows_taken(world: &World, figure: &str, reached: i64) -> i64 {
    let sql = format!(
        "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'campaign_hour' AND {figure} >= {reached}"
    );
    let taken =
        || async { sqlx::query_scalar(sqlx::AssertSqlSafe(sql.clone())).fetch_optional(&world.pool).await.unwrap() };
    eventually(&format!("{figure} reaches {reached}"), std::time::Duration::from_secs(120), taken).await
}

pub(crate) async fn a_month_of_a_campaign_by_hour_reads_720_rows(environment: &Environment) {
    let world = environment.world().await;
    fill(&world).await;
    let by_minute = ask(&world, HOUR as usize, FIRST, END).await;
    assert_eq!(by_minute.rows_read, u64::from(2 * DAYS * DAY), "nothing is rolled up yet");
    roll_up_all(&world.reports()).await;
    let before = rows_taken(&world, "n_tup_ins", 2 * 720).await;
    let by_hour = ask(&world, HOUR as usize, FIRST, END).await;
    let after = rows_taken(&world, "seq_tup_read + idx_tup_fetch", before + 1).await;
    assert_eq!(after - before, 720, "the plan reads no row of the other campaign");
    assert_eq!((by_hour.rows_read, by_hour.rows.len()), (720, 720));
    assert_eq!(shown(&by_hour), shown(&by_minute));
    let by_day = ask(&world, DAY as usize, FIRST, END).await;
    assert_eq!((by_day.rows_read, clicks(&by_day)), (30, clicks(&by_minute)));
    // A sum without a stored number of users answers with its sketch.
    sqlx::query("UPDATE reports.campaign_hour SET unique_users = NULL").execute(&world.pool).await.unwrap();
    assert_eq!(ask(&world, HOUR as usize, FIRST, END).await.rows, by_minute.rows);
}

pub(crate) async fn a_stored_number_of_users_answers_only_for_a_row_without_other_parts(environment: &Environment) {
    let world = environment.world().await;
    fill_before(&world, EARLY_END).await;
    let run = async |sql: &'static str| sqlx::raw_sql(sql).execute(&world.pool).await.unwrap();
    // Each minute has one user, who comes back after 97 minutes. The campaigns share most of them.
    run("UPDATE reports.ad_minute
         SET user_sketch = int2send((17 * 256 + extract(epoch FROM minute)::bigint / 60 % 97 + 10 * campaign_id)::smallint)
         WHERE minute < '2026-11-04Z'")
    .await;
    let (one, both) = (ReportSubject::Campaigns(vec![1]), ReportSubject::Campaigns(vec![1, 2]));
    // (Subject, by campaign, the first minute, the minutes of a period, how many rows have a single part.)
    let questions = [
        (&one, false, 0, HOUR, 48),
        (&one, false, 0, DAY, 2),
        (&one, false, 0, 2 * HOUR, 0),
        (&one, false, 30, 90, 0),
        (&one, false, HOUR, DAY, 0),
        (&both, false, 0, HOUR, 0),
        (&both, true, 0, HOUR, 96),
        (&ReportSubject::AllCampaigns, true, 0, DAY, 4),
    ];
    let ask_all = async || {
        let (mut answers, mut stored) = (Vec::new(), Vec::new());
        for (subject, by_campaign, first, step, _) in questions {
            let question = ReportQuestion {
                subject: subject.clone(),
                filter: Default::default(),
                breakdown: Breakdown { by_campaign, ..Breakdown::default() },
                bounds: (FIRST + first..=FIRST + first + 2 * DAY).step_by(step as usize).map(Minute).collect(),
                after: None,
                rows_max: 1_000,
            };
            let page = report_page(&world.reports(), &question, &All).await.unwrap();
            stored.push(page.rows.iter().filter(|(_, counts)| matches!(counts.users, Users::Estimate(_))).count());
            answers.push(shown(&page));
        }
        (answers, stored)
    };
    let (by_minute, _) = ask_all().await;
    assert!(by_minute.iter().flatten().all(|(_, counts)| counts.users.estimate() > Some(50)));
    roll_up_all(&world.reports()).await;
    assert_eq!(ask_all().await, (by_minute.clone(), questions.map(|question| question.4).to_vec()));

    // A former build stores no number.
    run("UPDATE reports.campaign_hour SET unique_users = NULL; UPDATE reports.campaign_day SET unique_users = NULL")
        .await;
    assert_eq!(ask_all().await, (by_minute, vec![0; questions.len()]));
}

/// One question that reads a day, hours and minutes of the same change.
pub(crate) async fn a_recalculated_day_is_right_at_every_level_at_once(environment: &Environment) {
    let world = environment.world().await;
    fill_before(&world, EARLY_END).await;
    roll_up_all(&world.reports()).await;
    let (from, to) = (FIRST, FIRST + DAY + 90);
    let all = async || {
        let page = ask(&world, (to - from) as usize, from, to).await;
        assert_eq!(page.rows_read, 1 + 1 + 2 * 30, "a day, an hour and half an hour of two devices");
        clicks(&page)
    };
    let before = u64::from(2 * (to - from));
    assert_eq!(all().await, before);

    // The day, the hour and the half hour have had three clicks each instead.
    for minute in [FIRST, FIRST + DAY, to - 1] {
        produce(&world, &valid_clicks(3, Minute(minute).start_ms()));
    }
    world.archive_all().await;
    let days = [FIRST, FIRST + DAY].map(|first| Day::of(Minute(first).start_ms()).unwrap());
    let purpose = Purpose::Restate(Decision { by: "ann", reason: "a device was counted twice" });
    let mut seen = BTreeSet::new();
    let replace = count_again(&world, &days, 1, purpose);
    let read_until_replaced = async {
        while count(&world, "SELECT count(*) FROM reports.recalculation").await == 0 {
            let page = ask(&world, (to - from) as usize, from, to).await;
            seen.insert(clicks(&page));
        }
    };
    tokio::join!(replace, read_until_replaced);
    let after = 3 * 3;
    assert!(seen.is_subset(&BTreeSet::from([before, after])), "{seen:?}");
    // The emptied rows of both devices stay, with zeros.
    for step in [1, HOUR, DAY, to - from] {
        assert_eq!(clicks(&ask(&world, step as usize, from, to).await), after, "by {step} minutes");
    }
    let untouched = FIRST + 2 * DAY;
    assert_eq!(clicks(&ask(&world, DAY as usize, untouched, EARLY_END).await), u64::from(2 * (EARLY_END - untouched)));
}

/// If this process was started to roll up, it does, and this returns true.
pub(crate) fn roll_up_as_child(runtime: &tokio::runtime::Runtime) -> bool {
    let Ok(url) = std::env::var(CHILD) else { return false };
    runtime.block_on(async {
        let database = Database::connect_and_migrate(&url).await.unwrap();
        roll_up_all(&ReportStore::without_files(&database)).await;
    });
    true
}

pub(crate) async fn a_kill_between_sums_and_mark_leaves_nothing_doubled(environment: &Environment) {
    let world = environment.world().await;
    fill_before(&world, EARLY_END).await;
    assert!(is_killed_at("roll_up.before_mark", child(CHILD, &world.database_url)), "the point is reached");
    assert_eq!(count(&world, "SELECT count(*) FROM reports.ad_hour").await, 0, "all or nothing");
    roll_up_all(&world.reports()).await;
    for table in ["ad_minute", "ad_hour", "ad_day", "campaign_hour", "campaign_day", "cube_hour", "cube_day"] {
        let sum = sqlx::AssertSqlSafe(format!("SELECT sum(clicks)::bigint FROM reports.{table}"));
        let sum: i64 = sqlx::query_scalar(sum).fetch_one(&world.pool).await.unwrap();
        assert_eq!(sum, i64::from(4 * (EARLY_END - FIRST)), "{table}");
    }
}
