//! A row of the manifest for tests.

use std::ops::Range;

use chrono::DateTime;
use clicktally_database::billing::{ArchivedStream, ManifestFile};
use clicktally_proto::identity::shard_key::ShardId;

/// A manifest row of a file whose records arrived in this hour since 1970.
pub(crate) fn sample_file(shard: u16, offsets: Range<u64>, hour: i64) -> ManifestFile {
    ManifestFile {
        file: format!("{shard}/{}-{}", offsets.start, offsets.end),
        stream: ArchivedStream::Clicks,
        log_generation: 0,
        shard: ShardId(shard),
        offset_from: offsets.start,
        offset_to: offsets.end,
        rows: 2,
        bytes: 100,
        sha256: String::new(),
        hour: DateTime::from_timestamp(hour * 3_600, 0).expect("a time"),
    }
}
