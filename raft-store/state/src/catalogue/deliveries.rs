//! Campaigns with a delivery of their own: their spend by day, and the part of their impressions that pacing serves.
//!
//! Both are replicated by apply, so every node gives the same answer, also after a restart. All times are from Kafka's
//! clock, and all numbers are integers.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_budget::{CampaignMoney, DeliveryFacts, PacePlan, Pacer};
use clicktally_proto::command::PlannedTerms;
use clicktally_proto::delivery::{Delivery, LocalDay};
use clicktally_proto::event_time::{DAY_MS, Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use super::Campaign;
use crate::check::{BrokenInvariant, require};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};

/// How far ahead a budget answer checks the schedule: one second of validity, plus one second of error in the node's
/// estimate of Kafka's time.
const ANSWERED_MS: u64 = 2_000;
/// Time after a budget answer by which even an ad server that reaches no node has stopped serving.
const UNREACHED_MS: u64 = 62_000;
/// How far behind a clock may roughly be for the group to rewind to it.
const BEHIND_MAX_MS: u64 = 40 * DAY_MS;

/// A campaign's budget for its whole life, and what counts against it.
#[derive(Debug, Clone, Copy)]
pub struct TotalBudget {
    pub budget_micros: Micros,
    pub spent_micros: Micros,
}

/// A campaign's delivery settings, with its recent daily spend and its pacing state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivered {
    pub delivery: Arc<Delivery>,
    /// Time from which daily spend is counted.
    since_ms: UnixMillis,
    /// The newest local day with clicks, and its spend; `before` holds the previous such day. Clicks may be dated a
    /// little ahead, so both days are needed around midnight.
    newest: (LocalDay, Micros),
    before: (LocalDay, Micros),
    pacer: Pacer,
}

impl Delivered {
    fn new(delivery: Arc<Delivery>, since_ms: UnixMillis) -> Delivered {
        let nothing = (LocalDay::default(), 0);
        Delivered { delivery, since_ms, newest: nothing, before: nothing, pacer: Pacer::default() }
    }

    /// Adds spend to the minute's local day. Spend of a day before the two tracked days is ignored.
    fn spend(&mut self, minute: Minute, spend_micros: Micros) {
        let day = self.delivery.local_time.day(minute);
        if day > self.newest.0 {
            self.before = std::mem::replace(&mut self.newest, (day, 0));
        } else if day > self.before.0 && day < self.newest.0 {
            self.before = (day, 0);
        }
        for (known, sum) in [&mut self.newest, &mut self.before] {
            if *known == day {
                *sum = sum.saturating_add(spend_micros);
                return;
            }
        }
    }

    /// Starts tracking the day's spend, unless two later days are tracked.
    pub(crate) fn open_day(&mut self, day: LocalDay) {
        self.spend(self.delivery.local_time.begins(day), 0);
    }

    /// Drops the tracked days after the day of `newest`, because they would make today look like a past day. One day of
    /// the next weeks is kept, preferably the day of `left_ms`: the clock may be behind, and that day may be the real
    /// today.
    pub(crate) fn rewind(&mut self, left_ms: UnixMillis, now_ms: UnixMillis, newest: Minute) {
        let last = self.delivery.local_time.day(newest);
        let near = self.delivery.day_at(now_ms.saturating_add(BEHIND_MAX_MS));
        let is_near = |(day, spent): &(LocalDay, Micros)| last < *day && *day <= near && *spent > 0;
        let candidates = [self.newest, self.before].into_iter().filter(is_near);
        let kept = candidates.min_by_key(|(day, _)| *day != self.delivery.day_at(left_ms));
        let kept = kept.filter(|_| !is_broken("rewind-forgets-today"));
        while self.newest.0 > last {
            self.newest = std::mem::take(&mut self.before);
        }
        self.open_day(self.delivery.day_at(now_ms));
        if let Some(kept) = kept {
            self.before = std::mem::replace(&mut self.newest, kept);
        }
        self.since_ms = self.since_ms.min(now_ms);
        self.pacer.rewind(now_ms, self.spent_on_day_of(now_ms));
    }

