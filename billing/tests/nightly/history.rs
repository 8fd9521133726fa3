//! A seeded history of an archive: jobs, crashes, backups and losses in any order, beside a model of what must remain.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use arrow_array::cast::AsArray;
use arrow_array::types::UInt64Type;
use clicktally_archive::{ArchiveStore, log_end_offsets, verify_archive};
use clicktally_billing::Day;
use clicktally_billing_privacy::PrivacyRequests;
use clicktally_database::Database;
use clicktally_database::billing::known_files::lost_clicks;
use clicktally_database::billing::{LogGap, days_to_bill, log_gaps};
use clicktally_database::catalog::{ExportedRevision, NewAdvertiser, Precondition, add_terms, set_advertiser};
use clicktally_database::dump::{Dump, Load, Table};
use clicktally_kafka::topic_id;
use clicktally_privacy::Subject;
use clicktally_privacy::request::RequestKind;
use clicktally_proof::ProofBundle;
use clicktally_proto::click::record::Click;
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::command::CampaignTerms;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::money::Currency;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use sqlx::PgPool;
use tempfile::TempDir;

use crate::billing_claims::{finalize_by_override, run_day};
use crate::clicks::{HANG_MAX, HOUR_MS, NOON_MS, produce, record};
use crate::environment::{Environment, World, create_topic, eventually, partitioner};
use crate::gap_claims::lose_all_records;
use crate::history_jobs::{CLUSTER, Job, Site, journal};
use crate::issue_claims::{berlin, content, issue_month};
use crate::proof_claims::{audit_line, key, prove_all};

const STEPS: u64 = 30;
const USERS: u32 = 12;
/// Each day with clicks has an invoice of its own.
const MONTH_MS: u64 = 31 * 24 * HOUR_MS;

#[derive(Debug, Clone, Copy)]
enum Step {
    Send,
    Reprice,
    Work(Job),
    CloseDay,
    BackUp,
    CopyArchive,
    LoseFile,
    TrimKafka,
    LoseKafka,
}

const WEIGHTS: [(Step, u32); 17] = [
    (Step::Send, 6),
    (Step::Reprice, 2),
    (Step::Work(Job::Archive), 1),
    (Step::Work(Job::Compact), 4),
    (Step::Work(Job::DeleteParts), 3),
    (Step::Work(Job::Erase), 4),
    (Step::Work(Job::ExpireFields), 1),
    (Step::Work(Job::ExpireFiles), 1),
    (Step::Work(Job::Repair), 1),
    (Step::Work(Job::GiveUp), 1),
    (Step::Work(Job::Restore), 3),
    (Step::CloseDay, 2),
    (Step::BackUp, 2),
    (Step::CopyArchive, 2),
    (Step::LoseFile, 3),
    (Step::TrimKafka, 3),
    (Step::LoseKafka, 1),
];

/// Evenly drawn steps would rarely meet while a record has a single copy.
fn worst_after(step: Step) -> Option<Step> {
    match step {
        Step::Send => Some(Step::TrimKafka),
        Step::TrimKafka => Some(Step::Work(Job::Compact)),
        Step::Work(Job::Compact) => Some(Step::LoseFile),
        Step::LoseFile => Some(Step::Work(Job::DeleteParts)),
        Step::CopyArchive => Some(Step::Work(Job::Erase)),
        Step::Work(Job::Erase) => Some(Step::Work(Job::Restore)),
        _ => None,
    }
}

struct Sent {
    time_ms: u64,
    shard: ShardId,
    offset: u64,
}

/// What a store knows besides clicks. A restore keeps what either store knows.
#[derive(Clone, Default)]
struct Known {
    /// The prices, by the time from which they apply.
    prices: BTreeMap<u64, i64>,
    erased: BTreeSet<String>,
    /// The clicks that have been in the manifest.
    listed: BTreeSet<u64>,
    /// Something is lost, and no operator has dealt with it. Only then may a job fail.
    is_broken: bool,
}

