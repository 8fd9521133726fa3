//! Counts a day in one pass over the columns of each file (`clicktally_archive_file::scan`).
//!
//! Workers take shard after shard, and PostgreSQL takes their cells meanwhile. Nothing that is made of the cells
//! depends on their order.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use clicktally_archive_file::FileError;
use clicktally_archive_file::scan::{
    Allowed, ArchivedText, IdentityPart, ScanMemory, ScannedCell, SetAside, ShardScan,
};
use clicktally_database::billing::{ManifestFile, StagedCell};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use foldhash::fast::FixedState;
use futures::future::try_join_all;
use tokio::sync::mpsc;

use super::clicks_sql::by_shard;
use super::counted_day::{CountedDay, UncountedDay};
use super::day_verdicts::DayVerdicts;
use super::row_progress::RowProgress;
use super::texts::ArrivedTexts;
use crate::archive::{ArchiveStore, require_hash, sha256_of};
use crate::bill::TermsInterval;
use crate::error::{BillingError, bigint, unsigned};

/// Cells sent to PostgreSQL in one statement.
const CELLS_PER_COPY: usize = 65_536;

type RevisionOf = Box<dyn Fn(CampaignId, UnixMillis, UnixMillis) -> i64 + Send>;

/// What a worker hands over.
enum Found {
    Cells(Vec<StagedCell>),
    /// What a part of a shard has besides its cells.
    Rest(SetAside, Vec<ArchivedText>),
}

pub(super) async fn scan_day(uncounted: UncountedDay<'_>) -> Result<CountedDay, BillingError> {
    let UncountedDay { database, store, day, files, verdicts, terms, options } = uncounted;
    let terms = Arc::new(TermsOfCampaigns::new(terms)?);
    let mut allowed = Allowed {
        span: day.start_ms()..day.end_ms(),
        max_ahead_ms: options.max_ahead_ms,
        texts_without_id: Default::default(),
        verdicts: Arc::default(),
        memory_bytes_max: options.memory_bytes_max,
    };
    let shards: Vec<Vec<&ManifestFile>> = by_shard(files).map(|(_, files)| files).collect();
    loop {
        options.progress.begin(files.iter().map(|file| file.rows).sum());
        let mut counted = CountedDay::begin(database).await?;
        let scanner = Scanner {
            store,
            allowed: &allowed,
            verdicts,
            terms: &terms,
            progress: &options.progress,
            shards: &shards,
            taken: AtomicUsize::new(0),
        };
        let (to_stage, found) = mpsc::channel(1);
        // The channel closes when the last worker has ended.
        let workers = std::iter::repeat_n(to_stage, options.shards_at_once.get());
        let workers = try_join_all(workers.map(|to_stage| scanner.work(to_stage)));
        let (_, texts) = tokio::try_join!(workers, stage(found, &mut counted))?;
        texts.keep(database).await?;
        let without_id = texts.without_id(database).await?;
        let without_id = without_id.into_iter().map(|(id, text)| Ok((unsigned(id, "the id of a text")?, text)));
        let without_id = without_id.collect::<Result<_, BillingError>>()?;
        // Two texts share an id once in 2^62 pairs. So the clicks are counted first, and counted again if it happened.
        if allowed.texts_without_id == without_id {
            return Ok(counted);
        }
        allowed.texts_without_id = without_id;
    }
}

/// Returns the texts of all shards.
async fn stage(mut found: mpsc::Receiver<Found>, counted: &mut CountedDay) -> Result<ArrivedTexts, BillingError> {
    let mut texts = ArrivedTexts::default();
    while let Some(found) = found.recv().await {
        match found {
            Found::Cells(cells) => counted.add(&cells).await?,
            Found::Rest(set_aside, named) => {
                counted.set_aside += set_aside;
                texts.add(named)?;
            }
        }
    }
    Ok(texts)
}

/// What the workers of a day share.
struct Scanner<'a> {
    store: &'a ArchiveStore,
    /// Without verdicts: each part of a shard gets its own.
    allowed: &'a Allowed,
    verdicts: &'a Arc<DayVerdicts>,
    terms: &'a Arc<TermsOfCampaigns>,
    progress: &'a RowProgress,
    /// The files of each.
    shards: &'a [Vec<&'a ManifestFile>],
    /// How many of them a worker has begun.
    taken: AtomicUsize,
}

