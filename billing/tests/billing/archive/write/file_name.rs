//! The name of a file tells which records it has.

use clicktally_archive::file_name::{FileName, successor_name};
use clicktally_proto::identity::shard_key::ShardId;

#[test]
fn every_version_of_a_finished_file_tells_its_records() {
    let stem = "raw/log=00002/hour=2026-12-30T22/shard=00017/00000000000000000004-00000000000000000009";
    let first = format!("{stem}.parquet");
    let name = FileName::parse(&first).unwrap();
    assert_eq!((name.partition.generation, name.partition.shard, &name.offsets), (2, ShardId(17), &(4..9)));
    assert_eq!(name.written(), first);
    let second = successor_name(&format!("{stem}.r2.parquet"), "0000000f");
    assert_eq!(second, format!("{stem}.r1000015.parquet"));
    assert_eq!(successor_name(&second, "00000001"), format!("{stem}.r2000001.parquet"));
    assert_eq!(FileName::parse(&second), Some(name));
    assert_eq!(FileName::parse(&format!("{stem}.partial")), None);
}
