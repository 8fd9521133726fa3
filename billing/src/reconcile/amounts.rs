//! Whether amounts are what the terms allow, campaign by campaign. Pure.
//!
//! Stream and batch price the same clicks by different clocks. The stream takes the price in force when it counts, so
//! the order of the Raft log decides: terms of a higher revision than a window's newest change have priced none of its
//! clicks. The batch takes the price in force at the time of the click. Where only one price is possible, an amount
//! must be exactly clicks × price. Near a change of terms, it must be between the amounts at the lowest and the highest
//! possible price. Any excess is unexplained: terms never reached PostgreSQL, or one side has a bug.
//!
//! A signed price replaces any higher price. If the stream has counted only some of the clicks, its amount must be
//! between the cost of that many cheapest clicks and that many dearest clicks.
//!
//! This module interprets the terms independently of the intervals that the batch bills by, so that it can detect their
//! errors.

use clicktally_database::audit::Generation;
use clicktally_database::billing::{Amounts, BatchAmounts, CampaignAmounts, ClicksAtPrice, PricedClicks};
use clicktally_database::catalog::Terms;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;
use clicktally_proto::signed_price::SignedPrice;
use serde::{Deserialize, Serialize};

use crate::error::BillingError;

/// Tolerated skew between the nodes' clocks, which date the terms, and Kafka's clock.
const CLOCKS_DIFFER_MS: u64 = 60_000;

/// The lowest and the highest possible price, or the amounts that they make.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Range {
    low: i128,
    high: i128,
}

impl Range {
    fn of(prices: impl Iterator<Item = Micros>) -> Range {
        prices.map(i128::from).fold(Range { low: i128::MAX, high: 0 }, |range, price| Range {
            low: range.low.min(price),
            high: range.high.max(price),
        })
    }

    /// The range of amounts that `clicks` clicks from `known` can cost at these prices. `known` holds click counts by
    /// ascending signed price, with the unsigned clicks last. Clicks beyond those in `known` count as unsigned.
    fn times(self, clicks: i64, known: &[(Option<Micros>, i64)]) -> Range {
        let sum = |price: i128, known: &mut dyn Iterator<Item = &(Option<Micros>, i64)>| {
            let (mut left, mut amount) = (clicks, 0);
            for (signed, at_most) in known {
                let taken = left.min(*at_most);
                amount += i128::from(taken) * signed.map_or(price, |signed| price.min(signed.into()));
                left -= taken;
            }
            amount + i128::from(left) * price
        };
        Range { low: sum(self.low, &mut known.iter()), high: sum(self.high, &mut known.iter().rev()) }
    }

    /// How far the amount is outside the range: positive above it, negative below it, and 0 inside.
    fn excess(self, amount: i128) -> i128 {
        (amount - self.high).max(0) + (amount - self.low).min(0)
    }
}

/// Partial sums of a campaign's amounts, over some of its minutes.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct AmountSums {
    /// What the batch may bill.
    possible: Range,
    stream: i128,
    counted: i128,
    /// For the clicks that only the batch counts: their cost at the highest possible price, less their cost at the
    /// lowest.
    counted_room: i128,
    excess: i128,
    unexplained: i128,
}

impl AmountSums {
    pub(super) fn add(&mut self, by_revision: &[&Terms], row: &PricedClicks, max_ahead_ms: u64) {
        let spend = i128::from(row.stream_micros);
        let valid = by_price(row, |at| at.clicks);
        let countable = by_price(row, |at| at.clicks.saturating_add(at.disputed_clicks));
        let charged_too_much =
            stream_prices(by_revision, row, max_ahead_ms).times(row.stream_clicks, &countable).excess(spend);
        let at_its_time = batch_prices(by_revision, row.minute);
        let of_batch = at_its_time.times(row.batch_clicks, &valid);
        // What the batch would bill for the stream's clicks.
        let of_stream = Range { high: at_its_time.low, ..at_its_time }.times(row.stream_clicks, &countable);
        let only_batch = (row.batch_clicks - row.stream_clicks).max(0);
        self.merge(AmountSums {
            possible: of_batch,
            stream: spend,
            counted: of_batch.low - (spend - of_stream.excess(spend)),
            counted_room: (at_its_time.high - at_its_time.low) * i128::from(only_batch),
            excess: -charged_too_much,
            unexplained: if is_broken("amounts-cancel") { charged_too_much } else { charged_too_much.abs() },
        });
    }

    pub(super) fn merge(&mut self, other: AmountSums) {
        self.possible.low += other.possible.low;
        self.possible.high += other.possible.high;
        self.stream += other.stream;
        self.counted += other.counted;
        self.counted_room += other.counted_room;
        self.excess += other.excess;
        self.unexplained += other.unexplained;
    }

