//! Reads every store to its end. Stores are scanned in the order in which clicks move through them, so that a moving
//! click is not missed.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use clicktally_archive::work::WORK_FOLDER;
use clicktally_archive::{ArchiveStore, Reader, RecordsToEnd};
use clicktally_archive_file::touches::{UserCipher, is_file_of_touches};
use clicktally_database::Database;
use clicktally_database::dump::Dump;
use clicktally_database::privacy::stored_secret;
use clicktally_kafka::{KafkaLog, TopicReaders};
use clicktally_proto::click_log::{LOG_CLOCK, RAW_CLICKS};
use clicktally_proto::identity::shard_key::ShardId;
use futures::future::LocalBoxFuture;
use serde::Serialize;

use crate::search::{Findings, ScanTargets, SpoolDecoder};

const TABLE_PART_BYTES: usize = 1 << 20;
/// Maximum number of times that the archive is listed again while its files are being replaced.
const LISTINGS_MAX: usize = 10;

/// Where a scan looks for files.
pub struct ScannedFiles {
    /// A folder or a bucket.
    pub archive_location: String,
    /// The node's data folder. It may be absent if the node has not started yet.
    pub data_dir: PathBuf,
    /// Further files and folders.
    pub paths: Vec<PathBuf>,
    /// Decodes a spool file into records of Kafka's raw topic.
    pub records_of_spool: SpoolDecoder,
}

#[derive(Debug, Default, Serialize)]
pub struct Scan {
    /// The number of records, in all stores, that contain a searched value.
    pub found: u64,
    pub stores: Vec<Findings>,
    /// What could not be read. The scan proves nothing about it.
    pub unread: Vec<String>,
}

impl Scan {
    fn add(&mut self, store: String, findings: Findings, read: anyhow::Result<()>) {
        self.found += findings.found;
        self.unread.extend(read.err().map(|error| format!("{store}: {error:#}")));
        self.stores.push(Findings { store, ..findings });
    }
}

/// The future is boxed, so that the command line does not compile it again.
pub fn scan<'a>(
    places: &'a ScannedFiles,
    database: &'a Database,
    log: &'a KafkaLog,
    targets: &'a ScanTargets,
) -> LocalBoxFuture<'a, Scan> {
    Box::pin(async move {
        let mut scan = Scan::default();
        for path in std::iter::once(&places.data_dir).chain(&places.paths) {
            let mut findings = Findings::default();
            let read = match std::fs::metadata(path) {
                Err(error) if *path != places.data_dir => Err(error.into()),
                _ => files(path, places, targets, &mut findings),
            };
            scan.add(format!("files {}", path.display()), findings, read);
        }
        if let Err(error) = topics(log, targets, &mut scan).await {
            scan.unread.push(format!("kafka: {error:#}"));
        }
        let (mut archived, mut rows) = (Findings::default(), Findings::default());
        let read = archive(&places.archive_location, database, targets, &mut archived).await;
        scan.add("archive".to_owned(), archived, read);
        let read = tables(database, targets, &mut rows).await;
        scan.add("postgres".to_owned(), rows, read);
        scan
    })
}

/// Searches a file, or a folder recursively. Skips the archive, which may be in a node's folder, and symbolic links
/// below `path`.
fn files(path: &Path, places: &ScannedFiles, targets: &ScanTargets, findings: &mut Findings) -> anyhow::Result<()> {
    let read = |findings: &mut Findings| -> anyhow::Result<()> {
        if !path.is_dir() {
            let name = path.to_string_lossy();
            if path.extension().is_some_and(|extension| extension == "clicks" || extension == "damaged") {
                findings.see_spool(targets, &name, &std::fs::read(path)?, places.records_of_spool);
                return Ok(());
            }
            return findings.see_file(targets, &name, &mut File::open(path)?);
        }
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            if entry.path() != Path::new(&places.archive_location)
                && entry.file_type().is_ok_and(|kind| kind.is_file() || kind.is_dir())
            {
                files(&entry.path(), places, targets, findings)?;
            }
        }
        Ok(())
    };
    match read(findings) {
        // A missing file is not an error, because a running node deletes files.
        Err(error) if error.downcast_ref::<io::Error>().is_some_and(|io| io.kind() == ErrorKind::NotFound) => Ok(()),
        read if path.is_dir() => read,
        read => read.with_context(|| path.display().to_string()),
    }
}