pub(crate) struct History<'a> {
    environment: &'a Environment,
    rng: ChaCha8Rng,
    world: World,
    site: Site,
    step: u64,
    month: u64,
    sent: BTreeMap<u64, Sent>,
    in_kafka: BTreeSet<u64>,
    /// The clicks that some file or Kafka had after the last loss.
    alive: BTreeSet<u64>,
    known: Known,
    backup: (Vec<(Table, Vec<u8>)>, Known),
    copy: (TempDir, Known),
    /// The day and the clicks of each invoice line.
    proven: BTreeMap<String, (Day, Vec<u64>)>,
    days_with_losses: BTreeSet<Day>,
}

fn copy_of(folder: &TempDir) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    assert!(Command::new("cp").arg("-R").arg(folder.path().join(".")).arg(copy.path()).status().unwrap().success());
    copy
}

impl<'a> History<'a> {
    /// Panics if a promise is broken.
    pub(crate) async fn check(environment: &'a Environment, seed: u64) {
        let mut history = History::begin(environment, seed).await;
        let mut steps = Steps { seed, taken: Vec::new() };
        for _ in 0..STEPS {
            let (any, _) = *WEIGHTS.choose_weighted(&mut history.rng, |(_, weight)| *weight).unwrap();
            let worst = steps.taken.last().and_then(|last| worst_after(*last));
            let step = worst.filter(|_| history.rng.random_bool(0.5)).unwrap_or(any);
            steps.taken.push(step);
            history.take(step).await;
        }
        history.judge().await;
    }

