//! Turns tuples of PostgreSQL's binary `COPY` into a Parquet file, and the wanted rows of such a file back.

use clicktally_archive::{ArchiveStore, ReportFiles};
use clicktally_database::day_files::{Column, ColumnType, DayFile, DayFiles, Wanted, WrittenFile};
use clicktally_proto::event_time::Minute;

/// PostgreSQL counts time from 2000.
const EPOCH_MICROS: i64 = 946_684_800_000_000;
/// In place of a field's length.
const NULL: i32 = -1;

fn tuple(row: i64) -> Vec<u8> {
    let time = (row % 100 + 30_000_000) * 60_000_000 - EPOCH_MICROS;
    let (numbers, text) = ([row / 1_000, row / 100 % 10, time].map(i64::to_be_bytes), format!("é{}", row % 7));
    let mut tuple = 5_i16.to_be_bytes().to_vec();
    for field in numbers.iter().map(|number| &number[..]).chain([text.as_bytes()]) {
        tuple.extend([&i32::try_from(field.len()).unwrap().to_be_bytes()[..], field].concat());
    }
    tuple.extend(if row % 3 == 0 { NULL.to_be_bytes().to_vec() } else { vec![0, 0, 0, 1, 0xff] });
    tuple
}

#[tokio::test]
async fn the_wanted_tuples_come_back_as_they_were_across_row_groups() {
    use ColumnType::{Bigint, Bytes, Text, Timestamp};
    let columns = [("a", Bigint), ("b", Bigint), ("c", Timestamp), ("d", Text), ("e", Bytes)];
    let all: Vec<u8> = (0..30_000).flat_map(tuple).collect();
    let folder = tempfile::tempdir().unwrap();
    let files = ReportFiles::in_task(&ArchiveStore::open(folder.path().to_str().unwrap()).unwrap());
    let columns = columns.map(|(name, of_type)| Column { name, of_type }).into();
    let WrittenFile { file, bytes, sha256 } =
        files.write("reports/rows".to_owned(), columns, all.clone()).await.unwrap();
    let file = DayFile { file, rows: 30_000, bytes, sha256 };
    let read = async |wanted| files.read(file.clone(), wanted).await.unwrap();
    assert!(read(Wanted::default()).await == all);

    let times = [Minute(30_000_005)..Minute(30_000_007), Minute(30_000_099)..Minute(30_000_200)];
    let wanted = Wanted { first_ids: Some([8, 29].into()), second_id: Some(1), times: Some(times.into()) };
    let rows = [8_105, 8_106, 8_199, 29_105, 29_106, 29_199];
    assert_eq!(read(wanted).await, rows.into_iter().flat_map(tuple).collect::<Vec<u8>>());
}
