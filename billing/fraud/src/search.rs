//! Shows a day to the rules and models. It reads the archive once: a day beyond the memory goes to temporary files,
//! and several workers share it.

use std::net::IpAddr;
use std::sync::Arc;

use clicktally_archive::ArchiveError;
use clicktally_archive::ReadOptions;
use clicktally_archive::off_thread;
use clicktally_archive::spill::BlockFile;
use clicktally_archive_file::rows::{ArchivedClick, Logged};
use clicktally_fraud::evidence::BITS;
use clicktally_fraud::judges::Judges;
use clicktally_fraud::lists::Lists;
use clicktally_fraud::reason::Reason;
use clicktally_fraud::review::{BUCKETS, DayReview};
use clicktally_fraud::sighting::Sighting;
use futures::future::try_join_all;
use parking_lot::Mutex;

use crate::day_files::{DayFiles, Visitor};
use crate::findings_file::FindingsFile;

/// A packed click in both of its buckets, with their room to grow.
const BUFFERED_CLICK_BYTES: usize = 512;

pub(crate) fn denial(click: &Sighting<'_>, lists: &Lists) -> Option<Reason> {
    lists.denies(click.user_id, click.ip_address.parse::<IpAddr>().ok())
}

pub(crate) fn is_of_lists(reason: Reason) -> bool {
    matches!(reason, Reason::DeniedAddress | Reason::DeniedUser)
}

/// The evidence of capture, without that of lists which no longer deny the click.
pub(crate) fn evidence_today(click: &Sighting<'_>, todays_lists: Option<&Lists>) -> u32 {
    let Some(lists) = todays_lists.filter(|_| click.evidence != 0) else { return click.evidence };
    if denial(click, lists).is_some() {
        return click.evidence;
    }
    let of_lists = BITS.into_iter().filter(|(reason, _)| is_of_lists(*reason));
    of_lists.fold(click.evidence, |evidence, (_, bit)| evidence & !bit)
}

struct Search {
    review: DayReview,
    todays_lists: Option<Arc<Lists>>,
    /// `None`: the day fits into memory.
    spill: Option<Spill>,
}

struct Spill {
    buckets: Vec<Vec<u8>>,
    clicks: usize,
    clicks_per_write: usize,
    /// Keeps the first failure, because a visitor cannot return one.
    file: Result<BlockFile<usize>, ArchiveError>,
}

impl Spill {
    fn write(&mut self) {
        for (number, bucket) in self.buckets.iter_mut().map(std::mem::take).enumerate() {
            if let Ok(file) = &mut self.file
                && !bucket.is_empty()
                && let Err(error) = file.add(number, &bucket)
            {
                self.file = Err(error);
            }
        }
    }

    fn finish(mut self) -> Result<BlockFile<usize>, ArchiveError> {
        self.write();
        self.file
    }
}

impl Visitor for Search {
    fn see_click(&mut self, click: &Sighting<'_>, _: &Logged<ArchivedClick<'_>>) {
        let click = Sighting { evidence: evidence_today(click, self.todays_lists.as_deref()), ..*click };
        let Some(spill) = &mut self.spill else { return self.review.see(&click) };
        self.review.pack(&click, &mut spill.buckets);
        spill.clicks += 1;
        if spill.clicks.is_multiple_of(spill.clicks_per_write) {
            spill.write();
        }
    }
}

pub(crate) async fn find(
    files: &DayFiles<'_>,
    judges: Judges,
    todays_lists: Option<Arc<Lists>>,
    options: &ReadOptions,
) -> Result<FindingsFile, ArchiveError> {
    let (memory_bytes, mut passes) = (options.memory_bytes_max, Passes::default());
    let review = DayReview::new(judges.clone(), memory_bytes);
    if review.fits(files.clicks.iter().map(|file| file.rows).sum()) {
        let mut search = files.show_clicks(&files.clicks, Search { review, todays_lists, spill: None }).await?;
        let mut findings = FindingsFile::default();
        return off_thread(move || findings.write(&search.review.end_pass()).map(|()| findings)).await;
    }
    let dealt = files.dealt(options.shards_at_once);
    let pack = |part: usize| {
        let review = DayReview::part(judges.clone(), memory_bytes, part, dealt.len());
        let spill = Spill {
            buckets: vec![Vec::new(); BUCKETS],
            clicks: 0,
            clicks_per_write: memory_bytes.div_ceil(BUFFERED_CLICK_BYTES),
            file: Ok(BlockFile::default()),
        };
        files.show_clicks(&dealt[part], Search { review, todays_lists: todays_lists.clone(), spill: Some(spill) })
    };
    let mut parts = Vec::new();
    for Search { review, spill, .. } in try_join_all((0..dealt.len()).map(pack)).await? {
        passes.spilled.extend(off_thread(move || spill.map(Spill::finish).transpose()).await?);
        parts.push(review);
    }
    let passes = Arc::new(passes);
    DayReview::pool_counts(&mut parts);
    parts = passes.run_while(parts, DayReview::needs_networks).await?;
    DayReview::pool_networks(&mut parts);
    passes.run_while(parts, DayReview::needs_pass).await?;
    Ok(std::mem::take(&mut passes.findings.lock()))
}

/// What the workers of a large day share.
#[derive(Default)]
struct Passes {
    /// What each has packed.
    spilled: Vec<BlockFile<usize>>,
    findings: Mutex<FindingsFile>,
}

impl Passes {
    async fn run_while(
        self: &Arc<Passes>,
        parts: Vec<DayReview>,
        is_due: fn(&DayReview) -> bool,
    ) -> Result<Vec<DayReview>, ArchiveError> {
        let work = |mut part: DayReview| async move {
            while is_due(&part) {
                let passes = Arc::clone(self);
                part = off_thread(move || passes.run_one(&mut part).map(|()| part)).await?;
            }
            Ok(part)
        };
        try_join_all(parts.into_iter().map(work)).await
    }

    fn run_one(&self, part: &mut DayReview) -> Result<(), ArchiveError> {
        let bucket = part.begin_bucket();
        for file in &self.spilled {
            file.read(bucket).try_for_each(|block| block.map(|block| part.see_packed(&block)))?;
        }
        let judged = part.end_pass();
        self.findings.lock().write(&judged)
    }
}
