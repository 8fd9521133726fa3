//! Restates some days, and switches reports to their new rows.

use clicktally_archive::work::{Dataset, Work};
use clicktally_archive_file::records::each_in_piece;
use clicktally_database::Day;
use clicktally_database::catalog::written_all;
use clicktally_database::reports::files::Kind;
use clicktally_database::reports::tiering::HeldDays;
use clicktally_database::reports::write::recalculation::highest_revision;
use clicktally_database::reports::write::switch::{RestatedDay, SumTable, Switch};
use clicktally_database::reports::{ChangedAd, Purpose, Recalculated, Recount, RestatementCause};
use futures::TryStreamExt;

use super::ads::{AdChange, Ads, Changes};
use super::day::{Counted, NewRows, restate_day};
use super::restate::{MEMORY_FACTOR, Writing};
use crate::error::BillingError;
use crate::report_rows::{Reading, RowRecord, ShownRows};

/// The ads that the result of a recalculation names.
const ADS_NAMED: usize = 50;
/// The sums that the coordinator sends at once. Each has a sketch of at most 2 KiB.
const SUMS_PER_COPY: usize = 32_768;

pub(super) struct Replacement<'a> {
    pub(super) days: &'a [Day],
    /// `None`: the rows keep their counts, and get their billed amounts.
    pub(super) purpose: Option<Purpose<'a>>,
    /// For each day, if there is a purpose.
    pub(super) counted: Vec<Counted>,
}

impl Replacement<'_> {
    /// The days are rolled up, unless the purpose is only to show the difference.
    pub(super) async fn run(&self, work: &Work, held: &mut HeldDays) -> Result<Recalculated, BillingError> {
        // Only a decision replaces what the stream said of a day, or what a lost file had.
        let is_decided = matches!(self.purpose, Some(Purpose::Restate(_)));
        let is_counted = self.purpose.is_some();
        let at_ms = Some(held.since_ms).filter(|_| !matches!(self.purpose, Some(Purpose::Show)));
        let reading = if is_counted { Reading::Count { skips_lost: is_decided } } else { Reading::Price };
        let mut shown = Vec::new();
        for &day in self.days {
            shown.push(ShownRows::of(work, held, day, reading).await?);
        }
        let highest = highest_revision(&work.database, self.days).await?;
        let revision = shown.iter().map(|rows| rows.revision).fold(highest, i64::max).saturating_add(1);

        let mut restated = Vec::new();
        let mut new = Vec::new();
        for (index, rows) in shown.iter().enumerate() {
            let (day, has_minutes) = (rows.source.day, rows.source.has_minutes);
            let has_quarters = is_counted || rows.source.has_quarters;
            let has_all_sums = is_decided || !has_minutes;
            let keeps_users = rows.stored_users.is_some();
            let cause = if is_decided { RestatementCause::Recalculation } else { RestatementCause::Batch };
            let writing =
                at_ms.map(|at_ms| Writing { day, at_ms, cause, has_minutes, has_quarters, has_all_sums, keeps_users });
            let mut rows = restate_day(work, rows, self.counted.get(index), revision, writing).await?;
            let files = std::mem::take(&mut rows.files);
            held.scratch.extend_from_slice(&files);
            restated.push(RestatedDay {
                day,
                files,
                has_quarters,
                billed_revision: rows.billed_revision,
                has_all_sums,
                keeps_users,
            });
            new.push(rows);
        }
        let difference = self.list_ads(work, &new, at_ms, &mut restated).await?;
        if at_ms.is_none() {
            return Ok(difference);
        }

        // Tasks only add to the history of a day, so its earlier files stay.
        for (restated, rows) in restated.iter_mut().zip(shown) {
            let has_new_quarters = restated.has_quarters;
            let earlier = rows.source.files.into_iter().filter(|file| match file.kind {
                Kind::Overruled => !is_decided || difference.changed_windows == 0,
                Kind::Quarter => !has_new_quarters,
                kind => matches!(kind, Kind::Restatement | Kind::LateClick),
            });
            restated.files.splice(..0, earlier);
        }
        let step = work.options.progress.step("write reports", 1);
        let mut switch = Switch::prepare(held).await?;
        for (index, table) in SumTable::ALL.into_iter().enumerate() {
            let records = new.iter().flat_map(|rows| rows.sums[index].clone()).collect();
            send_sums(work, &mut switch, table, records).await?;
        }
        let counted_at_ms = self.counted.first().map_or(0, |counted| counted.at_ms);
        let recount = self.purpose.map(|purpose| Recount { purpose, revision, difference: &difference, counted_at_ms });
        switch.commit(&restated, recount).await?;
        step.finish_task();
        Ok(difference)
    }

    /// Runs the stage `ads` over all days, and adds its files to theirs.
    async fn list_ads(
        &self,
        work: &Work,
        new: &[NewRows],
        at_ms: Option<u64>,
        restated: &mut [RestatedDay],
    ) -> Result<Recalculated, BillingError> {
        // No person reads the result of a nightly run.
        let ads_named = if matches!(self.purpose, Some(Purpose::FollowRun(_))) { 0 } else { ADS_NAMED };
        let task = Ads { days: self.days.to_vec(), at_ms, ads_named };
        let parts = work.parts(self.days[0], new.iter().map(|rows| rows.ads.clone()).collect(), MEMORY_FACTOR).await?;
        let mut changes = Changes::default();
        for task in work.run(parts.into_iter().map(|part| part.with(self.days[0], task.clone())).collect()).await? {
            let (more, of_days) = task.output;
            changes.merge(more, ads_named);
            restated.iter_mut().zip(of_days).for_each(|(restated, files)| restated.files.extend(files));
        }
        let ids = Vec::from_iter(changes.largest.iter().map(|ad| ad.ad_id.cast_signed()));
        let written = written_all(&work.database, &ids).await?;
        let named = |(AdChange { text, windows, clicks_before, clicks_after, .. }, written): (AdChange, String)| {
            ChangedAd { ad_id: if text.is_empty() { written } else { text }, windows, clicks_before, clicks_after }
        };
        let ads = changes.largest.into_iter().zip(written).map(named).collect();
        let AdChange { windows, clicks_before, clicks_after, .. } = changes.all;
        Ok(Recalculated { changed_windows: windows, clicks_before, clicks_after, ads })
    }
}

async fn send_sums(
    work: &Work,
    switch: &mut Switch<'_>,
    table: SumTable,
    records: Dataset,
) -> Result<(), BillingError> {
    let mut read = work.read(&records);
    let mut sums = Vec::new();
    while let Some(pieces) = read.try_next().await? {
        let records = each_in_piece(&pieces).map(|(_, fields)| RowRecord::take(fields));
        sums.extend(records.map(|record| (record.row, record.campaign_text.to_owned())));
        if sums.len() >= SUMS_PER_COPY {
            switch.add_sums(table, &std::mem::take(&mut sums)).await?;
        }
    }
    Ok(switch.add_sums(table, &sums).await?)
}
