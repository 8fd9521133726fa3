//! Counts a day in one pass over the columns of each file (`clicktally_archive_file::scan`).
//!
//! Workers take shard after shard. Nothing that is made of the cells depends on their order.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use clicktally_archive::ArchiveStore;
use clicktally_archive_file::scan::{Allowed, IdentityPart, ScanMemory, SetAside, ShardScan};
use clicktally_archive_file::{CopyRules, FileError};
use clicktally_database::billing::ManifestFile;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use foldhash::fast::FixedState;
use futures::future::try_join_all;
use parking_lot::Mutex;

use super::clicks_sql::by_shard;
use super::counted_day::{CountedDay, CountedFor, UncountedDay};
use super::day_cells::DayCells;
use super::day_verdicts::DayVerdicts;
use super::row_progress::RowProgress;
use super::texts::ArrivedTexts;
use crate::bill::TermsInterval;
use crate::error::{BillingError, unsigned};
use crate::off_thread::off_thread;

type RevisionOf = Box<dyn Fn(CampaignId, UnixMillis, UnixMillis) -> i64 + Send>;

pub(crate) async fn scan_day(uncounted: UncountedDay<'_>, purpose: CountedFor) -> Result<CountedDay, BillingError> {
    let UncountedDay { database, store, day, files, verdicts, terms, options } = uncounted;
    let terms = Arc::new(TermsOfCampaigns::new(terms)?);
    let mut allowed = Allowed {
        span: day.start_ms()..day.end_ms(),
        copies: CopyRules { max_ahead_ms: options.max_ahead_ms, ..CopyRules::default() },
        verdicts: Arc::default(),
        memory_bytes_max: options.memory_bytes_max,
    };
    let shards: Vec<Vec<&ManifestFile>> = by_shard(files).map(|(_, files)| files).collect();
    loop {
        options.progress.begin(files.iter().map(|file| file.rows).sum());
        let scanner = Scanner {
            store,
            allowed: &allowed,
            verdicts,
            terms: &terms,
            progress: &options.progress,
            shards: &shards,
            taken: AtomicUsize::new(0),
            purpose,
            cells: DayCells::default(),
            rest: Mutex::default(),
        };
        try_join_all((0..options.shards_at_once.get()).map(|_| scanner.work())).await?;
        let (cells, (set_aside, texts)) = (scanner.cells, scanner.rest.into_inner());
        if purpose != CountedFor::Reports {
            texts.keep(database).await?;
        }
        let without_id = texts.without_id(database).await?;
        let without_id = without_id.into_iter().map(|(id, text)| Ok((unsigned(id, "the id of a text")?, text)));
        let without_id = without_id.collect::<Result<_, BillingError>>()?;
        // Two texts share an id once in 2^62 pairs. So the clicks are counted first, and counted again if it happened.
        if allowed.copies.texts_without_id == without_id {
            return Ok(CountedDay { cells, set_aside, texts: texts.by_id(&without_id) });
        }
        allowed.copies.texts_without_id = without_id;
    }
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
    purpose: CountedFor,
    cells: DayCells,
    /// What the shards have besides their cells.
    rest: Mutex<(SetAside, ArrivedTexts)>,
}

impl Scanner<'_> {
    async fn work(&self) -> Result<(), BillingError> {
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
                    scan => memory = self.collect(scan?).await?,
                }
            }
        }
        Ok(())
    }

    /// Returns the memory for the next scan.
    async fn collect(&self, scan: ShardScan<RevisionOf>) -> Result<ScanMemory, BillingError> {
        let (of_day, set_aside) = (self.cells.clone(), scan.aside());
        let (memory, named) = off_thread(move || {
            let (cells, named) = scan.finish();
            cells.by_minute().try_for_each(|cells| of_day.add(&cells))?;
            Ok((cells.into_memory(), named))
        })
        .await?;
        let (all_aside, texts) = &mut *self.rest.lock();
        *all_aside += set_aside;
        texts.add(named)?;
        Ok(memory)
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
        if self.purpose != CountedFor::Bill {
            scan = scan.for_reports();
        }
        let Some(first) = files.first() else { return Ok(scan) };
        let mut content = store.read_verified(first).await?;
        for (place, file) in (1..).zip(files) {
            let rows = file.rows;
            let counting = off_thread(move || Ok(scan.add_file(&content).map(|()| scan)?));
            let reading = async {
                match files.get(place) {
                    Some(next) => store.read_verified(next).await,
                    None => Ok(bytes::Bytes::new()),
                }
            };
            let (counted, next) = tokio::join!(counting, reading);
            scan = counted?;
            content = next?;
            progress.add_read(rows);
            *rows_read += rows;
        }
        Ok(scan)
    }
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