impl Scanner<'_> {
    async fn work(&self, to_stage: mpsc::Sender<Found>) -> Result<(), BillingError> {
        let mut memory = ScanMemory::default();
        while let Some(files) = self.shards.get(self.taken.fetch_add(1, Ordering::Relaxed)) {
            let mut parts = vec![IdentityPart::default()];
            while let Some(part) = parts.pop() {
                let mut rows_read = 0;
                match self.scan_files(files, part, std::mem::take(&mut memory), &mut rows_read).await {
                    Err(BillingError::ArchiveFile(full @ FileError::MemoryFull { .. })) => {
                        parts.extend(part.halves().ok_or(full)?);
                        self.progress.add_expected(files.iter().map(|file| file.rows).sum::<u64>() + rows_read);
                    }
                    scan => {
                        let (scan, to_stage) = (scan?, to_stage.clone());
                        let handed = tokio::task::spawn_blocking(move || hand_over(scan, &to_stage)).await;
                        memory = handed.map_err(|error| BillingError::Worker(error.to_string()))??;
                    }
                }
            }
        }
        Ok(())
    }

    /// Reads the next file while it counts the one before.
    async fn scan_files(
        &self,
        files: &[&ManifestFile],
        part: IdentityPart,
        memory: ScanMemory,
        rows_read: &mut u64,
    ) -> Result<ShardScan<RevisionOf>, BillingError> {
        let Scanner { store, allowed, verdicts, terms, progress, .. } = *self;
        let terms = Arc::clone(terms);
        let revision_of: RevisionOf =
            Box::new(move |campaign, time_ms, arrival_ms| terms.revision(campaign, time_ms, arrival_ms));
        let rows: u64 = files.iter().map(|file| file.rows).sum();
        let rows = usize::try_from(rows).map_err(|_| BillingError::Overflow("rows"))?;
        let mut allowed = allowed.clone();
        if let Some(first) = files.first() {
            allowed.verdicts = Arc::new(verdicts.of_shard(first.shard, part).await?);
        }
        let mut scan = ShardScan::new(allowed, (part, rows), revision_of, memory)?;
        let Some(first) = files.first() else { return Ok(scan) };
        let mut content = store.read(&first.file).await?;
        for (place, file) in (1..).zip(files) {
            let file = ManifestFile::clone(file);
            let rows = file.rows;
            let counting = tokio::task::spawn_blocking(move || {
                require_hash(&file, sha256_of(&content))?;
                scan.add_file(&content)?;
                Ok::<_, BillingError>(scan)
            });
            let reading = async {
                match files.get(place) {
                    Some(next) => store.read(&next.file).await,
                    None => Ok(bytes::Bytes::new()),
                }
            };
            let (counted, next) = tokio::join!(counting, reading);
            scan = counted.map_err(|error| BillingError::Worker(error.to_string()))??;
            content = next?;
            progress.add_read(rows);
            *rows_read += rows;
        }
        Ok(scan)
    }
}

/// Finds the cells, and waits until the stage has room for them. Returns the memory for the next scan.
fn hand_over(scan: ShardScan<RevisionOf>, to_stage: &mpsc::Sender<Found>) -> Result<ScanMemory, BillingError> {
    let send = |found| to_stage.blocking_send(found).map_err(|_| BillingError::Worker("the run has ended".to_owned()));
    let set_aside = scan.aside();
    let (cells, named) = scan.finish();
    send(Found::Rest(set_aside, named))?;
    let mut pending = Vec::with_capacity(CELLS_PER_COPY);
    for cell in cells.by_minute().flatten() {
        pending.push(staged(cell)?);
        if pending.len() == CELLS_PER_COPY {
            send(Found::Cells(std::mem::replace(&mut pending, Vec::with_capacity(CELLS_PER_COPY))))?;
        }
    }
    send(Found::Cells(pending))?;
    Ok(cells.into_memory())
}

fn staged(cell: ScannedCell) -> Result<StagedCell, BillingError> {
    Ok(StagedCell {
        campaign_id: bigint(cell.campaign_id, "campaign id")?,
        ad_id: bigint(cell.ad_id, "ad id")?,
        minute: cell.minute,
        dimensions: cell.dimensions,
        terms_revision: cell.terms_revision,
        signed_price: cell.signed_price,
        clicks: cell.clicks.into(),
        invalid_clicks: cell.invalid_clicks.into(),
        sophisticated_clicks: cell.sophisticated_clicks.into(),
        judged_clicks: cell.judged_clicks.into(),
        collisions: cell.collisions.into(),
        duplicates: cell.duplicates.into(),
        conflicts: cell.conflicts.into(),
        strayed_copies: cell.strayed_copies.into(),
    })
}

struct TermsOfCampaigns(HashMap<CampaignId, Vec<TermsInterval>, FixedState>);

impl TermsOfCampaigns {
    fn new(intervals: &[TermsInterval]) -> Result<TermsOfCampaigns, BillingError> {
        let mut by_campaign: HashMap<CampaignId, Vec<TermsInterval>, FixedState> = HashMap::default();
        for interval in intervals {
            let campaign = unsigned(interval.campaign_id, "campaign id")?;
            by_campaign.entry(campaign).or_default().push(*interval);
        }
        Ok(TermsOfCampaigns(by_campaign))
    }

    /// 0: the campaign had no terms.
    fn revision(&self, campaign: CampaignId, event_time_ms: UnixMillis, arrival_ms: UnixMillis) -> i64 {
        let intervals = self.0.get(&campaign).map(Vec::as_slice).unwrap_or_default();
        let in_force = intervals.iter().find(|interval| interval.holds(event_time_ms, arrival_ms));
        in_force.map_or(0, |interval| interval.revision)
    }
}