    /// Corrects the spend of the minute's local day. A day that is no longer tracked is ignored.
    pub(crate) fn correct(&mut self, minute: Minute, spent_micros: Micros) {
        let day = self.delivery.local_time.day(minute);
        for (known, sum) in [&mut self.newest, &mut self.before] {
            if *known == day {
                *sum = sum.saturating_add(spent_micros).max(0);
                return;
            }
        }
    }

    /// The local days whose spend is known, the older one first.
    pub(crate) fn days(&self) -> [(LocalDay, Micros); 2] {
        [self.before, self.newest]
    }

    /// Replaces the spend of both tracked days by what the bill will charge for them.
    pub(crate) fn set_days(&mut self, spent_on: impl Fn(LocalDay) -> Micros) {
        [&mut self.before, &mut self.newest].into_iter().for_each(|(day, sum)| *sum = spent_on(*day));
    }

    /// Starts a first daily budget, which covers its whole local day. That day has already cost `spent_micros`, so
    /// pacing plans from its midnight.
    pub(crate) fn begin_day(&mut self, at_ms: UnixMillis, spent_micros: Micros) {
        self.spend(Minute::of(at_ms), 0);
        if spent_micros > 0 {
            let midnight = self.delivery.local_time.begins(self.delivery.day_at(at_ms));
            self.since_ms = self.since_ms.min(midnight.start_ms());
            self.pacer = Pacer::begin(at_ms, spent_micros);
        }
    }

    /// Updates the pacer after clicks were charged. `complete_to_ms` is the group's completeness time before those
    /// clicks.
    pub(crate) fn pace(&mut self, total: TotalBudget, complete_to_ms: UnixMillis) {
        if let Some(pacer) = self.pacer_at(total, complete_to_ms) {
            self.pacer = pacer;
        }
    }

    /// The spend of the local day that contains `at_ms`. A day before the tracked days counts as fully spent, which
    /// fails closed.
    pub fn spent_on_day_of(&self, at_ms: UnixMillis) -> Micros {
        let day = self.delivery.day_at(at_ms);
        match [self.newest, self.before].into_iter().find(|(known, _)| *known == day) {
            Some((_, spent_micros)) => spent_micros,
            None if day > self.before.0 => 0,
            None => Micros::MAX,
        }
    }

    /// Remaining daily budget, before leases are subtracted. `None` if there is no daily budget.
    pub fn left_on_day_of(&self, at_ms: UnixMillis) -> Option<Micros> {
        Some(self.delivery.daily_budget_micros?.saturating_sub(self.spent_on_day_of(at_ms)))
    }

    /// The pacing plan for the local day that contains `at_ms`.
    pub fn plan(&self, total: TotalBudget, at_ms: UnixMillis) -> Option<PacePlan> {
        let money = CampaignMoney {
            budget_micros: total.budget_micros,
            spend_micros: total.spent_micros,
            spent_today_micros: self.spent_on_day_of(at_ms),
        };
        PacePlan::of_day(&self.delivery, &money, self.since_ms, at_ms)
    }

    /// The pacer, advanced to `at_ms` on Kafka's clock. The stored pacer advances only when spend changes, so this also
    /// covers a campaign without new clicks.
    fn pacer_at(&self, total: TotalBudget, at_ms: UnixMillis) -> Option<Pacer> {
        let mut pacer = self.pacer;
        if pacer.is_due(at_ms) {
            pacer.observe(&self.plan(total, at_ms)?, at_ms, self.spent_on_day_of(at_ms));
        }
        self.delivery.is_paced().then_some(pacer)
    }

    /// The delivery facts for a budget answer at `at_ms`. The spend is complete up to `complete_to_ms`.
    pub fn facts(&self, total: TotalBudget, at_ms: UnixMillis, complete_to_ms: UnixMillis) -> DeliveryFacts {
        let closed_after = |later_ms: u64| self.delivery.closed_at(at_ms.saturating_add(later_ms));
        let pacer = self.pacer_at(total, complete_to_ms);
        let everything = DeliveryFacts::default().serve_ppm;
        DeliveryFacts {
            closed: closed_after(0).or_else(|| closed_after(ANSWERED_MS)),
            closes_soon: closed_after(UNREACHED_MS).is_some(),
            daily_budget_micros: self.delivery.daily_budget_micros,
            left_today_micros: self.left_on_day_of(at_ms),
            serve_ppm: pacer.map_or(everything, |pacer| pacer.serve_ppm()),
        }
    }
}

