//! Who pays for each click, while an ad moves, campaigns stop and change their prices, and senders misspell them.
//!
//! Real are the replicated state, the ids of clicks, the assignments and the batch's rules. The model knows each click's
//! campaign and price when the click is made, and never looks back.

use std::collections::BTreeMap;
use std::ops::Range;

use clicktally_billing::bill::{BilledByCampaign, Terms, TermsTimeline, UnbilledCause, Usage, bill};
use clicktally_chaos::checks::{Invariant, Violation};
use clicktally_proto::ad_history::Made;
use clicktally_proto::assignment::{Assignment, Assignments};
use clicktally_proto::command::{AdEntry, AdMove, CampaignTerms, Command, StateAuthor, TermsFields};
use clicktally_proto::delivery::{CampaignState, Delivery, LocalTime};
use clicktally_proto::event_time::{DAY_MS, Minute, UnixMillis};
use clicktally_proto::identity::ids::{CampaignId, ClickId};
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_state::group_state::GroupState;

use super::world::{BEGIN_MS, HOUR_MS, apply, exported, founded};
use crate::commands;
use crate::edition::Story;
use crate::random::Stream;
use crate::report::SeedReport;

const AD: u64 = 1;
/// It is created during the story, maybe dated back.
const LATECOMER: CampaignId = 4;
const MISSPELT: CampaignId = 9;
const STEPS: u64 = 60;

/// The campaigns 1 and 2 are of one advertiser, and the others of another.
fn owner(campaign: CampaignId) -> u64 {
    if campaign <= 2 { 1 } else { 2 }
}

#[derive(Debug, Clone, Copy)]
struct Click {
    event: u64,
    at_ms: UnixMillis,
    /// By the model.
    campaign: CampaignId,
    /// `None`: it names its campaign.
    by_ad: Option<Made>,
    /// An imported click counts as arriving when it was made.
    is_imported: bool,
    is_valid: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    /// To this advertiser.
    Billed(u64),
    Invalid,
    GivenAway,
    /// Open, or written off.
    Unknown,
}

/// The clicks and their amount.
type Ends = BTreeMap<End, (u64, i64)>;

fn add(ends: &mut Ends, end: End, clicks: u64, micros: i64) {
    if clicks > 0 {
        let sum = ends.entry(end).or_default();
        *sum = (sum.0 + clicks, sum.1 + micros);
    }
}

struct World<'a> {
    random: Stream,
    report: &'a mut SeedReport,
    now_ms: UnixMillis,
    state: GroupState,
    index: u64,
    terms: Vec<Terms>,
    /// By their arrival.
    on_the_way: BTreeMap<(UnixMillis, u64), Click>,
    /// The first copy of each id, with the campaign that it got and its arrival.
    archive: BTreeMap<ClickId, (Click, CampaignId, UnixMillis)>,
    // The model.
    clicks: Vec<(Click, UnixMillis)>,
    /// When each tracker was made, the campaign that it counts for now, and whether it still follows the ad.
    trackers: Vec<(UnixMillis, CampaignId, bool)>,
    campaign_of_ad: CampaignId,
    prices: BTreeMap<CampaignId, BTreeMap<UnixMillis, i64>>,
    stops: BTreeMap<CampaignId, Vec<Range<UnixMillis>>>,
}

