//! Shows a day to the rules and models. It reads the archive once: a day beyond the memory goes to a temporary file.

use std::net::IpAddr;
use std::sync::Arc;

use clicktally_fraud::evidence::BITS;
use clicktally_fraud::judges::Judges;
use clicktally_fraud::lists::Lists;
use clicktally_fraud::reason::Reason;
use clicktally_fraud::review::{BUCKETS, DayReview};
use clicktally_fraud::sighting::Sighting;

use super::day_files::{ArchivedClick, DayFiles, Visitor};
use super::findings_file::FindingsFile;
use crate::block_file::BlockFile;
use crate::error::BillingError;
use crate::off_thread::off_thread;

/// A packed click in both of its buckets, with their room to grow.
const BUFFERED_CLICK_BYTES: usize = 512;

pub(super) fn denial(click: &Sighting<'_>, lists: &Lists) -> Option<Reason> {
    lists.denies(click.user_id, click.ip_address.parse::<IpAddr>().ok())
}

pub(super) fn is_of_lists(reason: Reason) -> bool {
    matches!(reason, Reason::DeniedAddress | Reason::DeniedUser)
}

/// The evidence of capture, without that of lists which no longer deny the click.
pub(super) fn evidence_today(click: &Sighting<'_>, todays_lists: Option<&Lists>) -> u32 {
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
    file: Result<BlockFile<usize>, BillingError>,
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

    fn finish(mut self) -> Result<BlockFile<usize>, BillingError> {
        self.write();
        self.file
    }
}

impl Visitor for Search {
    fn see_click(&mut self, click: &ArchivedClick<'_>) {
        let evidence = evidence_today(&click.sighting, self.todays_lists.as_deref());
        let click = Sighting { evidence, ..click.sighting };
        let Some(spill) = &mut self.spill else { return self.review.see(&click) };
        self.review.pack(&click, &mut spill.buckets);
        spill.clicks += 1;
        if spill.clicks.is_multiple_of(spill.clicks_per_write) {
            spill.write();
        }
    }
}

/// Also returns how many clicks were not judged.
pub(super) async fn find(
    files: &DayFiles,
    judges: Judges,
    todays_lists: Option<Arc<Lists>>,
    memory_bytes: usize,
) -> Result<(FindingsFile, u64), BillingError> {
    let review = DayReview::new(judges, memory_bytes);
    let spill = (!review.fits(files.clicks.iter().map(|file| file.rows).sum())).then(|| Spill {
        buckets: vec![Vec::new(); BUCKETS],
        clicks: 0,
        clicks_per_write: memory_bytes.div_ceil(BUFFERED_CLICK_BYTES),
        file: Ok(BlockFile::default()),
    });
    let Search { mut review, spill, .. } = files.show(&files.clicks, Search { review, todays_lists, spill }).await?;
    let mut spilled = off_thread(move || spill.map(Spill::finish).transpose()).await?.unwrap_or_default();
    let (mut findings, mut unjudged_clicks) = (FindingsFile::create()?, 0);
    while review.needs_pass() {
        (review, spilled, findings, unjudged_clicks) = off_thread(move || {
            let mut bucket = review.buckets_due().start;
            while review.buckets_due().contains(&bucket) {
                spilled.read(bucket).try_for_each(|block| block.map(|block| review.see_packed(&block)))?;
                bucket += 1;
            }
            let judged = review.end_pass();
            findings.write(&judged.findings)?;
            Ok((review, spilled, findings, unjudged_clicks + judged.dropped))
        })
        .await?;
    }
    Ok((findings, unjudged_clicks))
}
