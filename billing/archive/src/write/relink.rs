//! Carries out what [`super::file_life`] decides, so that the manifest and the store agree again.
//!
//! *Reads* both, the files that stand in for missing ones, and perhaps Kafka. *Writes* a file, then its row.
//! *Promises*: a rebuilt file has the rows and the event times that its row says. Recovered records may name erased
//! people, so all erasures are reopened first. Nothing is deleted, and nothing is given up without a decision. *On
//! restart*: repeat it.

use std::collections::BTreeSet;

use bytes::Bytes;
use chrono::{DateTime, Utc};
use clicktally_archive_file::{FileError, cut, inspect};
use clicktally_database::billing::compaction::Successor;
use clicktally_database::billing::known_files::{HOLE_SHA256, KnownFile, forget_parts, give_up_file, relink_files};
use clicktally_database::billing::rewrites::record_rewrite;
use clicktally_database::billing::{ArchivedStream, NIGHTLY_VERDICTS, NewFile};
use clicktally_database::privacy::reopen_erasures;
use clicktally_database::restoration::name_generation;
use clicktally_database::{Database, Day, LockSession};
use clicktally_kafka::KafkaLog;
use clicktally_proto::command::Decision;
use clicktally_proto::fault;
use clicktally_proto::identity::log_id::LogId;
use serde::Serialize;

use super::buffer::Segment;
use super::file_life::{PartitionFiles, Piece, Source, Step, Unnamed, Writer};
use super::file_name::{FileName, Partition, stem_of, successor_name};
use super::inventory::Inventory;
use super::write_file::{Place, Withheld, encode};
use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::read::Tail;
use crate::store::{ArchiveStore, require_hash, sha256_of};

/// Options of [`relink`]. By default it rebuilds files only from other files in the store.
#[derive(Clone, Copy, Default)]
pub struct RelinkOptions<'a> {
    /// Missing records are read from Kafka, if it still has them.
    pub log: Option<&'a KafkaLog>,
    pub truncates_addresses: bool,
    /// An operator's decision to give up the records that cannot be rebuilt.
    pub decision: Option<&'a Decision>,
    /// Files that are known to differ from their rows.
    pub damaged: &'a [String],
    /// In a restore, the raw topic that the cluster began with. No archiver runs, so all later files enter the manifest.
    pub restored_log: Option<LogId>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Relinked {
    /// Files that have entered the manifest.
    pub added: usize,
    /// Missing files that were made again.
    pub rebuilt: usize,
    pub given_up: Vec<String>,
    /// The days that have given-up records. They are billed without those records.
    pub days: BTreeSet<Day>,
    /// Files whose records are lost, wholly or in part, and which are not given up.
    pub missing: Vec<String>,
    /// Files of imports that PostgreSQL does not know. Their names do not tell whether they count.
    pub unknown_imports: usize,
}

/// `session` holds the compactor's lock.
///
/// # Errors
/// `Database`; `Store`; `Log`.
#[clicktally_proto::boxed]
pub async fn relink<'a>(
    database: &'a Database,
    session: &mut LockSession,
    store: &ArchiveStore,
    options: RelinkOptions<'a>,
) -> Result<Relinked, ArchiveError> {
    if let Some(first_log) = options.restored_log {
        name_generation(database, ArchivedStream::Clicks, 0, first_log).await?;
    }
    let Inventory(mut partitions) = Inventory::take(database, store).await?;
    let mut relinker = Relinker { database, session, store, options, tail: None, done: Relinked::default() };
    for (partition, files) in &mut partitions {
        files.damaged.extend(options.damaged.iter().filter(|file| files.stored.contains_key(*file)).cloned());
        if files.writer == Writer::Importer {
            relinker.done.unknown_imports +=
                files.unnamed().iter().filter(|(_, fate)| *fate == Unnamed::OfImport).count();
        } else if options.restored_log.is_some() {
            // The id of a topic created after the backup is lost. A placeholder id keeps later topics from being
            // mistaken for it.
            let made_up = LogId(u128::from(partition.generation).to_be_bytes());
            if partition.generation != NIGHTLY_VERDICTS {
                name_generation(database, partition.stream, partition.generation, made_up).await?;
            }
            files.writer = Writer::None;
        }
    }
    for (partition, files) in partitions {
        relinker.relink(partition, files).await?;
    }
    Ok(relinker.done)
}

