//! The one reader of typed rows.
//!
//! *Reads* the manifest, its files, and optionally what Kafka has beyond them. *Writes* nothing. *Promises*: no erasure
//! or expiry deletes a file while the reader lives. A read yields each record once: partition by partition, each in the
//! order of its log. A few row groups are in memory at a time, or one file if all of it is read.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::Arc;

use clicktally_archive_file::rows::{Origin, Rows, Selection};
use clicktally_archive_file::{CopyRules, ERASED, found_in_verdict};
use clicktally_database::billing::rewrites::rewritable_files;
use clicktally_database::billing::{ArchivedStream, ManifestFile, files_between};
use clicktally_database::catalog::texts_without_id;
use clicktally_database::privacy::load_hidden;
use clicktally_database::{Database, LockSession};
use clicktally_fraud_marks::reason::Reason;
use clicktally_kafka::KafkaLog;
use clicktally_privacy::Hidden;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;
use foldhash::quality::FixedState;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use parking_lot::RwLock;
use parquet::arrow::async_reader::ParquetRecordBatchStreamBuilder;
use tokio::sync::OnceCell;

use super::tail::Tail;
use crate::checked_file::{CheckedFile, END_BYTES};
use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::store::ArchiveStore;

/// Number of files searched concurrently. An object store has high latency, but serves many requests at once.
const READS_AT_ONCE: usize = 8;
/// Maximum number of string ids that a reader caches as the owners of their ids, in about 70 MB.
const OWNERS_MAX: usize = 4 << 20;

pub type RowStream<'a> = BoxStream<'a, Result<Rows, ArchiveError>>;

/// Which files and partitions a read covers. It selects no row: a file may have rows of other times too.
#[derive(Debug, Clone, Default)]
pub struct Scope {
    /// Selects the files that count and have event times in this span. `None`: every stored file, including the files
    /// of replaced imports.
    pub span_ms: Option<Range<UnixMillis>>,
    /// `None`: all.
    pub partitions: Option<BTreeSet<ShardId>>,
}

pub struct Reader {
    pub database: Database,
    pub store: ArchiveStore,
    log: Option<Arc<KafkaLog>>,
    /// A cache of the hashes of (id, text) pairs in which the text is known to own the id.
    owners: Arc<RwLock<HashSet<u64, FixedState>>>,
    hidden: OnceCell<Hidden>,
    _file_lease: LockSession,
}

enum Source {
    File(ManifestFile),
    Tail { tail: Arc<Tail>, partition: ShardId, offsets: Range<u64> },
}

impl Reader {
    /// # Errors
    /// `Database`.
    #[clicktally_proto::boxed]
    pub async fn open(database: &Database, store: &ArchiveStore) -> Result<Reader, ArchiveError> {
        let _file_lease = database.hold_archive_files().await?;
        Ok(Reader {
            database: database.clone(),
            store: store.clone(),
            log: None,
            owners: Arc::default(),
            hidden: OnceCell::new(),
            _file_lease,
        })
    }

    /// Makes reads by scope continue in Kafka after the archive, up to Kafka's end offsets at the start of the read.
    /// With `None` they end with the archive.
    #[must_use]
    pub fn continuing_in(self, log: Option<Arc<KafkaLog>>) -> Reader {
        Reader { log, ..self }
    }

