//! The happenings that set, plan and export the terms of campaigns, assign their ads, and lease their budgets.

use clicktally_proto::command::{AdEntry, CampaignTerms, Command, DeliveredTerms, PlannedTerms};
use clicktally_proto::delivery::{Delivery, LocalTime, Pacing, WeekHours};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::lease::{DrawLease, LeaseId, LeaseToken, SettleLease};
use clicktally_state::escrow::Lease;
use clicktally_state::group_state::GroupState;

use super::happenings::a_replica;
use super::world::World;
use crate::random::Stream;

/// An advertiser renames a campaign. Its price stays, because the checks of budgets expect it.
pub(super) fn edit_terms(world: &mut World, random: &mut Stream) {
    let name = format!("edit {}", random.between(1, 1_000_000));
    let Some(terms) = a_replica(world, random).and_then(|state| terms_in(state, random)) else { return };
    let terms = CampaignTerms { name, expected_revision: None, ..terms };
    world.commit_unannounced(Command::SetCampaign(terms));
}

/// A writer has carried all terms of its replica, which may lag, into PostgreSQL.
pub(super) fn export_terms(world: &mut World, random: &mut Stream) {
    let Some(state) = a_replica(world, random) else { return };
    let in_force = state.campaigns().values().map(|campaign| campaign.revision);
    let through_revision = in_force.max().unwrap_or(0).max(1);
    world.commit_unannounced(Command::TermsExported { through_revision });
}

/// An advertiser leaves a campaign a few clicks, or less than one, and tolerates nothing beyond.
pub(super) fn lower_budget(world: &mut World, random: &mut Stream) {
    let left_permille = i64::try_from(random.between(1, 3_000)).unwrap_or(1);
    let Some(state) = a_replica(world, random) else { return };
    let campaigns: Vec<_> = state.campaigns().values().cloned().collect();
    let Some(campaign) = random.pick(&campaigns) else { return };
    let left_micros = campaign.terms.cost_per_click_micros * left_permille / 1_000 + 1;
    let budget_micros = campaign.spend_micros + left_micros;
    let terms = CampaignTerms { budget_micros, tolerance_micros: 0, expected_revision: None, ..campaign.terms.clone() };
    world.commit_unannounced(Command::SetCampaign(terms));
}

/// An operator moves some ads to a campaign. Clicks name theirs, so no count changes.
pub(super) fn set_ads(world: &mut World, random: &mut Stream) {
    let campaign_id = random.between(1, 4);
    let ad = |_| AdEntry { ad_id: random.between(100, 400), campaign_id, expected_revision: None };
    let ads = (0..3).map(ad).collect();
    if world.consensus.leader.is_some() {
        world.commit_unannounced(Command::SetAds { ads, handovers: Vec::new(), moves: Vec::new() });
    }
}

/// An advertiser plans another name for a campaign, or gives up a plan.
pub(super) fn plan_terms(world: &mut World, random: &mut Stream) {
    let ahead_ms = random.between(1, 30_000);
    let gives_up = random.permille(200);
    let now_ms = world.log_ms();
    let Some(state) = a_replica(world, random) else { return };
    let Some(terms) = terms_in(state, random) else { return };
    let planned = state.planned_terms(terms.campaign_id).first().map(|first| first.effective_from_ms);
    let command = match planned.filter(|_| gives_up) {
        Some(effective_from_ms) => {
            Command::CancelTerms(PlannedTerms { campaign_id: terms.campaign_id, effective_from_ms })
        }
        None => Command::PlanTerms(CampaignTerms {
            name: format!("planned for {ahead_ms} ms later"),
            effective_from_ms: now_ms + ahead_ms,
            expected_revision: None,
            ..terms
        }),
    };
    world.commit_unannounced(command);
}

/// The leader puts into force what is due, by a replica that may lag.
pub(super) fn enact_terms(world: &mut World, random: &mut Stream) {
    let now_ms = world.log_ms();
    let due = a_replica(world, random).map(|state| state.due_terms(now_ms)).unwrap_or_default();
    for plan in due {
        world.commit_unannounced(Command::EnactTerms(plan));
    }
}

/// An ad server asks for a part of a budget, up to all that is left. Now and then it asks for the same again.
pub(super) fn draw_lease(world: &mut World, random: &mut Stream) {
    let (campaign_id, key) = (random.between(1, 4), u128::from(random.between(1, 12)));
    let (share_permille, life_ms) = (random.between(1, 1_100), random.between(1_000, 20_000));
    let log_now_ms = world.log_ms() - random.below(1_000);
    // The random streams of earlier stories must not move.
    let secret = log_now_ms;
    let Some(state) = a_replica(world, random) else { return };
    let Some(campaign) = state.campaign(campaign_id) else { return };
    let left_micros = campaign.terms.budget_micros - campaign.spend_micros - state.leased_micros(campaign_id);
    let asked_micros = i128::from(left_micros) * i128::from(share_permille) / 1_000;
    let amount_micros = i64::try_from(asked_micros).unwrap_or(i64::MAX).max(1);
    let draw = DrawLease { campaign_id, amount_micros, life_ms, key, secret, log_now_ms };
    world.commit_unannounced(Command::DrawLease(draw));
}

