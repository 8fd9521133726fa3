//! Carries erasures and opt-outs out: every node follows their subjects, and one removes them from the archive.
//! Between erasures it keeps the index of people.
//!
//! *Reads* `audit.privacy_request`. *Writes* what [`erase`] writes, and receipts. *Promises*: an erasure is closed only
//! after its subjects have left every file. The days that are not billed yet are reviewed for fraud before that.
//! *On restart* it goes on with the files that are left.

use clicktally_archive::index_people;
use clicktally_database::Day;
use clicktally_database::privacy::stored_secret;
use clicktally_proto::event_time::DAY_MS;
use std::sync::LazyLock;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::work::forget_rewritten;
use clicktally_archive::{ArchiveStore, erase};
use clicktally_billing::BillingError;
use clicktally_billing::attribution::remove_outdated_touches;
use clicktally_billing::proofs::read_key;
use clicktally_billing_privacy::Intake;
use clicktally_billing_privacy::PrivacyRequests;
use clicktally_database::audit::require_owner;
use clicktally_database::billing::peek_days_to_bill;
use clicktally_database::privacy::{oldest_open_erasure_s, open_erasures, refresh_hidden};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_metrics::{FIXED, registered};
use clicktally_privacy::{Hidden, Subjects};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_runtime::retry::Backoff;
use prometheus::IntGauge;

use crate::jobs::archive::Archiving;
use crate::jobs::billing::nights::reviewer;
use crate::jobs::cluster_job::ClusterJob;
use crate::rules::with_rules;

const WATCH: Part = Part::Job { name: "opt-outs", consequence: "new opt-outs and erasures are applied late" };
const PART: Part = Part::Job { name: "erasure", consequence: "the archive keeps the data of erased people" };

const REVIEW_WAIT: Duration = Duration::from_secs(3_600);
const INDEX_INTERVAL: Duration = Duration::from_secs(3_600);
/// A day is indexed once the parts of its merged files are deleted.
const PARTS_KEPT_MS: u64 = 26 * 3_600_000;

static OLDEST: LazyLock<IntGauge> = LazyLock::new(|| {
    let help = "Age of the oldest erasure whose subjects may still be in the archive";
    registered(IntGauge::new("clicktally_erasure_oldest_pending_seconds", help).expect(FIXED))
});

/// Keeps a node's subjects current. While PostgreSQL is away, the node goes by those that it has.
pub struct HiddenWatch {
    pub database: Database,
    pub hidden: Hidden,
}

#[async_trait]
impl Job for HiddenWatch {
    fn plan(&self) -> Plan {
        LazyLock::force(&OLDEST);
        Plan::every(Duration::from_secs(1), WATCH)
    }

    /// Other parts halt if PostgreSQL needs an operator.
    async fn run(&mut self) -> Result<Progress, JobError> {
        refresh_hidden(&self.database, &self.hidden).await.map_err(JobError::retry)?;
        // Here, so that the age grows also while a rewrite hangs, or no node has the role `archive`.
        if self.hidden.newest() > 0 {
            OLDEST.set(oldest_open_erasure_s(&self.database).await.map_err(JobError::retry)?.unwrap_or(0));
        }
        Ok(Progress::Done)
    }
}

pub(super) struct Eraser {
    pub(super) archiving: Archiving,
    /// PostgreSQL has every request of the archive.
    pub(super) is_reloaded: bool,
    /// When this node next looks for files to index, in monotonic time.
    pub(super) index_at: Duration,
}

#[async_trait]
impl ClusterJob for Eraser {
    const LOCK: AdvisoryLock = AdvisoryLock::Erasure;