struct Relinker<'a> {
    database: &'a Database,
    session: &'a mut LockSession,
    store: &'a ArchiveStore,
    options: RelinkOptions<'a>,
    /// Access to Kafka for the partition that is being relinked.
    tail: Option<Tail>,
    done: Relinked,
}

impl Relinker<'_> {
    async fn relink(&mut self, partition: Partition, mut files: PartitionFiles) -> Result<(), ArchiveError> {
        if let Some(log) = self.options.log.filter(|_| files.writer != Writer::Importer && files.may_need_log()) {
            let tail = Tail::of(log, self.database, partition.stream).await?;
            if tail.generation == partition.generation {
                files.in_log = tail.offsets(partition.shard).await?;
            }
            self.tail = Some(tail);
        }
        let is_forget =
            |step: &Step| if let Step::Forget(row) = step { Some(files.known[*row].file.file.as_str()) } else { None };
        let forgotten = Vec::from_iter(files.steps().iter().filter_map(is_forget));
        if !forgotten.is_empty() {
            forget_parts(self.session, &forgotten).await?;
        }
        let mut taken = BTreeSet::new();
        // A source that fails is left out, and the steps that remain are planned again.
        'plan: loop {
            for step in files.steps() {
                let row = match step {
                    Step::Forget(_) => continue,
                    Step::Rebuild(row, _) | Step::Split(row, _) | Step::GiveUp(row) => Some(row),
                    Step::Append(_) => None,
                };
                if taken.contains(&row) {
                    continue;
                }
                match self.take(partition, &files, &step).await {
                    Err(StepError::Unusable(source, cause)) => {
                        tracing::warn!(?source, %cause, "this cannot stand in for a missing file");
                        let is_new = match source {
                            Source::File(file) => files.unusable.insert(file),
                            Source::Log | Source::Nowhere => row.is_some_and(|row| files.not_in_log.insert(row)),
                        };
                        assert!(is_new, "a source that has failed is not planned again");
                        continue 'plan;
                    }
                    Err(StepError::Failed(error)) => return Err(error),
                    Ok(()) => taken.insert(row),
                };
            }
            return Ok(());
        }
    }

    async fn take(&mut self, partition: Partition, files: &PartitionFiles, step: &Step) -> Result<(), StepError> {
        let known = match step {
            Step::Forget(row) | Step::Rebuild(row, _) | Step::Split(row, _) | Step::GiveUp(row) => {
                Some(&files.known[*row])
            }
            Step::Append(_) => None,
        };
        let first_source = step
            .pieces()
            .iter()
            .find_map(|piece| if let Source::File(file) = &piece.source { Some(file) } else { None });
        if step.loses_records() && self.options.decision.is_none() {
            self.done.missing.extend(known.map(|known| &known.file.file).or(first_source).cloned());
            return Ok(());
        }
        if !step.pieces().is_empty() {
            reopen_erasures(self.database).await.map_err(ArchiveError::from)?;
        }
        match (step, known, self.options.decision) {
            (Step::GiveUp(_), Some(known), Some(decision)) => {
                give_up_file(self.session, &known.file.file, decision).await.map_err(ArchiveError::from)?;
                self.done.given_up.push(known.file.file.clone());
                self.done.days.extend(&known.days);
            }
            (Step::Rebuild(_, pieces), Some(known), _) => self.rebuild(partition, files, known, pieces).await?,
            _ => self.add(partition, files, known, step.pieces()).await?,
        }
        fault::point("relink.after_manifest");
        Ok(())
    }

    async fn rebuild(
        &mut self,
        partition: Partition,
        files: &PartitionFiles,
        known: &KnownFile,
        pieces: &[Piece],
    ) -> Result<(), StepError> {
        let file = &known.file;
        let mut parts = Vec::new();
        for piece in pieces {
            parts.push((self.read(partition, files, piece).await?, piece.offsets.clone()));
        }
        let stem = |file| stem_of(file).map(|(stem, _)| stem);
        let version = match pieces {
            [Piece { source: Source::File(source), .. }] if stem(source) == stem(&file.file) => Some(source.clone()),
            _ => None,
        };
        let (is_version, expected) = (version.is_some(), (file.rows, known.event_times_ms));
        let content = off_thread(move || {
            let content = if is_version { parts.remove(0).0 } else { cut(&parts)? };
            let facts = inspect(&content)?;
            // The manifest clamps times to the largest `bigint`.
            let listed = |time: u64| time.min(i64::MAX.unsigned_abs());
            let times = facts.event_times_ms.map(|(earliest, latest)| (listed(earliest), listed(latest)));
            if (facts.rows, times) == expected { Ok(content) } else { Err(FileError::OtherRecords.into()) }
        });
        let content = match content.await {
            Ok(content) => content,
            Err(cause) if pieces.iter().any(|piece| piece.source == Source::Log) => {
                return Err(StepError::Unusable(Source::Log, cause));
            }
            // The pieces are intact but cannot be merged, as when different builds wrote them. Give each piece its own
            // row.
            Err(_) if pieces.len() > 1 && known.is_in_manifest => {
                return self.add(partition, files, Some(known), pieces).await;
            }
            Err(cause) => return Err(StepError::Unusable(pieces[0].source.clone(), cause)),
        };
        let (bytes, sha256) = (content.len() as u64, sha256_of(&content));
        let name = version.unwrap_or_else(|| successor_name(&file.file, &sha256));
        if !is_version {
            self.store.put_verified(self.session, &name, content, &sha256).await?;
            fault::point("relink.after_upload");
        }
        let successor = (name != file.file).then_some(Successor { file: &name, bytes, sha256: &sha256 });
        record_rewrite(self.session, file, successor, false).await.map_err(ArchiveError::from)?;
        tracing::warn!(file = file.file, now = name, "a missing file of the archive was rebuilt");
        self.done.rebuilt += 1;
        Ok(())
    }

    /// Gives each piece a row, in the place of `replaced` or else at the end.
    async fn add(
        &mut self,
        partition: Partition,
        files: &PartitionFiles,
        replaced: Option<&KnownFile>,
        pieces: &[Piece],
    ) -> Result<(), StepError> {
        let stored = |piece: &Piece| {
            if let Source::File(file) = &piece.source { files.stored.get_key_value(file) } else { None }
        };
        let mut added: Vec<NewFile> = Vec::new();
        for (place, piece) in pieces.iter().enumerate() {
            let next_hour = || pieces[place..].iter().find_map(stored).map(|(_, name)| name.hour);
            let hour = replaced.map(|known| known.file.hour).or_else(next_hour);
            let hour = hour.or(added.last().map(|before| before.hour)).unwrap_or_default();
            let name = FileName { partition, hour, offsets: piece.offsets.clone() };
            if piece.source == Source::Nowhere {
                let listed = || files.known.iter().rfind(|known| known.is_in_manifest).map(|known| known.file.hour);
                let between =
                    || days_between(added.last().map(|before| before.hour).or_else(listed).unwrap_or(hour), hour);
                let days = replaced.map_or_else(between, |known| known.days.clone());
                added.push(NewFile { days, ..hole(&name) });
                continue;
            }
            let mut content = self.read(partition, files, piece).await?;
            let whole =
                stored(piece).filter(|(_, source)| source.offsets == piece.offsets).map(|(file, _)| file.clone());
            if whole.is_none() {
                let part = [(content, piece.offsets.clone())];
                content = off_thread(move || Ok(cut(&part)?)).await?;
            }
            let mut new = describe(&name, content.clone()).await?;
            match whole {
                Some(file) => new.file = file,
                None => {
                    // Use a successor name, because a damaged file may hold the first name.
                    new.file = successor_name(&new.file, &new.sha256);
                    self.store.put_verified(self.session, &new.file, content, &new.sha256).await?;
                }
            }
            added.push(new);
        }
        let replaced = replaced.map(|known| &known.file);
        relink_files(self.session, replaced, &added, self.options.decision).await.map_err(ArchiveError::from)?;
        for new in added {
            if new.sha256 == HOLE_SHA256 {
                self.done.given_up.push(new.file);
                self.done.days.extend(new.days);
            } else {
                self.done.added += 1;
            }
        }
        Ok(())
    }

    /// A file that has the piece's records, and perhaps others.
    async fn read(&mut self, partition: Partition, files: &PartitionFiles, piece: &Piece) -> Result<Bytes, StepError> {
        let Source::File(file) = &piece.source else {
            let (log, tail) =
                self.options.log.zip(self.tail.as_ref()).expect("only offsets that Kafka has are read from it");
            let records = tail.records(partition.shard, piece.offsets.clone()).await.map_err(ArchiveError::from)?;
            let (offset_from, offset_to) = (piece.offsets.start, piece.offsets.end);
            let segment = Segment { shard: partition.shard, hour: Default::default(), offset_from, offset_to, records };
            let place = Place {
                stream: partition.stream,
                log_generation: partition.generation,
                partitioner: log.partitioner(),
            };
            let collection = Withheld::new(self.database, self.options.truncates_addresses).now().await?;
            return Ok(encode(place, collection, segment).await?.1.into());
        };
        let (content, offsets) = (self.store.read(file).await?, files.stored[file].offsets.clone());
        let known = files
            .known
            .iter()
            .map(|known| &known.file)
            .find(|known| known.file == *file && known.sha256 != HOLE_SHA256)
            .cloned();
        let checked = off_thread(move || {
            known.map_or(Ok(()), |known| require_hash(&known, sha256_of(&content)))?;
            if inspect(&content)?.is_within(&offsets) { Ok(content) } else { Err(FileError::OtherRecords.into()) }
        });
        checked.await.map_err(|cause| StepError::Unusable(piece.source.clone(), cause))
    }
}