pub(super) fn run(story: Story, report: &mut SeedReport) -> Result<(), Violation> {
    let mut world = World {
        random: story.seed.stream("owners"),
        report,
        now_ms: BEGIN_MS,
        state: GroupState::new(GroupId(0)),
        index: 0,
        terms: Vec::new(),
        on_the_way: BTreeMap::new(),
        archive: BTreeMap::new(),
        clicks: Vec::new(),
        trackers: vec![(BEGIN_MS, 1, true)],
        campaign_of_ad: 1,
        prices: BTreeMap::new(),
        stops: BTreeMap::new(),
    };
    founded().iter().for_each(|command| world.commit(command));
    world.commit(&Command::KeepAccounts { at_ms: BEGIN_MS, free_after_stop_ms: Some(HOUR_MS) });
    world.commit(&Command::FollowFlights);
    (1..LATECOMER).for_each(|campaign| world.agree(campaign, BEGIN_MS, None));
    world.commit(&Command::SetAds {
        ads: vec![AdEntry { ad_id: AD, campaign_id: 1, expected_revision: None }],
        handovers: Vec::new(),
        moves: Vec::new(),
    });
    for _ in 0..STEPS {
        let pause_ms = world.random.between(1, 3 * HOUR_MS);
        world.pass_time(pause_ms);
        match world.random.below(20) {
            0..3 => world.move_ad(),
            3..5 => world.pause_or_resume(),
            5..7 => world.reprice(),
            7 => world.create_latecomer(),
            _ => world.click(),
        }
    }
    world.pass_time(8 * DAY_MS);
    let assigned = world.assignments();
    let (found, expected) = (world.billed(&assigned), world.modelled(&assigned));
    if found == expected {
        return Ok(());
    }
    let detail = format!("the clicks and their amounts end as {found:?} instead of {expected:?}");
    Err(Violation { invariant: Invariant::BilledAsOfTheClick, detail })
}

