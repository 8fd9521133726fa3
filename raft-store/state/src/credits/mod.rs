//! What verdicts have given back to budgets: how far each partition of them was read, and which clicks were judged.
//!
//! A judged click is remembered with the price that was charged for it. So a second verdict gives nothing back twice,
//! and one that calls the click valid again charges the same price again. The click is forgotten after
//! [`CREDIT_MS_MAX`], and from then on verdicts on it change the bill only. A group that reaches its bound forgets
//! its oldest minutes sooner, because a budget gains most from credits for recent clicks.

mod charged_prices;
mod judged_table;

use std::collections::BTreeMap;

use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::{CampaignId, ClickId};
use clicktally_proto::identity::log_id::LogId;
pub use clicktally_proto::judged_clicks::CREDIT_MS_MAX;
use clicktally_proto::judged_clicks::JudgedClick;
use clicktally_proto::money::Micros;
use clicktally_proto::verdict::{Verdict, VerdictTier};
use serde::{Deserialize, Serialize};

pub(crate) use self::charged_prices::{ChargedPrices, PriceChange, charge_of};
use self::judged_table::{JudgedTable, SHELVES};
use crate::check::{BrokenInvariant, require};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};
use crate::limits::JUDGED_CLICKS_MAX;

/// How many shelves of the table one apply looks through for clicks to forget.
const SHELVES_PER_APPLY: u64 = 64;

const BOOK: Field<Book> = Field { tag: Tag::Credits, before: Book::default };
const BOUND: Field<Bound> = Field { tag: Tag::CreditBound, before: Bound::default };

/// The limit on judged clicks that commands have set, and the minute before which clicks were evicted to keep it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Bound {
    /// The largest limit that any command has set.
    judged_max: u64,
    forgotten_before: Minute,
}

/// The small part of a group's credit state, which is stored in the snapshot head.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Book {
    /// The topic `verdicts` whose offsets are in `read`.
    topic: Option<LogId>,
    /// The next offset to read, by partition.
    read: BTreeMap<u16, u64>,
    /// The price history of level 9. `None` before the first verdict command, and after the first hand-over.
    prices: Option<ChargedPrices>,
    /// How many clicks are remembered. They are in chunks of their own.
    judged: u64,
    /// Number of clicks that got no credit because the table of judged clicks was full.
    refused: u64,
}

/// The verdict in force on a click that the stream has charged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Judged {
    pub minute: Minute,
    pub charge: Charge,
    pub tier: VerdictTier,
    pub decided_at_ms: UnixMillis,
    pub is_given_back: bool,
}

/// The amount that the stream charged for a click.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Charge {
    pub micros: Micros,
    /// Whether the click was also charged to the daily budget.
    pub is_of_day: bool,
}

/// A campaign's credits from verdicts, net of the clicks that were charged again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenBack {
    pub clicks: u64,
    pub micros: Micros,
}

/// How a verdict changes a budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    GiveBack(Charge),
    ChargeAgain(Charge),
}