const DELIVERIES: Field<u64> = Field { tag: Tag::Deliveries, before: u64::default };
const REPLACED: Field<BTreeMap<u64, Arc<Delivery>>> = Field { tag: Tag::ReplacedDeliveries, before: BTreeMap::new };
const PLANNED: Field<BTreeMap<PlannedTerms, Arc<Delivery>>> =
    Field { tag: Tag::PlannedDeliveries, before: BTreeMap::new };

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Deliveries {
    by_campaign: BTreeMap<CampaignId, Arc<Delivered>>,
    /// Deliveries of the terms that were replaced before PostgreSQL had them, by revision.
    replaced: BTreeMap<u64, Arc<Delivery>>,
    planned: BTreeMap<PlannedTerms, Arc<Delivery>>,
}

impl Deliveries {
    pub(super) fn get(&self, campaign: CampaignId) -> Option<&Arc<Delivered>> {
        self.by_campaign.get(&campaign)
    }

    pub(crate) fn all(&self) -> &BTreeMap<CampaignId, Arc<Delivered>> {
        &self.by_campaign
    }

    pub(super) fn replaced(&self, revision: u64) -> Option<&Arc<Delivery>> {
        self.replaced.get(&revision)
    }

    pub(super) fn planned(&self, plan: &PlannedTerms) -> Option<&Arc<Delivery>> {
        self.planned.get(plan)
    }

    /// Sets the campaign's delivery, and keeps the spend of its current day.
    pub(super) fn set(&mut self, campaign: CampaignId, delivery: Arc<Delivery>, since_ms: UnixMillis) {
        match self.by_campaign.get_mut(&campaign) {
            Some(known) => {
                let known = Arc::make_mut(known);
                if !known.delivery.is_paced() {
                    known.pacer = Pacer::begin(since_ms, known.spent_on_day_of(since_ms));
                }
                known.delivery = delivery;
            }
            None => drop(self.by_campaign.insert(campaign, Arc::new(Delivered::new(delivery, since_ms)))),
        }
    }

    /// Keeps the current delivery under this revision, whose terms are being replaced before PostgreSQL has them.
    pub(super) fn keep_replaced(&mut self, campaign: CampaignId, revision: u64) {
        if let Some(known) = self.by_campaign.get(&campaign) {
            self.replaced.insert(revision, Arc::clone(&known.delivery));
        }
    }

    pub(super) fn exported(&mut self, through: u64) {
        self.replaced = self.replaced.split_off(&(through + 1));
    }

    pub(super) fn plan(&mut self, plan: PlannedTerms, delivery: Option<Arc<Delivery>>) {
        self.planned.remove(&plan);
        self.planned.extend(delivery.map(|delivery| (plan, delivery)));
    }

    pub(super) fn take_planned(&mut self, plan: &PlannedTerms) -> Option<Arc<Delivery>> {
        self.planned.remove(plan)
    }

    pub(super) fn get_mut(&mut self, campaign: CampaignId) -> Option<&mut Delivered> {
        self.by_campaign.get_mut(&campaign).map(Arc::make_mut)
    }

    /// Adds the cost of one minute's clicks to the campaign's daily spend.
    pub(super) fn spend(&mut self, campaign: CampaignId, minute: Minute, spend_micros: Micros) {
        if let Some(delivered) = self.get_mut(campaign).filter(|_| !is_broken("day-not-charged")) {
            delivered.spend(minute, spend_micros);
        }
    }

    /// Corrects the daily spend for a click of this minute that is already charged. A negative amount is a credit.
    pub(super) fn correct(&mut self, campaign: CampaignId, minute: Minute, spent_micros: Micros) {
        if let Some(delivered) = self.by_campaign.get_mut(&campaign).filter(|_| !is_broken("day-not-credited")) {
            Arc::make_mut(delivered).correct(minute, spent_micros);
        }
    }

    /// Inserts a delivery that was read from a snapshot. Returns whether the campaign is new.
    pub(crate) fn restore(&mut self, campaign: CampaignId, delivered: Arc<Delivered>) -> bool {
        self.by_campaign.insert(campaign, delivered).is_none()
    }