enum StepError {
    Unusable(Source, ArchiveError),
    Failed(ArchiveError),
}

impl From<ArchiveError> for StepError {
    fn from(error: ArchiveError) -> StepError {
        StepError::Failed(error)
    }
}

/// The days from `first` to `last`, both inclusive.
fn days_between(first: DateTime<Utc>, last: DateTime<Utc>) -> Vec<Day> {
    first.min(last).date_naive().iter_days().take_while(|day| *day <= last.date_naive()).map(Day::from).collect()
}

/// The row of offsets whose records are lost.
fn hole(name: &FileName) -> NewFile {
    NewFile {
        file: name.written(),
        stream: name.partition.stream,
        log_generation: name.partition.generation,
        shard: name.partition.shard,
        offset_from: name.offsets.start,
        offset_to: name.offsets.end,
        rows: 0,
        malformed_rows: 0,
        // The manifest rejects a size of 0.
        bytes: 1,
        sha256: HOLE_SHA256.to_owned(),
        hour: name.hour,
        event_times_ms: None,
        days: Vec::new(),
        late: Vec::new(),
    }
}

/// The row that the archiver writes for such a file.
async fn describe(name: &FileName, content: Bytes) -> Result<NewFile, ArchiveError> {
    let empty = hole(name);
    off_thread(move || {
        let facts = inspect(&content)?;
        Ok(NewFile {
            rows: facts.rows,
            malformed_rows: facts.malformed_rows,
            bytes: content.len() as u64,
            sha256: sha256_of(&content),
            event_times_ms: facts.event_times_ms,
            days: facts.days.into_iter().filter_map(Day::of).collect(),
            ..empty
        })
    })
    .await
}
