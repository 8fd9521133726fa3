//! The key by which readers choose the files of a day.

use clicktally_archive::{ArchiveStore, ReportFiles};
use clicktally_database::reports::files::{AdRow, FileRows, Kind, Labels};

#[tokio::test]
async fn the_hash_of_listed_files_never_changes() {
    let folder = tempfile::tempdir().unwrap();
    let files = ReportFiles::in_task(&ArchiveStore::open(folder.path().to_str().unwrap()).unwrap());
    for (ad_id, key) in [(1, 0x4F1B_BCDC_BFA5_3E0A_i64), (1 << 32, 0x0EC0_FAE7_3FA5_3E0A)] {
        let mut rows = FileRows::new(Kind::AdCampaign);
        rows.add(&AdRow { ad_id, ..AdRow::default() }, Labels::default()).unwrap();
        let listed = rows.store(&files, "2026-11-23".parse().unwrap(), "").await.unwrap();
        assert_eq!(serde_json::to_value(listed).unwrap()["extent"]["first_key"], key);
    }
}
