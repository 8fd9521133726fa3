//! Keeps a second location equal to an archive that is in use, for backups and for moves.

use std::collections::BTreeSet;
use std::path::Path;

use clicktally_archive::error::ArchiveError;
use clicktally_archive::{ArchiveStore, Manifest, sha256_of};

pub(super) const ID_FILE: &str = "archive-id";

#[tokio::test]
async fn a_copy_gets_only_what_has_changed_loses_what_was_erased_and_overwrites_nothing_foreign() {
    let folder = tempfile::tempdir().unwrap();
    let open = |name: &str| ArchiveStore::open(folder.path().join(name).to_str().unwrap()).unwrap();
    let (archive, copy, foreign) = (open("archive"), open("copy"), open("foreign"));
    let names = async |store: &ArchiveStore| BTreeSet::from_iter(store.files("").await.unwrap());
    for name in [ID_FILE, "raw/hour=1/a.parquet", "raw/hour=1/erased.parquet", "work/task", "verdicts/_end"] {
        archive.put(name, "1".into()).await.unwrap();
    }
    let none = Manifest::default();
    assert_eq!(archive.copy_to(&copy, &none, false).await.unwrap().files_read, 4);

    archive.remove("raw/hour=1/erased.parquet").await.unwrap();
    archive.put("verdicts/_end", "2".into()).await.unwrap();
    archive.copy_to(&copy, &none, false).await.unwrap();
    assert_eq!(Vec::from_iter(names(&copy).await), [ID_FILE, "copy-sums", "raw/hour=1/a.parquet", "verdicts/_end"]);
    assert_eq!(copy.read("verdicts/_end").await.unwrap(), "2");

    foreign.put("photo.jpg", "mine".into()).await.unwrap();
    for (from, to) in [(&archive, &foreign), (&foreign, &copy), (&archive, &archive)] {
        assert!(matches!(from.copy_to(to, &none, false).await, Err(ArchiveError::NoCopy { .. })));
    }
    foreign.put(ID_FILE, "other".into()).await.unwrap();
    assert!(matches!(foreign.copy_to(&copy, &none, false).await, Err(ArchiveError::NoCopy { .. })));
    assert_eq!((names(&foreign).await.len(), names(&copy).await.len()), (2, 4));
    copy.put("restores/later/group-0", "seed".into()).await.unwrap();
    assert!(archive.copy_to(&copy, &none, false).await.unwrap_err().to_string().contains("was restored from"));
}

/// Keeps the file's size and time, as a decaying disk does.
fn decay(file: &Path) {
    let (modified, mut content) = (file.metadata().unwrap().modified().unwrap(), std::fs::read(file).unwrap());
    content[0] ^= 1;
    std::fs::write(file, content).unwrap();
    std::fs::File::open(file).unwrap().set_modified(modified).unwrap();
}

#[tokio::test]
async fn ten_backups_read_each_old_file_once_and_repair_either_side_from_the_other() {
    let folder = tempfile::tempdir().unwrap();
    let path = |side: &str, name: &str| folder.path().join(side).join(name);
    let [archive, copy, restored] =
        ["archive", "copy", "restored"].map(|side| ArchiveStore::open(path(side, "").to_str().unwrap()).unwrap());
    let mut manifest = Manifest::default();
    for name in (1..99).map(|number| format!("raw/{number}")).chain([ID_FILE, "invoice-numbers/CT/7"].map(String::from))
    {
        archive.put(&name, name.clone().into()).await.unwrap();
        manifest.sha256.extend(name.starts_with("raw").then(|| (name.clone(), sha256_of(name.as_bytes()))));
    }
    std::fs::create_dir(path("archive", "lost+found")).unwrap();
    std::fs::write(path("archive", "lost+found/#12"), "").unwrap();
    archive.copy_to(&copy, &manifest, false).await.unwrap();
    assert!(!path("copy", "lost+found").exists());

    for (side, name) in [("archive", "raw/1"), ("copy", "raw/2"), ("archive", "raw/3"), ("copy", "raw/3")] {
        decay(&path(side, name));
    }
    assert_eq!(copy.read_copy(Some(&restored)).await.unwrap(), ["raw/2", "raw/3"]);
    assert_eq!(restored.files("").await.unwrap().len(), 98);
    let (mut repaired, mut damaged) = (BTreeSet::new(), Vec::new());
    for _ in 0..10 {
        let copied = archive.copy_to(&copy, &manifest, false).await.unwrap();
        assert!(copied.files_read <= 10 + damaged.len() + copied.repaired.len(), "{copied:?}");
        repaired.extend(copied.repaired);
        damaged = copied.damaged;
    }
    assert_eq!((Vec::from_iter(repaired), damaged), (vec!["raw/1".into(), "raw/2".into()], vec!["raw/3".into()]));

    // These faults show in the listing, so the next backup finds them.
    archive.put("raw/3", "raw/3".into()).await.unwrap();
    archive.put("raw/4", "cut".into()).await.unwrap();
    archive.remove_all(vec!["raw/5".into(), "invoice-numbers/CT/7".into()]).await.unwrap();
    manifest.missing.push("raw/5".into());
    assert_eq!(archive.copy_to(&copy, &manifest, false).await.unwrap().damaged, [""; 0]);
    for name in ["raw/1", "raw/2", "raw/3", "raw/4", "raw/5", "invoice-numbers/CT/7"] {
        assert_eq!([archive.read(name).await.unwrap(), copy.read(name).await.unwrap()], [name; 2]);
    }
    // The manifest does not know these.
    let others = ["privacy/requests/1.json", "fraud-models/a.model"];
    for name in others {
        archive.put(name, "{}".into()).await.unwrap();
    }
    archive.copy_to(&copy, &manifest, false).await.unwrap();
    archive.put(others[0], "{".into()).await.unwrap();
    archive.remove(others[1]).await.unwrap();
    archive.copy_to(&copy, &manifest, false).await.unwrap();
    for name in others {
        assert_eq!([archive.read(name).await.unwrap(), copy.read(name).await.unwrap()], ["{}"; 2]);
    }
    decay(&path("copy", "copy-sums"));
    assert_eq!(copy.read_copy(None).await.unwrap(), ["copy-sums"]);
}
