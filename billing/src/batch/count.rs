//! The two stages that make cells: `count` decides what each copy is, and `merge` sums the copies by campaign.
//! `merge` also sums them by publisher, so that report needs no pass of its own over the clicks.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Dataset, Part, Task, Work, pieces_of};
use clicktally_archive_file::records::{Label, Outputs, Records, Take, campaign_keys_around, minute_of};
use clicktally_archive_file::scan::{CellSums, CountedCopy, ScannedCell, SetAside, put_copy};
use clicktally_database::billing::{IMPORTS, LocalDaySpan};
use clicktally_database::catalog::exports;
use clicktally_database::reports::publishers::Figures;
use clicktally_database::{Database, DatabaseError, Day};
use clicktally_proto::event_time::{EventTimeRules, Minute};
use clicktally_proto::signed_price::click_price;
use serde::{Deserialize, Serialize};

use super::by_campaign::ByCampaign;
use super::day_clicks::{DayClicks, each_copy};
use crate::bill::{TermsInterval, TermsTimeline, Usage};
use crate::publisher_sums::CampaignSums;

/// Peak memory of a merge task, as a multiple of its input: the copies and their cells, each with an index of about the
/// same size. With signed prices, each cell may also have a usage.
const MERGE_MEMORY_FACTOR: u64 = 8;

const PUBLISHERS: Label = (1, 0);

/// Clicks over all cells, for the run's row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) clicks: u64,
    pub(super) invalid_clicks: u64,
    pub(super) judged_clicks: u64,
    pub(super) collisions: u64,
    pub(super) duplicates: u64,
    pub(super) conflicts: u64,
}

impl Totals {
    pub(super) fn of(cell: &ScannedCell) -> Totals {
        let ScannedCell { clicks, invalid_clicks, judged_clicks, collisions, duplicates, conflicts, .. } = *cell;
        Totals { clicks, invalid_clicks, judged_clicks, collisions, duplicates, conflicts }
    }

    pub(super) fn add(&mut self, other: Totals) {
        self.clicks += other.clicks;
        self.invalid_clicks += other.invalid_clicks;
        self.judged_clicks += other.judged_clicks;
        self.collisions += other.collisions;
        self.duplicates += other.duplicates;
        self.conflicts += other.conflicts;
    }
}

/// A usage, plus the counts that only the campaign's daily result shows. It may have no billable click.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct UsageSum {
    pub(super) usage: Usage,
    pub(super) duplicates: u64,
    pub(super) sophisticated_clicks: u64,
}

impl UsageSum {
    fn key(&self) -> impl Ord + use<> {
        (self.usage.line(), self.usage.local_day)
    }

    fn add(&mut self, more: UsageSum) {
        self.usage.add_clicks(&more.usage);
        self.duplicates += more.duplicates;
        self.sophisticated_clicks += more.sophisticated_clicks;
    }
}

/// Sums usages by bill line and local day, and returns them in that order.
fn summed(sums: impl Iterator<Item = UsageSum>) -> Vec<UsageSum> {
    let mut by_line = BTreeMap::<_, UsageSum>::new();
    for more in sums {
        by_line.entry(more.key()).and_modify(|sum| sum.add(more)).or_insert(more);
    }
    by_line.into_values().collect()
}

/// The allowed lateness that the groups have exported.
pub(super) async fn allowed_lateness_ms(database: &Database) -> Result<u64, DatabaseError> {
    let least = exports(database).await?.iter().map(|export| export.allowed_lateness_ms).min();
    Ok(least.unwrap_or(EventTimeRules::default().allowed_lateness_ms))
}

pub(super) fn local_days_of(day: Day, terms: &TermsTimeline) -> ByCampaign<LocalDaySpan> {
    ByCampaign::new(terms.local_days(day).into_iter().map(|span| (span.campaign_id, span)))
}

/// A cell outside every span of `local_days` gets no local day.
pub(super) fn usage_of(cell: &ScannedCell, local_days: &ByCampaign<LocalDaySpan>) -> Usage {
    let holds =
        |span: &&LocalDaySpan| span.terms_revision == cell.terms_revision && span.minutes.contains(&cell.minute);
    Usage {
        campaign_id: cell.campaign_id.cast_signed(),
        terms_revision: cell.terms_revision,
        signed_price: cell.signed_price,
        local_day: local_days.of(cell.campaign_id).find(holds).map(|span| span.local_day),
        minute: cell.minute,
        ad_id: cell.ad_id,
        clicks: cell.clicks,
        invalid_clicks: cell.invalid_clicks,
        late_clicks: cell.late_clicks,
        given_back_clicks: cell.given_back_clicks,
    }
}

pub(crate) struct CountedDay {
    /// [`ScannedCell`]s, in the order of their keys. A piece has all cells of a campaign's minute, in order.
    pub(crate) cells: Dataset,
    /// See [`CampaignSums::put`].
    pub(crate) publishers: Dataset,
    pub(crate) totals: Totals,
    pub(super) usages: Vec<UsageSum>,
    pub(super) set_aside: SetAside,
    /// How many clicks of the day the verdicts claim to be about.
    pub(super) claimed_clicks: u64,
}

impl CountedDay {
    pub(crate) async fn of(
        work: &Work,
        day: Day,
        clicks: &DayClicks,
        terms: &TermsTimeline,
    ) -> Result<CountedDay, ArchiveError> {
        let parts = clicks.parts(work, None).await?;
        let counted = work.run(parts.into_iter().map(|part| part.with(day, Count(day))).collect()).await?;
        let claimed_clicks = counted.iter().map(|task| task.output).sum();
        CountedDay::merge(work, day, pieces_of(&counted, (0, 0)), terms, (clicks.packed.set_aside, claimed_clicks))
            .await
    }

