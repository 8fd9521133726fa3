//! The tasks: `impressions` reads batches, `paid` finds the billed clicks of campaigns whose budget is spent,
//! `publishers` writes the rows of each campaign, and `totals` those of all.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::identity;

use clicktally_archive::work::{Context, Task};
use clicktally_archive::{ArchiveError, ReportFiles};
use clicktally_archive_file::records::{Put, Records, campaign_keys};
use clicktally_database::reports::files::sum_files::tag_of;
use clicktally_database::reports::files::{Kind, ReportFile};
use clicktally_database::reports::impressions::{CountRow, read_batch};
use clicktally_database::reports::publishers::{ALL_CAMPAIGNS, Figures, PublisherBill, Ranking};
use clicktally_database::{DatabaseError, Day};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::Micros;
use clicktally_proto::signed_price::click_price;
use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize};

use crate::batch::{ByCampaign, Cuts, OWN_INPUT, each_copy};
use crate::bill::TermsInterval;
use crate::publisher_sums::{CampaignSums, DAY_NAMES_MAX, Line, put_publisher, put_sum, take_publisher};
use crate::report_rows::TaskFiles;

/// The publishers that keep their names in the rows of one campaign and day.
const CAMPAIGN_NAMES_MAX: usize = 1_000;
const READS_AT_ONCE: usize = 8;

/// Which files a task writes.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Filing {
    pub(super) day: Day,
    pub(super) kind: Kind,
    pub(super) attempt_ms: UnixMillis,
}

impl Filing {
    fn files(self, context: &Context<'_>) -> TaskFiles {
        TaskFiles::new(context, self.day).tagged(tag_of(self.attempt_ms))
    }

    fn write(self, files: &mut TaskFiles, campaign_id: u64, currency: &str, of: &Ranking) -> Result<(), ArchiveError> {
        of.rows().try_for_each(|(publisher, figures)| {
            Ok(files.of(self.kind)?.add_publisher((self.day, campaign_id, currency), publisher, figures)?)
        })
    }
}

/// Sums one day of some batches. Its output is the batches that are lost.
#[derive(Serialize, Deserialize)]
pub(super) struct ReadBatches {
    pub(super) day: Day,
    pub(super) batches: Vec<String>,
}

impl Task for ReadBatches {
    const STAGE: &'static str = "impressions";
    const IS_KEPT: bool = false;
    type Output = Vec<String>;

    fn run(self, context: &mut Context<'_>) -> Result<Vec<String>, ArchiveError> {
        let (store, minutes) = (ReportFiles::in_task(context.store), self.day.minutes());
        let mut reads = stream::iter(self.batches).map(|file| read_batch(&store, file)).buffered(READS_AT_ONCE);
        let (mut sums, mut lost) = (CampaignSums::default(), Vec::new());
        while let Some(read) = context.block_on(reads.next()) {
            if let Err(DatabaseError::DayFileLost { file, .. }) = read {
                lost.push(file);
                continue;
            }
            for row in CountRow::all_in(&read?).filter(|row| minutes.contains(&row.hour)) {
                let figures = Figures { impressions: row.impressions, ..Figures::default() };
                sums.add((row.campaign_id, 0), row.publisher, figures);
            }
        }
        sums.put(context.outputs.of((0, 0)));
        Ok(lost)
    }
}

/// Writes the price of each billed click under the shared terms, which are those that have a cut.
#[derive(Serialize, Deserialize)]
pub(super) struct FindPaid(pub(super) Day);

impl Task for FindPaid {
    const STAGE: &'static str = "paid";
    const IS_KEPT: bool = false;
    type Output = ();

    fn run(self, context: &mut Context<'_>) -> Result<(), ArchiveError> {
        let shared = context.shared(OWN_INPUT, identity::<(ByCampaign<TermsInterval>, Cuts)>)?;
        let (capped, cuts) = &*shared;
        each_copy(context, self.0, &mut |copy, outputs| {
            let click = &copy.click;
            let terms = capped.in_force(click.campaign_id, click.event_time_ms, copy.terms_arrival_ms());
            let Some(terms) = terms.filter(|_| copy.is_first() && copy.is_valid()) else { return };
            let billed_micros = click_price(click.signed_price, terms.price_micros);
            let (line, figures) =
                ((click.campaign_id, terms.revision), Figures { billed_micros, ..Figures::default() });
            let key = *campaign_keys(click.campaign_id).start();
            cuts.put_if_paid(click, (terms.campaign_id, terms.revision, billed_micros), outputs, key, |fields| {
                put_sum(line, &String::from_utf8_lossy(click.publisher), figures, fields);
            });
        })?;
        Ok(())
    }
}

