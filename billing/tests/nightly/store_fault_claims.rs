//! Each kind of object in the archive meets each fault of a store. Every use then gives the right answer, or an error that
//! names the object and its remedy. The next day is billed meanwhile, and all is right when the fault has ended.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use clicktally_archive::{ArchiveStore, Reader, ReportFiles, Scope, note_lost_attribution, tally};
use clicktally_archive_file::rows::{Fields, Filter, Selection};
use clicktally_billing::attribution::{AttributionOptions, attribute};
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::engines::{AnswerForm, QueryOptions, sql_engine};
use clicktally_billing::nights::run_night;
use clicktally_billing::recalculation::count_incomplete_days;
use clicktally_billing::{BillingError, Day};
use clicktally_billing_fraud::{models, train};
use clicktally_billing_privacy::PrivacyRequests;
use clicktally_database::fraud::models::Promotion;
use clicktally_database::reports::Placement;
use clicktally_database::reports::files::note_unreadable;
use clicktally_database::reports::read::attribution::{AttributionQuestion, attribution_page};
use clicktally_database::reports::{Breakdown, ReportQuestion, ReportSubject, report_page};
use clicktally_database::{AdvisoryLock, DatabaseError};
use clicktally_privacy::request::RequestKind;
use clicktally_privacy::{Subject, Subjects};
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::event_time::DAY_MS;
use futures::TryStreamExt;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

use crate::attribution_claims::{NextDay, click};
use crate::billing_claims::count;
use crate::clicks::{HOUR_MS, NOON_MS};
use crate::environment::{Environment, World, hold};
use crate::faulty_store::{Fault, Faults, FaultyStore};
use crate::lifetime_claims::bounded;
use crate::night_claims::nightly;
use crate::report_claims::All;
use crate::stage_claims::{add_clicks, two_days};

const SEED: u64 = 1;
/// The valid and the invalid clicks of the troubled day, before its late ones.
const CLICKS: [u64; 2] = [1_500, 30];

/// What becomes of the objects of a kind that are lost or damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loss {
    /// A nightly run that needs them makes them again, and succeeds.
    MadeAgain,
    /// `archive repair` has them made again.
    Repaired,
    /// An operator puts them back. Until then their day stays open.
    PutBack,
    /// An operator puts the files back, and until then other days stay open too. For example, later days look for
    /// repeats among the clicks.
    StopsOtherDays,
}

/// The folder of each kind, and what else its names contain. `DAY` stands for the troubled day.
const KINDS: [(&str, &[&str], Loss); 16] = [
    ("raw/", &[], Loss::StopsOtherDays),
    ("verdicts/", &[], Loss::PutBack),
    ("conversions/", &[], Loss::PutBack),
    ("work/", &["kept/"], Loss::MadeAgain),
    ("work/", &[".done"], Loss::MadeAgain),
    ("reports/", &["DAY", "/ad_minute"], Loss::MadeAgain),
    ("reports/", &["DAY", "/late_click"], Loss::MadeAgain),
    ("reports/", &["DAY", "/ad_day"], Loss::MadeAgain),
    ("people/", &[], Loss::MadeAgain),
    ("touches/", &["index"], Loss::MadeAgain),
    ("touches/", &[".parquet"], Loss::MadeAgain),
    ("attribution/", &[], Loss::Repaired),
    ("privacy/", &["key"], Loss::PutBack),
    ("privacy/", &["requests"], Loss::PutBack),
    ("archive-id", &[], Loss::StopsOtherDays),
    ("fraud-models/", &[], Loss::StopsOtherDays),
];
/// The folders of marker files, of which only the names are read.
const WITHOUT_CONTENT: [&str; 3] = ["invoice-numbers/", "signed-roots/", "roll-call/"];
/// The files that only a restore and `up` read. The tests of the journal, of seeds and of one machine's parts damage
/// them.
const OF_RESTORES: [&str; 3] = ["catalogue/", "restores/", "installation-stamp"];

/// A sender or a restore brings a lost batch back. The claims of impressions and publishers lose their files.
const OF_IMPRESSIONS: [&str; 1] = ["impressions/"];

/// The answer, or the text of the error.
type Outcome = Result<String, String>;

fn outcome(result: Result<impl Display, impl Display>) -> Outcome {
    result.map(|answer| answer.to_string()).map_err(|error| error.to_string())
}

struct Trial {
    /// The world, whose own store has no faults.
    world: World,
    store: ArchiveStore,
    faults: Arc<Faults>,
    options: BatchOptions,
    /// Number of late clicks that each of the two days has got.
    late: u64,
    has_model: bool,
    /// What went wrong.
    wrongs: Vec<String>,
}

