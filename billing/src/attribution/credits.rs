//! The stage that turns the paths of a day into its rows.
//!
//! Rounding and the Markov chain need all paths of an advertiser, so one task has them all. It holds about 200 bytes
//! for each ad on those paths. Every other sum takes as many [`Passes`] over the paths as its memory demands.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::identity;
use std::sync::Arc;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Task};
use clicktally_archive_file::records::Cursor;
use clicktally_attribution::goal::{KeptGoals, OTHER_GOAL};
use clicktally_attribution::{CONVERSION_MICROS, Chain, Earned, Model, Transitions};
use clicktally_database::Day;
use clicktally_database::attribution::{ALL_ADS, ALL_GOALS, CreditRow, PathRow, TotalRow};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::Currency;
use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::advertiser_paths::AdvertiserPaths;
use super::passes::Passes;
use super::paths::Windows;
use super::records::{Channel, Path};
use super::result_rows::{ResultRows, Written};

/// How many paths of an advertiser's day are stored, and how many of the last steps of each.
const PATHS_MAX: usize = 100;
const STEPS_MAX: usize = 10;

/// The paths with their index leave most memory to the sums and the rows.
pub(super) const MEMORY_FACTOR: u64 = 16;
/// The memory of a task for each sum of a pass. A sum takes up to a third of it.
const SUM_BYTES: usize = 512;

/// Its inputs are paths, and the shared windows.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Credits {
    pub(super) day: Day,
    /// How many users each one of the sample stands for.
    pub(super) sample_weight: u64,
    /// No later attempt reuses the task, because the files of a failed attempt are deleted.
    pub(super) attempt_ms: UnixMillis,
}

impl Task for Credits {
    const STAGE: &'static str = "credits";
    const IS_KEPT: bool = false;
    type Output = Written;

    fn run(self, context: &mut Context<'_>) -> Result<Written, ArchiveError> {
        let windows: Arc<Windows> = context.shared(1, identity)?;
        let mut rows = ResultRows::new(self.day);
        let extents = || context.input(0).iter().map(|piece| piece.extent);
        let bytes: u64 = extents().map(|extent| extent.planned_bytes()).sum();
        let only_key = extents().flat_map(|extent| [extent.first_key, extent.last_key]).all_equal_value().ok();
        if let Some(advertiser_id) = only_key.filter(|_| bytes > context.memory_bytes_max() as u64 / MEMORY_FACTOR) {
            rows.advertiser_id = advertiser_id;
            self.add_advertiser(context, None, &windows, &mut rows)?;
        } else {
            let mut records = context.load(&[0])?;
            let mut sorted = records.sorted();
            while let Some(advertiser_id) = sorted.key() {
                rows.advertiser_id = advertiser_id;
                self.add_advertiser(context, Some(sorted.take_key(advertiser_id)), &windows, &mut rows)?;
            }
        }
        rows.finish(context)
    }
}

impl Credits {
    fn add_advertiser(
        &self,
        context: &mut Context<'_>,
        loaded: Option<Cursor<'_>>,
        windows: &Windows,
        rows: &mut ResultRows,
    ) -> Result<(), ArchiveError> {
        let paths = AdvertiserPaths::new(context, loaded)?;
        let goals = Goals::of(context, &paths)?;
        let window_days = windows.of(rows.advertiser_id).days();
        let mut advertiser = Advertiser { task: self, context, paths, goals, rows };
        let attributed = advertiser.add_totals(window_days)?;
        if !attributed.is_empty() {
            advertiser.add_credits(&attributed)?;
            advertiser.add_common_paths()?;
        }
        Ok(())
    }
}

/// One amount that the models divide among the channels.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Unit {
    /// Its place in [`Goals`].
    goal: usize,
    /// `None` stands for the conversions themselves, and sorts before their values.
    currency: Option<Currency>,
}

impl Unit {
    fn currency_code(&self) -> &str {
        self.currency.as_ref().map_or("", Currency::as_str)
    }

    /// An amount of this unit as millionths of a conversion, and as value.
    fn split(&self, micros: i64) -> [i64; 2] {
        if self.currency.is_none() { [micros, 0] } else { [0, micros] }
    }
}

/// The goals that have rows. The first is [`ALL_GOALS`], and the last is [`OTHER_GOAL`].
struct Goals(Vec<String>);