    /// Runs the merge stage. `records` holds either copies of clicks or cells.
    pub(super) async fn merge(
        work: &Work,
        day: Day,
        records: Dataset,
        terms: &TermsTimeline,
        (set_aside, claimed_clicks): (SetAside, u64),
    ) -> Result<CountedDay, ArchiveError> {
        let all = Merge {
            first_minute: day.minutes().start,
            allowed_lateness_ms: allowed_lateness_ms(&work.database).await?,
            terms: ByCampaign::terms_of(day, terms),
            local_days: local_days_of(day, terms),
        };
        let task = |part: Part| {
            let merge = all.within(&part.keys);
            part.with(day, merge)
        };
        let merged = work
            .run(work.parts(day, vec![records], MERGE_MEMORY_FACTOR).await?.into_iter().map(task).collect())
            .await?;
        let mut totals = Totals::default();
        merged.iter().for_each(|task| totals.add(task.output.0));
        assert!(totals.conflicts <= totals.duplicates, "only a duplicate can conflict with the first copy");
        let usages = summed(merged.iter().flat_map(|task| &task.output.1).copied());
        let (cells, publishers) = (pieces_of(&merged, (0, 0)), pieces_of(&merged, PUBLISHERS));
        Ok(CountedDay { cells, publishers, totals, usages, set_aside, claimed_clicks })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Count(pub(crate) Day);

impl Count {
    /// Adds a copy to the task's output. The copy's event time must be on the day.
    pub(crate) fn add(copy: &CountedCopy<'_>, outputs: &mut Outputs) {
        put_copy(copy, copy.click.place.generation == IMPORTS, outputs.of((0, 0)));
    }
}

impl Task for Count {
    const STAGE: &'static str = "count";
    const IS_KEPT: bool = false;
    type Output = u64;

    fn run(self, context: &mut Context<'_>) -> Result<u64, ArchiveError> {
        each_copy(context, self.0, &mut Count::add)
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Merge {
    first_minute: Minute,
    allowed_lateness_ms: u64,
    terms: ByCampaign<TermsInterval>,
    local_days: ByCampaign<LocalDaySpan>,
}

impl Merge {
    fn within(&self, keys: &RangeInclusive<u64>) -> Merge {
        Merge { terms: self.terms.within(keys), local_days: self.local_days.within(keys), ..*self }
    }

    fn add(&self, key: u64, record: Take<'_>, sums: &mut CellSums, publishers: &mut CampaignSums) {
        let (minute, price_micros) = (minute_of(key, self.first_minute), Cell::new(0));
        let (cell, publisher) = ScannedCell::take_with(record, minute, &|cell, time_ms, arrival_ms| {
            let terms = self.terms.in_force(cell.campaign_id, time_ms, arrival_ms);
            price_micros.set(terms.map_or(0, |terms| terms.price_micros));
            cell.terms_revision = terms.map_or(0, |terms| terms.revision);
            if arrival_ms > minute.end_ms() + self.allowed_lateness_ms {
                cell.late_clicks = cell.clicks;
            }
        });
        let [clicks, invalid_clicks] = [cell.clicks, cell.invalid_clicks].map(u64::cast_signed);
        if clicks + invalid_clicks > 0 {
            let billed_micros = click_price(cell.signed_price, price_micros.get()).saturating_mul(clicks);
            let figures = Figures { billed_micros, clicks, invalid_clicks, impressions: 0 };
            publishers.add((cell.campaign_id, cell.terms_revision), &String::from_utf8_lossy(publisher), figures);
        }
        sums.add(cell);
    }

    /// Writes the cells of one key, and adds them to the task's output.
    fn end_key(&self, sums: &mut CellSums, records: &mut Records, (totals, usages): &mut (Totals, Vec<UsageSum>)) {
        for cell in sums.drain_sorted() {
            let (duplicates, sophisticated_clicks) = (cell.duplicates, cell.sophisticated_clicks);
            let usage = UsageSum { usage: usage_of(&cell, &self.local_days), duplicates, sophisticated_clicks };
            match usages.last_mut() {
                Some(last) if last.key() == usage.key() => last.add(usage),
                _ => usages.push(usage),
            }
            totals.add(Totals::of(&cell));
            cell.put(records);
        }
    }
}

impl Task for Merge {
    const STAGE: &'static str = "merge";
    const IS_KEPT: bool = false;
    type Output = (Totals, Vec<UsageSum>);

    fn run(self, context: &mut Context<'_>) -> Result<Self::Output, ArchiveError> {
        let (mut sums, mut publishers) = (CellSums::default(), CampaignSums::default());
        let mut output = Self::Output::default();
        let mut keys = context.input(0).iter().flat_map(|piece| [piece.extent.first_key, piece.extent.last_key]);
        if keys.next().is_none_or(|first| keys.all(|key| key == first)) {
            // Stream an input with a single key: it may exceed the memory, and needs no sorting.
            context.each_record(0, &mut |key, record| self.add(key, record, &mut sums, &mut publishers))?;
            self.end_key(&mut sums, context.outputs.of((0, 0)), &mut output);
            publishers.put(context.outputs.of(PUBLISHERS));
        } else {
            let mut records = context.load(&[0])?;
            let mut sorted = records.sorted();
            while let Some(keys) = sorted.key().map(campaign_keys_around) {
                let campaign = self.within(&keys);
                while let Some(key) = sorted.key().filter(|key| keys.contains(key)) {
                    sorted.take_key(key).for_each(|record| campaign.add(key, record, &mut sums, &mut publishers));
                    campaign.end_key(&mut sums, context.outputs.of((0, 0)), &mut output);
                }
                std::mem::take(&mut publishers).put(context.outputs.of(PUBLISHERS));
            }
        }
        Ok((output.0, summed(output.1.into_iter())))
    }
}
