//! The policy of `docs/guides/billing.md` on changed terms: the budget lane and the batch treat a campaign's clicks alike.
//!
//! The stream is the real replicated state and the real rules of budgets. The batch is its real timeline of terms and
//! its real bill. Each story is told to both.
use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_billing::bill::{BilledByCampaign, BilledElsewhere, BilledUsage, Terms, TermsTimeline, Usage, bill};
use clicktally_budget::{BudgetDecision, BudgetFacts, BudgetRules, DeliveryFacts};
use clicktally_proto::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
use clicktally_proto::codec;
use clicktally_proto::command::{
    AssignShard, COMMAND_LEVEL, CampaignTerms, Command, DeliveredTerms, GroupSettings, NodeRecord, Outcome,
};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::cell_counts::{CellDelta, CellKey, Counts};
use clicktally_proto::delivery::{Delivery, LocalDay, LocalTime};
use clicktally_proto::event_time::{EventTimeRules, Minute, UnixMillis};
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::log_time::LogMillis;
use clicktally_proto::money::{Currency, Micros};
use clicktally_state::group_state::GroupState;

const CAMPAIGN: u64 = 7;
const PRICE: Micros = 100;

/// Clicks of one arrival.
struct Arrived {
    event_time_ms: UnixMillis,
    arrival_ms: UnixMillis,
    clicks: u64,
}

fn terms(at_ms: UnixMillis, cost_per_click_micros: Micros, budget_micros: Micros) -> CampaignTerms {
    CampaignTerms {
        name: "spring".to_owned(),
        effective_from_ms: at_ms,
        ..CampaignTerms::plain(CAMPAIGN, cost_per_click_micros, budget_micros)
    }
}

/// One campaign, seen by both sides.
struct Story {
    state: GroupState,
    index: u64,
    terms: Vec<Terms>,
    arrived: Vec<Arrived>,
}

impl Story {
    fn begin() -> Story {
        let mut story = Story { state: GroupState::new(GroupId(0)), index: 0, terms: Vec::new(), arrived: Vec::new() };
        story.apply(&Command::Configure(GroupSettings::new(1, EventTimeRules::default())));
        story.apply(&Command::RegisterNode(NodeRecord {
            node: 1,
            http_address: "a".to_owned(),
            peer_address: "b".to_owned(),
            can_aggregate: true,
        }));
        story.apply(&Command::AssignShard(AssignShard { shard: ShardId(0), owner: Some(1), expected_epoch: Epoch(0) }));
        story
    }

    fn apply(&mut self, command: &Command) -> Outcome {
        self.index += 1;
        self.state.apply(self.index, &codec::encode(command).unwrap(), COMMAND_LEVEL).unwrap()
    }

    /// The advertiser changes the terms, which are in force from then on.
    fn agree(&mut self, at_ms: UnixMillis, cost_per_click_micros: Micros, budget_micros: Micros) {
        let set = Command::SetCampaign(terms(at_ms, cost_per_click_micros, budget_micros));
        self.put_in_force(&set);
    }

    /// The same terms, and a budget for each day, an hour behind UTC.
    fn agree_daily(&mut self, at_ms: UnixMillis, budget_micros: Micros, daily_budget_micros: Micros) {
        let delivery = Delivery {
            daily_budget_micros: Some(daily_budget_micros),
            ..Delivery::always(LocalTime::new("Atlantic/Azores".to_owned(), vec![(Minute(0), -60)]).unwrap())
        };
        let terms = terms(at_ms, PRICE, budget_micros);
        self.put_in_force(&Command::SetDelivery(Box::new(DeliveredTerms { terms, delivery })));
    }

    /// The leader sees that planned terms are due.
    fn enact(&mut self, now_ms: UnixMillis) {
        for plan in self.state.due_terms(now_ms) {
            self.put_in_force(&Command::EnactTerms(plan));
        }
    }

    /// PostgreSQL gets the terms as the catalogue writer finds them.
    fn put_in_force(&mut self, command: &Command) {
        let outcome = self.apply(command);
        assert!(matches!(outcome, Outcome::CampaignSet { .. }), "{outcome:?}");
        let campaign = self.state.campaign(CAMPAIGN).unwrap();
        let CampaignTerms { name, currency, cost_per_click_micros, budget_micros, effective_from_ms, .. } =
            campaign.terms.clone();
        self.terms.push(Terms {
            campaign_id: CAMPAIGN.cast_signed(),
            revision: campaign.revision.cast_signed(),
            advertiser_id: 1,
            name,
            currency,
            cost_per_click_micros,
            budget_micros,
            effective_from_ms,
            delivery: self.state.delivered(CAMPAIGN).map(|delivered| (*delivered.delivery).clone()),
            is_stopped: false,
            counts_whole_day: true,
        });
    }

