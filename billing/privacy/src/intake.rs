//! Takes erasures and opt-outs, from HTTP and from the command line.
//!
//! *Reads* the archive, to count the records of subjects. *Writes* what [`PrivacyRequests`] writes.

use std::time::Duration;

use clicktally_archive::{ArchiveStore, Matches, count_matches, wait_for_all_topics};
use clicktally_database::audit::{AuditedRequest, add_requests};
use clicktally_database::{AdvisoryLock, Database};
use clicktally_kafka::TopicAdmin;
use clicktally_ports::{ErasureCount, IntakeError, PrivacyIntake};
use clicktally_privacy::matched::Matched;
use clicktally_privacy::request::{Request, RequestKind, SUBJECTS_MAX, is_broad};
use clicktally_privacy::{Subject, SubjectKey, Subjects};
use clicktally_proto::click_log::LogError;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::UnixMillis;

use crate::error::PrivacyError;
use crate::requests::PrivacyRequests;
use async_trait::async_trait;
use tokio::sync::Mutex;

use crate::log_lifetime::log_lifetime_ms;
use crate::settings::PrivacySettings;

/// Number of newest clicks that are sampled to detect a broad subject, such as a placeholder that many people share.
const SAMPLE_ROWS: u64 = 1_000_000;
/// How long a request waits for Kafka or the archiver.
const PATIENCE: Duration = Duration::from_secs(5);
const ARCHIVE_DEADLINE: Duration = Duration::from_secs(30);
/// A margin for Kafka to delete expired segments. By default, brokers check every five minutes.
const DELETION_MS: u64 = 60 * 60 * 1_000;

pub struct Intake {
    settings: PrivacySettings,
    database: Database,
    /// One sample and one dry run at a time, because each holds a file in memory.
    counting: [Mutex<()>; 2],
}

impl Intake {
    pub fn new(settings: PrivacySettings, database: Database) -> Intake {
        Intake { settings, database, counting: Default::default() }
    }

    /// Returns once the archive has every click, verdict and conversion that is in Kafka now.
    #[clicktally_proto::boxed]
    pub async fn archive_log(&self) -> Result<(), PrivacyError> {
        let PrivacySettings { log, partitioner, .. } = &self.settings;
        Ok(wait_for_all_topics(&self.database, log, *partitioner, ARCHIVE_DEADLINE).await?)
    }

    /// The time at which the last copy of data that is erased now will be gone. `None` if Kafka's retention has no
    /// limit.
    #[clicktally_proto::boxed]
    pub async fn last_copy_gone_at_ms(&self, now_ms: UnixMillis) -> Result<Option<UnixMillis>, LogError> {
        let admin = TopicAdmin::new(self.settings.log.clone(), self.settings.partitioner, None);
        let kept_ms = log_lifetime_ms(&admin.settings().await?).map(|ms| self.settings.other_copies.lifetime_ms(ms));
        Ok(kept_ms.map(|kept_ms| kept_ms.saturating_add(now_ms + DELETION_MS)))
    }

    async fn store(&self) -> Result<ArchiveStore, IntakeError> {
        ArchiveStore::open_own(&self.settings.archive_location, &self.database).await.map_err(unavailable)
    }

    async fn count_newest(&self, subjects: &[Subject], rows_max: u64) -> Result<(Matches, Matched), IntakeError> {
        let _alone = self.counting[usize::from(rows_max > SAMPLE_ROWS)].lock().await;
        // These hashes are not stored, so they need no secret key.
        let key = SubjectKey::default();
        let (store, hashes) = (self.store().await?, key.hashes(subjects));
        let subjects = Subjects::new(key, hashes.iter().copied());
        let found = count_matches(&self.database, &store, &subjects, rows_max).await.map_err(unavailable)?;
        let matched = found.tally.matched(&hashes);
        Ok((found, matched))
    }