    /// Compares one campaign's amounts with what its terms allow. `None` for a campaign whose currency changed, which
    /// only older builds allowed: the stream's spend has no currency of its own.
    ///
    /// `terms` holds all revisions of the campaign, in any order. `clicks` holds the day's clicks that are not in the
    /// sums yet.
    ///
    /// # Errors
    /// `Overflow`.
    pub(super) fn compare(
        mut self,
        campaign_id: i64,
        terms: &[&Terms],
        clicks: &[PricedClicks],
        batch: BatchAmounts,
        max_ahead_ms: u64,
    ) -> Result<Option<CampaignAmounts>, BillingError> {
        assert!(terms.iter().all(|terms| terms.campaign_id == campaign_id), "a campaign is priced by its own terms");
        let currency = terms.first().map(|terms| terms.currency);
        if terms.iter().any(|terms| Some(terms.currency) != currency) {
            return Ok(None);
        }
        let BatchAmounts { cost_micros: batch_micros, billed_micros, .. } = batch;
        let mut by_revision = terms.to_vec();
        by_revision.sort_unstable_by_key(|terms| terms.revision);
        clicks.iter().for_each(|row| self.add(&by_revision, row, max_ahead_ms));
        let AmountSums { possible, stream, mut counted, counted_room, excess, unexplained } = self;
        let billed_too_much = possible.excess(i128::from(batch_micros));
        let difference = i128::from(batch_micros) - stream;
        counted += (difference - counted - excess - billed_too_much).min(counted_room).max(0);
        let in_micros = |amount: i128| Micros::try_from(amount).map_err(|_| BillingError::Overflow("an amount"));
        let amounts = Amounts {
            stream_micros: in_micros(stream)?,
            batch_micros,
            billed_micros,
            counted_micros: in_micros(counted)?,
            terms_changed_micros: in_micros(difference - counted - excess - billed_too_much)?,
            unexplained_micros: in_micros(unexplained + billed_too_much.abs())?,
        };
        Ok(Some(CampaignAmounts { campaign_id, currency, amounts }))
    }
}

/// The row's click counts by signed price, in the order that [`Range::times`] needs.
fn by_price(row: &PricedClicks, clicks: impl Fn(&ClicksAtPrice) -> i64) -> Vec<(Option<Micros>, i64)> {
    let mut known: Vec<_> =
        row.by_price.iter().map(|at| (at.signed_price.map(SignedPrice::micros), clicks(at))).collect();
    known.sort_unstable_by_key(|(signed, _)| signed.unwrap_or(Micros::MAX));
    known
}

/// What the stream may have charged for a click of the row.
fn stream_prices(by_revision: &[&Terms], row: &PricedClicks, max_ahead_ms: u64) -> Range {
    // Use only terms of the row's generation: a cluster that was founded again recounts Kafka without the earlier
    // terms.
    let is_known = |terms: &&&Terms| {
        let is_own = Generation::of(terms.revision) == Generation::of(row.newest_revision);
        is_own && terms.revision <= row.newest_revision
    };
    let known: Vec<&&Terms> = by_revision.iter().filter(is_known).collect();
    // A click is counted after it arrives, and arrives at most `max_ahead_ms` before its own time.
    let earliest_ms = row.minute.start_ms().saturating_sub(max_ahead_ms.saturating_add(CLOCKS_DIFFER_MS));
    let may_be_counted_before = |at_ms: UnixMillis| at_ms >= earliest_ms;
    let successors = known.iter().skip(1).map(|terms| Some(terms.effective_from_ms)).chain([None]);
    let in_force =
        known.iter().zip(successors).filter(|(_, replaced_at)| replaced_at.is_none_or(may_be_counted_before));
    // Before a campaign has terms, nothing is charged.
    let unpriced = known
        .first()
        .is_none_or(|first| may_be_counted_before(first.effective_from_ms.max(row.backdated_at_ms)))
        .then_some(0);
    Range::of(in_force.map(|(terms, _)| terms.cost_per_click_micros).chain(unpriced))
}

/// What the batch may bill for a click of the minute, by the click's time: the newest terms in force, or the first.
fn batch_prices(by_revision: &[&Terms], minute: Minute) -> Range {
    let begun: Vec<&&Terms> = by_revision.iter().filter(|terms| terms.effective_from_ms <= minute.start_ms()).collect();
    let at_start = begun.last().map_or(i64::MIN, |terms| terms.revision);
    let during = by_revision.iter().filter(|terms| {
        terms.effective_from_ms > minute.start_ms()
            && terms.effective_from_ms < minute.end_ms()
            && terms.revision > at_start
    });
    let prices = begun.last().into_iter().copied().chain(during).map(|terms| terms.cost_per_click_micros);
    if !begun.is_empty() {
        return Range::of(prices);
    }
    // A click before the first terms gets their price, or no price if it also arrived before them.
    let first = by_revision.iter().min_by_key(|terms| (terms.effective_from_ms, -terms.revision));
    Range::of(prices.chain(first.map(|terms| terms.cost_per_click_micros)).chain([0]))
}