impl Change {
    /// The change in spend; negative for a credit.
    pub(crate) fn micros(self) -> Micros {
        match self {
            Change::GiveBack(charge) => charge.micros.saturating_neg(),
            Change::ChargeAgain(charge) => charge.micros,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Credits {
    book: Book,
    bound: Bound,
    judged: JudgedTable,
    given_back: BTreeMap<CampaignId, GivenBack>,
}

impl Credits {
    /// The next offset to read in this partition of the verdict topic. A recreated topic starts at 0.
    pub(crate) fn read_to(&self, topic: Option<LogId>, partition: u16) -> u64 {
        let offset = self.book.read.get(&partition).copied();
        offset.filter(|_| self.book.topic == topic).unwrap_or(0)
    }

    pub(crate) fn topic(&self) -> Option<LogId> {
        self.book.topic
    }

    pub(crate) fn set_read(&mut self, topic: Option<LogId>, partition: u16, to: u64) {
        debug_assert!(to >= self.read_to(topic, partition), "no verdict of a topic is read twice");
        if self.book.topic != topic {
            self.book.topic = topic;
            self.book.read.clear();
        }
        if !is_broken("verdicts-repeated") {
            self.book.read.insert(partition, to);
        }
    }

    /// The price history. `None` if no verdict was ever read, in which case prices are not recorded.
    pub(crate) fn prices(&self) -> Option<&ChargedPrices> {
        self.book.prices.as_ref()
    }

    pub(crate) fn prices_mut(&mut self) -> Option<&mut ChargedPrices> {
        self.book.prices.as_mut()
    }

    /// Starts recording the prices at which clicks are charged, unless that has already begun.
    pub(crate) fn begin(&mut self, prices: ChargedPrices) {
        self.book.prices.get_or_insert(prices);
    }

    pub(crate) fn refused(&self) -> u64 {
        self.book.refused
    }

    pub(crate) fn given_back(&self, campaign: CampaignId) -> GivenBack {
        self.given_back.get(&campaign).copied().unwrap_or_default()
    }

    pub(crate) fn judged(&self, click: ClickId) -> Option<Judged> {
        self.judged.get(click)
    }

    /// Records the next verdict, and returns its effect on the budget. `charge` is what the stream charged for the
    /// click.
    pub(crate) fn judge(&mut self, click: &JudgedClick, charge: Charge, judged_max: u64) -> Option<Change> {
        let known = self.judged(click.click_id);
        let rank = Verdict::rank(click.tier, click.decided_at_ms);
        let is_outranked = known.is_some_and(|known| Verdict::rank(known.tier, known.decided_at_ms) > rank);
        if is_outranked && !is_broken("credit-outranked") {
            return None;
        }
        if known.is_none() {
            // Do not store a scorer's verdict of "valid". Scorers may send one for every click, which would leave no
            // room for the invalid clicks.
            if click.is_valid && click.tier == VerdictTier::Scoring {
                return None;
            }
            if self.book.judged >= judged_max {
                self.book.refused += 1;
                return None;
            }
            self.book.judged += 1;
        }
        let was_given_back = known.is_some_and(|known| known.is_given_back) && !is_broken("credited-twice");
        let now = Judged {
            minute: click.minute,
            charge: known.map_or(charge, |known| known.charge),
            tier: click.tier,
            decided_at_ms: click.decided_at_ms,
            is_given_back: !click.is_valid,
        };
        self.judged.insert(click.click_id, now);
        let change = if now.is_given_back { Change::GiveBack } else { Change::ChargeAgain };
        (was_given_back != now.is_given_back).then_some(change(now.charge))
    }

    /// Adds a change of the campaign's `spend_micros` to what it was given back.
    pub(crate) fn note(&mut self, campaign: CampaignId, change: Change) {
        if change.micros() != 0 {
            self.add_given_back(campaign, -change.micros().signum(), -change.micros());
        }
    }

    pub(crate) fn add_given_back(&mut self, campaign: CampaignId, clicks: i64, micros: Micros) {
        let sum = self.given_back.entry(campaign).or_default();
        sum.clicks = sum.clicks.saturating_add_signed(clicks);
        sum.micros = sum.micros.saturating_add(micros).max(0);
    }

    pub(crate) fn forget_prices(&mut self) {
        self.book.prices = None;
    }

    /// Advances [`Credits::forgotten_before`] until the later minutes and the `incoming` clicks take at most seven
    /// eighths of the bound. The last eighth is for older clicks that [`Credits::forget_before`] has not evicted yet.
    /// If they do not fit, they are evicted at once.
    pub(crate) fn make_room(&mut self, oldest: Minute, judged_max: u64, incoming: u64) {
        self.bound.judged_max = self.bound.judged_max.max(judged_max);
        let oldest = oldest.max(self.bound.forgotten_before);
        let kept_max = (judged_max - judged_max / 8).saturating_sub(incoming);
        if let Some(first) = self.judged.first_minute_within(oldest, kept_max) {
            self.bound.forgotten_before = first;
        }
        if self.book.judged.saturating_add(incoming) > judged_max {
            self.book.judged -= self.judged.forget_before(oldest.max(self.bound.forgotten_before), 0..SHELVES);
        }
    }

    /// The minute before which clicks may have been evicted to make room. Verdicts on such clicks must be ignored, or a
    /// click could be credited twice.
    pub(crate) fn forgotten_before(&self) -> Minute {
        self.bound.forgotten_before
    }

    /// Evicts clicks of minutes before `minute` from a few shelves, chosen by the entry's index, to bound the work of
    /// one apply.
    pub(crate) fn forget_before(&mut self, minute: Minute, index: u64) {
        let first = index.wrapping_mul(SHELVES_PER_APPLY) % SHELVES;
        self.book.judged -= self.judged.forget_before(minute, first..first + SHELVES_PER_APPLY);
    }

    pub(crate) fn judged_count(&self) -> u64 {
        self.book.judged
    }

    /// All judged clicks, in snapshot order.
    pub(crate) fn all_judged(&self) -> impl Iterator<Item = (ClickId, Judged)> {
        self.judged.all()
    }

    pub(crate) fn all_given_back(&self) -> &BTreeMap<CampaignId, GivenBack> {
        &self.given_back
    }

    /// Inserts a judged click that was read from a snapshot, whose head already counts it. Returns whether the click is
    /// new.
    pub(crate) fn restore_judged(&mut self, click: ClickId, judged: Judged) -> bool {
        self.judged.insert(click, judged)
    }

    /// Inserts a campaign's credits that were read from a snapshot. Returns whether the campaign is new.
    pub(crate) fn restore_given_back(&mut self, campaign: CampaignId, given_back: GivenBack) -> bool {
        self.given_back.insert(campaign, given_back).is_none()
    }

    pub(crate) fn check(&self) -> Result<(), BrokenInvariant> {
        let found = self.all_judged().count() as u64;
        let told = || format!("{found}, {}", self.book.judged);
        require(found == self.book.judged, "the number of judged clicks is that of a recount", told)?;
        let judged_max = self.bound.judged_max.max(JUDGED_CLICKS_MAX);
        require(found <= judged_max, "a group remembers no more judged clicks than its bound", told)?;
        for (campaign, given_back) in &self.given_back {
            let told = || format!("campaign {campaign}: {given_back:?}");
            require(given_back.micros >= 0, "no more is charged again than was given back", told)?;
        }
        self.book.prices.as_ref().map_or(Ok(()), ChargedPrices::check)
    }

    pub(crate) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        let Credits { book, bound, judged: _, given_back: _ } = self;
        head.put(&BOUND, bound)?;
        head.put(&BOOK, book)
    }

    /// Reads the snapshot head. The judged clicks and the campaigns' credits follow in chunks.
    pub(crate) fn take(head: &mut HeadReader) -> Result<Credits, HeadError> {
        Ok(Credits { book: head.take(&BOOK)?, bound: head.take(&BOUND)?, ..Credits::default() })
    }
}

#[cfg(test)]
mod tests;