/// An ad server settles a lease, sometimes twice. Those that are never settled are of ad servers that have died.
pub(super) fn settle_lease(world: &mut World, random: &mut Stream) {
    let (used_permille, log_now_ms) = (random.below(1_001), world.log_ms() - random.below(1_000));
    let is_repeated = random.permille(300);
    let Some(state) = a_replica(world, random) else { return };
    let leases: Vec<(LeaseId, Lease)> = state.leases().filter(|(_, lease)| lease.asked_micros > 0).collect();
    let Some(&(id, Lease { campaign_id, asked_micros, secret, .. })) = random.pick(&leases) else { return };
    let used_micros = i128::from(asked_micros) * i128::from(used_permille) / 1_000;
    let used_micros = i64::try_from(used_micros).unwrap_or(asked_micros);
    let lease = LeaseToken { campaign_id, id, secret };
    let settlement = SettleLease { lease, used_micros, log_now_ms };
    for _ in 0..if is_repeated { 2 } else { 1 } {
        world.commit_unannounced(Command::SettleLease(settlement));
    }
}

/// An advertiser sets when a campaign is shown, now or later. Often a local day ends in the next minutes.
pub(super) fn set_delivery(world: &mut World, random: &mut Stream) {
    let now_ms = world.log_ms();
    let delivery = draw_delivery(random, now_ms);
    let (is_planned, ahead_ms) = (random.permille(300), random.between(1, 30_000));
    let daily_clicks = i64::try_from(random.between(0, 3_000)).unwrap_or(0);
    let has_daily_budget = random.permille(700);
    let Some(terms) = a_replica(world, random).and_then(|state| terms_in(state, random)) else { return };
    let daily_budget_micros = has_daily_budget.then_some(terms.cost_per_click_micros * daily_clicks);
    let delivery = Delivery { daily_budget_micros, ..delivery };
    let terms = CampaignTerms { expected_revision: None, ..terms };
    let command = if is_planned {
        let terms = CampaignTerms { effective_from_ms: now_ms + ahead_ms, ..terms };
        Command::PlanDelivery(Box::new(DeliveredTerms { terms, delivery }))
    } else {
        Command::SetDelivery(Box::new(DeliveredTerms { terms, delivery }))
    };
    world.commit_unannounced(command);
}

/// An advertiser gives a campaign a daily budget, and a total that would last for thousands of such days.
pub(super) fn set_long_flight(world: &mut World, random: &mut Stream) {
    let delivery = draw_delivery(random, world.log_ms());
    let Some(terms) = a_replica(world, random).and_then(|state| terms_in(state, random)) else { return };
    let daily_micros = terms.cost_per_click_micros * 3_000;
    let delivery = Delivery { daily_budget_micros: Some(daily_micros), ..delivery };
    let budget_micros = daily_micros * 5_000;
    let terms = CampaignTerms { budget_micros, tolerance_micros: 0, expected_revision: None, ..terms };
    world.commit_unannounced(Command::SetDelivery(Box::new(DeliveredTerms { terms, delivery })));
}

/// The terms of any one campaign.
fn terms_in(state: &GroupState, random: &mut Stream) -> Option<CampaignTerms> {
    let campaigns = Vec::from_iter(state.campaigns().values());
    random.pick(&campaigns).map(|campaign| campaign.terms.clone())
}

fn draw_delivery(random: &mut Stream, now_ms: UnixMillis) -> Delivery {
    // Ahead of UTC by so much that midnight comes soon.
    let midnight = Minute::of(now_ms).0 + u32::try_from(random.below(10)).unwrap_or(0);
    let offset = i16::try_from(1_440 - midnight % 1_440).unwrap_or(0);
    let changes = Minute(midnight + 1 + u32::try_from(random.below(5)).unwrap_or(0));
    let offsets = if random.permille(500) {
        vec![(Minute(0), offset)]
    } else {
        vec![(Minute(0), offset), (changes, offset - 60)]
    };
    let pacings = [Pacing::AsSoonAsPossible, Pacing::AsSoonAsPossible, Pacing::Even, Pacing::Curve([3; 24])];
    let is_short = random.permille(200);
    Delivery {
        local_time: LocalTime::new("simulated".to_owned(), offsets).expect("offsets in order"),
        begins_ms: if is_short { now_ms } else { 0 },
        ends_ms: if is_short { now_ms + 1 + random.below(120_000) } else { UnixMillis::MAX },
        hours: WeekHours::ALL,
        daily_budget_micros: None,
        pacing: random.pick(&pacings).copied().unwrap_or(Pacing::Even),
    }
}
