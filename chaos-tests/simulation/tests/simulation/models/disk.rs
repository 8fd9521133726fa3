use clicktally_proto::identity::shard_key::GroupId;
use clicktally_raft_store::storage::{LogEntry, LogOperation, LogStorage};
use clicktally_simulation::nodes::{SimDisk, SimEnd};
use clicktally_simulation::random::Seed;

use crate::storage_contract::write;

const GROUP: GroupId = GroupId(0);

async fn append(log: &dyn LogStorage, index: u64) {
    write(log, GROUP, vec![LogOperation::Entries(vec![LogEntry { index, frame: vec![0] }])]).await;
}

#[tokio::test(start_paused = true)]
async fn a_restored_folder_is_that_of_the_day_it_was_copied_with_its_promises() {
    let disk = SimDisk::new(1, Seed(1).stream("disk"));
    let storage = disk.attach();
    let promises = storage.open_promises(GROUP).unwrap();
    let log = storage.open_log().unwrap();
    append(&*log, 1).await;
    promises.store(b"old", true).unwrap();
    disk.back_up();
    append(&*log, 2).await;
    promises.store(b"new", true).unwrap();
    assert_eq!(disk.backup_ends(GROUP), [Some(1)]);
    disk.detach(SimEnd::Killed);
    disk.restore(0);
    let storage = disk.attach();
    assert_eq!(storage.open_log().unwrap().last_index(GROUP).unwrap(), Some(1));
    assert_eq!(storage.open_promises(GROUP).unwrap().load().unwrap(), b"old");
    assert!(disk.is_rotten() && disk.take_restored() && !disk.take_restored());
    disk.wipe();
    assert!(!disk.is_rotten() && disk.backup_ends(GROUP).is_empty());
}
