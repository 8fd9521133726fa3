//! Tasks write the rows of reports as files. Answers are the same whether PostgreSQL keeps them for days or for hours.

use clicktally_archive::ReportFiles;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::engines::{AnswerForm, QueryOptions, sql_engine};
use clicktally_billing::nights::run_night;
use clicktally_billing::recalculation::count_incomplete_days;
use clicktally_billing::reconcile::reconcile;
use clicktally_database::billing::differences_by_cause;
use clicktally_database::dump::{Dump, Load};
use clicktally_database::reports::Placement;
use clicktally_database::reports::ReportStore;
use clicktally_database::reports::files::note_lost_files;
use clicktally_database::reports::sums::top_ads::listed_ads;
use clicktally_database::reports::tiering::{incomplete_days, make_move};
use clicktally_database::reports::{
    Breakdown, ReportCounts, ReportQuestion, ReportSubject, RetentionDays, Users, movements, report_page, roll_up_next,
    skip_expired,
};
use clicktally_database::schema::newest_migration;
use clicktally_database::{AdvisoryLock, Database, Day, RowFilter};
use clicktally_fraud::settings::Mode;
use clicktally_privacy::{Subject, Subjects};
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::event_time::Minute;
use clicktally_proto::verdict::{TrafficClass, VerdictTier};
use tokio::runtime::Handle;
use tokio::task::block_in_place;

use crate::billing_claims::{count, set_terms};
use crate::clicks::{HANG_MAX, NOON_MS, produce, random_click, record};
use crate::environment::{Environment, World, eventually, hold, partitioner};
use crate::killable::Killable;
use crate::night_claims::nightly;
use crate::report_claims::{All, DAY, HOUR, complete_before, roll_up_all};
use crate::stream::{counted_rows, write_rows};
use crate::verdict_claims::Judges;

const MIDNIGHT: u32 = (NOON_MS / 60_000) as u32 - DAY / 2;
/// The clicks end ten hours into the second day.
const END: u32 = MIDNIGHT + DAY + 10 * HOUR;

struct Installation {
    world: World,
    postgres_hours: u16,
    written_before: u32,
}

impl Installation {
    /// Campaign 1 has most clicks, and uses up its budget twice. A person has found every ninth click invalid.
    async fn new(environment: &Environment, postgres_hours: u16) -> Installation {
        let world = environment.world().await;
        for campaign in 1..=6 {
            set_terms(&world, campaign, 1, 100, if campaign < 3 { 2_050 } else { 1_000_000 }, 0).await;
        }
        set_terms(&world, 1, 2, 100, 9_000, NOON_MS).await;
        let mut rng = rand::SeedableRng::seed_from_u64(3);
        let clicks = Vec::from_iter((0..900).map(|number: u64| Click {
            click_id: number << 20 | 1,
            campaign_id: (number % 16).saturating_sub(9).max(1),
            ad_id: 1 + number % 3,
            // Several share a minute. The campaigns without a user equal the stream's rows.
            event_time_ms: Minute(MIDNIGHT).start_ms() + number / 6 * u64::from(END - MIDNIGHT) * 400,
            user_id: if number % 16 < 13 { format!("user {}", number % 400) } else { String::new() },
            ..random_click(&mut rng)
        }));
        let logged = |click: &Click| record(partitioner().shard(click.campaign_id, click.id()), vec![click.clone()]);
        produce(&world, &Vec::from_iter(clicks.iter().map(logged)));
        world.archive_all().await;
        let invalid = |click: &Click| (click.click_id, TrafficClass::SophisticatedInvalid, VerdictTier::Review);
        Judges::of(&world).await.judge(&world, &Vec::from_iter(clicks[..600].iter().step_by(9).map(invalid))).await;
        let mut installation = Installation { world, postgres_hours, written_before: MIDNIGHT };
        installation.stream_until(MIDNIGHT).await;
        installation
    }

    fn placement(&self) -> Placement {
        if self.postgres_hours > 0 { Placement::Files } else { Placement::Tables }
    }