fn day(later: u64) -> Day {
    Day::of(NOON_MS + later * DAY_MS).unwrap()
}

/// No other click has this time.
fn late_ms(later: u64, number: u64) -> u64 {
    NOON_MS + later * DAY_MS + HOUR_MS + number * 60_000 + 777
}

impl Trial {
    async fn new(environment: &Environment) -> Trial {
        let (world, verdicts) = two_days(environment).await;
        verdicts.stop().await;
        let own = ArchiveStore::open_own(world.folder.path().to_str().unwrap(), &world.database).await.unwrap();
        let faults = Arc::<Faults>::default();
        let store = own.wrapped(|objects| Arc::new(FaultyStore(objects, Arc::clone(&faults))));
        let (database, options) =
            (&world.database, BatchOptions { placement: Placement::Files, ..BatchOptions::default() });
        let requests = PrivacyRequests { database, store: &store };
        requests.add(RequestKind::OptOut, &[Subject::user("shy").unwrap()], NOON_MS, None, None).await.unwrap();
        let mut trial = Trial { world, store, faults, options, late: 0, has_model: false, wrongs: Vec::new() };
        trial.add_late_clicks().await;
        trial.check_all_right("no fault").await;
        trial
    }

    /// An installation has one model in force from now on.
    async fn promote_a_model(&mut self) {
        self.has_model = true;
        let (database, reviewer) = (&self.world.database, nightly(None).reviewer);
        let model = train(database, &self.store, &reviewer, &self.options.reading(), &NextDay).await.unwrap();
        let (by, reason) = ("ann".to_owned(), "a trial".to_owned());
        let promotion = Promotion { model: Some(model.hash), promoted_at_ms: NOON_MS, by, reason };
        models::promote(database, &self.store, promotion).await.unwrap();
    }

    /// Makes both days due. Each click has another user and address, so no rule of fraud finds it.
    async fn add_late_clicks(&mut self) {
        self.late += 1;
        for time_ms in [0, 1].map(|later| late_ms(later, self.late)) {
            let late: Click = click(&format!("late-{time_ms}"), 2, time_ms);
            add_clicks(&self.world, [late.clone()]).await;
            let note = sqlx::query(
                "INSERT INTO reports.late_click (click_id, shard, log_offset, ad_id, campaign_id, event_time, watermark, valid)
                 SELECT $1, shard, offset_to - 1, 7, 2, to_timestamp($2::bigint / 1000), now(), true
                 FROM billing.archive_manifest WHERE stream = 'clicks' AND min_event_time_ms = $2 AND rows = 1",
            );
            note.bind(late.click_id.cast_signed()).bind(time_ms.cast_signed()).execute(&self.world.pool).await.unwrap();
        }
    }

