//! The sums of a restated day. Those by ad become files, and those of campaigns and of the cube go to PostgreSQL.
//!
//! A sum that has parts in several tasks is completed by the stage `sums`.

use std::borrow::Cow;
use std::collections::BTreeMap;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Task};
use clicktally_archive_file::records::{Label, Outputs};
use clicktally_database::Day;
use clicktally_database::reports::files::{AdRow, Kind, ReportFile};
use clicktally_database::reports::sums::quarters::is_kept_by_quarter;
use clicktally_database::reports::write::switch::SumTable;
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::user_sketch::UserSketch;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::{AdId, CampaignId};
use foldhash::HashMap;
use itertools::Itertools;
use serde::{Deserialize, Serialize};

use crate::report_rows::{RowRecord, Tag, TaskFiles, Texts};

/// The parts of sums.
pub(super) const PARTS: Label = (0, 0);

pub(super) const QUARTER_MINUTES: u32 = 15;
const HOUR_MINUTES: u32 = 60;
const DAY_MINUTES: u32 = 24 * HOUR_MINUTES;
/// The amounts of a row of the cube have one currency. Until the row is complete, its `ad_id` is the lowest campaign
/// of that currency, or this number if it has no amount.
const FREE: u64 = u64::MAX;

/// The output with the complete sums of a table.
pub(super) fn label_of(table: SumTable) -> Label {
    (1, table as u64)
}

/// Sums rows by periods of `minutes` minutes. Rows and sums are sorted by ad and time, and belong to one campaign or to
/// the cube.
fn sum_by<'a>(minutes: u32, rows: impl IntoIterator<Item = &'a AdRow>) -> Vec<AdRow> {
    let period = |row: &AdRow| (row.ad_id, Minute(row.begins.0 - row.begins.0 % minutes));
    let mut sums = Vec::new();
    for of_period in Vec::from_iter(rows).chunk_by_mut(|one, next| period(one) == period(next)) {
        of_period.sort_unstable_by_key(|row| row.dimensions);
        for parts in of_period.chunk_by(|one, next| one.dimensions == next.dimensions) {
            let mut sum = AdRow { begins: period(parts[0]).1, ..parts[0].emptied() };
            parts.iter().for_each(|part| sum.add(part));
            sums.push(sum);
        }
    }
    sums
}

type SumKey = (CampaignId, AdId, Minute, Dimensions);

pub(super) struct SumWriter {
    pub(super) files: TaskFiles,
    has_all_sums: bool,
    cube: HashMap<(u64, Minute, Dimensions), AdRow>,
    /// The users of the sums that are replaced. A new sum takes them if the raw clicks no longer name all of its own.
    stored_users: HashMap<(Tag, SumKey), UserSketch>,
}

impl SumWriter {
    pub(super) fn new(context: &Context<'_>, sums: Sums) -> SumWriter {
        SumWriter {
            files: TaskFiles::new(context, sums.day),
            has_all_sums: sums.has_all_sums,
            cube: HashMap::default(),
            stored_users: HashMap::default(),
        }
    }

    /// `rows`: of one campaign, in order. `is_whole`: no other task has any.
    pub(super) fn add_quarters(
        &mut self,
        rows: &[AdRow],
        is_whole: bool,
        texts: &mut Texts,
        outputs: &mut Outputs,
    ) -> Result<(), ArchiveError> {
        let quarters = sum_by(QUARTER_MINUTES, rows.iter().filter(|row| is_kept_by_quarter(row.begins)));
        self.write(Tag::AdQuarter, &quarters, is_whole, texts, outputs)
    }

    /// Adds the rows to the hourly sums by ad, by campaign and in the cube. `currency_peer` is the lowest campaign id
    /// with this campaign's currency.
    pub(super) fn add_hours(
        &mut self,
        rows: &[AdRow],
        is_whole: bool,
        currency_peer: CampaignId,
        texts: &mut Texts,
        outputs: &mut Outputs,
    ) -> Result<(), ArchiveError> {
        let hours = sum_by(HOUR_MINUTES, rows);
        let mut of_campaign = BTreeMap::new();
        for hour in &hours {
            let empty = || AdRow { ad_id: 0, dimensions: Dimensions::NONE, ..hour.emptied() };
            of_campaign.entry(hour.begins).or_insert_with(empty).add(hour);
            let is_paid = hour.spend_micros != 0 || hour.cost_count > 0 || hour.has_amounts();
            let ad_id = if is_paid { currency_peer } else { FREE };
            let in_cube = self.cube.entry((ad_id, hour.begins, hour.dimensions));
            in_cube.or_insert_with(|| AdRow { ad_id, ..hour.emptied() }).add(hour);
        }
        self.write(Tag::AdHour, &hours, is_whole, texts, outputs)?;
        self.write(Tag::CampaignHour, &Vec::from_iter(of_campaign.into_values()), is_whole, texts, outputs)
    }