    /// So little memory divides the large campaign among tasks.
    fn options(&self) -> BatchOptions {
        BatchOptions { placement: self.placement(), memory_bytes_max: 128 << 10, ..BatchOptions::default() }
    }

    /// The stream writes its final windows, and the jobs of the nodes follow.
    async fn stream_until(&mut self, end: u32) {
        let mut rows = counted_rows(&self.world);
        rows.retain(|((minute, ..), _), _| (self.written_before.into()..end.into()).contains(minute));
        write_rows(&self.world, rows, 2, |_, _| 100).await;
        self.written_before = end;
        complete_before(&self.world, end).await;
        self.run_jobs().await;
    }

    async fn run_jobs(&self) {
        let database = &self.world.reports().placing(self.placement());
        let mut session = hold(database, AdvisoryLock::RollUps).await;
        while roll_up_next(database, &mut session, None, 1).await.unwrap() {}
        session.unlock_all().await.unwrap();
        let days = RetentionDays { minutes: 90, sums: 1_098, in_postgres: 7, postgres_hours: self.postgres_hours };
        while make_move(database, None, days).await.unwrap() {}
    }

    async fn night(&self) -> Vec<String> {
        let (World { database, store, .. }, options) = (&self.world, self.options());
        let mut nightly = nightly(None);
        nightly.reviewer.mode = Mode::Off;
        let days = run_night(database, store, &nightly, &options, &SystemClock).await.unwrap();
        assert!(days[0].is_final, "{days:?}");
        options.progress.stages().into_iter().map(|stage| stage.stage).collect()
    }

    async fn texts(&self, sql: String) -> Vec<String> {
        sqlx::query_scalar(sqlx::AssertSqlSafe(sql)).fetch_all(&self.world.pool).await.unwrap()
    }

    /// What the routes and `clicktally query` answer.
    async fn answers(&self) -> Vec<String> {
        let World { database, store, .. } = &self.world;
        let mut answers = reported(&self.world.reports()).await;
        let days = day_of(MIDNIGHT)..=day_of(END);
        let options = QueryOptions { days, memory_bytes_max: 256 << 20, progress: Default::default() };
        for table in ["bi_ad_hours", "bi_ad_days", "bi_campaign_days", "windows"] {
            let mut out = Vec::new();
            sql_engine()
                .unwrap()
                .answer(database, store, &format!("SELECT * FROM {table}"), &options, (AnswerForm::Csv, &mut out))
                .await
                .unwrap();
            let mut lines =
                Vec::from_iter(str::from_utf8(&out).unwrap().lines().map(|line| format!("{table}: {line}")));
            lines.sort();
            answers.extend(lines);
        }
        answers.push(format!("{:?}", differences_by_cause(database, day_of(MIDNIGHT)).await.unwrap()));
        answers
    }
}

fn day_of(minute: u32) -> Day {
    Day::of(Minute(minute).start_ms()).unwrap()
}

async fn reported(reports: &ReportStore) -> Vec<String> {
    let mut answers = Vec::new();
    let by_country = Breakdown { by_dimension: [false, true, false, false], ..Breakdown::default() };
    let questions = [
        (ReportSubject::AllCampaigns, by_country),
        (ReportSubject::AllCampaigns, Breakdown { by_campaign: true, ..Breakdown::default() }),
        (ReportSubject::Campaigns(vec![1, 5]), Breakdown { by_ad: true, ..by_country }),
        (ReportSubject::Ad(2), Breakdown::default()),
    ];
    for (subject, breakdown) in questions {
        for step in [100, HOUR, DAY] {
            let bounds = (MIDNIGHT..=MIDNIGHT + 2 * DAY).step_by(step as usize).map(Minute).collect();
            let (subject, filter) = (subject.clone(), Default::default());
            let question = ReportQuestion { subject, filter, breakdown, bounds, after: None, rows_max: 10_000 };
            for (key, counts) in report_page(reports, &question, &All).await.unwrap().rows {
                // Any campaign of a currency may stand for it.
                let (users, is_paid) = (counts.unique_users(), !counts.paying.is_empty());
                let counts = ReportCounts { paying: Default::default(), users: Users::Unknown, ..counts };
                answers.push(format!("{:?} by {step}: {key:?} {users:?} {is_paid} {counts:?}", question.subject));
            }
        }
    }
    let moved = movements(reports, RowFilter::default(), None, Minute(MIDNIGHT)..Minute(END)).await.unwrap();
    answers
        .extend(moved.iter().map(|day| format!("{} {:?} {} {}", day.day, day.cause, day.changes, day.clicks_removed)));
    answers
}

