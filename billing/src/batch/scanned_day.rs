//! Counts a day in one pass over the columns of each file (`clicktally_archive_file::scan`).

use std::collections::HashMap;
use std::sync::Arc;

use clicktally_archive_file::scan::{Allowed, IdentityPart, ScanMemory, ScannedCell, ShardScan};
use clicktally_archive_file::{FileError, Verdicts};
use clicktally_database::billing::{ManifestFile, StagedCell};
use clicktally_database::{Database, Day};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use foldhash::fast::FixedState;

use super::clicks_sql::by_shard;
use super::counted_day::CountedDay;
use super::options::BatchOptions;
use super::row_progress::RowProgress;
use super::texts::ArrivedTexts;
use crate::archive::{ArchiveStore, require_hash, sha256_of};
use crate::bill::TermsInterval;
use crate::error::{BillingError, bigint, unsigned};

/// Cells sent to PostgreSQL in one statement, and those of one minute more.
const CELLS_PER_COPY: usize = 65_536;

type RevisionOf = Box<dyn Fn(CampaignId, UnixMillis, UnixMillis) -> i64 + Send>;

pub(super) async fn scan_day(
    database: &Database,
    store: &ArchiveStore,
    (day, files): (Day, &[ManifestFile]),
    verdicts: &Arc<Verdicts>,
    terms: &[TermsInterval],
    options: &BatchOptions,
) -> Result<CountedDay, BillingError> {
    let terms = Arc::new(TermsOfCampaigns::new(terms)?);
    let mut allowed = Allowed {
        span: day.start_ms()..day.end_ms(),
        max_ahead_ms: options.max_ahead_ms,
        texts_without_id: Default::default(),
        verdicts: Arc::clone(verdicts),
        memory_bytes_max: options.memory_bytes_max,
    };
    let mut memory = ScanMemory::default();
    loop {
        options.progress.begin(files.iter().map(|file| file.rows).sum());
        let mut counted = CountedDay::begin(database).await?;
        let mut texts = ArrivedTexts::default();
        let scanner = Scanner { store, allowed: &allowed, terms: &terms, progress: &options.progress };
        for (_, files) in by_shard(files) {
            scanner.count_shard(&files, &mut counted, &mut texts, &mut memory).await?;
        }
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

/// What all shards of a day are counted with.
struct Scanner<'a> {
    store: &'a ArchiveStore,
    allowed: &'a Allowed,
    terms: &'a Arc<TermsOfCampaigns>,
    progress: &'a RowProgress,
}

impl Scanner<'_> {
    async fn count_shard(
        &self,
        files: &[&ManifestFile],
        counted: &mut CountedDay,
        texts: &mut ArrivedTexts,
        memory: &mut ScanMemory,
    ) -> Result<(), BillingError> {
        let progress = self.progress;
        let mut parts = vec![IdentityPart::default()];
        while let Some(part) = parts.pop() {
            let read_before = progress.read();
            let scan = match self.scan_files(files, part, std::mem::take(memory)).await {
                Err(BillingError::ArchiveFile(full @ FileError::MemoryFull { .. })) => {
                    parts.extend(part.halves().ok_or(full)?);
                    let rows: u64 = files.iter().map(|file| file.rows).sum();
                    progress.add_expected(rows + progress.read() - read_before);
                    continue;
                }
                scan => scan?,
            };
            counted.set_aside += scan.aside();
            let finished = tokio::task::spawn_blocking(|| scan.finish()).await;
            let (cells, named) = finished.map_err(|error| BillingError::Worker(error.to_string()))?;
            texts.add(named)?;
            let mut pending: Vec<StagedCell> = Vec::new();
            for minute in cells.by_minute() {
                for cell in minute {
                    pending.push(staged(cell)?);
                }
                if pending.len() >= CELLS_PER_COPY {
                    counted.add(&pending).await?;
                    pending.clear();
                }
            }
            counted.add(&pending).await?;
            *memory = cells.into_memory();
        }
        Ok(())
    }

    /// Reads the next file while it counts the one before.
    async fn scan_files(
        &self,
        files: &[&ManifestFile],
        part: IdentityPart,
        memory: ScanMemory,
    ) -> Result<ShardScan<RevisionOf>, BillingError> {
        let Scanner { store, allowed, terms, progress } = *self;
        let terms = Arc::clone(terms);
        let revision_of: RevisionOf =
            Box::new(move |campaign, time_ms, arrival_ms| terms.revision(campaign, time_ms, arrival_ms));
        let rows: u64 = files.iter().map(|file| file.rows).sum();
        let rows = usize::try_from(rows).map_err(|_| BillingError::Overflow("rows"))?;
        let mut scan = ShardScan::new(allowed.clone(), (part, rows), revision_of, memory)?;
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
        }
        Ok(scan)
    }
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
