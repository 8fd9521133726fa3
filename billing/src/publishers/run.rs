//! Runs the stages for what a day's files lack.

use std::collections::BTreeSet;

use clicktally_archive::ArchiveStore;
use clicktally_archive::work::{Dataset, Part, Planned, Work, pieces_of};
use clicktally_archive_file::records::Records;
use clicktally_database::billing::{TermsInterval, TermsTimeline, cuts_of_run};
use clicktally_database::reports::files::{Kind, ReportFile};
use clicktally_database::reports::publishers::{
    DueDay, PublisherBill, Recount, due_of, file_clicks, file_impressions, publisher_bills,
};
use clicktally_database::{Database, Day, require_count};
use clicktally_proto::money::Micros;

use super::stages::{Allocate, Filing, FindPaid, ReadBatches, Total, put_bill};
use crate::batch::{BatchOptions, ByCampaign, CountedDay, Cuts, DayClicks, RunFiles, paid_records};
use crate::error::BillingError;

/// A record becomes an entry of three rankings.
const MEMORY_FACTOR: u64 = 12;
/// A batch has at most 10,000 rows.
const BATCHES_PER_TASK: usize = 64;

/// Does nothing if the day's files have its newest final run and all its batches.
///
/// # Errors
/// Any error of a batch run. The day is then still due.
#[clicktally_proto::boxed]
pub async fn file_publishers(
    database: &Database,
    store: &ArchiveStore,
    day: Day,
    recount: Recount,
    options: &BatchOptions,
) -> Result<(), BillingError> {
    let due = due_of(database, day, recount).await?;
    if due.revision.is_some() || !due.batches.is_empty() {
        let work = options.open(database, store).await?;
        file_publishers_in(&work, day, recount).await?;
        work.close_part().await;
    }
    Ok(())
}

/// In the work that has billed the day, it finds the batch's tasks finished.
#[clicktally_proto::boxed]
pub(crate) async fn file_publishers_in(work: &Work, day: Day, recount: Recount) -> Result<(), BillingError> {
    let database = &work.database;
    let DueDay { revision, batches, now_ms: attempt_ms } = due_of(database, day, recount).await?;
    if revision.is_none() && batches.is_empty() {
        return Ok(());
    }
    // If another run becomes final meanwhile, these may be its bills. The day is then due again, and not shown until then.
    let mut bills = publisher_bills(database, day).await?;
    if let Some(revision) = revision {
        let files = RunFiles::of_run(database, day, revision).await?;
        let (clicks, terms) = (DayClicks::of(work, day, &files, false).await?, work.terms_since(day).await?);
        let sums = CountedDay::of(work, day, &clicks, &terms).await?.publishers;
        let paid = paid_clicks(work, day, revision, &clicks, &terms).await?;
        let filing = Filing { day, kind: Kind::PublisherClicks, attempt_ms };
        let files = write_files(work, filing, sums, &bills, paid).await?;
        file_clicks(database, day, revision, &files).await?;
    }
    if !batches.is_empty() {
        let read = |(place, some): (usize, &[String])| Planned {
            task: ReadBatches { day, batches: some.to_vec() },
            inputs: Vec::new(),
            day,
            place: place.to_string(),
        };
        let tasks = work.run(batches.chunks(BATCHES_PER_TASK).enumerate().map(read).collect()).await?;
        for file in tasks.iter().flat_map(|task| &task.output) {
            tracing::error!(file, %day, "this batch is lost, so the report by publisher lacks its impressions");
        }
        bills.retain(|bill| bill.terms_revision == 0);
        let filing = Filing { day, kind: Kind::PublisherImpressions, attempt_ms };
        let files = write_files(work, filing, pieces_of(&tasks, (0, 0)), &bills, Dataset::new()).await?;
        file_impressions(database, day, &batches, &files).await?;
    }
    Ok(())
}

/// The billed clicks under those terms whose budget the run has spent. It reads no click if the run has no cut.
async fn paid_clicks(
    work: &Work,
    day: Day,
    revision: i32,
    clicks: &DayClicks,
    terms: &TermsTimeline,
) -> Result<Dataset, BillingError> {
    let cuts = Cuts(cuts_of_run(&work.database, day, revision, None).await?);
    if cuts.0.is_empty() {
        return Ok(Dataset::new());
    }
    let capped = BTreeSet::from_iter(cuts.0.iter().map(|cut| (cut.campaign_id, cut.terms_revision)));
    let mut intervals = terms.intervals();
    intervals.retain(|terms| capped.contains(&(terms.campaign_id, terms.revision)));
    let intervals: ByCampaign<TermsInterval> = ByCampaign::new(intervals.into_iter().map(|of| (of.campaign_id, of)));
    let shared = work.share(day, &(intervals, cuts)).await?;
    let task = |mut part: Part| {
        part.inputs.push(shared.clone());
        part.with(day, FindPaid(day))
    };
    let found = work.run(clicks.parts(work, None).await?.into_iter().map(task).collect()).await?;
    Ok(paid_records(work, day, &found).await?)
}

async fn write_files(
    work: &Work,
    filing: Filing,
    sums: Dataset,
    bills: &[PublisherBill],
    paid: Dataset,
) -> Result<Vec<ReportFile>, BillingError> {
    let (day, mut records) = (filing.day, Records::default());
    bills.iter().for_each(|bill| put_bill(bill, &mut records));
    let parts = work.parts(day, vec![sums, work.upload(day, records).await?, paid], MEMORY_FACTOR).await?;
    let allocated = work.run(parts.into_iter().map(|part| part.with(day, Allocate(filing))).collect()).await?;
    let total =
        Planned { task: Total(filing), inputs: vec![pieces_of(&allocated, (0, 0))], day, place: "0".to_owned() };
    let (mut files, filed_micros) = work.run(vec![total]).await?.remove(0).output;
    let billed_micros = bills.iter().map(|bill| bill.billed_micros).fold(0, Micros::saturating_add);
    require_count("micros billed by publisher", billed_micros.cast_unsigned(), filed_micros.cast_unsigned())?;
    files.extend(allocated.into_iter().flat_map(|task| task.output));
    Ok(files)
}