#[track_caller]
fn assert_same(one: &[String], other: &[String]) {
    assert_eq!(one.iter().zip(other).find(|(one, other)| one != other), None);
    assert_eq!(one.len(), other.len());
}

/// The roll-up and the function `reports.allocate` of release 0.2 share no code with the tasks.
pub(crate) async fn tasks_sum_and_allocate_as_postgresql_does(environment: &Environment) {
    let mut tables = Installation::new(environment, 0).await;
    tables.stream_until(MIDNIGHT + 3 * DAY).await;
    let world = &tables.world;
    let first_writer = "SELECT min(xmin::text::bigint) FROM reports.ad_minute";
    let written_by = count(world, first_writer).await;
    assert!(tables.night().await.contains(&"spend".to_owned()), "a campaign is divided");
    assert_eq!(count(world, first_writer).await, written_by, "a row that stays the same is not written");
    assert!(count(world, "SELECT count(*) FROM reports.unbilled_minute").await > 100);

    let all = async || {
        let mut rows = reported(&world.reports()).await;
        for table in ["unbilled_minute", "ad_hour", "ad_day", "campaign_hour", "campaign_day"] {
            rows.extend(tables.texts(format!("SELECT '{table}' || sums FROM reports.{table} sums ORDER BY 1")).await);
        }
        rows
    };
    let by_tasks = all().await;
    sqlx::query("UPDATE reports.rolled_up SET before = 'epoch'").execute(&world.pool).await.unwrap();
    tables.run_jobs().await;
    assert_eq!(
        tables.texts("SELECT reports.allocate(day)::text FROM reports.day_to_allocate".to_owned()).await.len(),
        2
    );
    assert_same(&by_tasks, &all().await);
}

pub(crate) async fn with_hours_postgresql_stays_small_and_answers_are_the_same(environment: &Environment) {
    let mut tables = Installation::new(environment, 0).await;
    let mut hours = Installation::new(environment, 6).await;
    let refuse = "CREATE TRIGGER only_added BEFORE UPDATE OR DELETE ON reports.ad_minute
        FOR EACH ROW EXECUTE FUNCTION billing.refuse_change()";
    sqlx::raw_sql(refuse).execute(&hours.world.pool).await.unwrap();
    // The first day is in files by hour. The second has its first hours there, and half an hour only in PostgreSQL.
    for end in [MIDNIGHT + 20 * HOUR, MIDNIGHT + DAY + 2 * HOUR + 30] {
        tables.stream_until(end).await;
        hours.stream_until(end).await;
    }
    assert_same(&tables.answers().await, &hours.answers().await);
    // Six hours, and the one that is not over. An hour stays while a query runs that began before its files.
    let kept = "SELECT count(DISTINCT date_trunc('hour', minute)) FROM reports.ad_minute";
    eventually("the old hours are dropped", HANG_MAX, || async {
        hours.run_jobs().await;
        (count(&hours.world, kept).await == 7).then_some(())
    })
    .await;
    assert_eq!(count(&hours.world, "SELECT count(DISTINCT begins) FROM reports.bi_ad_hours").await, 7);
    assert_eq!(count(&hours.world, "SELECT count(*) FROM reports.bi_ad_days").await, 0, "no day is shown in part");
    let last_day = Vec::from_iter((hours.written_before - DAY..hours.written_before).map(Minute));
    let top = async |of: &Installation| listed_ads(&of.world.database, &last_day).await.unwrap().ads[&2].0;
    assert_eq!(top(&tables).await, top(&hours).await);

    // The stream's rows of the last hours are still in PostgreSQL when their day is billed.
    tables.night().await;
    hours.night().await;
    let billed = tables.answers().await;
    assert_same(&billed, &hours.answers().await);
    let by_ad = "SELECT count(*) FROM (SELECT FROM reports.ad_hour UNION ALL SELECT FROM reports.ad_day
        UNION ALL SELECT FROM reports.restatement UNION ALL SELECT FROM reports.unbilled_minute
        UNION ALL SELECT FROM billing.reconciliation WHERE scope = 'ad_minute') rows";
    assert_eq!(count(&hours.world, by_ad).await, 0);
    let expected = reported(&tables.world.reports()).await;
    // The future of a migration cannot move between threads.
    let restored = block_in_place(|| Handle::current().block_on(restored(environment, &hours.world)));
    assert_same(&expected, &reported(&restored).await);

    a_damaged_file_is_written_again(&hours).await;
    // A new owner of the database sums all hours again. Without the setting, the billed day comes back.
    sqlx::raw_sql("DROP TRIGGER only_added ON reports.ad_minute; UPDATE reports.rolled_up SET before = 'epoch'")
        .execute(&hours.world.pool)
        .await
        .unwrap();
    let repaired = reported(&hours.world.reports()).await;
    hours.postgres_hours = 0;
    hours.run_jobs().await;
    assert_same(&repaired, &reported(&hours.world.reports()).await);
    let amount = "SELECT sum(spend_micros - unbilled_micros + clicks)::bigint FROM reports.ad_day";
    assert_eq!(count(&hours.world, amount).await, count(&tables.world, amount).await);
}