    /// Complete hours are written with their day.
    fn write(
        &mut self,
        tag: Tag,
        sums: &[AdRow],
        is_whole: bool,
        texts: &mut Texts,
        outputs: &mut Outputs,
    ) -> Result<(), ArchiveError> {
        match tag {
            _ if !is_whole => {
                for sum in sums {
                    let names = [texts.name_of(sum.campaign_id), texts.name_of(sum.ad_id)];
                    RowRecord::put_sum(outputs.of(PARTS), tag, sum, names);
                }
            }
            Tag::AdQuarter => self.files.add(Kind::Quarter, &*self.with_stored_users(tag, sums), texts)?,
            Tag::AdHour => {
                let hours = self.with_stored_users(tag, sums);
                self.files.add(Kind::Hour, &*hours, texts)?;
                self.write(Tag::AdDay, &sum_by(DAY_MINUTES, &*hours), true, texts, outputs)?;
            }
            Tag::AdDay => self.files.add(Kind::Day, &*self.with_stored_users(tag, sums), texts)?,
            Tag::CampaignHour => {
                self.put_campaigns(SumTable::CampaignHour, sums, texts, outputs);
                self.put_campaigns(SumTable::CampaignDay, &sum_by(DAY_MINUTES, sums), texts, outputs);
            }
            Tag::CubeHour => {
                put_cube(SumTable::CubeHour, sums, outputs);
                put_cube(SumTable::CubeDay, &sum_by(DAY_MINUTES, sums), outputs);
            }
            Tag::Overruled | Tag::Shown => unreachable!("minutes are no sums"),
        }
        Ok(())
    }

    fn with_stored_users<'a>(&self, tag: Tag, sums: &'a [AdRow]) -> Cow<'a, [AdRow]> {
        let mut sums = Cow::Borrowed(sums);
        if !self.stored_users.is_empty() {
            for sum in sums.to_mut().iter_mut().filter(|sum| sum.lacks_users()) {
                sum.users = self.stored_users.get(&(tag, sum.key())).cloned();
            }
        }
        sums
    }

    fn put_campaigns(&self, table: SumTable, sums: &[AdRow], texts: &Texts, outputs: &mut Outputs) {
        for sum in sums.iter().filter(|sum| self.has_all_sums || sum.is_changed || sum.has_amounts()) {
            let unique_users = sum.users.as_ref().map(|users| users.estimate().cast_signed().min(sum.clicks));
            let sum = AdRow { unique_users, ..sum.clone() };
            RowRecord::put(outputs.of(label_of(table)), 0, Tag::Shown, &sum, [texts.name_of(sum.campaign_id), ""]);
        }
    }

    pub(super) fn finish(self, outputs: &mut Outputs) -> Result<Vec<ReportFile>, ArchiveError> {
        for sum in self.cube.into_values().sorted_by_key(AdRow::key) {
            RowRecord::put_sum(outputs.of(PARTS), Tag::CubeHour, &sum, [""; 2]);
        }
        self.files.finish()
    }
}

/// Billed amounts have rows of their own, because the previous release deletes every row with amounts to replace them.
fn put_cube(table: SumTable, sums: &[AdRow], outputs: &mut Outputs) {
    for sum in sums {
        let AdRow { unbilled_micros, given_away_micros, .. } = *sum;
        let counts = AdRow { ad_id: 0, unbilled_micros: 0, given_away_micros: 0, ..sum.clone() };
        let amounts = Some(AdRow { unbilled_micros, given_away_micros, ..counts.emptied() }).filter(AdRow::has_amounts);
        for row in amounts.into_iter().chain([counts]) {
            RowRecord::put(outputs.of(label_of(table)), 0, Tag::Shown, &row, [""; 2]);
        }
    }
}

/// Adds up the parts of sums. Its memory follows the sums, however many parts each has. Its second input has the
/// stored sums whose users are kept.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Sums {
    pub(super) day: Day,
    /// See [`TaskFiles`].
    pub(super) at_ms: UnixMillis,
    pub(super) has_all_sums: bool,
}

impl Task for Sums {
    const STAGE: &'static str = "sums";
    const IS_KEPT: bool = false;
    type Output = Vec<ReportFile>;

    fn run(self, context: &mut Context<'_>) -> Result<Vec<ReportFile>, ArchiveError> {
        let mut texts = Texts::default();
        let mut all = BTreeMap::<_, BTreeMap<_, AdRow>>::new();
        context.each_record(0, &mut |_, fields| {
            let (tag, part) = texts.take(fields);
            let sums = all.entry((tag, tag.owner_of(&part))).or_default();
            sums.entry((part.ad_id, part.begins, part.dimensions)).and_modify(|sum| sum.add(&part)).or_insert(part);
        })?;
        let mut writer = SumWriter::new(context, self);
        context.each_record(1, &mut |_, fields| {
            let RowRecord { tag, row, .. } = RowRecord::take(fields);
            let key = (tag, row.key());
            writer.stored_users.extend(row.users.map(|users| (key, users)));
        })?;
        for ((tag, _), sums) in all {
            writer.write(tag, &Vec::from_iter(sums.into_values()), true, &mut texts, &mut context.outputs)?;
        }
        writer.finish(&mut context.outputs)
    }
}
