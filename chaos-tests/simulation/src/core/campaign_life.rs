//! Campaigns are stopped, resumed and billed for late clicks, while ad servers repeat their requests for leases.

use clicktally_proto::command::{Command, StateAuthor};
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::lease::DrawLease;

use super::world::World;
use crate::random::Stream;

/// Above the keys of the requests that are not remembered.
const FIRST_KEY: u64 = 100;

fn draw_state(random: &mut Stream) -> CampaignState {
    match random.below(20) {
        0 => CampaignState::Archived,
        1..=8 => CampaignState::Paused,
        _ => CampaignState::Active,
    }
}

pub(super) fn set_state(world: &mut World, random: &mut Stream) {
    let campaign_id = random.between(1, 4);
    let state = draw_state(random);
    if world.consensus.leader.is_some() {
        world.commit_unannounced(Command::SetCampaignState { campaign_id, state, author: None });
    }
}

pub(super) fn set_state_by(world: &mut World, random: &mut Stream) {
    let campaign_id = random.between(1, 4);
    let state = draw_state(random);
    let author = StateAuthor { name: "a caller".to_owned(), is_operator: random.permille(500), at_ms: world.log_ms() };
    if world.consensus.leader.is_some() {
        world.commit_unannounced(Command::SetCampaignState { campaign_id, state, author: Some(author) });
    }
}

/// A leader of level 9 raises or lowers a total. Now and then a former leader's reading arrives after that of the new one.
pub(super) fn set_billed_late(world: &mut World, random: &mut Stream) {
    let campaign_id = random.between(1, 4);
    let expected_revision = world.consensus.state.billed_late_revision();
    let readings = if random.permille(300) { 2 } else { 1 };
    for _ in 0..readings {
        let micros = world.plan.budget_micros / 8 * random.below(5).cast_signed();
        if world.consensus.leader.is_some() {
            world.commit_unannounced(Command::SetBilled {
                expected_revision,
                amounts: vec![(campaign_id, micros)],
                credits: Vec::new(),
            });
        }
    }
}

/// A key is in use for some seconds, so its repeats meet its lease alive, settled and ended.
pub(super) fn draw_lease_once(world: &mut World, random: &mut Stream) {
    let (campaign_id, life_ms) = (random.between(1, 4), random.between(1_000, 12_000));
    let key = u128::from(FIRST_KEY + world.now_ms() / 8_000 + random.below(2));
    let (log_now_ms, secret) = (world.log_ms() - random.below(1_000), random.between(1, u64::MAX));
    let amount_micros = world.plan.cost_per_click_micros.max(1);
    let draw = DrawLease { campaign_id, amount_micros, life_ms, key, secret, log_now_ms };
    if world.consensus.leader.is_some() {
        world.commit_unannounced(Command::DrawLeaseOnce(draw));
    }
}