/// 66,000 rows in one hour, so three shares. The sums of each share fill several batches.
const LARGE_HOUR: &str = "INSERT INTO reports.ad_minute (minute, ad_id, campaign_id, clicks, invalid_clicks, spend_micros,
        revision, state, unique_users, user_sketch, country, ad_text)
    SELECT to_timestamp(($1 + minute) * 60), ad, 1 + ad % 7, (ad + minute) % 3, ad % 2, (ad + minute) % 3 * 100, ad + minute,
        'final', 1, sketch, country, 'ad ' || ad
    FROM generate_series(1, 11000) ad, unnest(ARRAY[0, 31, 59]) minute, unnest(ARRAY['DE', 'PT']) country,
        set_byte(set_byte('\\x0000', 0, 1 + minute % 15), 1, ad % 256) sketch";

pub(crate) async fn sessions_share_a_large_hour_and_its_files_answer_as_tables_do(environment: &Environment) {
    let (mut answers, mut files) = (Vec::new(), Vec::new());
    for placement in [Placement::Tables, Placement::Files] {
        let world = environment.world().await;
        for campaign in 1..=7 {
            set_terms(&world, campaign, 1, 100, 1_000_000, 0).await;
        }
        sqlx::query(LARGE_HOUR).bind(i64::from(MIDNIGHT)).execute(&world.pool).await.unwrap();
        complete_before(&world, MIDNIGHT + HOUR).await;
        roll_up_all(&world.reports().placing(placement)).await;
        answers.push(reported(&world.reports()).await);
        files.push(count(&world, "SELECT count(*) FROM reports.day_file WHERE kind = 'ad_minute'").await);
    }
    assert_eq!(files, [0, 3]);
    assert_same(&answers[0], &answers[1]);
}

async fn restored(environment: &Environment, world: &World) -> ReportStore {
    let restored = Database::connect(&environment.empty_database().await).await.unwrap();
    let mut load = Load::begin(&restored, newest_migration()).await.unwrap();
    let (mut dump, tables) = Dump::begin(&world.database).await.unwrap();
    for table in tables {
        let rows = dump.rows(&table).await.unwrap().next_part(usize::MAX).await.unwrap();
        load.add(&table, &rows.unwrap_or_default()).await.unwrap();
    }
    load.commit().await.unwrap();
    ReportFiles::beside(&restored, &world.store)
}