    pub(super) fn check(
        &self,
        campaigns: &BTreeMap<CampaignId, Arc<Campaign>>,
        replaced: impl Fn(u64) -> bool,
        planned: impl Fn(&PlannedTerms) -> bool,
    ) -> Result<(), BrokenInvariant> {
        for (campaign, delivered) in &self.by_campaign {
            let told = || format!("campaign {campaign}: {delivered:?}");
            require(campaigns.contains_key(campaign), "a campaign that is delivered exists", told)?;
            require(delivered.delivery.is_sound(), "a delivery is sound", told)?;
            let is_in_order = delivered.before.0 < delivered.newest.0 || delivered.newest.0 == LocalDay::default();
            require(is_in_order, "the newest day of a campaign is behind the one before", told)?;
        }
        let is_kept = self.replaced.keys().all(|revision| replaced(*revision));
        require(is_kept, "a replaced delivery is that of replaced terms", || format!("{:?}", self.replaced.keys()))?;
        let is_planned = self.planned.keys().all(planned);
        require(is_planned, "a planned delivery is that of planned terms", || format!("{:?}", self.planned.keys()))
    }

    pub(super) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        let Deliveries { by_campaign, replaced, planned } = self;
        head.put(&DELIVERIES, &(by_campaign.len() as u64))?;
        head.put(&REPLACED, replaced)?;
        head.put(&PLANNED, planned)
    }

    /// Reads the snapshot head. The deliveries in force follow in chunks of their own.
    pub(super) fn take(head: &mut HeadReader) -> Result<Deliveries, HeadError> {
        // The count only rules out older snapshot formats. The snapshot's end marker proves that no delivery is
        // missing.
        head.take(&DELIVERIES)?;
        let (replaced, planned) = (head.take(&REPLACED)?, head.take(&PLANNED)?);
        Ok(Deliveries { by_campaign: BTreeMap::new(), replaced, planned })
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::command::CampaignTerms;
    use clicktally_proto::delivery::{Closed, LocalTime, Pacing};

    use super::*;
    use crate::check::assert_breaks;

    const DAY: u32 = 1_440;

    /// Five hours behind UTC.
    fn delivery(pacing: Pacing) -> Arc<Delivery> {
        Arc::new(Delivery {
            daily_budget_micros: Some(1_440_000),
            pacing,
            ..Delivery::always(LocalTime::new("America/Lima".to_owned(), vec![(Minute(0), -300)]).unwrap())
        })
    }

    fn campaign(spend_micros: Micros) -> Campaign {
        let terms = CampaignTerms::plain(7, 10, 100_000_000);
        Campaign { terms, revision: 1, spend_micros, clicks: 0 }
    }

    fn total(spent_micros: Micros) -> TotalBudget {
        TotalBudget { budget_micros: 100_000_000, spent_micros }
    }

    fn deliveries(pacing: Pacing) -> Deliveries {
        let mut deliveries = Deliveries::default();
        deliveries.set(7, delivery(pacing), 0);
        deliveries
    }

    #[test]
    fn a_day_ends_at_local_midnight_and_clicks_dated_ahead_leave_it_its_spend() {
        let mut deliveries = deliveries(Pacing::AsSoonAsPossible);
        // Local midnight of day 10.
        let midnight = 10 * DAY + 300;
        let mut spend = |minute: u32, micros| deliveries.spend(7, Minute(minute), micros);
        spend(midnight - 2, 400);
        spend(midnight + 1, 30);
        spend(midnight - 1, 5);
        spend(midnight - 3 * DAY, 900);
        let delivered = deliveries.get(7).unwrap();
        let spent = |minute: u32| delivered.spent_on_day_of(Minute(minute).start_ms());
        assert_eq!([midnight - 1, midnight, midnight + DAY].map(spent), [405, 30, 0]);
        assert_eq!(spent(midnight - 2 * DAY), Micros::MAX, "what is forgotten is closed");
        assert_eq!(delivered.left_on_day_of(Minute(midnight).start_ms()), Some(1_440_000 - 30));
        deliveries.check(&BTreeMap::from([(7, Arc::new(campaign(0)))]), |_| false, |_| false).unwrap();
    }

    #[test]
    fn pacing_follows_the_spend_and_the_time_of_the_log() {
        let mut deliveries = deliveries(Pacing::Even);
        let begin = 10 * DAY + 300;
        let mut served = Vec::new();
        let mut spend = 0;
        for minute in begin..begin + 120 {
            let now_ms = Minute(minute).start_ms();
            let facts = deliveries.get(7).unwrap().facts(total(spend), now_ms, now_ms);
            served.push(facts.serve_ppm);
            // Ten times what the day has on offer.
            let micros = i64::from(facts.serve_ppm) * 10_000 / 1_000_000;
            spend += micros;
            deliveries.spend(7, Minute(minute), micros);
            deliveries.get_mut(7).unwrap().pace(total(spend), now_ms);
        }
        let last = served[119];
        assert!((80_000..120_000).contains(&last), "a tenth is served in the end: {last}");
        assert!((110_000..130_000).contains(&spend), "a thousand a minute: {spend}");
    }

    #[test]
    fn a_campaign_that_is_paced_later_begins_anew() {
        let mut deliveries = deliveries(Pacing::AsSoonAsPossible);
        let (begin, noon) = (Minute(10 * DAY + 300), Minute(10 * DAY + 1_020));
        deliveries.spend(7, begin, 700_000);
        deliveries.set(7, delivery(Pacing::Even), noon.start_ms());
        let served = |minutes: u32| {
            let now_ms = Minute(noon.0 + minutes).start_ms();
            deliveries.get(7).unwrap().facts(total(700_000), now_ms, now_ms).serve_ppm
        };
        // It has spent half of the day's money by noon, without any clicks since.
        assert_eq!([0, 1, 2, 20].map(served), [10_000, 20_000, 40_000, 1_000_000]);
    }

    #[test]
    fn an_answer_is_closed_before_the_campaign_is() {
        let mut limited = (*delivery(Pacing::AsSoonAsPossible)).clone();
        limited.ends_ms = 1_000_000;
        let delivered = Delivered::new(Arc::new(limited), 0);
        let facts = |at_ms| delivered.facts(total(0), at_ms, at_ms);
        let open = facts(1_000_000 - 62_001);
        assert_eq!((open.closed, open.closes_soon, open.serve_ppm), (None, false, 1_000_000));
        assert!(facts(1_000_000 - 62_000).closes_soon);
        assert_eq!(facts(1_000_000 - 2_000).closed, Some(Closed::FlightOver));
    }

    #[test]
    fn each_rule_is_broken_once() {
        let known = BTreeMap::from([(7, Arc::new(campaign(0)))]);
        let check = |deliveries: &Deliveries| deliveries.check(&known, |revision| revision == 3, |_| false);
        let sound = deliveries(Pacing::Even);
        check(&sound).unwrap();
        let broken = |change: fn(&mut Deliveries)| {
            let mut deliveries = sound.clone();
            change(&mut deliveries);
            check(&deliveries)
        };
        fn of(deliveries: &mut Deliveries) -> &mut Delivered {
            Arc::make_mut(deliveries.by_campaign.get_mut(&7).unwrap())
        }
        assert_breaks(
            broken(|deliveries| deliveries.set(8, delivery(Pacing::Even), 0)),
            "a campaign that is delivered exists",
        );
        assert_breaks(
            broken(|deliveries| Arc::make_mut(&mut of(deliveries).delivery).ends_ms = 0),
            "a delivery is sound",
        );
        assert_breaks(
            broken(|deliveries| {
                of(deliveries).newest.0 = LocalDay(3);
                of(deliveries).before.0 = LocalDay(3);
            }),
            "the newest day of a campaign is behind the one before",
        );
        broken(|deliveries| deliveries.keep_replaced(7, 3)).unwrap();
        assert_breaks(
            broken(|deliveries| deliveries.keep_replaced(7, 4)),
            "a replaced delivery is that of replaced terms",
        );
        let plan = |deliveries: &mut Deliveries| {
            let plan = PlannedTerms { campaign_id: 7, effective_from_ms: 1 };
            deliveries.plan(plan, Some(delivery(Pacing::Even)));
        };
        assert_breaks(broken(plan), "a planned delivery is that of planned terms");
    }
}