    pub fn clicks(&self, scope: Scope, selection: Selection) -> RowStream<'_> {
        self.read(ArchivedStream::Clicks, scope, selection)
    }

    pub fn verdicts(&self, scope: Scope, selection: Selection) -> RowStream<'_> {
        self.read(ArchivedStream::Verdicts, scope, selection)
    }

    pub fn conversions(&self, selection: Selection) -> RowStream<'_> {
        self.read(ArchivedStream::Conversions, Scope::default(), selection)
    }

    /// The rows of files that were listed while this reader lived.
    pub fn files(&self, files: &[ManifestFile], selection: Selection) -> RowStream<'static> {
        rows_of(self.store.clone(), files.iter().cloned().map(Source::File).collect(), selection)
    }

    /// Builds the copy rules for these clicks. The rules list each text whose id the catalogue has assigned to another
    /// text.
    ///
    /// # Errors
    /// `Database`; `File`.
    #[clicktally_proto::boxed]
    pub async fn copy_rules(&self, clicks: &Rows, max_ahead_ms: u64) -> Result<CopyRules, ArchiveError> {
        let hash = |id: u64, text: &str| FixedState::default().hash_one((id, text));
        let (owners, clicks) = (Arc::clone(&self.owners), clicks.clone());
        let unknown = off_thread(move || {
            let owners = owners.read();
            let named = clicks.clicks()?.map(|copy| copy.value);
            let named =
                named.flat_map(|click| [(click.campaign_id, click.campaign_text), (click.ad_id, click.ad_text)]);
            let unknown = named.filter(|(id, text)| !text.is_empty() && !owners.contains(&hash(*id, text)));
            let unknown = BTreeSet::from_iter(unknown).into_iter();
            Ok(Vec::from_iter(unknown.map(|(id, text)| (id.cast_signed(), text.to_owned()))))
        });
        let unknown = unknown.await?;
        if unknown.is_empty() {
            return Ok(CopyRules { max_ahead_ms, texts_without_id: Default::default() });
        }
        let without_id = texts_without_id(&self.database, &unknown).await?;
        let mut owners = self.owners.write();
        if owners.len() >= OWNERS_MAX {
            owners.clear();
        }
        let owning = unknown.iter().filter(|named| !without_id.contains(named));
        owners.extend(owning.map(|(id, text)| hash(id.cast_unsigned(), text)));
        let texts_without_id = without_id.into_iter().map(|(id, text)| (id.cast_unsigned(), text)).collect();
        Ok(CopyRules { max_ahead_ms, texts_without_id })
    }

    /// Masks a verdict's `reason` or `judge` if it names an erased subject. This covers the time until the erasure has
    /// rewritten the file.
    ///
    /// # Errors
    /// `Database`.
    #[clicktally_proto::boxed]
    pub async fn hide_erased(&self, column: &str, text: &mut String) -> Result<(), ArchiveError> {
        if !text.is_empty() && Reason::parse(text).is_none() {
            let hidden = self.hidden.get_or_try_init(|| load_hidden(&self.database)).await?;
            if !found_in_verdict(&hidden.erased(), column, text).is_empty() {
                ERASED.clone_into(text);
            }
        }
        Ok(())
    }

    fn read(&self, stream: ArchivedStream, scope: Scope, selection: Selection) -> RowStream<'_> {
        let rows = self.sources(stream, scope).map_ok(|sources| rows_of(self.store.clone(), sources, selection));
        rows.try_flatten_stream().boxed()
    }

    async fn sources(&self, stream: ArchivedStream, scope: Scope) -> Result<Vec<Source>, ArchiveError> {
        // The tail begins before the files are listed, so no record that is archived in between is missed.
        let tail = match &self.log {
            Some(log) => Some(Arc::new(Tail::of(log, &self.database, stream).await?)),
            None => None,
        };
        let files = match scope.span_ms {
            Some(span_ms) => files_between(&self.database, span_ms, 0).await?,
            None => {
                let stored = rewritable_files(&self.database, None).await?.into_iter();
                stored.filter(|stored| !stored.is_replaced).map(|stored| stored.file).collect()
            }
        };
        let is_wanted = |partition: &ShardId| scope.partitions.as_ref().is_none_or(|wanted| wanted.contains(partition));
        let mut sources = BTreeMap::new();
        let mut listed_to = BTreeMap::new();
        for file in files.into_iter().filter(|file| file.stream == stream && is_wanted(&file.shard)) {
            let end = listed_to.entry((file.shard, file.log_generation)).or_insert(0);
            *end = file.offset_to.max(*end);
            sources.insert((file.shard, file.log_generation, file.offset_from), Source::File(file));
        }
        if let Some(tail) = tail {
            for partition in (0..tail.partitions).map(ShardId).filter(is_wanted) {
                let listed_to = listed_to.get(&(partition, tail.generation)).copied().unwrap_or(0);
                // The end is fixed before any file is read, so a tail does not grow while a long search runs.
                let offsets = tail.unarchived(partition, listed_to).await?;
                let source = Source::Tail { tail: Arc::clone(&tail), partition, offsets };
                sources.insert((partition, tail.generation, u64::MAX), source);
            }
        }
        Ok(sources.into_values().collect())
    }
}

/// Several files are searched at once, each up to its first rows. Tails are read one by one, because they share memory.
fn rows_of(store: ArchiveStore, sources: Vec<Source>, selection: Selection) -> RowStream<'static> {
    let (at_once, mut rows_before) = (if selection.is_all() { 1 } else { READS_AT_ONCE }, 0);
    let begin = move |source| {
        let (store, selection) = (store.clone(), selection.clone());
        async move {
            match source {
                Source::File(file) => {
                    let (first, rest) = rows_of_file(store, file, selection).into_future().await;
                    stream::iter(first).chain(rest).boxed()
                }
                Source::Tail { tail, partition, offsets } => tail.rows(partition, offsets, selection),
            }
        }
    };
    let number = move |mut rows: Rows| {
        rows.rows_before = rows_before;
        rows_before += rows.count() as u64;
        rows
    };
    stream::iter(sources).map(begin).buffered(at_once).flatten().map_ok(number).boxed()
}

fn rows_of_file(store: ArchiveStore, file: ManifestFile, selection: Selection) -> RowStream<'static> {
    let origin = Origin { partition: file.shard, generation: file.log_generation, file: Some(file.file.clone()) };
    let batches = async move {
        if !selection.is_all() {
            let opened = CheckedFile::open(&store, &file.file, file.bytes, END_BYTES).await?;
            let opened = ParquetRecordBatchStreamBuilder::new(opened).await?;
            return Ok(selection.narrow(opened).build()?.err_into().boxed());
        }
        let batches = selection.of_file(store.read_verified(&file).await?)?;
        let next = |mut batches: parquet::arrow::arrow_reader::ParquetRecordBatchReader| {
            off_thread(move || Ok(batches.next().transpose()?.map(|batch| (batch, batches))))
        };
        Ok::<_, ArchiveError>(stream::try_unfold(batches, next).boxed())
    };
    batches.try_flatten_stream().map_ok(move |batch| Rows::new(origin.clone(), batch)).boxed()
}
