//! A database describes one archive, and no opener writes into another.

use std::path::Path;

use clicktally_archive::ArchiveError;
use clicktally_archive::ArchiveStore;
use clicktally_database::AdvisoryLock;

use crate::compaction_claims::archive_in_pieces;
use crate::environment::{Environment, World};

async fn open(world: &World, folder: &Path) -> Result<ArchiveStore, ArchiveError> {
    let location = folder.to_str().unwrap();
    let examined = ArchiveStore::examine(location, Some(&world.database)).await;
    let opened = ArchiveStore::open_shared(location, &world.database).await;
    assert_eq!(examined.is_ok(), opened.is_ok(), "{examined:?}, {opened:?}");
    opened
}

async fn start_node(world: &World, folder: &Path) {
    let store = ArchiveStore::open_current(folder.to_str().unwrap(), &world.database).await.unwrap();
    store.note_place(&world.database).await.unwrap();
}

async fn assert_refused(world: &World, folder: &Path) {
    let error = open(world, folder).await.unwrap_err();
    assert!(matches!(error, ArchiveError::OtherArchive { .. }) && error.to_string().contains("[archive] location"));
    assert_eq!(std::fs::read_dir(folder).unwrap().count(), 0, "nothing is written there");
}

pub(crate) async fn of_two_new_folders_one_becomes_the_archive(environment: &Environment) {
    let (world, folders) = (environment.world().await, [(); 2].map(|()| tempfile::tempdir().unwrap()));
    let opening = folders.iter().map(|folder| ArchiveStore::open_own(folder.path().to_str().unwrap(), &world.database));
    let opened = futures::future::join_all(opening).await;
    assert_eq!(opened.iter().filter(|store| store.is_ok()).count(), 1);
    assert_refused(&world, folders[usize::from(opened[0].is_ok())].path()).await;
}

pub(crate) async fn an_archive_without_an_id_is_known_by_its_files_and_may_be_moved(environment: &Environment) {
    let (world, other) = (environment.world().await, tempfile::tempdir().unwrap());
    archive_in_pieces(&world, 46).await;
    assert_refused(&world, other.path()).await;
    let store = open(&world, world.folder.path()).await.unwrap();
    assert_refused(&world, other.path()).await;

    // What remains is as an empty mount point.
    std::fs::rename(world.folder.path(), other.path()).unwrap();
    std::fs::create_dir(world.folder.path()).unwrap();
    assert!(matches!(store.put("raw/late", Vec::new()).await, Err(ArchiveError::OtherArchive { .. })));
    start_node(&world, other.path()).await;
    open(&world, other.path()).await.unwrap();

    // A copy has the same path and the same times, as on another machine.
    let (id, copy) = (other.path().join("archive-id"), other.path().join("copy"));
    assert!(std::process::Command::new("cp").arg("-a").args([&id, &copy]).status().unwrap().success());
    std::fs::rename(copy, id).unwrap();
    let error = open(&world, other.path()).await.unwrap_err();
    assert!(error.to_string().contains("it is a copy"), "{error}");
}

pub(crate) async fn a_copy_is_refused_until_it_has_the_newest_files_and_a_node_uses_it(environment: &Environment) {
    let (world, copy) = (environment.world().await, tempfile::tempdir().unwrap());
    open(&world, world.folder.path()).await.unwrap();
    std::fs::copy(world.folder.path().join("archive-id"), copy.path().join("archive-id")).unwrap();
    archive_in_pieces(&world, 46).await;
    let error = open(&world, copy.path()).await.unwrap_err();
    assert!(
        matches!(error, ArchiveError::OtherArchive { .. }) && error.to_string().contains("it lacks raw/"),
        "{error}"
    );

    std::fs::rename(world.folder.path().join("raw"), copy.path().join("raw")).unwrap();
    let error = open(&world, copy.path()).await.unwrap_err();
    assert!(error.to_string().contains("start a node first"), "{error}");

    // A node that has the archive under another path answers there.
    let moved = ArchiveStore::open(copy.path().to_str().unwrap()).unwrap();
    let _archiver = world.database.share_lock(AdvisoryLock::Archiver).await.unwrap();
    let error = ArchiveStore::open_shared(copy.path().to_str().unwrap(), &world.database).await.unwrap_err();
    assert!(error.to_string().contains("do not answer"), "{error}");
    let node = async {
        let mut answered = None;
        while moved.answer_roll_call(1, &mut answered).await.is_ok() {
            tokio::time::sleep(clicktally_archive::ROLL_CALL_POLL).await;
        }
    };
    tokio::select! {
        opened = open(&world, copy.path()) => drop(opened.unwrap()),
        () = node => panic!("the node cannot answer"),
    }
}
