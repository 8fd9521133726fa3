//! A file of reports that is read in ranges.

use clicktally_archive::{ArchiveStore, ReportFiles};
use clicktally_database::DatabaseError;
use clicktally_database::day_files::{Column, ColumnType, DayFile, DayFiles, Wanted, WrittenFile};

/// The last number does not compress, so the file is large enough to be read in ranges.
fn tuple(row: i64) -> Vec<u8> {
    let numbers = [row / 100, row % 100, 0, row.wrapping_mul(0x1E37_79B9_7F4A_7C15)];
    let fields = numbers.into_iter().flat_map(|number| [&8_i32.to_be_bytes()[..], &number.to_be_bytes()].concat());
    4_i16.to_be_bytes().into_iter().chain(fields).collect()
}

#[tokio::test]
async fn a_read_of_ranges_is_right_or_names_the_file_whichever_bit_has_flipped() {
    let folder = tempfile::tempdir().unwrap();
    let store = ArchiveStore::open(folder.path().to_str().unwrap()).unwrap();
    let files = ReportFiles::in_task(&store);
    let columns = ["a", "b", "c", "d"].map(|name| Column { name, of_type: ColumnType::Bigint }).into();
    let tuples = (0..30_000).flat_map(tuple).collect();
    let WrittenFile { file, bytes, sha256 } = files.write("reports/rows".to_owned(), columns, tuples).await.unwrap();
    let (path, file) = (folder.path().join(&file), DayFile { file, rows: 30_000, bytes, sha256 });
    let read = async || files.read(file.clone(), Wanted { first_ids: Some([100].into()), ..Wanted::default() }).await;
    let (right, whole) = (Vec::from_iter((10_000..10_100).flat_map(tuple)), std::fs::read(&path).unwrap());

    let mut noticed = 0;
    for byte in (0..whole.len()).rev().step_by(whole.len() / 40) {
        let mut damaged = whole.clone();
        damaged[byte] ^= 1 << (byte % 8);
        std::fs::write(&path, damaged).unwrap();
        match read().await {
            Ok(rows) => assert!(rows == right, "byte {byte}"),
            Err(DatabaseError::DayFileLost { .. }) => noticed += 1,
            Err(error) => panic!("byte {byte}: {error}"),
        }
    }
    assert!((5..20).contains(&noticed), "{noticed} flips were noticed, and a quarter of the file is read");
    for length in [0, whole.len() / 2] {
        std::fs::write(&path, &whole[..length]).unwrap();
        assert!(matches!(read().await, Err(DatabaseError::DayFileLost { .. })), "{length} bytes");
    }
}
