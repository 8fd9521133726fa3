//! The stage that turns the paths of a day into its rows. An advertiser's paths are all in one task.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Part, Task, Work};
use clicktally_attribution::{CONVERSION_MICROS, Credit, Model, Tally, Touch};
use clicktally_database::Day;
use clicktally_database::billing::attribution::{AttributionRows, CreditRow, PathRow, TotalRow};
use serde::{Deserialize, Serialize};

use super::paths::{Converted, Paths, Windows};
use super::search::{Joined, found_touch};

/// How many paths of an advertiser's day are stored, and how many of the last steps of each.
const PATHS_MAX: u32 = 100;
const STEPS_MAX: usize = 10;

/// A campaign and an ad.
type Channel = (u64, u64);

/// The touches in their table.
const MEMORY_FACTOR: u64 = 6;

/// The conversions are sorted by advertiser, and so are the rows.
pub(super) async fn rows_of(
    work: &Work,
    day: Day,
    joined: Joined,
    windows: &Windows,
) -> Result<AttributionRows, ArchiveError> {
    let Joined { converted, unconverted, sample_weight, touches } = joined;
    let mut parts = work.parts(day, vec![touches], MEMORY_FACTOR).await?;
    parts.extend(parts.is_empty().then(|| Part { keys: 0..=u64::MAX, inputs: vec![Vec::new()] }));
    // An advertiser without a touch may lie between the parts.
    let mut lasts = Vec::from_iter(parts.iter().map(|part| *part.keys.end()));
    lasts.last_mut().into_iter().for_each(|last| *last = u64::MAX);
    let (mut converted, mut unconverted) = (converted.into_iter().peekable(), unconverted.into_iter().peekable());
    let task = |(part, last): (Part, u64)| {
        let converted = Vec::from_iter(std::iter::from_fn(|| converted.next_if(|one| one.advertiser_id <= last)));
        let unconverted =
            std::iter::from_fn(|| unconverted.next_if(|(advertiser_id, _)| *advertiser_id <= last)).collect();
        let own = converted.iter().filter_map(|one| windows.0.get_key_value(&one.advertiser_id));
        let windows = Windows(own.map(|(advertiser_id, days)| (*advertiser_id, *days)).collect());
        part.with(day, Credits { day, converted, unconverted, sample_weight, windows })
    };
    let mut rows = AttributionRows::default();
    for more in work.run(parts.into_iter().zip(lasts).map(task).collect()).await?.into_iter().map(|task| task.output) {
        rows.totals.extend(more.totals);
        rows.credits.extend(more.credits);
        rows.paths.extend(more.paths);
    }
    Ok(rows)
}

#[derive(Serialize, Deserialize)]
pub(super) struct Credits {
    day: Day,
    converted: Vec<Converted>,
    unconverted: BTreeSet<(u64, u64)>,
    sample_weight: u64,
    windows: Windows,
}

impl Task for Credits {
    const STAGE: &'static str = "credits";
    const IS_KEPT: bool = false;
    type Output = AttributionRows;

    fn run(self, context: &mut Context<'_>) -> Result<AttributionRows, ArchiveError> {
        let mut paths = Paths::new(self.windows.clone(), &self.converted);
        context.each_record(0, &mut |_, fields| paths.add(found_touch(fields)))?;
        paths.finish();
        Ok(rows_of_task(&self, &paths))
    }
}

fn rows_of_task(task: &Credits, paths: &Paths) -> AttributionRows {
    let (day, mut rows) = (task.day, AttributionRows::default());
    for conversions in task.converted.chunk_by(|one, next| one.advertiser_id == next.advertiser_id) {
        let advertiser_id = conversions[0].advertiser_id;
        let (tally, common) = tally_of(task, conversions, paths);
        add_totals(&mut rows, (advertiser_id, day), paths.windows.of(advertiser_id).days(), &tally);
        for model in Model::ALL {
            for ((campaign_id, ad_id), credit) in tally.credits(model) {
                rows.credits.extend(by_currency(&credit).map(|(currency, conversions_micros, value_micros)| {
                    let model = model.as_str().into();
                    CreditRow {
                        advertiser_id,
                        day,
                        model,
                        campaign_id,
                        ad_id,
                        currency,
                        conversions_micros,
                        value_micros,
                    }
                }));
            }
        }
        let mut common: Vec<(Vec<u64>, u64)> = common.into_iter().collect();
        common.sort_by_key(|(_, conversions)| Reverse(*conversions));
        for (rank, (campaign_ids, conversions)) in (1..=PATHS_MAX).zip(common) {
            rows.paths.push(PathRow { advertiser_id, day, rank, campaign_ids, conversions });
        }
    }
    rows
}

