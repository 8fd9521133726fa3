//! Advertisers stop their campaigns and let them go on, while ad servers repeat their requests for leases.

use clicktally_proto::command::Command;
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::lease::DrawLease;

use super::world::World;
use crate::random::Stream;

/// Above the keys of the requests that are not remembered.
const FIRST_KEY: u64 = 100;

pub(super) fn set_state(world: &mut World, random: &mut Stream) {
    let campaign_id = random.between(1, 4);
    let state = match random.below(20) {
        0 => CampaignState::Archived,
        1..=8 => CampaignState::Paused,
        _ => CampaignState::Active,
    };
    if world.consensus.leader.is_some() {
        world.commit_unannounced(Command::SetCampaignState { campaign_id, state });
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
