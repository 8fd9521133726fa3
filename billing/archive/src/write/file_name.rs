//! The name of a file tells which records it has: those of one partition, between two offsets.
//!
//! A rewritten file keeps them, and gets a version: a successor of `A.parquet` is named like `A.r1482913.parquet`.

use std::ops::Range;

use chrono::{DateTime, NaiveDateTime, Utc};
use clicktally_database::billing::ArchivedStream;
use clicktally_proto::identity::shard_key::ShardId;

/// A version is the number of rewrites times this constant, plus a remainder from the content's hash. The hash keeps
/// names distinct when a restored cluster repeats a rewrite, because a backup may still name the original rewrite's
/// file.
const VERSIONS_PER_REWRITE: u64 = 1_000_000;

/// The scope of an offset. Offsets restart with each generation of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub stream: ArchivedStream,
    pub generation: u32,
    pub shard: ShardId,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileName {
    pub partition: Partition,
    /// The hour in which the file's records arrived.
    pub hour: DateTime<Utc>,
    pub offsets: Range<u64>,
}

impl FileName {
    /// The name of the file's first version. It is deterministic, so writing twice is harmless, and names sort by
    /// offset.
    pub fn written(&self) -> String {
        let FileName { partition: Partition { stream, generation, shard }, hour, offsets } = self;
        let log = if *generation == 0 { String::new() } else { format!("log={generation:05}/") };
        let (folder, hour) = (folder_of(*stream), hour.format("%Y-%m-%dT%H"));
        format!("{folder}/{log}hour={hour}/shard={:05}/{:020}-{:020}.parquet", shard.0, offsets.start, offsets.end)
    }

    /// Parses a file name. `None` if no archiver writes such a name.
    pub fn parse(name: &str) -> Option<FileName> {
        let (folder, _) = name.split_once('/')?;
        let stream = ArchivedStream::ALL.into_iter().find(|stream| folder_of(*stream) == folder)?;
        let part = |key: &str| name.split('/').find_map(|part| part.strip_prefix(key));
        let generation = part("log=").map_or(Some(0), |log| log.parse().ok())?;
        let partition = Partition { stream, generation, shard: ShardId(part("shard=")?.parse().ok()?) };
        let hour = NaiveDateTime::parse_from_str(&format!("{}:00", part("hour=")?), "%Y-%m-%dT%H:%M").ok()?.and_utc();
        let (from, to) = stem_of(name)?.0.rsplit_once('/')?.1.split_once('-')?;
        Some(FileName { partition, hour, offsets: from.parse().ok()?..to.parse().ok()? })
            .filter(|name| !name.offsets.is_empty())
    }
}

pub fn folder_of(stream: ArchivedStream) -> &'static str {
    match stream {
        ArchivedStream::Clicks => "raw",
        ArchivedStream::Conversions => "conversions",
        ArchivedStream::Verdicts => "verdicts",
    }
}

/// Splits a name into the stem of the file's first version and its version number. `None` if it is not a Parquet file.
pub fn stem_of(file: &str) -> Option<(&str, u64)> {
    let name = file.strip_suffix(".parquet")?;
    let rewritten = name.rsplit_once(".r").and_then(|(stem, version)| Some((stem, version.parse().ok()?)));
    rewritten.or(Some((name, 0)))
}

/// The name of the file's next version. `sha256` is the hash of the new content.
pub fn successor_name(file: &str, sha256: &str) -> String {
    let (stem, version) = stem_of(file).unwrap_or((file, 0));
    let of_content = u64::from_str_radix(&sha256[..8], 16).unwrap_or(0) % VERSIONS_PER_REWRITE;
    format!("{stem}.r{}.parquet", (version / VERSIONS_PER_REWRITE + 1) * VERSIONS_PER_REWRITE + of_content)
}
