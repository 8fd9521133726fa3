//! The life of a file.

use std::ops::Range;

use chrono::DateTime;
use clicktally_archive::file_life::{PartitionFiles, Piece, Source, Step, Unnamed, Writer};
use clicktally_archive::file_name::{FileName, Partition};
use clicktally_database::billing::known_files::Life::{Expired, GivenUp, Listed, Merged};
use clicktally_database::billing::known_files::{KnownFile, Life};
use clicktally_database::billing::{ArchivedStream, ManifestFile};
use clicktally_proto::identity::shard_key::ShardId;

use crate::archive::sample_file::sample_file;

/// Files are written as `FROM-TO`, with `.rN` for a version.
fn offsets(file: &str) -> Range<u64> {
    let (from, to) = file.split('.').next().unwrap().split_once('-').unwrap();
    from.parse().unwrap()..to.parse().unwrap()
}

fn files(known: &[(&str, Life)], stored: &str, writer: Writer) -> PartitionFiles {
    let known = known.iter().map(|(file, life)| KnownFile {
        file: ManifestFile { file: format!("{file}.parquet"), ..sample_file(0, offsets(file), 0) },
        life: *life,
        is_in_manifest: !matches!(life, Merged { .. }),
        days: Vec::new(),
        event_times_ms: None,
    });
    let partition = Partition { stream: ArchivedStream::Clicks, generation: 0, shard: ShardId(0) };
    let name =
        |file| (format!("{file}.parquet"), FileName { partition, hour: DateTime::default(), offsets: offsets(file) });
    PartitionFiles {
        known: known.collect(),
        stored: stored.split_whitespace().map(name).collect(),
        writer,
        ..Default::default()
    }
}

fn piece(offsets: Range<u64>, source: &str) -> Piece {
    let source = match source {
        "log" => Source::Log,
        "nowhere" => Source::Nowhere,
        file => Source::File(format!("{file}.parquet")),
    };
    Piece { offsets, source }
}

#[test]
fn a_missing_file_is_rebuilt_from_any_version_its_parts_or_a_merged_file() {
    let steps = |known: &[(&str, Life)], stored| files(known, stored, Writer::Archiver).steps();
    assert_eq!(steps(&[("0-5", Listed), ("5-9", Expired)], "0-5 0-5.r1 9-12"), []);
    for (known, stored) in [("0-5.r2", "0-5"), ("0-5", "0-5.r10")] {
        assert_eq!(steps(&[(known, Listed)], stored), [Step::Rebuild(0, vec![piece(0..5, stored)])]);
    }
    assert_eq!(steps(&[("0-9", GivenUp)], "0-5 5-9"), [Step::Rebuild(0, vec![piece(0..5, "0-5"), piece(5..9, "5-9")])]);
    let parts = [("0-5", Merged { is_billed: false }), ("5-9", Merged { is_billed: true }), ("0-9", Listed)];
    assert_eq!(steps(&parts, "0-9"), [Step::Forget(0), Step::Rebuild(1, vec![piece(5..9, "0-9")])]);
    assert_eq!(files(&[("0-9", Listed)], "0-5 5-9", Writer::Importer).steps(), [Step::GiveUp(0)]);
}

#[test]
fn only_offsets_that_neither_a_file_nor_kafka_has_are_lost() {
    let mut partition = files(&[("0-9", Listed), ("9-12", GivenUp)], "0-3 14-20 15-25 30-40", Writer::None);
    let beyond = [
        piece(12..14, "nowhere"),
        piece(14..20, "14-20"),
        piece(20..25, "15-25"),
        piece(25..30, "nowhere"),
        piece(30..40, "30-40"),
    ];
    let split = Step::Split(0, vec![piece(0..3, "0-3"), piece(3..9, "nowhere")]);
    assert_eq!(partition.steps(), [split, Step::Append(beyond.into())]);
    partition.in_log = 6..50;
    let split = Step::Split(0, vec![piece(0..3, "0-3"), piece(3..6, "nowhere"), piece(6..9, "log")]);
    assert_eq!(partition.steps(), [split, Step::Rebuild(1, vec![piece(9..12, "log")])]);
}

#[test]
fn files_beyond_the_manifest_enter_it_if_the_archiver_cannot_read_on() {
    let mut partition = files(&[("0-5", Listed)], "0-5 5-9", Writer::Archiver);
    partition.in_log = 5..20;
    assert_eq!(partition.steps(), []);
    partition.in_log = 7..20;
    assert_eq!(partition.steps(), [Step::Append(vec![piece(5..9, "5-9")])]);
}

#[test]
fn a_file_is_deleted_only_if_the_rows_of_its_offsets_have_their_files() {
    let known = [("0-5.r1", Listed), ("5-9", Listed), ("9-12", GivenUp), ("12-15", Expired)];
    let fates = |writer| {
        Vec::from_iter(files(&known, "0-5 0-5.r1 12-15 14-20 5-7 9-10", writer).unnamed().iter().map(|(_, fate)| *fate))
    };
    let beyond =
        [(Writer::Archiver, Unnamed::Kept), (Writer::Importer, Unnamed::OfImport), (Writer::None, Unnamed::Leftover)];
    for (writer, beyond) in beyond {
        assert_eq!(fates(writer), [Unnamed::Orphan, Unnamed::Orphan, beyond, Unnamed::Kept, Unnamed::Leftover]);
    }
}