async fn a_damaged_file_is_written_again(hours: &Installation) {
    let World { database, store, .. } = &hours.world;
    let first = "SELECT min(file) FROM reports.day_file WHERE kind = 'ad_minute' AND replaced_at IS NULL";
    let file = hours.texts(first.to_owned()).await.remove(0);
    store.put(&file, b"damaged".to_vec()).await.unwrap();
    let error = reconcile(database, store, day_of(MIDNIGHT), &hours.options(), partitioner()).await.unwrap_err();
    assert!(error.to_string().contains(&file), "{error}");
    for point in ["task.check", "stage.check"] {
        Killable::CountIncompleteDays.kill_at(point, &hours.world);
    }
    assert_eq!(incomplete_days(database).await.unwrap().len(), 1);
    count_incomplete_days(database, store, &hours.options(), (1, 0)).await.unwrap();
    assert_eq!(incomplete_days(database).await.unwrap(), []);
}

pub(crate) async fn postgresql_gives_up_no_day_whose_copy_is_damaged(environment: &Environment) {
    let mut installation = Installation::new(environment, 0).await;
    installation.stream_until(MIDNIGHT + 2 * DAY).await;
    installation.night().await;
    let before = reported(&installation.world.reports()).await;
    for file in installation.world.store.files("reports").await.unwrap() {
        let path = installation.world.folder.path().join(file);
        let mut content = std::fs::read(&path).unwrap();
        content[20] ^= 1;
        std::fs::write(path, content).unwrap();
    }
    installation.stream_until(MIDNIGHT + 12 * DAY).await;
    assert_eq!(count(&installation.world, "SELECT count(*) FROM reports.ad_minute").await, 0);
    assert_same(&reported(&installation.world.reports()).await, &before);
}

pub(crate) async fn a_recount_keeps_the_users_whose_ids_are_erased(environment: &Environment) {
    let mut installation = Installation::new(environment, 6).await;
    installation.stream_until(MIDNIGHT + 3 * DAY).await;
    installation.night().await;
    let World { database, store, pool, .. } = &installation.world;
    let users = async |step: u32| {
        let mut users = Vec::new();
        let by_ad = Breakdown { by_ad: true, ..Breakdown::default() };
        let campaigns = ReportSubject::Campaigns(vec![1, 2]);
        for (subject, breakdown) in [
            (ReportSubject::AllCampaigns, Breakdown::default()),
            (campaigns.clone(), Breakdown::default()),
            (campaigns, by_ad),
        ] {
            let bounds = (MIDNIGHT..=MIDNIGHT + DAY).step_by(step as usize).map(Minute).collect();
            let question = ReportQuestion {
                subject,
                filter: Default::default(),
                breakdown,
                bounds,
                after: None,
                rows_max: 10_000,
            };
            let rows = report_page(&installation.world.reports(), &question, &All).await.unwrap().rows;
            users.push(Vec::from_iter(rows.iter().map(|(_, counts)| counts.unique_users())));
        }
        users
    };
    let (by_hour, by_day) = (users(HOUR).await, users(DAY).await);
    assert!(by_day[0][0] > Some(200), "{by_day:?}");
    let everyone = Vec::from_iter((0..400).map(|number| Subject::user(&format!("user {number}")).unwrap()));
    clicktally_archive::erase(database, store, &BatchOptions::default().reading(), &Subjects::of(&everyone))
        .await
        .unwrap();

    let lose = async |kinds: &str| {
        let lost = format!("SELECT file FROM reports.day_file WHERE day = '{}' AND kind ~ '{kinds}'", day_of(MIDNIGHT));
        store.remove_all(installation.texts(lost).await).await.unwrap();
        assert_eq!(note_lost_files(&installation.world.reports(), &[]).await.unwrap(), [day_of(MIDNIGHT)]);
        count_incomplete_days(database, store, &installation.options(), (1, 0)).await.unwrap();
    };
    lose("ad_minute").await;
    assert_eq!((users(HOUR).await, users(DAY).await), (by_hour.clone(), by_day.clone()));
    for kind in ["ad_day", "ad_minute"] {
        lose(kind).await;
        assert_eq!((users(HOUR).await, users(DAY).await), (by_hour.clone(), by_day.clone()), "{kind}");
    }

    sqlx::query("UPDATE reports.kept SET since = '2024-06-01Z' WHERE level = 'minutes'").execute(pool).await.unwrap();
    lose("ad_hour").await;
    assert_eq!(users(DAY).await, by_day);
    lose("ad_").await;
    let (hours, days) = (users(HOUR).await, users(DAY).await);
    assert_eq!((&hours[..2], &days[..2]), (&by_hour[..2], &by_day[..2]), "PostgreSQL has the sums by campaign");
    assert_eq!(days[2], [None; 3], "no file knows the users of an ad");
}