async fn topics(log: &KafkaLog, targets: &ScanTargets, scan: &mut Scan) -> anyhow::Result<()> {
    let mut partitions = log.partitions().await?.context("a topic is missing: a node creates it at its start")?;
    // Skip the clock's topic: its records are empty, and nodes have no right to read them.
    partitions.retain(|(topic, _)| *topic != LOG_CLOCK);
    partitions.sort_by_key(|(topic, _)| (*topic != RAW_CLICKS, *topic));
    for partitions in partitions.chunk_by(|a, b| a.0 == b.0) {
        let (topic, mut findings) = (partitions[0].0, Findings::default());
        let mut take = |record: &[u8]| findings.see_record(targets, topic, record);
        let read = read_topic(&log.topic_readers(topic)?, partitions.len(), &mut take).await;
        scan.add(format!("kafka {topic}"), findings, read);
    }
    Ok(())
}

async fn read_topic(readers: &TopicReaders, partitions: usize, take: &mut dyn FnMut(&[u8])) -> anyhow::Result<()> {
    let id = readers.topic_id().await?;
    for partition in (0..u16::try_from(partitions)?).map(ShardId) {
        let offsets = 0..readers.end_offset(partition).await?;
        let Some(mut read) = RecordsToEnd::of_topic(readers, id, partition, offsets).await? else { continue };
        while let Some(records) = read.next_records().await? {
            records.iter().for_each(|record| take(&record.value));
        }
    }
    Ok(())
}

/// Searches every file that the store lists, including files that the manifest has lost or replaced.
async fn archive(
    location: &str,
    database: &Database,
    targets: &ScanTargets,
    findings: &mut Findings,
) -> anyhow::Result<()> {
    let reader = Reader::open(database, &ArchiveStore::open_own(location, database).await?).await?;
    let cipher = UserCipher(stored_secret(database).await?.map(|secret| secret.subject_key()).unwrap_or_default());
    let (mut seen, mut undecoded) = (BTreeSet::new(), Vec::new());
    for _ in 0..LISTINGS_MAX {
        let mut is_whole = true;
        let mut names = reader.store.files("").await?;
        names.retain(|name| seen.insert(name.clone()));
        for name in names {
            let is_work = name.split('/').next() == Some(WORK_FOLDER);
            match reader.store.read_if_present(&name).await? {
                Some(object) if is_work => findings.see_work(targets, &name, &object, cipher),
                // A nightly run deletes its objects when it ends, and no file replaces them.
                None if is_work => {}
                Some(file) => {
                    let fault = if is_file_of_touches(&name) {
                        findings.see_touches(targets, &file, cipher).err()
                    } else {
                        findings.see_file(targets, &name, &mut &file[..]).err()
                    };
                    undecoded.extend(fault.map(|error| format!("{name} ({error})")));
                }
                // The file is gone, and its rows are in a file that may be newer than the listing.
                None => is_whole = false,
            }
        }
        match undecoded.first() {
            Some(first) => bail!("{} files cannot be decoded, such as {first}", undecoded.len()),
            None if is_whole => return Ok(()),
            None => {}
        }
    }
    bail!("its files are being replaced: scan again when the erasure has ended")
}

async fn tables(database: &Database, targets: &ScanTargets, findings: &mut Findings) -> anyhow::Result<()> {
    let (mut dump, tables) = Dump::begin(database).await?;
    for table in tables {
        let name = format!("{}.{}", table.schema, table.name);
        let mut rows = dump.rows(&table).await.with_context(|| name.clone())?;
        while let Some(part) = rows.next_part(TABLE_PART_BYTES).await? {
            findings.see_lines(targets, &name, &mut part.as_slice())?;
        }
    }
    Ok(())
}