pub(super) fn put_bill(bill: &PublisherBill, records: &mut Records) {
    records.push(*campaign_keys(bill.campaign_id).start(), |fields| {
        fields.number(bill.campaign_id);
        fields.number(bill.terms_revision.cast_unsigned());
        fields.bytes(bill.currency.as_bytes());
        fields.number(bill.billed_micros.cast_unsigned());
    });
}

/// Divides each bill of its second input among the publishers of its first, in proportion to the price of their clicks.
/// Where the third input has the billed clicks, only their prices count. Hands on the sums of all its campaigns.
#[derive(Serialize, Deserialize)]
pub(super) struct Allocate(pub(super) Filing);

impl Task for Allocate {
    const STAGE: &'static str = "publishers";
    const IS_KEPT: bool = false;
    type Output = Vec<ReportFile>;

    fn run(self, context: &mut Context<'_>) -> Result<Vec<ReportFile>, ArchiveError> {
        let (mut sums, mut bills) = (CampaignSums::default(), BTreeMap::<Line, (String, Micros)>::new());
        context.each_record(2, &mut |_, fields| sums.take(fields, &|_| true))?;
        let capped = BTreeSet::from_iter(sums.0.keys().copied());
        context.each_record(0, &mut |_, fields| sums.take(fields, &|line| !capped.contains(line)))?;
        context.each_record(1, &mut |_, mut fields| {
            let line = (fields.number(), fields.number().cast_signed());
            bills.insert(line, (fields.text().to_owned(), fields.number().cast_signed()));
        })?;
        // A bill counts also if the archive has lost its clicks.
        for (line, _) in bills.iter().filter(|(_, (_, billed_micros))| *billed_micros != 0) {
            sums.0.entry(*line).or_default();
        }
        let (mut campaigns, mut totals) = (BTreeMap::<_, Ranking>::new(), BTreeMap::<_, Ranking>::new());
        for (line @ (campaign_id, _), mut ranking) in sums.0 {
            let bill = bills.get(&line).or(bills.get(&(campaign_id, 0)));
            let (currency, billed_micros) = bill.map_or(("", 0), |(currency, micros)| (currency.as_str(), *micros));
            ranking.allocate(billed_micros);
            let total = totals.entry(currency).or_default();
            ranking.rows().for_each(|(publisher, figures)| total.add(publisher, figures, DAY_NAMES_MAX));
            match campaigns.entry((campaign_id, currency)) {
                Entry::Vacant(first) => _ = first.insert(ranking),
                Entry::Occupied(mut sum) => {
                    ranking
                        .rows()
                        .for_each(|(publisher, figures)| sum.get_mut().add(publisher, figures, DAY_NAMES_MAX));
                }
            }
        }
        let mut files = self.0.files(context);
        for ((campaign_id, currency), mut ranking) in campaigns {
            ranking.cut(CAMPAIGN_NAMES_MAX);
            self.0.write(&mut files, campaign_id, currency, &ranking)?;
        }
        for (currency, ranking) in totals {
            for (publisher, figures) in ranking.rows() {
                context.outputs.of((0, 0)).push(0, |fields| {
                    fields.bytes(currency.as_bytes());
                    put_publisher(publisher, figures, fields);
                });
            }
        }
        files.finish()
    }
}

/// Its output also has the sum of all amounts, whatever their currencies.
#[derive(Serialize, Deserialize)]
pub(super) struct Total(pub(super) Filing);

impl Task for Total {
    const STAGE: &'static str = "totals";
    const IS_KEPT: bool = false;
    type Output = (Vec<ReportFile>, Micros);

    fn run(self, context: &mut Context<'_>) -> Result<Self::Output, ArchiveError> {
        let mut totals = BTreeMap::<String, Ranking>::new();
        context.each_record(0, &mut |_, mut fields| {
            let ranking = totals.entry(fields.text().to_owned()).or_default();
            let (publisher, figures) = take_publisher(fields);
            ranking.add(publisher, figures, DAY_NAMES_MAX);
        })?;
        let (mut files, mut billed_micros) = (self.0.files(context), 0);
        for (currency, mut ranking) in totals {
            // The row without a publisher takes one place.
            ranking.cut(DAY_NAMES_MAX + 1);
            billed_micros =
                ranking.rows().map(|(_, figures)| figures.billed_micros).fold(billed_micros, Micros::saturating_add);
            self.0.write(&mut files, ALL_CAMPAIGNS, &currency, &ranking)?;
        }
        Ok((files.finish()?, billed_micros))
    }
}