impl Goals {
    fn of(context: &mut Context<'_>, paths: &AdvertiserPaths<'_>) -> Result<Goals, ArchiveError> {
        let mut counts = Passes::<String, u64>::new(context.memory_bytes_max() / SUM_BYTES);
        let mut kept = KeptGoals::default();
        while counts.needs_pass() {
            paths.each(context, &mut |path| {
                if let Some(outcome) = path.outcome {
                    counts.update(outcome.goal.to_owned(), |conversions| *conversions += 1);
                }
            })?;
            counts.end_pass().into_iter().for_each(|(goal, conversions)| kept.add(goal, conversions));
        }
        Ok(Goals([ALL_GOALS.to_owned()].into_iter().chain(kept.into_goals()).chain([OTHER_GOAL.to_owned()]).collect()))
    }

    /// The places of the goals that a path counts for. A path without a conversion has none.
    fn of_path(&self, path: Path<'_>) -> impl Iterator<Item = usize> + use<> {
        let place = |goal| self.0.iter().position(|kept| kept == goal).unwrap_or(self.0.len() - 1);
        path.outcome.map(|outcome| [0, place(outcome.goal)]).into_iter().flatten().dedup()
    }

    /// What a path adds to each unit. No amount is 0.
    fn amounts(&self, path: Path<'_>) -> impl Iterator<Item = (Unit, i64)> + use<> {
        let value = path.outcome.and_then(|outcome| outcome.value).filter(|value| value.amount_micros > 0);
        self.of_path(path).flat_map(move |goal| {
            let value = value.map(|value| (Unit { goal, currency: Some(value.currency) }, value.amount_micros));
            [(Unit { goal, currency: None }, CONVERSION_MICROS)].into_iter().chain(value)
        })
    }
}

#[derive(Default)]
struct Total {
    micros: i64,
    unattributed_micros: i64,
}

/// The ads on an advertiser's paths.
struct Channels {
    /// In order.
    names: Vec<Channel>,
    chain: Chain,
    /// For each channel and model, whether the current goal has its row without a currency.
    has_row: Vec<[bool; Model::ALL.len()]>,
}

fn place_of(names: &[Channel], channel: Channel) -> usize {
    names.binary_search(&channel).expect("every pass reads the same paths")
}

struct Advertiser<'a, 'b> {
    task: &'a Credits,
    context: &'a mut Context<'b>,
    paths: AdvertiserPaths<'a>,
    goals: Goals,
    rows: &'a mut ResultRows,
}

impl Advertiser<'_, '_> {
    /// Returns the amounts that have a click.
    fn add_totals(&mut self, window_days: u32) -> Result<BTreeMap<Unit, i64>, ArchiveError> {
        let mut totals: BTreeMap<Unit, Total> = BTreeMap::new();
        let values_left_out = self.paths.each_valued(self.context, &mut |path| {
            for (unit, micros) in self.goals.amounts(path) {
                let total = totals.entry(unit).or_default();
                total.micros += micros;
                total.unattributed_micros += if path.clicks().next().is_none() { micros } else { 0 };
            }
        })?;
        if values_left_out > 0 {
            tracing::error!(day = %self.task.day, advertiser_id = self.rows.advertiser_id, values_left_out, "the sum \
                of an advertiser's values overflows, so some conversions count without their value; take back those \
                with a wrong value");
        }
        for (unit, total) in &totals {
            let [conversions_micros, value_micros] = unit.split(total.micros);
            let [unattributed_micros, unattributed_value_micros] = unit.split(total.unattributed_micros);
            let row = TotalRow {
                window_days,
                conversions: conversions_micros / CONVERSION_MICROS,
                value_micros,
                unattributed_conversions: unattributed_micros / CONVERSION_MICROS,
                unattributed_value_micros,
                currency: unit.currency_code(),
                goal: &self.goals.0[unit.goal],
            };
            self.rows.add_total(self.context, &row)?;
        }
        let attributed = totals.into_iter().map(|(unit, total)| (unit, total.micros - total.unattributed_micros));
        Ok(attributed.filter(|(_, micros)| *micros > 0).collect())
    }

    /// The first pass decides which channels the chain pools, so the second pass needs no table of all pairs.
    fn channels(&mut self) -> Result<Channels, ArchiveError> {
        let weight = |path: Path<'_>| u128::from(if path.outcome.is_some() { 1 } else { self.task.sample_weight });
        let mut visits: BTreeMap<Channel, u128> = BTreeMap::new();
        self.paths.each(self.context, &mut |path| {
            for channel in path.clicks().map(|click| click.channel).dedup() {
                *visits.entry(channel).or_default() += weight(path);
            }
        })?;
        let (names, visits): (Vec<Channel>, Vec<u128>) = visits.into_iter().unzip();
        let mut transitions = Transitions::new(&visits);
        self.paths.each(self.context, &mut |path| {
            let mut places = path.clicks().map(|click| place_of(&names, click.channel)).dedup().peekable();
            while let Some(from) = places.next() {
                transitions.add(from, places.peek().copied(), weight(path));
            }
        })?;
        let pooled = transitions.pooled_channels();
        if pooled > 0 {
            tracing::info!(day = %self.task.day, advertiser_id = self.rows.advertiser_id, pooled, "the Markov model \
                pooled the rarest ads into one state");
        }
        Ok(Channels { has_row: vec![Default::default(); names.len()], names, chain: transitions.solve() })
    }

