//! The stage that turns the paths of a day into its rows. An advertiser's paths are all in one task.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Part, Task, Work};
use clicktally_attribution::goal::{OTHER_GOAL, kept_goals};
use clicktally_attribution::{CONVERSION_MICROS, Credit, Model, Tally, TallyError, Touch};
use clicktally_database::Day;
use clicktally_database::billing::attribution::{AttributionRows, CreditRow, PathRow, TotalRow};
use clicktally_proto::money::Money;
use serde::{Deserialize, Serialize};

use super::paths::{Converted, Paths, Windows};
use super::search::{Joined, found_touch};

/// How many paths of an advertiser's day are stored, and how many of the last steps of each.
const PATHS_MAX: u32 = 100;
const STEPS_MAX: usize = 10;

/// A campaign and an ad.
type Channel = (u64, u64);

type RowsByGoal = BTreeMap<String, AttributionRows>;
/// The key of the rows of all conversions together. No goal is empty.
pub(super) const ALL_GOALS: &str = "";

/// The touches in their table.
const MEMORY_FACTOR: u64 = 6;

/// The conversions are sorted by advertiser, and so are the rows.
pub(super) async fn rows_of(
    work: &Work,
    day: Day,
    joined: Joined,
    windows: &Windows,
) -> Result<RowsByGoal, ArchiveError> {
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
    let finished = work.run(parts.into_iter().zip(lasts).map(task).collect()).await?;
    let mut by_goal = RowsByGoal::new();
    for (goal, more) in finished.into_iter().flat_map(|task| task.output) {
        let rows = by_goal.entry(goal).or_default();
        rows.totals.extend(more.totals);
        rows.credits.extend(more.credits);
        rows.paths.extend(more.paths);
    }
    Ok(by_goal)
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
    type Output = RowsByGoal;

    fn run(self, context: &mut Context<'_>) -> Result<RowsByGoal, ArchiveError> {
        let mut paths = Paths::new(self.windows.clone(), &self.converted);
        context.each_record(0, &mut |_, fields| paths.add(found_touch(fields)))?;
        paths.finish();
        Ok(rows_of_task(&self, &paths))
    }
}

fn rows_of_task(task: &Credits, paths: &Paths) -> RowsByGoal {
    let (day, mut by_goal) = (task.day, RowsByGoal::new());
    for conversions in task.converted.chunk_by(|one, next| one.advertiser_id == next.advertiser_id) {
        let advertiser_id = conversions[0].advertiser_id;
        let (all, goals) = sums_of(task, conversions, paths);
        for (goal, sums) in goals.iter().map(|(goal, sums)| (*goal, sums)).chain([(ALL_GOALS, &all)]) {
            let rows = by_goal.entry(goal.to_owned()).or_default();
            add_totals(rows, (advertiser_id, day), paths.windows.of(advertiser_id).days(), &sums.tally);
            for model in Model::ALL {
                for ((campaign_id, ad_id), credit) in all.tally.credits_of(&sums.tally, model) {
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
            let mut common = Vec::from_iter(&sums.common);
            common.sort_by_key(|(_, conversions)| Reverse(**conversions));
            for (rank, (steps, &conversions)) in (1..=PATHS_MAX).zip(common) {
                rows.paths.push(PathRow { advertiser_id, day, rank, campaign_ids: steps.clone(), conversions });
            }
        }
    }
    by_goal
}

/// The conversions of an advertiser, or those with one goal.
#[derive(Default)]
struct PathSums {
    tally: Tally<Channel>,
    /// How many conversions each sequence of campaigns has.
    common: BTreeMap<Vec<u64>, u64>,
}

impl PathSums {
    /// An error leaves the sums unchanged.
    fn add(&mut self, path: &[Touch<Channel>], value: Option<Money>) -> Result<(), TallyError> {
        self.tally.add_converted(path, 1, value)?;
        let mut steps: Vec<u64> = path.iter().map(|touch| touch.channel.0).collect();
        steps.dedup();
        if !steps.is_empty() {
            *self.common.entry(steps.split_off(steps.len().saturating_sub(STEPS_MAX))).or_default() += 1;
        }
        Ok(())
    }
}

/// `conversions` are those of one advertiser. Returns the sums of all, and those of each goal.
fn sums_of<'a>(task: &Credits, conversions: &'a [Converted], paths: &Paths) -> (PathSums, BTreeMap<&'a str, PathSums>) {
    let (day, advertiser_id) = (task.day, conversions[0].advertiser_id);
    let kept = kept_goals(conversions.iter().map(|conversion| conversion.goal.as_str()));
    let mut goals: BTreeMap<&str, PathSums> = BTreeMap::new();
    let (mut all, mut values_left_out) = (PathSums::default(), 0_u64);
    for conversion in conversions {
        let path = paths.converted(conversion).into_iter();
        let path: Vec<Touch<Channel>> =
            path.map(|(touch, age_ms)| Touch { channel: (touch.campaign_id, touch.ad_id), age_ms }).collect();
        let mut value = conversion.value;
        // The values of one advertiser must not stop the day of all others.
        if all.add(&path, value).is_err() {
            values_left_out += 1;
            value = None;
            all.add(&path, value).expect("the conversions fit into memory, so their number is small");
        }
        if !conversion.goal.is_empty() {
            let goal = kept.get(conversion.goal.as_str()).copied().unwrap_or(OTHER_GOAL);
            goals.entry(goal).or_default().add(&path, value).expect("a goal's sums are at most those of all");
        }
    }
    for path in
        task.unconverted.range((advertiser_id, 0)..=(advertiser_id, u64::MAX)).filter_map(|one| paths.unconverted(one))
    {
        let path: Vec<Channel> = path.iter().map(|touch| (touch.campaign_id, touch.ad_id)).collect();
        all.tally.add_unconverted(&path, task.sample_weight);
    }
    if values_left_out > 0 {
        tracing::error!(%day, advertiser_id, values_left_out, "the sum of an advertiser's values overflows, so \
            some conversions count without their value; take back those with a wrong value");
    }
    let pooled = all.tally.pooled_channels();
    if pooled > 0 {
        tracing::info!(%day, advertiser_id, pooled, "the Markov model pooled the rarest ads into one state");
    }
    (all, goals)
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
