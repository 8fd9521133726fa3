//! Reads every store to its end, in the order in which clicks move, so that none slips through.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail};
use clicktally_billing::archive::ArchiveStore;
use clicktally_billing::trace::{every_file, read_if_present};
use clicktally_database::Database;
use clicktally_database::dump::Dump;
use clicktally_kafka::{KafkaLog, TopicReaders};
use clicktally_proto::click_log::{LOG_CLOCK, LogRecord, RAW_CLICKS};
use clicktally_proto::identity::shard_key::ShardId;
use futures::future::LocalBoxFuture;
use serde::Serialize;

use super::search::{Findings, Sought};
use crate::config::Config;

const RECORDS_PER_DRAIN: usize = 256;
const READ_PAUSE: Duration = Duration::from_millis(2);
/// A partition that sends nothing for so long is given up.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const TABLE_PART_BYTES: usize = 1 << 20;
/// How often the archive is listed while its files are being replaced.
const LISTINGS_MAX: usize = 10;

#[derive(Debug, Default, Serialize)]
pub struct Scan {
    /// Records with a value, in all stores.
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

/// `paths`: further files and folders. The future is boxed, so that the command line does not compile it again.
pub fn scan<'a>(
    config: &'a Config,
    database: &'a Database,
    log: &'a KafkaLog,
    sought: &'a Sought,
    paths: &'a [PathBuf],
) -> LocalBoxFuture<'a, Scan> {
    Box::pin(async move {
        let mut scan = Scan::default();
        let location = config.archive_location();
        let own_spool = Some(PathBuf::from(&config.capture.spool_dir)).filter(|folder| folder.exists());
        let own = std::iter::once(config.node.data_dir.clone()).chain(own_spool);
        for path in own.chain(config.fraud.list_files().map(PathBuf::from)).chain(paths.iter().cloned()) {
            let mut findings = Findings::default();
            // A node that has not started yet has no folder.
            let read = match std::fs::metadata(&path) {
                Err(error) if path != config.node.data_dir => Err(error.into()),
                _ => files(&path, Path::new(&location), sought, &mut findings),
            };
            scan.add(format!("files {}", path.display()), findings, read);
        }
        if let Err(error) = topics(log, sought, &mut scan).await {
            scan.unread.push(format!("kafka: {error:#}"));
        }
        let (mut archived, mut rows) = (Findings::default(), Findings::default());
        let read = archive(&location, database, sought, &mut archived).await;
        scan.add("archive".to_owned(), archived, read);
        let read = tables(database, sought, &mut rows).await;
        scan.add("postgres".to_owned(), rows, read);
        scan
    })
}

/// Leaves out the archive, which may be in a node's folder, and links below `path`.
fn files(path: &Path, archive: &Path, sought: &Sought, findings: &mut Findings) -> anyhow::Result<()> {
    let read = |findings: &mut Findings| -> anyhow::Result<()> {
        if !path.is_dir() {
            return findings.see_file(sought, &path.to_string_lossy(), &mut File::open(path)?);
        }
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            if entry.path() != archive && entry.file_type().is_ok_and(|kind| kind.is_file() || kind.is_dir()) {
                files(&entry.path(), archive, sought, findings)?;
            }
        }
        Ok(())
    };
    match read(findings) {
        // A running node deletes files.
        Err(error) if error.downcast_ref::<io::Error>().is_some_and(|io| io.kind() == ErrorKind::NotFound) => Ok(()),
        read if path.is_dir() => read,
        read => read.with_context(|| path.display().to_string()),
    }
}

async fn topics(log: &KafkaLog, sought: &Sought, scan: &mut Scan) -> anyhow::Result<()> {
    let mut partitions = log.partitions().await?.context("a topic is missing: a node creates it at its start")?;
    // The records of the clock are empty, and nodes have no right to read them.
    partitions.retain(|(topic, _)| *topic != LOG_CLOCK);
    partitions.sort_by_key(|(topic, _)| (*topic != RAW_CLICKS, *topic));
    for partitions in partitions.chunk_by(|a, b| a.0 == b.0) {
        let (topic, mut findings) = (partitions[0].0, Findings::default());
        let mut take = |record: LogRecord<'_>| findings.see_record(sought, topic, record.value);
        let read = read_topic(&log.topic_readers(topic)?, partitions.len(), &mut take).await;
        scan.add(format!("kafka {topic}"), findings, read);
    }
    Ok(())
}

async fn read_topic(
    readers: &TopicReaders,
    partitions: usize,
    take: &mut dyn FnMut(LogRecord<'_>),
) -> anyhow::Result<()> {
    let id = readers.topic_id().await?;
    for partition in (0..u16::try_from(partitions)?).map(ShardId) {
        let (start, end) = (readers.start_offset(partition).await?, readers.end_offset(partition).await?);
        if start >= end {
            continue;
        }
        let (mut reader, mut silence) = (readers.open(partition, start, id)?, Duration::ZERO);
        while reader.position() < end {
            silence = if reader.drain(RECORDS_PER_DRAIN, take)? > 0 { Duration::ZERO } else { silence + READ_PAUSE };
            if silence > SILENCE_MAX {
                bail!("partition {} sends nothing: check the brokers, and the right to read the topic", partition.0);
            } else if !silence.is_zero() {
                tokio::time::sleep(READ_PAUSE).await;
            }
        }
    }
    Ok(())
}

/// Reads the files that the store lists, so also those that the manifest has lost or replaced.
async fn archive(location: &str, database: &Database, sought: &Sought, findings: &mut Findings) -> anyhow::Result<()> {
    let store = ArchiveStore::open_own(location, database).await?;
    let (mut seen, mut undecoded) = (BTreeSet::new(), Vec::new());
    for _ in 0..LISTINGS_MAX {
        let mut is_whole = true;
        for name in every_file(&store).await?.into_iter().filter(|name| seen.insert(name.clone())) {
            match read_if_present(&store, &name).await? {
                Some(file) => {
                    let fault = findings.see_file(sought, &name, &mut file.as_slice()).err();
                    undecoded.extend(fault.map(|error| format!("{name} ({error})")));
                }
                // Its rows are in a file that may be newer than the listing.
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

async fn tables(database: &Database, sought: &Sought, findings: &mut Findings) -> anyhow::Result<()> {
    let (mut dump, tables) = Dump::begin(database).await?;
    for table in tables {
        let name = format!("{}.{}", table.schema, table.name);
        let mut rows = dump.rows(&table).await.with_context(|| name.clone())?;
        while let Some(part) = rows.next_part(TABLE_PART_BYTES).await? {
            findings.see_lines(sought, &name, &mut part.as_slice())?;
        }
    }
    Ok(())
}
