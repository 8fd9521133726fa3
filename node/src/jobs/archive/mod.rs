//! Writes the archive, and merges its files.

pub(super) mod archiver;
mod compaction;
mod journal;
mod lag;
mod roll_call;
mod sharing;
mod verdict_copy;

use std::sync::Arc;

use clicktally_archive::Stalls;
use clicktally_archive::metrics::ArchiveMetrics;
use clicktally_database::billing::ArchivedStream;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::Jobs;
use tokio::task::JoinSet;

pub(crate) use self::archiver::Archiving;
pub(super) use self::roll_call::RollCall;
use super::cluster_job::start_locked;

/// The archivers run as `tasks`.
pub(super) fn start(jobs: &Jobs, archiving: &Archiving, tasks: &mut JoinSet<()>) {
    start_locked(jobs, &archiving.database, compaction::Compactor(archiving.clone()));
    jobs.start(sharing::Sharing(archiving.clone()));
    if !archiving.config.region.is_secondary() {
        jobs.start(journal::JournalWriter::new(archiving.clone()));
        start_locked(jobs, &archiving.database, verdict_copy::VerdictCopy(archiving.clone()));
    }
    let metrics = match ArchiveMetrics::register(prometheus::default_registry()) {
        Ok(metrics) => metrics,
        Err(error) => return jobs.halts.halted(Part::Archive, &error),
    };
    jobs.start(lag::ArchiveLag { archiving: archiving.clone(), metrics: metrics.clone(), stalls: Stalls::default() });
    for stream in ArchivedStream::ALL {
        let halts = Arc::clone(&jobs.halts);
        let archive = archiving.clone().run(stream, metrics.clone(), jobs.stop.clone());
        tasks.spawn(async move { halts.supervise(archiver::part_of(stream), archive).await });
    }
}
