//! A node that only redirects trackers and spools their clicks, while its installation cannot run.
//!
//! It opens no replica, and writes to neither Kafka, PostgreSQL nor the archive, because any of them may be the wrong one.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, ensure};
use clicktally_api::access::access_file::AccessRules;
use clicktally_api::access::gate::Gate;
use clicktally_api::state::catalogue_copy::CatalogueCopy;
use clicktally_archive::{ArchiveStore, CatalogueJournal};
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};
use clicktally_runtime::halts::Part;
use clicktally_state::catalogue_changes::CatalogueChanges;

use crate::backup::{archive_copy_in, local};
use crate::config::Config;

/// The line that such a node logs once it listens.
pub const TRACKERS_LINE: &str = "clicktally node only serves trackers";
pub(super) const PART: Part = Part::Job { name: "installation", consequence: "trackers only redirect and spool" };

/// Trackers need no key, so they work also while the access file is unusable.
pub(super) fn closed_gate(cause: &anyhow::Error, clock: &Arc<dyn Clock>) -> Arc<Gate> {
    tracing::error!("every key is refused: {cause:#}");
    Arc::new(Gate::new(AccessRules::closed(), Arc::clone(clock)))
}

async fn journal_in(location: &str) -> anyhow::Result<(ArchiveStore, ClusterId)> {
    ensure!(local(location).is_none_or(Path::is_dir), "there is no folder {location}");
    let store = ArchiveStore::open(location)?;
    let cluster = CatalogueJournal::newest_cluster(&store).await?.context("the archive has no journal")?;
    Ok((store, cluster))
}

/// The campaigns and ads of the archive's journal, which is about a second older than the replica. Without the archive,
/// those of the last backup.
pub(super) async fn journaled_catalogue(config: &Config) -> Arc<CatalogueCopy> {
    let copy = CatalogueCopy::default();
    let read = async {
        let (store, cluster) = match journal_in(&config.archive_location()).await {
            Err(error) if !config.archive.backups.is_empty() => {
                tracing::warn!("only the ads of the last backup are known: {error:#}");
                journal_in(&archive_copy_in(&config.archive.backups)).await?
            }
            found => found?,
        };
        let partitioner = Partitioner::new(config.cluster.groups);
        for group in (0..partitioner.groups()).map(GroupId) {
            let journal = CatalogueJournal { store: store.clone(), cluster, partitioner, group };
            let catalogue = journal.read().await?.catalogue.unwrap_or_default();
            let mut changes = CatalogueChanges::default();
            changes
                .owners
                .extend(catalogue.terms.values().map(|known| (known.terms.campaign_id, known.terms.advertiser_id)));
            for (ad_id, ad) in catalogue.ads {
                changes.ads.push((ad_id, ad.campaign_id));
                changes.handovers.extend(ad.handovers);
                changes.moves.extend(ad.moves);
                changes.texts.extend(ad.texts.into_iter().map(|named| (named.id, named.text)));
            }
            copy.apply(changes);
        }
        anyhow::Ok(())
    };
    if let Err(error) = read.await {
        tracing::error!("the clicks of trackers that name no campaign are not counted: {error:#}");
    }
    Arc::new(copy)
}
