//! Where archive files live.

use clicktally_archive::error::ArchiveError;
use clicktally_archive::{ArchiveStore, sha256_of};
use clicktally_proto::next_move::NextMove;

use super::copy::ID_FILE;

#[tokio::test]
async fn a_file_written_is_the_file_hashed_and_a_second_write_replaces_it() {
    let folder = tempfile::tempdir().unwrap();
    let store = ArchiveStore::open(folder.path().to_str().unwrap()).unwrap();
    for content in ["one", "two"] {
        store.put("raw/hour=x/a.parquet", content.into()).await.unwrap();
        assert_eq!(store.sha256("raw/hour=x/a.parquet").await.unwrap(), sha256_of(content.as_bytes()));
    }
}

#[tokio::test]
async fn writers_of_one_file_at_once_all_succeed() {
    let folder = tempfile::tempdir().unwrap();
    let store = ArchiveStore::open(folder.path().to_str().unwrap()).unwrap();
    futures::future::try_join_all((0..64).map(|_| store.put("marks/7", "key".into()))).await.unwrap();
    assert_eq!(store.files("marks").await.unwrap(), ["marks/7"]);
}

#[tokio::test]
async fn a_file_that_cannot_be_written_leaves_nothing_and_names_the_folder_and_the_remedy() {
    let folder = tempfile::tempdir().unwrap();
    let store = ArchiveStore::open(folder.path().to_str().unwrap()).unwrap();
    // As the last step of a write, the rename fails like any other.
    std::fs::create_dir_all(folder.path().join("raw/a.parquet/in the way")).unwrap();
    let error = store.put("raw/a.parquet", "content".into()).await.unwrap_err();
    assert_eq!(error.next_move(), NextMove::Retry);
    assert!(error.to_string().contains("free space"), "{error}");
    assert!(error.to_string().contains(folder.path().canonicalize().unwrap().to_str().unwrap()), "{error}");
    let left: Vec<_> = std::fs::read_dir(folder.path().join("raw")).unwrap().map(|e| e.unwrap().file_name()).collect();
    assert_eq!(left, ["a.parquet"]);
}

#[tokio::test]
async fn what_a_killed_writer_has_left_is_deleted_and_a_running_write_is_not() {
    let folder = tempfile::tempdir().unwrap();
    let store = ArchiveStore::open(folder.path().to_str().unwrap()).unwrap();
    for (name, is_old) in [("raw/4-9.partial", true), ("raw/4-8.parquet", true), ("raw/running.partial", false)] {
        store.put(name, "clicks".into()).await.unwrap();
        if is_old {
            std::fs::File::open(folder.path().join(name)).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        }
    }
    // A backup cleans its destination. It leaves a file alone that the source has lost.
    let source = tempfile::tempdir().unwrap();
    let source = ArchiveStore::open(source.path().to_str().unwrap()).unwrap();
    for archive in [&source, &store] {
        archive.put(ID_FILE, "1".into()).await.unwrap();
    }
    source
        .copy_to(
            &store,
            &clicktally_archive::Manifest { missing: vec!["raw/4-8.parquet".to_owned()], ..Default::default() },
            false,
        )
        .await
        .unwrap();
    let mut left = store.files("raw").await.unwrap();
    left.sort();
    assert_eq!(left, ["raw/4-8.parquet", "raw/running.partial"]);
}

#[test]
fn a_bucket_without_a_name_is_refused() {
    assert!(matches!(ArchiveStore::open("s3:///x"), Err(ArchiveError::StoreLocation { .. })));
}
