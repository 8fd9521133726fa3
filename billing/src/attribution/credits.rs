//! The stage that turns the sums of a day into its rows.
//!
//! Rounding and the Markov chain need all sums of an advertiser, so one task has them all. Their number grows with the
//! advertiser's ads, goals and currencies. The task holds about 200 bytes for each ad, and reads the sums again if the
//! units do not fit into its memory together.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::identity;
use std::sync::Arc;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::{Context, Task};
use clicktally_archive_file::records::Cursor;
use clicktally_attribution::{CONVERSION_MICROS, Chain, Earned, Model, Transitions};
use clicktally_database::Day;
use clicktally_database::attribution::{ALL_ADS, CreditRow, PathRow, TotalRow};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::Currency;
use itertools::Itertools;
use serde::{Deserialize, Serialize};

use super::paths::Windows;
use super::records::{Channel, crowded_key};
use super::result_rows::{ResultRows, Written};
use super::sums::{Item, PATHS_MAX, Sum, Unit};

/// A task's memory as a multiple of its input size. The sums and their index are small; most memory goes to the per-ad
/// tables and the rows.
pub(super) const MEMORY_FACTOR: u64 = 16;
/// The tables of per-ad earnings take at most a quarter of a task's memory, but always hold at least one unit.
const EARNED_MEMORY_DIVISOR: usize = 4;

/// The task that computes credits. Its inputs are the complete sums, and the shared attribution windows.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Credits {
    pub(super) day: Day,
    /// The time of this attempt. It keeps a later attempt from reusing the task's result, because a failed attempt's
    /// files are deleted.
    pub(super) attempt_ms: UnixMillis,
}

impl Task for Credits {
    const STAGE: &'static str = "credits";
    const IS_KEPT: bool = false;
    type Output = Written;

    fn run(self, context: &mut Context<'_>) -> Result<Written, ArchiveError> {
        let windows: Arc<Windows> = context.shared(1, identity)?;
        let mut rows = ResultRows::new(self.day);
        if let Some(advertiser_id) = crowded_key(context.input(0), context.memory_bytes_max() as u64 / MEMORY_FACTOR) {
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
        let window_days = windows.of(rows.advertiser_id).days();
        let mut advertiser = Advertiser { day: self.day, context, loaded, rows };
        let Overview { totals, visits, common_paths } = advertiser.overview()?;
        advertiser.add_totals(&totals, window_days)?;
        let attributed = Vec::from_iter(totals.values().filter(|total| total.attributed_micros() > 0));
        if !attributed.is_empty() {
            advertiser.add_credits(&attributed, visits)?;
        }
        for (goal, paths) in common_paths {
            advertiser.add_common_paths(&totals[&Unit { goal, currency: None }].goal, paths)?;
        }
        Ok(())
    }
}

impl Unit {
    fn currency_code(&self) -> &str {
        self.currency.as_ref().map_or("", Currency::as_str)
    }

    /// Splits an amount into millionths of a conversion and micros of value. One of the two is 0, depending on the
    /// unit.
    fn split(&self, micros: i64) -> [i64; 2] {
        if self.currency.is_none() { [micros, 0] } else { [0, micros] }
    }
}

struct Total {
    unit: Unit,
    goal: String,
    micros: i64,
    unattributed_micros: i64,
}

impl Total {
    fn attributed_micros(&self) -> i64 {
        self.micros - self.unattributed_micros
    }
}

/// Sequences of campaigns with their conversions, the most common first.
type CommonPaths = BTreeSet<(Reverse<i64>, Vec<u64>)>;

/// The sums that need no table of the ads.
#[derive(Default)]
struct Overview {
    totals: BTreeMap<Unit, Total>,
    visits: BTreeMap<Channel, u128>,
    /// The common paths, keyed by the index of their goal.
    common_paths: BTreeMap<usize, CommonPaths>,
}

/// The ads on an advertiser's paths.
struct Channels {
    /// The channels, sorted.
    names: Vec<Channel>,
    chain: Chain,
    /// For each channel and model, whether the current goal has its row without a currency.
    has_row: Vec<[bool; Model::ALL.len()]>,
}

fn place_of(names: &[Channel], channel: Channel) -> usize {
    names.binary_search(&channel).expect("each channel on a path has visits")
}

struct Advertiser<'a, 'b> {
    day: Day,
    context: &'a mut Context<'b>,
    /// The advertiser's sums in memory. `None` if they are too many to hold; they are then the task's whole first
    /// input, which is streamed.
    loaded: Option<Cursor<'a>>,
    rows: &'a mut ResultRows,
}

impl Advertiser<'_, '_> {
    fn each_sum(&mut self, see: &mut dyn FnMut(Sum)) -> Result<(), ArchiveError> {
        let Some(loaded) = self.loaded.clone() else {
            return self.context.each_record(0, &mut |_, fields| see(Sum::take(fields)));
        };
        loaded.map(Sum::take).for_each(see);
        Ok(())
    }

