//! Keeps a second location equal to an archive that is in use, for backups and for moves.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use clicktally_archive::ArchiveStore;
use clicktally_archive::error::ArchiveError;

pub(super) const ID_FILE: &str = "archive-id";

#[tokio::test]
async fn a_copy_gets_only_what_has_changed_loses_what_was_erased_and_overwrites_nothing_foreign() {
    let folder = tempfile::tempdir().unwrap();
    let open = |name: &str| ArchiveStore::open(folder.path().join(name).to_str().unwrap()).unwrap();
    let (archive, copy, foreign) = (open("archive"), open("copy"), open("foreign"));
    let names = async |store: &ArchiveStore| BTreeSet::from_iter(store.files("").await.unwrap());
    for name in [ID_FILE, "raw/hour=1/a.parquet", "raw/hour=1/erased.parquet", "work/task", "verdicts/_end"] {
        archive.put(name, "1".into()).await.unwrap();
        let file = std::fs::File::open(folder.path().join("archive").join(name)).unwrap();
        file.set_modified(UNIX_EPOCH + Duration::from_secs(1)).unwrap();
    }
    archive.copy_to(&copy, &[]).await.unwrap();
    assert_eq!(archive.copy_to(&copy, &[]).await.unwrap(), 0);

    archive.remove("raw/hour=1/erased.parquet").await.unwrap();
    archive.put("verdicts/_end", "2".into()).await.unwrap();
    archive.put("raw/hour=1/a.parquet", "damaged".into()).await.unwrap();
    archive.copy_to(&copy, &["raw/hour=1/a.parquet".to_owned()]).await.unwrap();
    assert_eq!(copy.read("raw/hour=1/a.parquet").await.unwrap(), "1");
    assert_eq!(Vec::from_iter(names(&copy).await), [ID_FILE, "raw/hour=1/a.parquet", "verdicts/_end"]);
    assert_eq!(copy.read("verdicts/_end").await.unwrap(), "2");

    foreign.put("photo.jpg", "mine".into()).await.unwrap();
    for (from, to) in [(&archive, &foreign), (&foreign, &copy), (&archive, &archive)] {
        assert!(matches!(from.copy_to(to, &[]).await, Err(ArchiveError::NoCopy { .. })));
    }
    foreign.put(ID_FILE, "other".into()).await.unwrap();
    assert!(matches!(foreign.copy_to(&copy, &[]).await, Err(ArchiveError::NoCopy { .. })));
    assert_eq!((names(&foreign).await.len(), names(&copy).await.len()), (2, 3));
    copy.put("restores/later/group-0", "seed".into()).await.unwrap();
    assert!(archive.copy_to(&copy, &[]).await.unwrap_err().to_string().contains("was restored from"));
}