    fn click(&mut self, event_time_ms: UnixMillis, arrival_ms: UnixMillis, clicks: u64) {
        let from = self.arrived.iter().map(|arrived| arrived.clicks).sum();
        let key = CellKey::plain(Minute::of(event_time_ms), CAMPAIGN, 1);
        let mut cells = vec![CellDelta { key, counts: Counts { clicks, ..Counts::default() } }];
        let checkpoint = Checkpoint {
            shard: ShardId(0),
            epoch: Epoch(1),
            from,
            to: from + clicks,
            watermark_ms: 0,
            complete_to_ms: arrival_ms,
            outcomes: OutcomeCounts { read: clicks, counted: clicks, ..OutcomeCounts::default() },
            cells: CellBlock::pack(&mut cells),
            seen: Vec::new(),
        };
        assert_eq!(self.apply(&Command::lone(checkpoint)), Outcome::Done);
        self.arrived.push(Arrived { event_time_ms, arrival_ms, clicks });
    }

    /// What the budget lane would answer now, and what the stream charges so far.
    fn stream(&self) -> (BudgetDecision, Micros) {
        self.stream_at(1_000_000)
    }

    fn stream_at(&self, now_ms: UnixMillis) -> (BudgetDecision, Micros) {
        let Some(campaign) = self.state.campaign(CAMPAIGN) else { return (BudgetDecision::Pause, 0) };
        let facts = BudgetFacts {
            budget_micros: campaign.terms.budget_micros,
            cost_per_click_micros: campaign.terms.cost_per_click_micros,
            spend_micros: campaign.spend_micros,
            leased_micros: 0,
            tolerance_micros: campaign.terms.tolerance_micros,
            delivery: self.state.delivered(CAMPAIGN).map_or_else(DeliveryFacts::default, |known| {
                known.facts(self.state.paced_budget(campaign), now_ms, now_ms)
            }),
            staleness: Some(Duration::ZERO),
            hears_majority: true,
            unwritten_for: Duration::ZERO,
            complete_to_ms: now_ms,
            log_now_ms: Some(LogMillis(now_ms)),
            clock_difference_ms: 0,
            velocity_micros: 0,
            now_ms,
        };
        (BudgetRules::default().decide(&facts).decision, campaign.spend_micros)
    }

    /// What the batch bills for all of it, as one day.
    fn batch(&self) -> Vec<BilledUsage> {
        self.batch_beside(&BilledByCampaign::new())
    }

    fn batch_beside(&self, elsewhere: &BilledByCampaign) -> Vec<BilledUsage> {
        let timeline = TermsTimeline::new(self.terms.clone());
        let intervals = timeline.intervals();
        let mut clicks: BTreeMap<(i64, Option<LocalDay>), u64> = BTreeMap::new();
        for arrived in &self.arrived {
            let revision = intervals.iter().find(|interval| interval.holds(arrived.event_time_ms, arrived.arrival_ms));
            let revision = revision.map_or(0, |interval| interval.revision);
            let delivery = timeline.get(CAMPAIGN.cast_signed(), revision).and_then(|terms| terms.delivery.as_ref());
            let local_day = delivery.map(|delivery| delivery.day_at(arrived.event_time_ms));
            *clicks.entry((revision, local_day)).or_default() += arrived.clicks;
        }
        let usages: Vec<Usage> = clicks
            .into_iter()
            .map(|((terms_revision, local_day), clicks)| Usage {
                campaign_id: CAMPAIGN.cast_signed(),
                terms_revision,
                local_day,
                clicks,
                ..Usage::default()
            })
            .collect();
        bill(&usages, &timeline, elsewhere).unwrap().billed
    }

    fn billed_micros(&self) -> Micros {
        self.batch().iter().map(|billed| billed.amount_micros).sum()
    }
}

fn is_served(decision: BudgetDecision) -> bool {
    decision == BudgetDecision::Serve
}

#[test]
fn a_lowered_budget_stops_new_clicks_and_takes_nothing_back() {
    let mut story = Story::begin();
    story.agree(1_000, PRICE, 10 * PRICE);
    story.click(2_000, 2_000, 8);
    assert_eq!((story.stream(), story.billed_micros()), ((BudgetDecision::Serve, 8 * PRICE), 8 * PRICE));
    story.agree(3_000, PRICE, 5 * PRICE);
    // The stream still charges what it charged, and serves no more. The batch bills what it billed.
    assert_eq!((story.stream(), story.billed_micros()), ((BudgetDecision::Pause, 8 * PRICE), 8 * PRICE));
    // A click that comes all the same is given away, on both sides of the books.
    story.click(4_000, 4_000, 1);
    assert!(!is_served(story.stream().0));
    assert_eq!(story.billed_micros(), 8 * PRICE);
    // A raised budget makes room above everything charged so far.
    story.agree(5_000, PRICE, 11 * PRICE);
    assert!(is_served(story.stream().0));
    story.click(6_000, 6_000, 2);
    assert!(!is_served(story.stream().0));
    assert_eq!(story.billed_micros(), 10 * PRICE, "the click that was given away is not charged later");
}