    /// Rejects a broad subject unless `is_forced`. Returns what the subjects match, if the sample covered every record.
    async fn sample(&self, subjects: &[Subject], is_forced: bool) -> Result<Option<Matched>, IntakeError> {
        // Archive Kafka's records first: after the request the archiver omits the subjects, so their records could no
        // longer be counted. The timeout keeps a stalled archiver from delaying an erasure.
        let is_archived = matches!(tokio::time::timeout(PATIENCE, self.archive_log()).await, Ok(Ok(())));
        let (found, matched) = match self.count_newest(subjects, SAMPLE_ROWS).await {
            Err(_) if is_forced => return Ok(None),
            counted => counted?,
        };
        let Matches { largest: clicks, read: clicks_read, is_complete, .. } = found;
        if is_forced || !is_broad(clicks, clicks_read) {
            return Ok((is_archived && is_complete).then_some(matched));
        }
        Err(IntakeError::Refused(format!(
            "one subject matches {clicks} of the newest {clicks_read} clicks, so it may be a placeholder or a proxy \
             that many people share; nothing was changed: leave it out, or repeat with force (--force)"
        )))
    }
}

#[async_trait]
impl PrivacyIntake for Intake {
    async fn count(&self, subjects: &[Subject]) -> Result<ErasureCount, IntakeError> {
        check_size(subjects)?;
        self.archive_log().await.map_err(unavailable)?;
        let (found, matched) = self.count_newest(subjects, u64::MAX).await?;
        Ok(ErasureCount {
            subjects: Subjects::of(subjects).len() as u64,
            clicks: found.matched,
            clicks_read: found.read,
            largest_subject_clicks: found.largest,
            matched_records: matched.records,
            unmatched_subjects: matched.unmatched_subjects,
            unmatched: matched.unmatched,
        })
    }

    async fn submit(&self, kind: RequestKind, subjects: &[Subject], is_forced: bool) -> Result<Request, IntakeError> {
        if let Some(refusal) = &self.settings.refusal {
            return Err(IntakeError::Refused(refusal.clone()));
        }
        check_size(subjects)?;
        let matched = self.sample(subjects, is_forced).await?;
        let (now_ms, mut last_copy_ms) = (SystemClock.now_ms(), None);
        if kind == RequestKind::Erasure {
            // This is an estimate. The erasure job replaces it when it closes the request.
            let asked = tokio::time::timeout(PATIENCE, self.last_copy_gone_at_ms(now_ms)).await;
            last_copy_ms = asked.ok().and_then(Result::ok).flatten();
        }
        let requests = PrivacyRequests { database: &self.database, store: &self.store().await? };
        requests.add(kind, subjects, now_ms, last_copy_ms, matched).await.map_err(unavailable)
    }
}

fn check_size(subjects: &[Subject]) -> Result<(), IntakeError> {
    match subjects.len() {
        0 => Err(IntakeError::Refused("the request names no person: give a user_id or an ip_address".to_owned())),
        1..=SUBJECTS_MAX => Ok(()),
        _ => Err(IntakeError::Refused(format!("a request may name {SUBJECTS_MAX} subjects: split it"))),
    }
}

fn unavailable(error: impl Into<PrivacyError>) -> IntakeError {
    IntakeError::Unavailable(Box::new(error.into()))
}

/// Records in the audit log that a subcommand begins. `what` must not hold a subject.
///
/// # Errors
/// PostgreSQL does not answer.
#[clicktally_proto::boxed]
pub async fn audit(database: &Database, by: &str, what: &str) -> Result<(), PrivacyError> {
    let (at_ms, method) = (SystemClock.now_ms(), "COMMAND".to_owned());
    let record = AuditedRequest { at_ms, caller: by.to_owned(), method, path: what.to_owned(), status: 0 };
    // Subcommands share the audit chain of node id 0, which no real node has.
    let _alone = database.lock(AdvisoryLock::CommandAudit).await?;
    Ok(add_requests(database, 0, &[record]).await?)
}