    fn plan(&self) -> Plan {
        let backoff = Backoff::growing(Duration::from_secs(2), Duration::from_secs(60));
        Plan::every(Duration::from_secs(2), PART).with_backoff(backoff)
    }

    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        if !self.is_reloaded {
            // The archiver halts if this is another archive.
            let store = self.archiving.store().await.map_err(JobError::retry)?;
            PrivacyRequests { database, store: &store }.reload().await?;
            // Earlier releases left touches with unkeyed hashes.
            remove_outdated_touches(database, &store, None).await?;
            self.is_reloaded = true;
        }
        Ok(self.index_at <= self.archiving.clock.monotonic() || oldest_open_erasure_s(database).await?.is_some())
    }

    async fn run(&mut self, database: &Database, _: &mut LockSession) -> Result<Progress, JobError> {
        let Archiving { config, own, clock, .. } = &self.archiving;
        require_owner(database, own()).await?;
        let mut open = open_erasures(database).await?;
        if open.is_empty() {
            return self.index(database).await;
        }
        let (store, intake) = (self.archiving.store().await?, Intake::new(config.privacy_settings(), database.clone()));
        let requests = PrivacyRequests { database, store: &store };
        let signer = match config.invoices.key_file.as_str() {
            "" => requests.own_signer().await?,
            key_file => read_key(key_file.as_ref())?,
        };
        let key = requests.secret().await?.subject_key();
        let subjects = Subjects::new(key, open.iter().flat_map(|(_, hashes)| hashes.iter().copied()));
        // The archiver reads the requests before each file. So only a file that it has begun by now may hold a subject.
        intake.archive_log().await?;
        let options = config.erasure_options();
        requests.count(&options, &mut open).await?;
        let has_records =
            open.iter().any(|(request, _)| request.matched.as_ref().is_none_or(|matched| matched.records > 0));
        if has_records && !config.region.is_secondary() {
            review_unbilled_days(database, &store, &self.archiving).await;
        }
        let erased = erase(database, &store, &options, &subjects).await?;
        forget_rewritten(database, &store).await?;
        remove_outdated_touches(database, &store, None).await?;
        let now_ms = clock.now_ms();
        let last_copy_ms = intake.last_copy_gone_at_ms(now_ms).await?;
        tracing::info!(requests = open.len(), files = erased.files, clicks = erased.clicks, "erased from the archive");
        let still_open = open_erasures(database).await?;
        open.retain(|(request, _)| still_open.iter().any(|(other, _)| other.id == request.id));
        for erasure in open {
            requests.close(erasure, &signer, now_ms, last_copy_ms).await?;
        }
        Ok(Progress::Done)
    }
}

/// The review finds a flood by its user or address, and its verdicts survive the erasure. A review that fails or takes too
/// long does not hold the erasure up.
async fn review_unbilled_days(database: &Database, store: &ArchiveStore, Archiving { config, clock, .. }: &Archiving) {
    let review = async {
        let config = &with_rules(config, database).await?;
        let (reviewer, options) = (reviewer(config).await, config.daytime_options());
        let tomorrow = Day::of(clock.now_ms() + DAY_MS).ok_or(BillingError::Overflow("the time"))?;
        for day in peek_days_to_bill(database, tomorrow).await? {
            let work = options.open(database, store).await?;
            reviewer.before_billing(&work, day, &**clock).await?;
            work.close_part().await;
        }
        Ok::<_, BillingError>(())
    };
    let error = match tokio::time::timeout(REVIEW_WAIT, review).await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("it took more than {} s", REVIEW_WAIT.as_secs()),
    };
    tracing::warn!(error, "the erasure goes on without the review for fraud, so a flood of its subjects may be billed");
}

impl Eraser {
    async fn index(&mut self, database: &Database) -> Result<Progress, JobError> {
        let (Archiving { config, clock, .. }, store) = (&self.archiving, self.archiving.store().await?);
        // A secondary region gets its key from the primary.
        let secret = match config.region.is_secondary() {
            true => stored_secret(database).await?,
            false => Some(PrivacyRequests { database, store: &store }.secret().await?),
        };
        if let Some((secret, before)) = secret.zip(Day::of(clock.now_ms().saturating_sub(PARTS_KEPT_MS)))
            && index_people(database, &store, &config.erasure_options(), secret.subject_key(), before).await?
        {
            return Ok(Progress::Behind);
        }
        self.index_at = clock.monotonic() + INDEX_INTERVAL;
        Ok(Progress::Done)
    }
}
