//! Keeps the journal of the catalogue in the archive, on one node of the cluster.
//!
//! *Reads* each group's replica once a second. *Writes* a file for each group whose catalogue has changed.
//! *On restart*, and after any error, it writes a new base for each group.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::{ArchiveError, ArchiveStore, CatalogueJournal, JournalPosition};
use clicktally_database::{AdvisoryLock, LockSession};
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_runtime::retry::Backoff;
use clicktally_stream::sink::catalogue_news::Written;

use super::archiver::Archiving;

const PART: Part =
    Part::Job { name: "catalogue journal", consequence: "a restore would lack the newest terms, pauses and ads" };
const ROUND: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(15);
/// Every so many rounds, the writer proves that it has the lock and fresh replicas.
const PROOF_ROUNDS: u32 = 5;

pub(super) struct JournalWriter {
    archiving: Archiving,
    /// `None` on a standby.
    tenure: Option<Tenure>,
}

/// Lasts as long as the lock.
struct Tenure {
    session: LockSession,
    store: ArchiveStore,
    rounds: u32,
    groups: BTreeMap<GroupId, (JournalPosition, Written)>,
}

impl JournalWriter {
    pub(super) fn new(archiving: Archiving) -> JournalWriter {
        JournalWriter { archiving, tenure: None }
    }

    async fn obtain(&self) -> Result<Option<Tenure>, ArchiveError> {
        let session = self.archiving.database.try_lock(AdvisoryLock::CatalogueJournal).await?;
        let Some(session) = session else { return Ok(None) };
        Ok(Some(Tenure { session, store: self.archiving.store().await?, rounds: 0, groups: BTreeMap::new() }))
    }
}

#[async_trait]
impl Job for JournalWriter {
    fn plan(&self) -> Plan {
        Plan::every(ROUND, PART).with_backoff(Backoff::growing(ROUND, RETRY_PAUSE_MAX))
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let Some(cluster) = (self.archiving.own)() else { return Ok(Progress::Done) };
        let tenure = match self.tenure.take() {
            None => self.obtain().await.map_err(job_error)?,
            held => held,
        };
        // An error drops the tenure, so that another node can take over.
        let Some(mut tenure) = tenure else { return Ok(Progress::Done) };
        if tenure.rounds == 0 {
            tenure.session.require_held().await.map_err(JobError::retry)?;
            for group in self.archiving.groups.iter() {
                group.read_barrier().await.map_err(JobError::retry)?;
            }
        }
        tenure.rounds = (tenure.rounds + 1) % PROOF_ROUNDS;
        for group in self.archiving.groups.iter() {
            tenure.write(&self.archiving, cluster, group).await.map_err(job_error)?;
        }
        self.tenure = Some(tenure);
        Ok(Progress::Done)
    }
}

/// The archiver halts for the faults of the store and of PostgreSQL.
fn job_error(error: ArchiveError) -> JobError {
    match error {
        ArchiveError::LaterJournal { .. } | ArchiveError::JournalCodec(_) => error.into(),
        _ => JobError::retry(error),
    }
}

impl Tenure {
    async fn write(&mut self, archiving: &Archiving, cluster: ClusterId, group: &Group) -> Result<(), ArchiveError> {
        if self.groups.get(&group.id()).is_some_and(|(_, written)| group.read(|state| written.is_current(state))) {
            return Ok(());
        }
        let partitioner = Partitioner::new(archiving.config.cluster.groups);
        let journal = CatalogueJournal { store: self.store.clone(), cluster, partitioner, group: group.id() };
        let now_ms = archiving.clock.now_ms();
        if let Some((last, written)) = self.groups.get_mut(&group.id()) {
            let news = group.read(|state| written.news(state));
            if let Some(next) = last.next().filter(|_| news.has_all_terms) {
                *last = next;
                return journal.append(next, now_ms, written.take(news)).await;
            }
        }
        // PostgreSQL may be an older copy, and a new base deletes the files before it.
        if !self.groups.contains_key(&group.id())
            && let Some(catalogue) = journal.read().await?.catalogue
        {
            journal.reload_terms(&archiving.database, &catalogue).await?;
        }
        // The replica is read before PostgreSQL, because it keeps replaced terms until PostgreSQL has them.
        let mut written = Written::default();
        let (news, index) = group.read_at(|state, index| (written.news(state), index));
        let base = journal.write_base(&archiving.database, index, now_ms, written.take(news)).await?;
        self.groups.insert(group.id(), (base, written));
        Ok(())
    }
}