    fn overview(&mut self) -> Result<Overview, ArchiveError> {
        let narrow = |amount| i64::try_from(amount).expect("the values that overflow are left out");
        let mut overview = Overview::default();
        self.each_sum(&mut |Sum { item, amounts, .. }| match item {
            Item::Total(unit, goal) => {
                let total = Total { unit, goal, micros: narrow(amounts[0]), unattributed_micros: narrow(amounts[1]) };
                overview.totals.insert(unit, total);
            }
            Item::Visits(channel) => _ = overview.visits.insert(channel, amounts[0]),
            Item::Path(goal, steps) => {
                let paths = overview.common_paths.entry(goal).or_default();
                paths.insert((Reverse(narrow(amounts[0])), steps));
                if paths.len() > PATHS_MAX {
                    paths.pop_last();
                }
            }
            _ => {}
        })?;
        Ok(overview)
    }

    fn add_totals(&mut self, totals: &BTreeMap<Unit, Total>, window_days: u32) -> Result<(), ArchiveError> {
        for (unit, total) in totals {
            let [conversions_micros, value_micros] = unit.split(total.micros);
            let [unattributed_micros, unattributed_value_micros] = unit.split(total.unattributed_micros);
            let row = TotalRow {
                window_days,
                conversions: conversions_micros / CONVERSION_MICROS,
                value_micros,
                unattributed_conversions: unattributed_micros / CONVERSION_MICROS,
                unattributed_value_micros,
                currency: unit.currency_code(),
                goal: &total.goal,
            };
            self.rows.add_total(self.context, &row)?;
        }
        Ok(())
    }

    fn channels(&mut self, visits: BTreeMap<Channel, u128>) -> Result<Channels, ArchiveError> {
        let (names, visits): (Vec<Channel>, Vec<u128>) = visits.into_iter().unzip();
        let mut transitions = Transitions::new(&visits);
        self.each_sum(&mut |sum| {
            if let Item::Step(from, to) = sum.item {
                transitions.add(place_of(&names, from), to.map(|to| place_of(&names, to)), sum.amounts[0]);
            }
        })?;
        let pooled = transitions.pooled_channels();
        if pooled > 0 {
            tracing::info!(day = %self.day, advertiser_id = self.rows.advertiser_id, pooled, "the Markov model \
                pooled the rarest ads into one state");
        }
        Ok(Channels { has_row: vec![Default::default(); names.len()], names, chain: transitions.solve() })
    }

    /// Adds the credits for these totals, which must be sorted by unit.
    fn add_credits(&mut self, totals: &[&Total], visits: BTreeMap<Channel, u128>) -> Result<(), ArchiveError> {
        let mut channels = self.channels(visits)?;
        let unit_bytes = channels.names.len() * size_of::<Earned>();
        for totals in totals.chunks((self.context.memory_bytes_max() / EARNED_MEMORY_DIVISOR / unit_bytes).max(1)) {
            let mut earned = vec![vec![Earned::default(); channels.names.len()]; totals.len()];
            self.each_sum(&mut |sum| {
                if let Item::Earned(unit, channel) = sum.item
                    && let Ok(index) = totals.binary_search_by_key(&unit, |total| total.unit)
                {
                    earned[index][place_of(&channels.names, channel)] = Earned::of_shares(sum.amounts);
                }
            })?;
            for (total, earned) in totals.iter().zip(earned) {
                self.add_unit(total, &earned, &mut channels)?;
            }
        }
        Ok(())
    }

    fn add_unit(&mut self, total: &Total, earned: &[Earned], channels: &mut Channels) -> Result<(), ArchiveError> {
        let Total { unit, goal, .. } = total;
        if unit.currency.is_none() {
            channels.has_row.fill(Default::default());
        }
        for model in Model::ALL {
            let row = |Channel { campaign_id, ad_id }, micros| {
                let [conversions_micros, value_micros] = unit.split(micros);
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
            let credits = Earned::credits(earned, total.attributed_micros(), model, || &channels.chain);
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

    fn add_common_paths(&mut self, goal: &str, paths: CommonPaths) -> Result<(), ArchiveError> {
        for (rank, (Reverse(conversions), steps)) in (1..).zip(paths) {
            let campaign_ids = &format!("{{{}}}", steps.iter().join(","));
            self.rows.add_path(self.context, &PathRow { rank, conversions, campaign_ids, goal })?;
        }
        Ok(())
    }
}
