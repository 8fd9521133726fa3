//! What a review changes, by campaign, and the rates of its day.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;

use clicktally_archive_file::rows::{ArchivedClick, Logged};
use clicktally_database::billing::{TermsInterval, TermsTimeline};
use clicktally_database::catalog::written;
use clicktally_database::{Database, Day};
use clicktally_fraud::reason::Reason;
use clicktally_fraud::settings::Mode;
use clicktally_fraud::sighting::Sighting;
use clicktally_fraud::tally::{Dimension, OTHER_NAME, Tally};
use clicktally_proto::money::{Currency, Money};
use clicktally_proto::signed_price::{SignedPrice, click_price};
use foldhash::HashMap;
use serde::Serialize;

use crate::error::FraudError;
use crate::ruling::Ruling;

/// Senders choose the names of a dimension. Further ones are counted under [`OTHER_NAME`].
const DAY_NAMES_MAX: usize = 100_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ReviewedDay {
    pub day: Day,
    pub mode: Mode,
    pub is_dry_run: bool,
    /// Distinct clicks of the day.
    pub clicks: u64,
    /// Clicks that were not judged, because they did not fit into memory.
    pub unjudged_clicks: u64,
    /// Clicks that stay as they are, because their change might follow from erased or lost clicks.
    pub withheld_clicks: u64,
    /// How many were written, or would be.
    pub verdicts: u64,
    /// Only those with a change.
    pub campaigns: Vec<CampaignChange>,
}

/// A campaign in one currency.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct CampaignChange {
    pub campaign_id: String,
    /// Clicks that leave the bill.
    pub now_invalid: u64,
    /// Clicks that return to the bill.
    pub now_valid: u64,
    /// Clicks that get an observed mark, and stay on the bill.
    pub now_suspected: u64,
    /// The prices of `now_valid` less those of `now_invalid`, before budgets cap the bill. `None`: there are no terms.
    pub change: Option<Money>,
}

/// Clicks by their reason, and by whether they are off the bill.
type Marks = BTreeMap<Option<(Reason, bool)>, u64>;

#[derive(Clone, Default)]
pub(crate) struct Outcome {
    terms: Arc<TermsTimeline>,
    /// In order of campaign.
    intervals: Arc<[TermsInterval]>,
    changes: BTreeMap<(i64, Option<Currency>), CampaignChange>,
    /// In the order of [`Dimension::ALL`].
    rates: [HashMap<String, Marks>; 3],
    /// Room for the digits of a campaign.
    digits: String,
    pub(crate) clicks: u64,
    pub(crate) withheld_clicks: u64,
}

impl Outcome {
    pub(crate) fn new(terms: TermsTimeline) -> Outcome {
        Outcome { intervals: terms.intervals().into(), terms: Arc::new(terms), ..Outcome::default() }
    }

    pub(crate) fn count(&mut self, click: &Sighting<'_>, mark: Option<(Reason, bool)>) {
        self.clicks += 1;
        self.digits.clear();
        let _infallible = write!(self.digits, "{}", click.campaign_id);
        for (dimension, names) in Dimension::ALL.into_iter().zip(&mut self.rates) {
            let name = match dimension {
                Dimension::Source => click.source,
                Dimension::Campaign => self.digits.as_str(),
                Dimension::Publisher if click.publisher.is_empty() => continue,
                Dimension::Publisher => click.publisher,
            };
            add_rate(names, name, mark, 1);
        }
    }

    /// Adds the outcome of other clicks.
    pub(crate) fn merge(&mut self, other: Outcome) {
        self.clicks += other.clicks;
        self.withheld_clicks += other.withheld_clicks;
        for (names, others) in self.rates.iter_mut().zip(other.rates) {
            for (name, marks) in BTreeMap::from_iter(others) {
                marks.into_iter().for_each(|(mark, clicks)| add_rate(names, &name, mark, clicks));
            }
        }
        for (campaign, other) in other.changes {
            let own = self.changes.entry(campaign).or_default();
            own.now_invalid += other.now_invalid;
            own.now_valid += other.now_valid;
            own.now_suspected += other.now_suspected;
            let own_micros = own.change.map_or(0, |sum| sum.amount_micros);
            own.change =
                other.change.map(|sum| Money { amount_micros: sum.amount_micros.saturating_add(own_micros), ..sum });
        }
    }

    /// Sums saturate, because they are only shown.
    pub(crate) fn change(&mut self, click: &Logged<ArchivedClick<'_>>, ruling: Ruling) {
        let campaign = click.value.campaign_id.cast_signed();
        let first = self.intervals.partition_point(|interval| interval.campaign_id < campaign);
        let mut intervals = self.intervals[first..].iter().take_while(|interval| interval.campaign_id == campaign);
        let interval = intervals.find(|interval| interval.holds(click.value.event_time_ms, click.arrival_ms));
        let terms = interval.and_then(|interval| self.terms.get(campaign, interval.revision));
        let change = self.changes.entry((campaign, terms.map(|terms| terms.currency))).or_default();
        let (clicks, sign) = match ruling {
            Ruling::Invalid(_) => (&mut change.now_invalid, -1),
            Ruling::Valid => (&mut change.now_valid, 1),
            Ruling::Mark(_) | Ruling::Keep => (&mut change.now_suspected, 0),
        };
        *clicks += 1;
        if let Some(terms) = terms {
            let price_micros =
                click_price(SignedPrice::of_token(click.value.impression_token), terms.cost_per_click_micros);
            let sum = change.change.get_or_insert(Money { amount_micros: 0, currency: terms.currency });
            sum.amount_micros = sum.amount_micros.saturating_add(price_micros.saturating_mul(sign));
        }
    }

    pub(crate) fn tallies(&self, day: Day) -> Vec<Tally> {
        let mut tallies = Vec::new();
        for (dimension, names) in Dimension::ALL.into_iter().zip(&self.rates) {
            for (name, marks) in BTreeMap::from_iter(names) {
                tallies.extend(marks.iter().map(|(mark, clicks)| Tally {
                    minute_ms: day.start_ms(),
                    slice: 0,
                    dimension,
                    name: name.clone(),
                    reason: mark.map(|(reason, _)| reason),
                    enforced: mark.is_some_and(|(_, is_enforced)| is_enforced),
                    clicks: *clicks,
                }));
            }
        }
        tallies
    }

    pub(crate) async fn into_changes(self, database: &Database) -> Result<Vec<CampaignChange>, FraudError> {
        let mut changes = Vec::new();
        for ((campaign, _), change) in self.changes {
            changes.push(CampaignChange { campaign_id: written(database, campaign).await?, ..change });
        }
        Ok(changes)
    }
}

fn add_rate(names: &mut HashMap<String, Marks>, name: &str, mark: Option<(Reason, bool)>, clicks: u64) {
    let name = if names.len() < DAY_NAMES_MAX || names.contains_key(name) { name } else { OTHER_NAME };
    match names.get_mut(name) {
        Some(marks) => *marks.entry(mark).or_default() += clicks,
        None => drop(names.insert(name.to_owned(), Marks::from([(mark, clicks)]))),
    }
}