/// How many conversions each sequence of campaigns has.
type CommonPaths = BTreeMap<Vec<u64>, u64>;

/// `conversions` are those of one advertiser.
fn tally_of(task: &Credits, conversions: &[Converted], paths: &Paths) -> (Tally<Channel>, CommonPaths) {
    let (day, advertiser_id) = (task.day, conversions[0].advertiser_id);
    let (mut tally, mut common, mut values_left_out) = (Tally::default(), CommonPaths::new(), 0_u64);
    for conversion in conversions {
        let path = paths.converted(conversion).into_iter();
        let path: Vec<Touch<Channel>> =
            path.map(|(touch, age_ms)| Touch { channel: (touch.campaign_id, touch.ad_id), age_ms }).collect();
        // The values of one advertiser must not stop the day of all others.
        if tally.add_converted(&path, 1, conversion.value).is_err() {
            values_left_out += 1;
            tally.add_converted(&path, 1, None).expect("the conversions fit into memory, so their number is small");
        }
        let mut steps: Vec<u64> = path.iter().map(|touch| touch.channel.0).collect();
        steps.dedup();
        if !steps.is_empty() {
            *common.entry(steps.split_off(steps.len().saturating_sub(STEPS_MAX))).or_default() += 1;
        }
    }
    for path in
        task.unconverted.range((advertiser_id, 0)..=(advertiser_id, u64::MAX)).filter_map(|one| paths.unconverted(one))
    {
        let path: Vec<Channel> = path.iter().map(|touch| (touch.campaign_id, touch.ad_id)).collect();
        tally.add_unconverted(&path, task.sample_weight);
    }
    if values_left_out > 0 {
        tracing::error!(%day, advertiser_id, values_left_out, "the sum of an advertiser's values overflows, so \
            some conversions count without their value; take back those with a wrong value");
    }
    let pooled = tally.pooled_channels();
    if pooled > 0 {
        tracing::info!(%day, advertiser_id, pooled, "the Markov model pooled the rarest ads into one state");
    }
    (tally, common)
}

/// The currency, conversions and value of each row of a credit.
fn by_currency(credit: &Credit) -> impl Iterator<Item = (String, i64, i64)> {
    let values = credit.value_micros.iter().map(|(currency, micros)| (currency.as_str().to_owned(), 0, *micros));
    std::iter::once((String::new(), credit.conversions_micros, 0)).chain(values)
}

fn add_totals(rows: &mut AttributionRows, (advertiser_id, day): (u64, Day), window_days: u32, tally: &Tally<Channel>) {
    let (attributed, unattributed) = (tally.attributed(), tally.unattributed());
    // A tally refuses a value that would overflow the sum of both.
    let row = |currency: &str, conversions: [i64; 2], micros: [i64; 2]| TotalRow {
        advertiser_id,
        day,
        currency: currency.to_owned(),
        window_days,
        conversions: conversions[0] + conversions[1],
        value_micros: micros[0] + micros[1],
        unattributed_conversions: conversions[1],
        unattributed_value_micros: micros[1],
    };
    let both = [attributed, unattributed];
    rows.totals.push(row("", both.map(|credit| credit.conversions_micros / CONVERSION_MICROS), [0, 0]));
    let currencies: BTreeSet<_> = attributed.value_micros.keys().chain(unattributed.value_micros.keys()).collect();
    for currency in currencies {
        let micros = both.map(|credit| credit.value_micros.get(currency).copied().unwrap_or(0));
        rows.totals.push(row(currency.as_str(), [0, 0], micros));
    }
}