pub(crate) async fn a_repair_lowers_no_row_that_was_not_lost(environment: &Environment) {
    let mut installation = Installation::new(environment, 6).await;
    installation.stream_until(MIDNIGHT + 3 * DAY).await;
    installation.night().await;
    let World { database, store, pool, .. } = &installation.world;
    let before = reported(&installation.world.reports()).await;
    let day = day_of(MIDNIGHT);
    let give_up = "INSERT INTO billing.expired_file SELECT file, now(), 'ann', 'lost' FROM billing.archive_manifest
        WHERE stream = 'clicks' AND $1::date = ANY (event_days) ORDER BY rows LIMIT 1";
    sqlx::query(give_up).bind(day.to_string()).execute(pool).await.unwrap();
    for lacks_windows in [false, true] {
        let lost = format!("SELECT file FROM reports.day_file WHERE day = '{day}' AND kind = 'ad_hour'");
        store.remove_all(installation.texts(lost).await).await.unwrap();
        note_lost_files(&installation.world.reports(), &[]).await.unwrap();
        let gap = sqlx::query("UPDATE reports.incomplete_day SET windows_before = now() WHERE $1");
        gap.bind(lacks_windows).execute(pool).await.unwrap();
        count_incomplete_days(database, store, &installation.options(), (1, 0)).await.unwrap();
        assert_eq!(count(&installation.world, "SELECT count(*) FROM reports.incomplete_day").await, 0);
        assert_same(&reported(&installation.world.reports()).await, &before);
    }
}

pub(crate) async fn a_day_that_lacks_windows_is_marked_until_it_is_counted_again_also_beside_a_lost_file(
    environment: &Environment,
) {
    let mut installation = Installation::new(environment, 0).await;
    let (database, pool) = (&installation.world.reports(), &installation.world.pool.clone());
    let page = async || {
        let (subject, bounds) = (ReportSubject::AllCampaigns, vec![Minute(MIDNIGHT), Minute(MIDNIGHT + 2 * DAY)]);
        let (filter, breakdown) = Default::default();
        report_page(database, &ReportQuestion { subject, filter, breakdown, bounds, after: None, rows_max: 1 }, &All)
            .await
            .unwrap()
    };
    let gap_end = MIDNIGHT + DAY + HOUR;
    let mut writer = hold(database, AdvisoryLock::WindowWriter).await;
    skip_expired(&mut writer, &[], Minute(gap_end).start_ms() - 5).await.unwrap();
    writer.unlock_all().await.unwrap();
    installation.written_before = gap_end;
    installation.stream_until(MIDNIGHT + 3 * DAY).await;
    let before = page().await;
    assert_eq!(before.gaps, [Minute(MIDNIGHT)..Minute(MIDNIGHT + DAY), Minute(MIDNIGHT + DAY)..Minute(gap_end)]);

    let give_up = "INSERT INTO billing.expired_file SELECT file, now(), 'ann', 'lost' FROM billing.archive_manifest
        WHERE stream = 'clicks' ORDER BY min_event_time_ms LIMIT 1";
    sqlx::query(give_up).execute(pool).await.unwrap();
    count_incomplete_days(database, &installation.world.store, &installation.options(), (1, 0)).await.unwrap();
    let after = page().await;
    assert!(after.gaps.is_empty() && after.rows[0].1.clicks > 2 * before.rows[0].1.clicks, "{after:?}");

    sqlx::query("DELETE FROM billing.expired_file").execute(pool).await.unwrap();
    count_incomplete_days(database, &installation.world.store, &installation.options(), (1, 0)).await.unwrap();
    assert!(page().await.rows[0].1.clicks > after.rows[0].1.clicks, "the file is back");
}
