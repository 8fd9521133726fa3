//! Whether the Kafka, the database and the archive of a configuration are those of its cluster. A starting node and
//! `doctor` both ask.

use clicktally_archive::{ArchiveError, ArchiveStore};
use clicktally_database::billing::archive_identity::newest_archived_file;
use clicktally_database::restoration::{claimed_at_micros, owner};
use clicktally_database::schema::newest_migration;
use clicktally_database::{Database, DatabaseError};
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_raft_store::peers::introduction::{Services, services_at};
use clicktally_raft_store::peers::transport::PeerTransport;
use clicktally_stream::cluster::own_services::{Verdict, compare_databases};
use futures::future::join_all;

use crate::config::{Config, Role};

/// The answers of the members at these addresses, as far as they give one.
pub(crate) async fn ask_members(transport: &dyn PeerTransport, addresses: &[String]) -> Vec<Services> {
    let answers = join_all(addresses.iter().map(|address| services_at(transport, address))).await;
    answers.into_iter().flatten().collect()
}

/// `found`: the id of the raw topic that `[log]` names. `None`: there is no such topic.
pub(crate) fn judge_topic(config: &Config, counted: LogId, found: Option<LogId>) -> Verdict {
    if found == Some(counted) {
        return Verdict::Own;
    }
    let topic = config.log.connection().topic(RAW_CLICKS);
    Verdict::Foreign(format!(
        "the topic {topic} at {} is not the one that this cluster counts, whose id is {counted}: give [log] brokers and \
         topic_prefix the values of the other nodes. If the cluster's topic is lost, count the new one: `clicktally cluster \
         adopt-log --by WHO --reason TEXT`",
        config.log.brokers
    ))
}

pub(crate) async fn judge_owner(database: &Database, cluster: ClusterId) -> Option<Verdict> {
    let owner = owner(database).await.ok()??;
    let foreign = DatabaseError::ForeignDatabase { cluster, owner };
    Some(if owner == cluster { Verdict::Own } else { Verdict::Foreign(foreign.to_string()) })
}

/// Compares the database with those of other members. A cluster claims any empty database, so its owner does not tell.
/// Call this after the members have answered, because one of them may just have claimed this very database.
pub(crate) async fn judge_database(database: &Database, others: &[Services]) -> Option<Verdict> {
    let others = Vec::from_iter(others.iter().filter_map(|other| other.database));
    if others.is_empty() {
        return None;
    }
    compare_databases(claimed_at_micros(database).await.ok()?, &others)
}

/// A cluster claims any empty database, and would go on without its books. The archive shows that it has had another.
pub(crate) async fn lost_books(config: &Config, database: &Database) -> Result<Option<String>, DatabaseError> {
    let (version, location) = (database.schema_version().await?, config.archive_location());
    // A subcommand may have migrated it. A cluster of the first release has no id, but it has a manifest.
    let is_empty = version == 0
        || version >= newest_migration()
            && owner(database).await?.is_none()
            && newest_archived_file(database).await?.is_none();
    let reads_archive = config.has(Role::Archive) || config.has(Role::Serve);
    // Other parts report an archive that does not answer.
    let is_lost = is_empty && reads_archive && ArchiveStore::has_records(&location).await.unwrap_or(false);
    // Another node of a new cluster may have claimed the database and written the archive meanwhile.
    Ok((is_lost && owner(database).await?.is_none()).then(|| {
        format!(
            "the database is empty, but the archive {location} is in use, so the books are lost or [postgres] url is wrong: \
             correct it, or run `clicktally restore --database-only`; without a backup, run `clicktally billing adopt-database`"
        )
    }))
}

pub(crate) async fn judge_archive(location: &str, database: &Database) -> Option<Verdict> {
    match ArchiveStore::is_described(location, database).await {
        Err(error @ ArchiveError::OtherArchive { .. }) => Some(Verdict::Foreign(error.to_string())),
        is_described => is_described.ok()?.then_some(Verdict::Own),
    }
}