    /// Returns why a day is open or the night has failed.
    async fn night(&self) -> Result<(), String> {
        match run_night(&self.world.database, &self.store, &nightly(None), &self.options, &SystemClock).await {
            Ok(days) => {
                days.iter().filter_map(|day| day.why_open()).reduce(|all, one| all + " " + &one).map_or(Ok(()), Err)
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// The valid and the invalid ones.
    async fn billed_clicks(&self, day: Day) -> [u64; 2] {
        let newest = "SELECT ARRAY[unique_valid_clicks, invalid_clicks] FROM billing.batch_run
            WHERE day = $1::date AND state = 'final' ORDER BY revision DESC LIMIT 1";
        let clicks: [i64; 2] =
            sqlx::query_scalar(newest).bind(day.to_string()).fetch_one(&self.world.pool).await.unwrap();
        clicks.map(i64::cast_unsigned)
    }

    /// Whether the bill of the troubled day, or of the next, has all clicks. Only a model finds a late one invalid.
    async fn is_billed(&self, later: u64) -> bool {
        let ([valid, invalid], first) = (self.billed_clicks(day(later)).await, [CLICKS, [0; 2]][later as usize]);
        valid + invalid == first[0] + first[1] + self.late && (self.has_model || invalid == first[1])
    }

    /// As the route does it, a lost file is noted.
    async fn reported_clicks(&self) -> Result<u64, DatabaseError> {
        let database = ReportFiles::beside(&self.world.database, &self.store);
        let (subject, bounds) =
            (ReportSubject::Campaigns(vec![1, 2, 3]), vec![day(0).minutes().start, day(0).minutes().end]);
        let breakdown = Breakdown { by_ad: true, ..Breakdown::default() };
        let question =
            ReportQuestion { subject, filter: Default::default(), breakdown, bounds, after: None, rows_max: 99 };
        let page = report_page(&database, &question, &All).await;
        if let Err(DatabaseError::DayFileLost { file, .. }) = &page {
            note_unreadable(&database, std::slice::from_ref(file)).await?;
        }
        Ok(page?.rows.iter().map(|(_, counts)| counts.clicks).sum())
    }

    async fn attributed(&self) -> Result<i64, BillingError> {
        let (database, options) =
            (&self.world.database, AttributionOptions { batch: self.options.clone(), personal_days: None });
        let mut session = hold(database, AdvisoryLock::Attribution).await;
        let days = attribute(database, &mut session, &self.store, &options, Some(day(0)), &NextDay).await?;
        Ok(days[0].conversions - days[0].unattributed_conversions)
    }

    async fn credited_by_ad(&self) -> Result<i64, DatabaseError> {
        let (days, goal, models) = (day(0)..day(1), String::new(), vec!["last"]);
        let question =
            AttributionQuestion { advertiser_id: 10, days, goal, models, by_ad: true, after: vec![], rows_max: 99 };
        let page = attribution_page(&ReportFiles::beside(&self.world.database, &self.store), &question).await?;
        Ok(page.rows.iter().filter(|row| row.ad.is_some()).map(|row| row.conversions_micros).sum())
    }

    async fn clicks_of_a_campaign(&self) -> Result<usize, BillingError> {
        let reader = Reader::open(&self.world.database, &self.store).await?;
        let rows = reader.clicks(Scope::default(), Selection { filter: Filter::Campaign(3), fields: Fields::All });
        Ok(rows.try_fold(0, |sum, rows| async move { Ok(sum + rows.count()) }).await?)
    }

    async fn users_by_sql(&self) -> Result<String, BillingError> {
        let options = QueryOptions { days: day(0)..=day(0), memory_bytes_max: 64 << 20, progress: Default::default() };
        let (sql, mut out) = ("SELECT count(DISTINCT user_id) AS users FROM clicks WHERE campaign_id = 3", Vec::new());
        sql_engine()
            .unwrap()
            .answer(&self.world.database, &self.store, sql, &options, (AnswerForm::Csv, &mut out))
            .await?;
        Ok(String::from_utf8(out).unwrap().split_whitespace().collect())
    }

    /// The person has clicked only on the next day.
    async fn records_of_a_person(&self) -> Result<u64, BillingError> {
        let person = [Subject::user(&format!("late-{}", late_ms(1, 1))).unwrap()];
        let subjects = Subjects::of(&person);
        let found = tally(&self.world.database, &self.store, &self.options.reading(), &subjects).await?;
        Ok(found.matched(&subjects.key().hashes(&person)).records)
    }

    /// PostgreSQL has lost the request, and takes it from the archive. Returns how many other hashes it then has.
    async fn reloaded_requests(&self) -> Outcome {
        let forget =
            "SET session_replication_role = replica; CREATE TABLE IF NOT EXISTS sound AS TABLE audit.privacy_request;
            DELETE FROM audit.privacy_request; RESET session_replication_role";
        sqlx::raw_sql(forget).execute(&self.world.pool).await.unwrap();
        let reloaded = PrivacyRequests { database: &self.world.database, store: &self.store }.reload().await;
        let others = "SELECT count(*) FROM audit.privacy_request WHERE subjects NOT IN (SELECT subjects FROM sound)";
        let others = count(&self.world, others).await;
        outcome(reloaded.map(|()| others))
    }

    /// Each use with its outcome and its right answer.
    async fn uses(&self) -> Vec<(&'static str, Outcome, String)> {
        let reported = outcome(self.reported_clicks().await);
        vec![
            ("report", reported, self.billed_clicks(day(0)).await[0].to_string()),
            ("credits", outcome(self.credited_by_ad().await), "2000000".to_owned()),
            ("search", outcome(self.clicks_of_a_campaign().await), "500".to_owned()),
            ("query", outcome(self.users_by_sql().await), "users500".to_owned()),
            ("person", outcome(self.records_of_a_person().await), "1".to_owned()),
            ("requests", self.reloaded_requests().await, "0".to_owned()),
            ("attribution", outcome(self.attributed().await), "2".to_owned()),
        ]
    }

    fn check(&mut self, is_right: bool, wrong: String) {
        self.wrongs.extend((!is_right).then_some(wrong));
    }

    async fn check_all_right(&mut self, case: &str) {
        count_incomplete_days(&self.world.database, &self.store, &self.options, (1, 0)).await.expect(case);
        let night = self.night().await;
        let is_right = night.is_ok() && self.is_billed(0).await && self.is_billed(1).await;
        let billed = [self.billed_clicks(day(0)).await, self.billed_clicks(day(1)).await];
        self.check(is_right, format!("after {case}: {night:?}, {billed:?}"));
        self.attributed().await.expect(case);
        for (name, outcome, right) in self.uses().await {
            self.check(outcome == Ok(right), format!("after {case}: {name}: {outcome:?}"));
        }
    }

    async fn meet(&mut self, (folder, parts, loss): (&str, &[&str], Loss), fault: Fault, random: &mut ChaCha8Rng) {
        let (case, troubled) = (format!("{fault:?} in {folder} {parts:?}"), day(0).to_string());
        let has_parts = |name: &String| parts.iter().all(|part| name.contains(&part.replace("DAY", &troubled)));
        let mut names = self.world.store.files("").await.unwrap();
        if ["raw/", "verdicts/"].contains(&folder) {
            let of_day = "SELECT file FROM billing.archive_manifest WHERE event_days = ARRAY[$1::date]";
            names = sqlx::query_scalar(of_day).bind(&troubled).fetch_all(&self.world.pool).await.unwrap();
        }
        names.retain(|name| name.starts_with(folder));
        names.retain(|name| has_parts(name) && name.ends_with(".done") == parts.contains(&".done"));
        // Nothing has needed an object again that an earlier fault has emptied.
        names.retain(|name| self.world.folder.path().join(name).metadata().unwrap().len() > 0);
        names.sort();
        assert!(!names.is_empty(), "{case}: there is no such object");
        self.add_late_clicks().await;
        self.faults.plant(fault, self.world.folder.path(), &names, random);

        let is_refusal = matches!(fault, Fault::Forbidden | Fault::Unavailable | Fault::Silent);
        let explains = |error: &str| {
            let has_remedy =
                ["; check ", "; put ", ": put ", "; restore ", "; set "].iter().any(|verb| error.contains(verb));
            has_remedy && names.iter().any(|name| error.contains(name.as_str()))
        };
        let before = outcome(self.reported_clicks().await);
        let billed_before = self.billed_clicks(day(0)).await[0].to_string();
        let is_right = before.as_ref().map_or_else(|error| explains(error), |clicks| *clicks == billed_before);
        self.check(is_right, format!("{case}: {before:?}"));
        let night = self.night().await;
        if let Err(error) = &night {
            self.check(explains(error) && (is_refusal || loss != Loss::MadeAgain), format!("{case}: {error}"));
        }
        if loss != Loss::StopsOtherDays && !(is_refusal && folder == "work/") {
            let is_billed = self.is_billed(1).await;
            self.check(is_billed, format!("{case}: the next day is not billed: {night:?}"));
        }
        for (name, outcome, right) in self.uses().await {
            let may_fail = is_refusal || loss != Loss::MadeAgain;
            let is_right = outcome.as_ref().map_or_else(|error| may_fail && explains(error), |answer| *answer == right);
            self.check(is_right, format!("{case}: {name}: {outcome:?}"));
        }

        self.faults.end(matches!(loss, Loss::PutBack | Loss::StopsOtherDays));
        if loss == Loss::Repaired && !is_refusal {
            note_lost_attribution(&self.world.database, &self.store, &names).await.unwrap();
        }
        self.check_all_right(&case).await;
    }
}

/// `faults_of`: for the kind with this index.
async fn cross(environment: &Environment, faults_of: fn(usize) -> Vec<Fault>) {
    let folders =
        KINDS.iter().map(|(folder, ..)| *folder).chain(WITHOUT_CONTENT).chain(OF_RESTORES).chain(OF_IMPRESSIONS);
    assert_eq!(BTreeSet::from_iter(folders.map(str::to_owned)), bounded("Folders"), "add each folder to KINDS");
    let (mut trial, mut random) = (Trial::new(environment).await, ChaCha8Rng::seed_from_u64(SEED));
    for (index, kind) in KINDS.into_iter().enumerate() {
        if kind.0 == "fraud-models/" {
            trial.promote_a_model().await;
        }
        for fault in faults_of(index) {
            trial.meet(kind, fault, &mut random).await;
        }
    }
    assert!(trial.wrongs.is_empty(), "{}", trial.wrongs.join("\n"));
}

pub(crate) async fn each_kind_of_object_meets_a_fault_of_the_store(environment: &Environment) {
    cross(environment, |kind| vec![Fault::ALL[(kind + 3) % Fault::ALL.len()]]).await;
}

pub(crate) async fn each_kind_of_object_meets_every_fault_of_the_store(environment: &Environment) {
    cross(environment, |_| Fault::ALL.to_vec()).await;
}
