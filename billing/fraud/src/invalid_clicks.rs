//! Lists the invalid clicks of a campaign from the archive, continued by Kafka.
//!
//! *Reads* some columns of the files that can hold a campaign's clicks of a range, or verdicts on them. *Writes* nothing,
//! and does not ask the archiver for files. *Promises*: the work is known before a file is opened, and a node makes one
//! page at a time.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use clicktally_archive::{ArchiveError, ArchiveStore, Reader, Scope};
use clicktally_archive_file::rows::{Fields, Filter, Selection};
use clicktally_database::Database;
use clicktally_database::billing::ArchivedStream;
use clicktally_database::fraud::archive_size;
use clicktally_kafka::KafkaLog;
use clicktally_ports::invalid_clicks::{InvalidClicks, ListPage, ListQuery, Unlisted};
use clicktally_proto::click_log::VERDICT_PARTITIONS;
use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use clicktally_proto::identity::shard_key::{GroupId, SALTS, ShardId};
use futures::TryStreamExt;
use tokio::sync::Mutex;

use crate::listing::Candidates;

/// Maximum number of click rows that one page reads. The limit for verdict rows is the same.
const ROWS_READ_MAX: u64 = 50_000_000;
/// The cost of opening a file, counted in rows.
const ROWS_PER_FILE: u64 = 10_000;
/// Margins by which the range is widened, because a copy or a verdict may carry a different time than its click. A page
/// uses the widest margin that costs at most a tenth of the row limit, or else the narrowest.
const MARGINS_MS: [u64; 3] = [24 * 60 * WINDOW_MS, 60 * WINDOW_MS, WINDOW_MS];
const MARGIN_SHARE: u64 = 10;

pub struct InvalidClickList {
    log: Arc<KafkaLog>,
    database: Database,
    /// A folder or a bucket. It is opened when it is needed.
    location: String,
    turn: Mutex<()>,
}

impl InvalidClickList {
    pub fn new(log: Arc<KafkaLog>, database: Database, location: String) -> InvalidClickList {
        InvalidClickList { log, database, location, turn: Mutex::default() }
    }
}

#[async_trait::async_trait]
impl InvalidClicks for InvalidClickList {
    async fn page(&self, query: ListQuery) -> Result<ListPage, Unlisted> {
        let _turn = self.turn.lock().await;
        let page = async {
            let store = ArchiveStore::open_own(&self.location, &self.database).await?;
            let reader = Reader::open(&self.database, &store).await?.continuing_in(Some(Arc::clone(&self.log)));
            list_page(&reader, self.log.partitioner().group(query.campaign_id), query, ROWS_READ_MAX).await
        };
        page.await.unwrap_or_else(|error| Err(Unlisted::Unavailable(error.into())))
    }
}

/// Builds one page of the list. `group` is the campaign's Raft group. The inner error is `TooLarge`.
///
/// # Errors
/// The archive or Kafka cannot be read.
#[clicktally_proto::boxed]
pub async fn list_page(
    reader: &Reader,
    group: GroupId,
    query: ListQuery,
    rows_max: u64,
) -> Result<Result<ListPage, Unlisted>, ArchiveError> {
    let span_ms = query.from.0..query.to_ms;
    let Some([clicks, verdicts]) = scopes(&reader.database, group, span_ms.clone(), rows_max).await? else {
        let fitting_to_ms = fitting_end(&reader.database, group, span_ms, rows_max).await?;
        return Ok(Err(Unlisted::TooLarge { fitting_to_ms }));
    };
    let (filter, max_ahead_ms) = (Filter::Campaign(query.campaign_id), query.max_ahead_ms);
    let mut candidates = Candidates::new(query);
    let mut read = reader.clicks(clicks.clone(), Selection { filter, fields: Fields::Ids });
    while let Some(rows) = read.try_next().await? {
        rows.times_and_ids()?.for_each(|place| candidates.see(place));
    }
    let (ids, mut listing) = candidates.into_listing();
    if ids.is_empty() {
        return Ok(Ok(listing.page()));
    }
    // An earlier copy may name another campaign or time, so all copies of these ids are read.
    let filter = Filter::Clicks(Arc::new(ids));
    let mut read = reader.clicks(clicks, Selection { filter: filter.clone(), fields: Fields::Counting });
    while let Some(rows) = read.try_next().await? {
        let rules = reader.copy_rules(&rows, max_ahead_ms).await?;
        rows.clicks()?.for_each(|copy| listing.see(&rules, &copy));
    }
    let mut read = reader.verdicts(verdicts, Selection { filter, fields: Fields::All });
    while let Some(rows) = read.try_next().await? {
        rows.verdicts()?.for_each(|verdict| listing.note(verdict.value));
    }
    let mut page = listing.page();
    for item in &mut page.items {
        reader.hide_erased("reason", &mut item.mark.reason).await?;
    }
    Ok(Ok(page))
}

/// The scopes to read for clicks and for verdicts. `None` if either has more than `rows_max` rows.
async fn scopes(
    database: &Database,
    group: GroupId,
    span_ms: Range<UnixMillis>,
    rows_max: u64,
) -> Result<Option<[Scope; 2]>, ArchiveError> {
    let shards = ShardId::new(group, 0)..=ShardId::new(group, SALTS - 1);
    let partitions = ShardId(0)..=ShardId(VERDICT_PARTITIONS - 1);
    let clicks = scope(database, ArchivedStream::Clicks, shards, &span_ms, rows_max).await?;
    let verdicts = scope(database, ArchivedStream::Verdicts, partitions, &span_ms, rows_max).await?;
    Ok(clicks.zip(verdicts).map(Into::into))
}

async fn scope(
    database: &Database,
    stream: ArchivedStream,
    partitions: RangeInclusive<ShardId>,
    span_ms: &Range<UnixMillis>,
    rows_max: u64,
) -> Result<Option<Scope>, ArchiveError> {
    let (mut wider, mut cost) = (span_ms.clone(), 0);
    for margin_ms in MARGINS_MS {
        wider = span_ms.start.saturating_sub(margin_ms)..span_ms.end.saturating_add(margin_ms);
        let (files, rows) = archive_size(database, stream, partitions.clone(), wider.clone()).await?;
        cost = rows.saturating_add(files.saturating_mul(ROWS_PER_FILE));
        if cost <= rows_max / MARGIN_SHARE {
            break;
        }
    }
    let partitions = Some((partitions.start().0..=partitions.end().0).map(ShardId).collect());
    Ok((cost <= rows_max).then_some(Scope { span_ms: Some(wider), partitions }))
}

/// The end of a shorter range that fits the row limit. `None` if not even one minute fits.
async fn fitting_end(
    database: &Database,
    group: GroupId,
    span_ms: Range<UnixMillis>,
    rows_max: u64,
) -> Result<Option<UnixMillis>, ArchiveError> {
    let mut minutes = span_ms.end.saturating_sub(span_ms.start).div_ceil(WINDOW_MS);
    while minutes > 1 {
        minutes /= 2;
        let to_ms = span_ms.start + minutes * WINDOW_MS;
        if scopes(database, group, span_ms.start..to_ms, rows_max).await?.is_some() {
            return Ok(Some(to_ms));
        }
    }
    Ok(None)
}