#[test]
fn a_budget_for_the_day_stops_the_lane_and_the_bill_until_local_midnight() {
    let mut story = Story::begin();
    story.agree_daily(1_000, 100 * PRICE, 5 * PRICE);
    story.click(2_000, 2_000, 8);
    assert_eq!((story.stream(), story.billed_micros()), ((BudgetDecision::Pause, 8 * PRICE), 5 * PRICE));
    // Midnight is at 01:00 UTC.
    let midnight_ms = 25 * 3_600_000;
    assert!(!is_served(story.stream_at(midnight_ms - 1).0) && is_served(story.stream_at(midnight_ms).0));
    story.click(midnight_ms, midnight_ms, 3);
    assert_eq!(story.billed_micros(), 8 * PRICE, "what a day gives away is not billed on the next one");
    // Terms without a delivery leave the day its budget.
    story.agree(midnight_ms + 1, PRICE, 200 * PRICE);
    story.click(midnight_ms + 2, midnight_ms + 2, 9);
    assert_eq!(story.billed_micros(), 10 * PRICE);
}

#[test]
fn a_budget_that_other_days_used_up_serves_and_bills_nothing() {
    let mut story = Story::begin();
    story.agree(1_000, PRICE, 5 * PRICE);
    story.click(2_000, 2_000, 3);
    let budget = (CAMPAIGN.cast_signed(), Currency::USD);
    let earlier = BilledElsewhere { earlier_micros: 4 * PRICE, ..BilledElsewhere::default() };
    let billed: Micros = story.batch_beside(&BTreeMap::from([(budget, earlier)])).iter().map(|b| b.amount_micros).sum();
    assert_eq!(billed, PRICE);
}

#[test]
fn a_click_that_arrives_before_the_first_terms_is_charged_by_neither() {
    let mut story = Story::begin();
    story.click(1_000, 1_000, 4);
    assert_eq!(story.stream(), (BudgetDecision::Pause, 0), "an unknown campaign is not served");
    story.agree(5_000, PRICE, 10 * PRICE);
    assert_eq!((story.stream().1, story.billed_micros()), (0, 0));
    let causes: Vec<_> = story.batch().iter().map(|billed| billed.unbilled_cause.map(|c| c.as_str())).collect();
    assert_eq!(causes, [Some("unknown_campaign")]);
}

#[test]
fn a_click_dated_before_the_first_terms_that_arrives_later_is_charged_by_both() {
    let mut story = Story::begin();
    story.agree(5_000, PRICE, 10 * PRICE);
    story.click(4_000, 6_000, 3);
    assert_eq!((story.stream().1, story.billed_micros()), (3 * PRICE, 3 * PRICE));
}

#[test]
fn terms_apply_from_the_moment_they_are_accepted_and_to_no_click_before() {
    let mut story = Story::begin();
    story.agree(1_000, PRICE, 100 * PRICE);
    story.click(2_000, 2_000, 3);
    story.agree(3_000, 2 * PRICE, 100 * PRICE);
    story.click(4_000, 4_000, 5);
    assert_eq!((story.stream().1, story.billed_micros()), (13 * PRICE, 13 * PRICE));
    // A click dated before the change that arrives after it is billed at the terms of its own time. The stream charged
    // it at those of its arrival; reconciliation names the difference `terms_changed`.
    story.click(2_500, 5_000, 1);
    assert_eq!((story.stream().1, story.billed_micros()), (15 * PRICE, 14 * PRICE));
}

#[test]
fn planned_terms_apply_from_their_own_time_whatever_was_edited_before() {
    let mut story = Story::begin();
    story.agree(1_000, PRICE, 100 * PRICE);
    assert_eq!(story.apply(&Command::PlanTerms(terms(5_000, 3 * PRICE, 100 * PRICE))), Outcome::Done);
    story.agree(2_000, 2 * PRICE, 100 * PRICE);
    story.click(3_000, 3_000, 1);
    assert_eq!((story.stream().1, story.billed_micros()), (2 * PRICE, 2 * PRICE));
    // The leader is a little late, and one click is counted before it looks.
    story.click(5_000, 5_000, 1);
    story.enact(5_500);
    story.click(6_000, 6_000, 1);
    assert_eq!((story.stream().1, story.billed_micros()), (7 * PRICE, 8 * PRICE));
}