    async fn begin(environment: &'a Environment, seed: u64) -> History<'a> {
        let world = environment.world().await;
        let acme = NewAdvertiser { name: "Acme", address: Some(&berlin()), ..Default::default() };
        set_advertiser(&world.database, None, &TextId::of("10").unwrap(), acme, Precondition::Any).await.unwrap();
        let site = Site {
            brokers: world.brokers.clone(),
            topic_prefix: world.topic.clone(),
            database_url: world.database_url.clone(),
            folder: world.folder.path().display().to_string(),
            first_log: [0; 16],
        };
        let mut history = History {
            environment,
            rng: ChaCha8Rng::seed_from_u64(seed),
            copy: (copy_of(&world.folder), Known::default()),
            world,
            site,
            step: 0,
            month: 0,
            sent: BTreeMap::new(),
            in_kafka: BTreeSet::new(),
            alive: BTreeSet::new(),
            known: Known::default(),
            backup: Default::default(),
            proven: BTreeMap::new(),
            days_with_losses: BTreeSet::new(),
        };
        history.replace_kafka().await;
        history.site.first_log = topic_id(&history.site.kafka(), RAW_CLICKS).await.unwrap().unwrap().0;
        for step in [Step::Reprice, Step::Send, Step::Send, Step::BackUp, Step::CopyArchive] {
            history.take(step).await;
        }
        history
    }

    fn now_ms(&self) -> u64 {
        NOON_MS + self.month * MONTH_MS + self.step * 60_000
    }

    async fn take(&mut self, step: Step) {
        self.step += 1;
        match step {
            Step::Send => self.send().await,
            Step::Reprice => self.reprice().await,
            Step::Work(Job::Erase) => self.erase().await,
            Step::Work(Job::Restore) => self.restore().await,
            Step::Work(job) => drop(self.work_or_crash(job).await),
            Step::CloseDay => self.close_day().await,
            Step::BackUp => self.back_up().await,
            Step::CopyArchive => self.copy = (copy_of(&self.world.folder), self.known.clone()),
            Step::LoseFile => self.lose_file().await,
            Step::TrimKafka => {
                self.work(Job::Archive).await;
                lose_all_records(&self.world).await;
                self.in_kafka.clear();
            }
            Step::LoseKafka => {
                self.replace_kafka().await;
                self.known.is_broken = true;
            }
        }
        let kept = self.kept().await;
        if matches!(step, Step::LoseFile | Step::TrimKafka | Step::LoseKafka) {
            self.alive = kept;
        } else {
            let expired = self.expired_days().await;
            let is_needed = |id: &&u64| !expired.contains(&Day::of(self.sent[id].time_ms).unwrap());
            assert_eq!(
                self.alive.difference(&kept).find(is_needed),
                None,
                "a job has deleted the last copy of a click"
            );
        }
    }

    /// Returns whether it has ended well.
    async fn work(&mut self, job: Job) -> bool {
        let outcome = self.site.work(&self.world.database, job).await;
        let may_fail = self.known.is_broken && !matches!(job, Job::Repair | Job::GiveUp | Job::Restore);
        assert!(outcome.is_ok() || may_fail, "{job:?}: {outcome:?}");
        match job {
            Job::Archive => self.known.listed.extend(&self.in_kafka),
            Job::GiveUp => self.known.is_broken = false,
            _ => {}
        }
        self.note_gaps().await;
        outcome.is_ok()
    }

    async fn work_or_crash(&mut self, job: Job) -> bool {
        let point = job.crash_points().choose(&mut self.rng).filter(|_| self.rng.random_bool(0.25));
        let Some(point) = point else { return self.work(job).await };
        self.site.crash(job, &format!("{point}:{}", self.rng.random_range(1..=2)));
        self.note_gaps().await;
        false
    }

    async fn note_gaps(&mut self) {
        let days = sqlx::query_scalar("SELECT unnest(event_days) FROM billing.lost_file");
        let days: Vec<chrono::NaiveDate> = days.fetch_all(&self.world.pool).await.unwrap();
        self.days_with_losses.extend(days.into_iter().map(Day::from));
    }

    /// Two shards get them, so that files are merged. Some are late by months.
    async fn send(&mut self) {
        let (mut records, mut ends) = (Vec::new(), self.world.log_ends().await);
        while records.len() < 8 {
            let late_ms = if self.rng.random_bool(0.1) { self.rng.random_range(0..=self.month) * MONTH_MS } else { 0 };
            let click = Click {
                click_id: self.rng.random_range(1..1 << 40) << 20,
                campaign_id: 1,
                ad_id: 1,
                event_time_ms: self.now_ms() - late_ms,
                user_id: format!("user-{}", self.rng.random_range(0..USERS)),
                ..Click::default()
            };
            let shard = partitioner().shard(1, click.id());
            if let Some(end) = ends.get_mut(&shard).filter(|_| shard.0 < 2) {
                self.sent.insert(click.click_id, Sent { time_ms: click.event_time_ms, shard, offset: *end });
                self.in_kafka.insert(click.click_id);
                self.alive.insert(click.click_id);
                records.push(record(shard, vec![click]));
                *end += 1;
            }
        }
        produce(&self.world, &records);
        if self.rng.random_bool(0.8) {
            self.work_or_crash(Job::Archive).await;
        }
    }

    async fn reprice(&mut self) {
        let terms = CampaignTerms {
            campaign_id: 1,
            advertiser_id: 10,
            name: "spring".to_owned(),
            currency: Currency::USD,
            cost_per_click_micros: self.rng.random_range(1..100) * 10_000,
            budget_micros: 1 << 50,
            tolerance_micros: 0,
            effective_from_ms: self.now_ms(),
            expected_revision: None,
        };
        self.known.prices.insert(terms.effective_from_ms, terms.cost_per_click_micros);
        let revision =
            ExportedRevision { revision: self.step, terms, delivery: None, texts: Vec::new(), is_stopped: false };
        let refused = add_terms(&self.world.database, Some(CLUSTER), &[revision.as_row()]).await.unwrap();
        assert!(refused.is_empty(), "{refused:?}");
        self.write_journal().await;
    }

    async fn write_journal(&self) {
        journal(&self.world.store).write_base(&self.world.database, self.step, 0, Vec::new()).await.unwrap();
    }

    async fn erase(&mut self) {
        let user = format!("user-{}", self.rng.random_range(0..USERS));
        let requests = PrivacyRequests { database: &self.world.database, store: &self.world.store };
        let subjects = [Subject::user(&user).unwrap()];
        requests.add(RequestKind::Erasure, &subjects, SystemClock.now_ms(), None, None).await.unwrap();
        self.known.erased.insert(user);
        if self.work_or_crash(Job::Erase).await {
            self.assert_erased().await;
        }
    }

    /// An invoice is followed by a backup. The loss of invoices has claims of its own.
    async fn close_day(&mut self) {
        for job in [Job::Archive, Job::GiveUp] {
            self.work(job).await;
        }
        let world = &self.world;
        for day in days_to_bill(&world.database, Day::of(SystemClock.now_ms()).unwrap()).await.unwrap() {
            if !run_day(world, day).await.is_unchanged {
                finalize_by_override(world, day).await;
            }
        }
        prove_all(world).await;
        for issued in issue_month(world, Day::of(self.now_ms()).unwrap()).await.unwrap().issued {
            for (place, line) in content(world, &issued.number).await.lines.iter().enumerate() {
                let name = format!("{}/{}", issued.number, place + 1);
                if issued.kind == "invoice"
                    && line.exact_micros() > 0
                    && !self.days_with_losses.contains(&line.from.into())
                {
                    self.proven.insert(name.clone(), (line.from.into(), proven_clicks(world, &name).await));
                }
            }
        }
        self.month += 1;
        self.back_up().await;
    }

    async fn back_up(&mut self) {
        let ((mut dump, tables), mut parts) = (Dump::begin(&self.world.database).await.unwrap(), Vec::new());
        for table in tables {
            let part = dump.rows(&table).await.unwrap().next_part(usize::MAX).await.unwrap();
            parts.extend(part.map(|part| (table, part)));
        }
        self.backup = (parts, self.known.clone());
    }

    /// Each store survives or not. The copy of the archive is older or newer than the backup.
    async fn restore(&mut self) {
        let (mut of_database, mut of_archive) = (self.known.clone(), self.known.clone());
        if self.rng.random_bool(0.6) {
            let url = self.environment.empty_database().await;
            let (empty, version) =
                (Database::connect(&url).await.unwrap(), self.world.database.schema_version().await.unwrap());
            let mut load = Load::begin(&empty, version).await.unwrap();
            for (table, part) in &self.backup.0 {
                load.add(table, part).await.unwrap();
            }
            load.commit().await.unwrap();
            (self.world.database, self.world.pool) = (empty, PgPool::connect(&url).await.unwrap());
            (self.site.database_url, of_database) = (url, self.backup.1.clone());
        }
        if self.rng.random_bool(0.6) {
            (self.world.folder, of_archive) = (copy_of(&self.copy.0), self.copy.1.clone());
            self.site.folder = self.world.folder.path().display().to_string();
            self.world.store = ArchiveStore::open(&self.site.folder).unwrap();
        }
        if self.rng.random_bool(0.5) {
            self.replace_kafka().await;
        }
        of_database.prices.append(&mut of_archive.prices);
        of_database.erased.append(&mut of_archive.erased);
        self.known = Known { is_broken: of_archive.is_broken, ..of_database };
        self.alive = self.kept().await;
        if !self.work_or_crash(Job::Restore).await {
            self.work(Job::Restore).await;
        }
        self.write_journal().await;
        // The manual asks for a new backup after a restore.
        self.back_up().await;
        self.copy = (copy_of(&self.world.folder), self.known.clone());
    }

    async fn lose_file(&mut self) {
        let mut files = self.world.store.files("raw").await.unwrap();
        // Names have the hour, so they are not the same in every run. The size is.
        files.sort_by_key(|file| std::fs::metadata(self.world.folder.path().join(file)).unwrap().len());
        let file = if self.rng.random_bool(0.5) { files.last() } else { files.choose(&mut self.rng) };
        let Some(path) = file.map(|file| self.world.folder.path().join(file)) else { return };
        if self.rng.random_bool(0.7) { std::fs::remove_file(path) } else { std::fs::write(path, "cut off") }.unwrap();
        self.known.is_broken = true;
    }

    async fn replace_kafka(&mut self) {
        self.site.topic_prefix.push('_');
        self.world.topic = self.site.kafka().topic(RAW_CLICKS);
        create_topic(&self.world.brokers, &self.world.topic).await;
        let kafka = self.site.kafka();
        let ends = || async { log_end_offsets(&kafka, RAW_CLICKS, partitioner()).await.ok() };
        eventually("the partitions have leaders", HANG_MAX, ends).await;
        self.in_kafka.clear();
    }

    /// The click and the user of each row in any file, whatever the manifest says.
    async fn stored(&self) -> Vec<(u64, String)> {
        let mut stored = Vec::new();
        for file in self.world.store.files("raw").await.unwrap().iter().filter(|file| file.ends_with(".parquet")) {
            let Ok(file) = ParquetRecordBatchReaderBuilder::try_new(self.world.store.read(file).await.unwrap()) else {
                continue;
            };
            for rows in file.build().unwrap().map(Result::unwrap) {
                let users = rows["user_id"].as_string::<i32>().iter().map(|user| user.unwrap_or_default().to_owned());
                stored.extend(rows["click_id"].as_primitive::<UInt64Type>().values().iter().copied().zip(users));
            }
        }
        stored
    }

    async fn kept(&self) -> BTreeSet<u64> {
        self.stored().await.into_iter().map(|(id, _)| id).chain(self.in_kafka.iter().copied()).collect()
    }

    async fn expired_days(&self) -> BTreeSet<Day> {
        let days: Vec<chrono::NaiveDate> =
            sqlx::query_scalar("TABLE billing.expired_day").fetch_all(&self.world.pool).await.unwrap();
        days.into_iter().map(Day::from).collect()
    }

    async fn assert_erased(&self) {
        let found = self.stored().await.into_iter().find(|(_, user)| self.known.erased.contains(user));
        assert_eq!(found, None, "an erased person is in a file");
    }

    async fn judge(mut self) {
        for job in [Job::Archive, Job::GiveUp, Job::Erase] {
            self.work(job).await;
        }
        self.assert_erased().await;
        let (world, expired) = (&self.world, self.expired_days().await);
        assert_eq!(verify_archive(&world.database, &world.store).await.unwrap().faults, []);
        let days = BTreeSet::from_iter(self.sent.values().map(|sent| Day::of(sent.time_ms).unwrap()));
        for &day in days.difference(&expired) {
            let gaps =
                [lost_clicks(&world.database, day).await.unwrap(), log_gaps(&world.database).await.unwrap()].concat();
            let (mut clicks, mut micros) = (0, 0);
            for (id, Sent { time_ms, shard, offset }) in
                self.sent.iter().filter(|(_, sent)| Day::of(sent.time_ms) == Some(day))
            {
                if self.alive.contains(id) {
                    clicks += 1;
                    micros += self.known.prices.range(..=time_ms).next_back().unwrap().1;
                } else if self.known.listed.contains(id) {
                    let has_it =
                        |gap: &LogGap| gap.shard == *shard && (gap.offset_from..gap.offset_to).contains(offset);
                    assert!(gaps.iter().any(has_it), "no gap names the lost offset {offset} of {shard:?}");
                }
            }
            let bill = run_day(world, day).await;
            assert_eq!(
                (bill.billed_clicks, bill.billed.iter().map(|money| money.amount_micros).sum()),
                (clicks, micros),
                "the bill of {day}"
            );
        }
        for (line, (day, clicks)) in &self.proven {
            if !expired.contains(day) && !self.days_with_losses.contains(day) {
                assert_eq!(proven_clicks(world, line).await, *clicks, "{line}");
            }
        }
    }
}

async fn proven_clicks(world: &World, line: &str) -> Vec<u64> {
    let audited = audit_line(world, line).await.unwrap();
    ProofBundle::read(&audited.proof(&world.database).await.unwrap().written())
        .unwrap()
        .verify(&key().public())
        .unwrap();
    audited.clicks.iter().map(|click| click.click_id.parse::<u64>().unwrap()).collect()
}

/// Tells a history that fails.
struct Steps {
    seed: u64,
    taken: Vec<Step>,
}

impl Drop for Steps {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("seed {}: {:?}", self.seed, self.taken);
        }
    }
}
