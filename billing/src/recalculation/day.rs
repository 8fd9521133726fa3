//! Runs the stages that restate one day.

use std::ops::RangeInclusive;
use std::sync::Arc;

use clicktally_archive::ArchiveError;
use clicktally_archive::day::PackedDay;
use clicktally_archive::work::{Dataset, Part, Piece, Work, pieces_of};
use clicktally_archive_file::records::{campaign_keys, whole_campaigns};
use clicktally_database::reports::files::ReportFile;
use clicktally_database::reports::write::billed::{currency_peers, final_bills};
use clicktally_database::reports::write::switch::SumTable;
use clicktally_proto::assignment::Assignments;
use clicktally_proto::event_time::Minute;

use super::ads::ADS;
use super::join::{Counting, NAMES};
use super::restate::{MEMORY_FACTOR, Restate, Spend, Writing};
use super::sums::{PARTS, QUARTER_MINUTES, label_of};
use crate::batch::ByCampaign;
use crate::bill::TermsInterval;
use crate::report_rows::ShownRows;

/// What the batch has counted of a day.
pub(super) struct Counted {
    pub(super) cells: Dataset,
    pub(super) packed: Arc<PackedDay>,
    pub(super) terms: ByCampaign<TermsInterval>,
    pub(super) assignments: Assignments,
    /// See [`Counting::keeps_higher_rows`].
    pub(super) keeps_higher_rows: bool,
    /// When the count began. The count lacks the verdicts of later marks.
    pub(super) at_ms: u64,
}

pub(super) struct NewRows {
    /// The day's new files, except those of the stage `ads`.
    pub(super) files: Vec<ReportFile>,
    /// The rows of each table of sums, in the order of [`SumTable::ALL`].
    pub(super) sums: [Dataset; 4],
    pub(super) ads: Dataset,
    pub(super) billed_revision: Option<i32>,
}

/// Rebuilds a day's report rows. With `counted` as `None` the rows keep their counts. Otherwise the rows that change
/// get the `revision`.
#[clicktally_proto::boxed]
pub(super) async fn restate_day<'a>(
    work: &'a Work,
    shown: &ShownRows,
    counted: Option<&'a Counted>,
    revision: i64,
    writing: Option<Writing>,
) -> Result<NewRows, ArchiveError> {
    let day = shown.source.day;
    let (billed_revision, mut bills) = final_bills(&work.database, day).await?.filter(|_| writing.is_some()).unzip();
    if counted.is_none() && !shown.source.has_minutes {
        // A budget is renewed for the whole of a quarter hour, because no finer rows are left.
        let renewals = bills.iter_mut().flatten().flat_map(|bill| &mut bill.renewals);
        renewals.for_each(|(moment, _)| *moment = Minute(moment.0 - moment.0 % QUARTER_MINUTES));
    }
    let bills =
        bills.map(|bills| ByCampaign::new(bills.into_iter().map(|bill| (bill.campaign_id.cast_signed(), bill))));
    let peers = currency_peers(&work.database).await?.into_iter();
    let peers = ByCampaign::new(peers.map(|(campaign_id, peer)| (campaign_id, peer.cast_unsigned())));
    let counting = |keys: &RangeInclusive<u64>| {
        counted.map(|counted| Counting {
            terms: counted.terms.within(keys),
            revision,
            texts_without_id: counted.packed.rules.texts_without_id.clone(),
            lacks_minutes: shown.lacks_minutes,
            keeps_higher_rows: counted.keeps_higher_rows,
        })
    };

    let cells = counted.map(|counted| counted.cells.clone()).unwrap_or_default();
    let parts = work.parts(day, vec![cells, shown.records.clone()], MEMORY_FACTOR).await?;
    let spend = |part: &Part| {
        let inputs = part.inputs.iter().cloned().chain([Dataset::new()]).collect();
        Part { keys: part.keys.clone(), inputs }.with(day, Spend(counting(&part.keys)))
    };
    let divided = parts.iter().filter(|part| bills.is_some() && whole_campaigns(&part.keys) != part.keys);
    let tasks = Vec::from_iter(divided.map(spend));
    let spends = pieces_of(&work.run(tasks).await?, (0, 0));

    let restate = |mut part: Part| {
        let keys = part.keys.clone();
        let names = counted.map_or(&[][..], |counted| &counted.packed.names);
        part.inputs.extend([names, &spends].map(|pieces| overlapping(pieces, &whole_campaigns(&keys))));
        // The texts of assigned clicks are filed under the campaign that they name.
        for assignment in counted.iter().flat_map(|counted| &counted.assignments.0) {
            if whole_campaigns(&keys).contains(campaign_keys(assignment.to).start()) {
                part.inputs[NAMES].extend(overlapping(names, &campaign_keys(assignment.from)));
            }
        }
        let bills = bills.as_ref().map(|bills| bills.within(&keys));
        part.with(day, Restate { counting: counting(&keys), writing, bills, currency_peers: peers.within(&keys), keys })
    };
    let mut tasks = work.run(without_gaps(parts).into_iter().map(restate).collect()).await?;
    if let Some(writing) = writing {
        let parts = work
            .parts(day, vec![pieces_of(&tasks, PARTS), shown.stored_users.clone().unwrap_or_default()], MEMORY_FACTOR)
            .await?;
        tasks.extend(work.run(parts.into_iter().map(|part| part.with(day, writing.sums())).collect()).await?);
    }
    Ok(NewRows {
        sums: SumTable::ALL.map(|table| pieces_of(&tasks, label_of(table))),
        ads: pieces_of(&tasks, ADS),
        files: tasks.into_iter().flat_map(|task| task.output).collect(),
        billed_revision,
    })
}

/// Gives every key to a part, because a campaign may have a bill and no record.
fn without_gaps(mut parts: Vec<Part>) -> Vec<Part> {
    if parts.is_empty() {
        parts.push(Part { keys: 0..=u64::MAX, inputs: vec![Dataset::new(); 2] });
    }
    let mut first = 0;
    for index in 0..parts.len() {
        let last = if index + 1 < parts.len() { *parts[index].keys.end() } else { u64::MAX };
        parts[index].keys = first..=last;
        first = last.wrapping_add(1);
    }
    parts
}

fn overlapping(pieces: &[Piece], keys: &RangeInclusive<u64>) -> Dataset {
    let overlaps = |piece: &&Piece| piece.extent.first_key <= *keys.end() && piece.extent.last_key >= *keys.start();
    pieces.iter().filter(overlaps).cloned().collect()
}