impl World<'_> {
    fn commit(&mut self, command: &Command) {
        self.index += 1;
        apply(&mut self.state, self.index, command);
        self.report.command(commands::name(command));
        self.terms.extend((1..=LATECOMER).filter_map(|campaign| exported(&self.state, campaign, self.index)));
    }

    /// Notes a new price in the model.
    fn priced(&mut self, campaign: CampaignId, effective_from_ms: UnixMillis) -> CampaignTerms {
        let price = self.random.between(1, 1_000).cast_signed();
        self.prices.entry(campaign).or_default().insert(effective_from_ms, price);
        CampaignTerms {
            effective_from_ms,
            advertiser_id: owner(campaign),
            ..CampaignTerms::plain(campaign, price, 1 << 40)
        }
    }

    fn agree(&mut self, campaign: CampaignId, from_ms: UnixMillis, delivery: Option<Delivery>) {
        let terms = self.priced(campaign, from_ms);
        self.commit(&Command::agree(terms, delivery));
    }

    fn reprice(&mut self) {
        let campaign = self.random.between(1, LATECOMER - 1);
        if self.random.permille(500) {
            return self.agree(campaign, self.now_ms, None);
        }
        let from_ms = self.now_ms + self.random.between(1, 9 * HOUR_MS);
        let terms = self.priced(campaign, from_ms);
        self.commit(&Command::plan(terms, None, Some(TermsFields::of(|name| name == "cost_per_click"))));
    }

    fn create_latecomer(&mut self) {
        if !self.prices.contains_key(&LATECOMER) {
            let from_ms = *self.random.pick(&[BEGIN_MS - DAY_MS, BEGIN_MS + HOUR_MS, self.now_ms]).expect("some times");
            let (from_ms, flight_ms) = (from_ms.min(self.now_ms), self.random.between(1, 2 * DAY_MS));
            self.stops.entry(LATECOMER).or_default().push(from_ms + flight_ms..UnixMillis::MAX);
            self.agree(
                LATECOMER,
                from_ms,
                Some(Delivery { ends_ms: from_ms + flight_ms, ..Delivery::always(LocalTime::utc()) }),
            );
        }
    }

    fn pause_or_resume(&mut self) {
        let campaign_id = self.random.between(1, LATECOMER - 1);
        let stops = self.stops.entry(campaign_id).or_default();
        let state = if let Some(stop) = stops.last_mut().filter(|stop| stop.end == UnixMillis::MAX) {
            stop.end = self.now_ms;
            CampaignState::Active
        } else {
            stops.push(self.now_ms..UnixMillis::MAX);
            CampaignState::Paused
        };
        let author = StateAuthor { name: "ann".to_owned(), is_operator: true, at_ms: self.now_ms };
        self.commit(&Command::SetCampaignState { campaign_id, state, author: Some(author) });
    }

    /// A tracker follows the ad until the ad leaves the tracker's advertiser.
    fn move_ad(&mut self) {
        let (from, to) = (self.campaign_of_ad, 1 + (self.campaign_of_ad + self.random.below(2)) % (LATECOMER - 1));
        let (left, ads) = (
            vec![AdMove { ad_id: AD, at_ms: self.now_ms, from }],
            vec![AdEntry { ad_id: AD, campaign_id: to, expected_revision: None }],
        );
        let is_handover = owner(from) != owner(to);
        self.commit(&if is_handover {
            Command::SetAds { ads, handovers: left, moves: Vec::new() }
        } else {
            Command::SetAds { ads, handovers: Vec::new(), moves: left }
        });
        for (_, campaign, follows) in &mut self.trackers {
            *follows &= !is_handover;
            *campaign = if *follows { to } else { *campaign };
        }
        self.campaign_of_ad = to;
        self.trackers.push((self.now_ms + 1, to, true));
    }

    fn click(&mut self) {
        let (event, is_valid) = (self.clicks.len() as u64, self.random.permille(900));
        let (is_imported, at_ms) = (self.random.permille(300), self.now_ms);
        let posted = Click {
            event,
            at_ms,
            campaign: self.campaign_of_ad,
            by_ad: Some(Made::WITHOUT_LINK),
            is_imported,
            is_valid,
        };
        let &(made_ms, tracked, _) = self.random.pick(&self.trackers).expect("the first tracker");
        let click = match self.random.below(8) {
            0..3 => posted,
            3..5 => Click { campaign: tracked, by_ad: Some(Made::At(made_ms)), is_imported: false, ..posted },
            5 => Click { campaign: MISSPELT, by_ad: None, ..posted },
            6 => Click { campaign: LATECOMER, by_ad: None, ..posted },
            _ => Click {
                at_ms: BEGIN_MS - self.random.below(DAY_MS),
                campaign: LATECOMER,
                by_ad: None,
                is_imported: true,
                ..posted
            },
        };
        let mut arrival_ms = self.now_ms;
        for copy in 0..self.random.between(1, 2) {
            let delay_ms = *self.random.pick(&[1, HOUR_MS, 3 * DAY_MS]).expect("some delays");
            arrival_ms += self.random.between(1, delay_ms);
            self.on_the_way.insert((arrival_ms, event), click);
            self.clicks
                .extend((copy == 0).then_some((click, if click.is_imported { click.at_ms } else { arrival_ms })));
        }
    }

    /// The leader enacts plans and stops, and clicks arrive.
    fn pass_time(&mut self, pause_ms: u64) {
        let until_ms = self.now_ms + pause_ms;
        loop {
            let next_arrival_ms = self.on_the_way.keys().next().map(|(arrival_ms, _)| *arrival_ms);
            let due = [self.state.first_planned_ms(), self.state.first_stop_ms(), next_arrival_ms];
            self.now_ms = due.into_iter().flatten().fold(until_ms, u64::min).max(self.now_ms);
            if let Some(stop) = self.state.due_stops(self.now_ms).pop() {
                self.commit(&Command::EnactStop(stop));
            } else if let Some(plan) = self.state.due_terms(self.now_ms).pop() {
                self.commit(&Command::EnactTerms(plan));
            } else if let Some(next) = self.on_the_way.first_entry().filter(|next| next.key().0 <= self.now_ms) {
                let click = next.remove();
                self.arrive(click);
            } else if self.now_ms == until_ms {
                return;
            }
        }
    }

    fn arrive(&mut self, click: Click) {
        let campaign = click.by_ad.map_or(click.campaign, |made| {
            let former =
                self.state.ad_history().former_campaign(AD, click.at_ms, made).expect("the tracker has its time");
            former.unwrap_or(self.state.ad(AD).expect("the ad of the story").campaign_id)
        });
        let arrival_ms = if click.is_imported { click.at_ms } else { self.now_ms };
        self.archive
            .entry(ClickId::foreign("ads", campaign, &click.event.to_string()))
            .or_insert((click, campaign, arrival_ms));
    }

    /// Finance assigns some days of each name, also to the name itself.
    fn assignments(&mut self) -> BTreeMap<u64, Assignments> {
        let (timeline, mut assigned) = (TermsTimeline::new(self.terms.clone()), BTreeMap::<u64, Assignments>::new());
        let payers = Vec::from_iter(self.prices.keys().copied());
        for day in BEGIN_MS / DAY_MS - 1..self.now_ms / DAY_MS {
            for from in [LATECOMER, MISSPELT] {
                let own = timeline.all().iter().filter(|terms| terms.campaign_id == from.cast_signed());
                let own_terms_ms = own.map(|terms| terms.effective_from_ms).min();
                let to = self.random.pick(&payers).copied().filter(|_| self.random.permille(500));
                assigned.entry(day).or_default().0.extend(to.map(|to| Assignment { from, to, own_terms_ms }));
            }
        }
        assigned
    }

    fn billed(&self, assigned: &BTreeMap<u64, Assignments>) -> Ends {
        let timeline = TermsTimeline::new(self.terms.clone());
        let (intervals, mut ends) = (timeline.intervals(), Ends::new());
        let usage = |&(Click { at_ms, is_valid, .. }, named, arrival_ms): &(Click, CampaignId, UnixMillis)| {
            let payer = assigned[&(at_ms / DAY_MS)].payer(named, at_ms, arrival_ms);
            let (campaign_id, arrival_ms) =
                (payer.unwrap_or(named).cast_signed(), payer.map_or(arrival_ms, |_| UnixMillis::MAX));
            let terms =
                intervals.iter().find(|terms| terms.campaign_id == campaign_id && terms.holds(at_ms, arrival_ms));
            let (clicks, invalid_clicks) = (is_valid.into(), (!is_valid).into());
            Usage {
                campaign_id,
                terms_revision: terms.map_or(0, |terms| terms.revision),
                minute: Minute::of(at_ms),
                clicks,
                invalid_clicks,
                ..Usage::default()
            }
        };
        let usages = Vec::from_iter(self.archive.values().map(usage));
        for line in bill(&usages, &timeline, &BilledByCampaign::new()).expect("small amounts").billed {
            let unbilled =
                if line.unbilled_cause == Some(UnbilledCause::UnknownCampaign) { End::Unknown } else { End::GivenAway };
            add(
                &mut ends,
                End::Billed(owner(line.usage.campaign_id.cast_unsigned())),
                line.billed_clicks,
                line.amount_micros,
            );
            add(&mut ends, unbilled, line.usage.clicks - line.billed_clicks, 0);
            add(&mut ends, End::Invalid, line.usage.invalid_clicks, 0);
        }
        ends
    }

    fn modelled(&self, assigned: &BTreeMap<u64, Assignments>) -> Ends {
        let mut ends = Ends::new();
        for &(Click { at_ms, campaign, is_valid, .. }, arrival_ms) in &self.clicks {
            let has_terms =
                self.prices.get(&campaign).is_some_and(|prices| prices.range(..=arrival_ms).next().is_some());
            let assignment = assigned[&(at_ms / DAY_MS)].0.iter().find(|assignment| assignment.from == campaign);
            let is_free = |payer| {
                self.stops
                    .get(&payer)
                    .into_iter()
                    .flatten()
                    .any(|stop| (stop.start + HOUR_MS..stop.end).contains(&at_ms))
            };
            let (end, micros) =
                match if has_terms { Some(campaign) } else { assignment.map(|assignment| assignment.to) } {
                    _ if !is_valid => (End::Invalid, 0),
                    None => (End::Unknown, 0),
                    Some(payer) if is_free(payer) => (End::GivenAway, 0),
                    Some(payer) => {
                        let prices = &self.prices[&payer];
                        (
                            End::Billed(owner(payer)),
                            *prices.range(..=at_ms).next_back().or(prices.first_key_value()).expect("a price").1,
                        )
                    }
                };
            add(&mut ends, end, 1, micros);
        }
        ends
    }
}
