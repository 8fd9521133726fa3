//! The stage that compares the cells of the batch with the rows of the stream, window by window.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Task};
use clicktally_archive_file::records::{Cursor, Records};
use clicktally_archive_file::scan::ScannedCell;
use clicktally_database::billing::{ClicksAtPrice, DifferingWindow, PricedClicks, WindowSums};
use clicktally_database::reports::files::{AdRow, Kind, ReportFile};
use clicktally_database::{DatabaseError, Day};
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::event_time::UnixMillis;
use serde::{Deserialize, Serialize};

use super::compare::{ComparedCampaign, OneSided, Repriced};
use super::evidence::evidence_of;
use super::explain::Cause;
use super::final_before::FinalBefore;
use crate::batch::ByCampaign;
use crate::report_rows::{RowRecord, Tag, TaskFiles};

/// Peak memory of a task, as a multiple of its input: the records with their index, and a difference for each.
pub(super) const MEMORY_FACTOR: u64 = 5;

/// The task of the compare stage. It reads the batch's cells, the stream's rows and the evidence, and writes the
/// windows' differences as files.
#[derive(Serialize, Deserialize)]
pub(super) struct Compare {
    pub(super) day: Day,
    /// See [`TaskFiles`].
    pub(super) at_ms: UnixMillis,
    pub(super) final_before: FinalBefore,
    pub(super) repriced: ByCampaign<Repriced>,
    pub(super) max_ahead_ms: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Compared {
    pub(super) campaigns: BTreeMap<i64, ComparedCampaign>,
    pub(super) causes: BTreeMap<Cause, WindowSums>,
    pub(super) files: Vec<ReportFile>,
}

impl Compared {
    pub(super) fn merge(mut self, other: Compared) -> Compared {
        other.campaigns.into_iter().for_each(|(id, more)| self.campaigns.entry(id).or_default().merge(more));
        other.causes.into_iter().for_each(|(cause, more)| self.causes.entry(cause).or_default().add(more));
        self.files.extend(other.files);
        self
    }
}

enum Side {
    Batch(ScannedCell),
    Stream(AdRow),
    Evidence(OneSided),
}

/// A campaign, an ad, and one side's data for them in the current minute.
type Entry = (i64, i64, Side);

fn take_key(key: u64, [cells, rows, evidence]: &mut [Cursor<'_>; 3], entries: &mut Vec<Entry>) {
    entries.clear();
    let cells = cells.take_key(key).map(ScannedCell::take);
    entries.extend(cells.map(|cell| (cell.campaign_id.cast_signed(), cell.ad_id.cast_signed(), Side::Batch(cell))));
    // If a nightly run has overruled a row, compare the stream's original row instead.
    let rows = rows.take_key(key);
    let overruled = rows.clone().filter(|fields| Tag::of(*fields) == Tag::Overruled);
    let overruled = BTreeSet::from_iter(overruled.map(|fields| RowRecord::take(fields).row.key()));
    for RowRecord { tag, row, .. } in rows.map(RowRecord::take) {
        if tag == Tag::Overruled || !overruled.contains(&row.key()) {
            entries.push((row.campaign_id.cast_signed(), row.ad_id.cast_signed(), Side::Stream(row)));
        }
    }
    let evidence = evidence.take_key(key).map(evidence_of);
    entries.extend(evidence.map(|(campaign_id, ad_id, found)| (campaign_id, ad_id, Side::Evidence(found))));
    entries.sort_unstable_by_key(|(campaign_id, ad_id, _)| (*campaign_id, *ad_id));
}

/// Sums the entries of one ad, and adds them to the minute of their campaign. Amounts saturate instead of failing, so
/// that one absurd amount shows as a difference and does not hide the others.
fn window_of(entries: &[Entry], minute: &mut PricedClicks) -> Result<(DifferingWindow, OneSided), DatabaseError> {
    let (campaign_id, ad_id, _) = entries[0];
    let mut window = DifferingWindow { campaign_id, ad_id, ..DifferingWindow::default() };
    let (mut one_sided, mut is_final) = (OneSided::default(), None);
    for (_, _, side) in entries {
        match side {
            Side::Batch(cell) => {
                let (clicks, disputed_clicks) = (cell.clicks.cast_signed(), cell.disputed_clicks().cast_signed());
                window.minute = cell.minute;
                window.batch_clicks += clicks;
                window.batch_invalid += cell.invalid_clicks.cast_signed();
                minute.add_at_price(ClicksAtPrice { signed_price: cell.signed_price, clicks, disputed_clicks });
            }
            Side::Stream(row) if row.clicks.min(row.invalid_clicks).min(row.spend_micros) < 0 => {
                return Err(DatabaseError::OutOfRange("clicks"));
            }
            Side::Stream(row) => {
                window.minute = row.begins;
                window.stream_clicks = window.stream_clicks.saturating_add(row.clicks);
                window.stream_invalid = window.stream_invalid.saturating_add(row.invalid_clicks);
                is_final = Some(row.state == WindowState::Final && is_final != Some(false));
                minute.stream_micros = minute.stream_micros.saturating_add(row.spend_micros);
                minute.newest_revision = minute.newest_revision.max(row.revision);
            }
            Side::Evidence(found) => one_sided.add(*found),
        }
    }
    minute.minute = window.minute;
    minute.batch_clicks += window.batch_clicks;
    minute.stream_clicks = minute.stream_clicks.saturating_add(window.stream_clicks);
    Ok((DifferingWindow { is_marked_final: is_final == Some(true), ..window }, one_sided))
}

impl Task for Compare {
    const STAGE: &'static str = "compare";
    const IS_KEPT: bool = false;
    type Output = Compared;

    fn run(self, context: &mut Context<'_>) -> Result<Self::Output, ArchiveError> {
        let mut inputs = [context.load(&[0])?, context.load(&[1])?, context.load(&[2])?];
        let mut inputs = inputs.each_mut().map(Records::sorted);
        let mut files = TaskFiles::new(context, self.day);
        let mut compared = Compared::default();
        let mut entries = Vec::new();
        while let Some(key) = inputs.iter().filter_map(Cursor::key).min() {
            take_key(key, &mut inputs, &mut entries);
            for entries in entries.chunk_by(|one, next| one.0 == next.0) {
                let mut minute = PricedClicks { campaign_id: entries[0].0, ..PricedClicks::default() };
                let campaign = compared.campaigns.entry(minute.campaign_id).or_default();
                for entries in entries.chunk_by(|one, next| one.1 == next.1) {
                    let (window, one_sided) = window_of(entries, &mut minute)?;
                    for (cause, clicks) in campaign.add_window(&window, one_sided, &self.final_before) {
                        window.add_to(files.of(Kind::Difference)?, cause.as_str(), clicks)?;
                        compared.causes.entry(cause).or_default().add(WindowSums::of(clicks));
                    }
                }
                let repriced = self.repriced.of(minute.campaign_id.cast_unsigned()).next();
                campaign.add_minute(minute, repriced, self.max_ahead_ms);
            }
        }
        Ok(Compared { files: files.finish()?, ..compared })
    }
}