    fn add_credits(&mut self, attributed: &BTreeMap<Unit, i64>) -> Result<(), ArchiveError> {
        let mut channels = self.channels()?;
        let mut sums = Passes::<(Unit, usize), Earned>::new(self.context.memory_bytes_max() / SUM_BYTES);
        // The sums come unit by unit, and those of one unit may take several passes.
        let mut current = Unit { goal: 0, currency: None };
        let mut earned = vec![Earned::default(); channels.names.len()];
        while sums.needs_pass() {
            self.paths.each_valued(self.context, &mut |path| {
                for (unit, micros) in self.goals.amounts(path) {
                    let shares = Earned::of_path(path.clicks().map(|click| click.age_ms), micros);
                    for (click, share) in path.clicks().zip(shares) {
                        sums.update((unit, place_of(&channels.names, click.channel)), |sum| *sum += share);
                    }
                }
            })?;
            for ((unit, place), sum) in sums.end_pass() {
                if unit != current {
                    self.add_unit(current, attributed[&current], &earned, &mut channels)?;
                    earned.fill(Earned::default());
                    current = unit;
                }
                earned[place] = sum;
            }
        }
        self.add_unit(current, attributed[&current], &earned, &mut channels)
    }

    fn add_unit(
        &mut self,
        unit: Unit,
        total_micros: i64,
        earned: &[Earned],
        channels: &mut Channels,
    ) -> Result<(), ArchiveError> {
        if unit.currency.is_none() {
            channels.has_row.fill(Default::default());
        }
        for model in Model::ALL {
            let row = |Channel { campaign_id, ad_id }, micros| {
                let [conversions_micros, value_micros] = unit.split(micros);
                let goal = &self.goals.0[unit.goal];
                let currency = unit.currency_code();
                CreditRow {
                    campaign_id,
                    ad_id,
                    conversions_micros,
                    value_micros,
                    model: model.as_str(),
                    currency,
                    goal,
                }
            };
            let credits = Earned::credits(earned, total_micros, model, || &channels.chain);
            let mut by_campaign: BTreeMap<u64, i64> = BTreeMap::new();
            for (place, micros) in credits.into_iter().enumerate().filter(|(_, micros)| *micros > 0) {
                let channel = channels.names[place];
                // An ad with a value has a row of conversions too, even if they round to 0.
                let has_row = std::mem::replace(&mut channels.has_row[place][model as usize], true);
                if !has_row && unit.currency.is_some() {
                    self.rows.add_credit(self.context, &CreditRow { currency: "", ..row(channel, 0) })?;
                }
                self.rows.add_credit(self.context, &row(channel, micros))?;
                *by_campaign.entry(channel.campaign_id).or_default() += micros;
            }
            for (campaign_id, micros) in by_campaign {
                self.rows.add_campaign_sum(self.context, &row(Channel { campaign_id, ad_id: ALL_ADS }, micros))?;
            }
        }
        Ok(())
    }

    fn add_common_paths(&mut self) -> Result<(), ArchiveError> {
        // How many conversions each goal and sequence of campaigns has.
        let mut counts = Passes::<(usize, Vec<u64>), i64>::new(self.context.memory_bytes_max() / SUM_BYTES);
        let mut common = vec![BTreeSet::new(); self.goals.0.len()];
        while counts.needs_pass() {
            self.paths.each(self.context, &mut |path| {
                let steps = Vec::from_iter(path.clicks().map(|click| click.channel.campaign_id).dedup());
                for goal in self.goals.of_path(path).filter(|_| !steps.is_empty()) {
                    let last = steps[steps.len().saturating_sub(STEPS_MAX)..].to_vec();
                    counts.update((goal, last), |conversions| *conversions += 1);
                }
            })?;
            for ((goal, steps), conversions) in counts.end_pass() {
                common[goal].insert((Reverse(conversions), steps));
                if common[goal].len() > PATHS_MAX {
                    common[goal].pop_last();
                }
            }
        }
        for (goal, common) in self.goals.0.iter().zip(common) {
            for (rank, (Reverse(conversions), steps)) in (1..).zip(common) {
                let campaign_ids = &format!("{{{}}}", steps.iter().join(","));
                self.rows.add_path(self.context, &PathRow { rank, conversions, campaign_ids, goal })?;
            }
        }
        Ok(())
    }
}
