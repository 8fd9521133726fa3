//! The journal of a group's catalogue.

use clicktally_archive::{ArchiveStore, CatalogueJournal, JournalPosition, Journaled};
use clicktally_database::catalog::CatalogueChange;
use clicktally_proto::delivery::CampaignState::Paused;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};

#[tokio::test]
async fn only_the_highest_base_is_read_and_a_lost_or_damaged_file_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let store = ArchiveStore::open(folder.path().to_str().unwrap()).unwrap();
    let journal =
        CatalogueJournal { store, cluster: ClusterId([1; 16]), partitioner: Partitioner::new(1), group: GroupId(0) };
    let pause = async |base: u64, number: u32, campaign_id: u64| {
        let changes = vec![CatalogueChange::State(campaign_id, Paused)];
        journal.append(JournalPosition { base, number }, 0, changes).await.unwrap();
    };
    let read = async || {
        let Journaled { catalogue, fault } = journal.read().await.unwrap();
        (Vec::from_iter(catalogue.unwrap_or_default().states.into_keys()), fault.unwrap_or_default())
    };
    // The cluster of base 5 was replaced by a restore, and writes again.
    for (base, number, campaign_id) in [(5, 0, 1), (900, 0, 2), (900, 1, 3), (5, 1, 4)] {
        pause(base, number, campaign_id).await;
    }
    assert_eq!(read().await, (vec![2, 3], String::new()));
    for (base, number, missing) in [(950, 1, "950-0000"), (900, 3, "900-0002")] {
        pause(base, number, 5).await;
        let (paused, fault) = read().await;
        assert!(paused == [2, 3] && fault.contains(missing), "{paused:?} {fault}");
    }
    let file = journal.store.files("").await.unwrap().into_iter().find(|file| file.ends_with("900-0001")).unwrap();
    let whole = journal.store.read(&file).await.unwrap();
    journal.store.put(&file, whole[..whole.len() - 1].to_vec()).await.unwrap();
    let (paused, fault) = read().await;
    assert!(paused == [2] && fault.contains("900-0001"), "{paused:?} {fault}");
}
