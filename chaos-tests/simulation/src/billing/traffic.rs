//! What advertisers and browsers do: terms change, and clicks arrive.

use clicktally_billing::Day;
use clicktally_proto::command::CampaignTerms;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::Micros;

use super::plan::PlannedCampaign;
use super::stream::{Click, DayRule};
use super::world::World;
use crate::auction::Auction;
use crate::random;
use clicktally_chaos::checks::Violation;

const HOUR_MS: u64 = 3_600_000;
const PRICES: [Micros; 6] = [0, 1, 100, 250, 300, 70_000];

/// A price and a budget for one of the campaigns.
fn draw_terms(
    draws: &mut random::Stream,
    campaigns: &[PlannedCampaign],
    auction: &Auction,
    begins: impl FnOnce(&mut random::Stream) -> UnixMillis,
) -> Option<CampaignTerms> {
    let campaign = draws.pick(campaigns)?;
    let cost_per_click_micros = auction.scale() * draws.pick(&PRICES).copied().unwrap_or(1);
    let affordable = Micros::try_from(draws.between(0, 60)).unwrap_or(0);
    let effective_from_ms = begins(draws);
    Some(CampaignTerms {
        campaign_id: campaign.campaign_id,
        advertiser_id: campaign.advertiser_id,
        name: format!("campaign {}", campaign.campaign_id),
        currency: campaign.currency,
        cost_per_click_micros,
        budget_micros: affordable * auction.scale() * draws.pick(&PRICES).copied().unwrap_or(1),
        tolerance_micros: 0,
        effective_from_ms,
        expected_revision: None,
    })
}

impl World {
    /// Sets a price, a budget or both. A node's clock may be a little behind that of the node before.
    pub(super) fn terms_change(&mut self) -> Result<(), Violation> {
        let now_ms = self.now_ms;
        let begins = |draws: &mut random::Stream| now_ms - if draws.permille(150) { draws.below(1_500) } else { 0 };
        let Some(terms) = draw_terms(&mut self.draws.terms, &self.plan.campaigns, &self.draws.auction, begins) else {
            return Ok(());
        };
        self.note(format_args!(
            "campaign {}: {} a click within {} {}",
            terms.campaign_id, terms.cost_per_click_micros, terms.budget_micros, terms.currency
        ));
        // As the interface does, before it accepts an edit.
        self.stream.enact(terms.effective_from_ms);
        self.stream.agree(terms, None);
        Ok(())
    }

    /// Now and then an advertiser sets a budget for each day of a time zone.
    pub(super) fn days_get_budgets(&mut self) {
        if !self.draws.days.permille(60) {
            return;
        }
        let now_ms = self.now_ms;
        let Some(terms) = draw_terms(&mut self.draws.days, &self.plan.campaigns, &self.draws.auction, |_| now_ms)
        else {
            return;
        };
        let draws = &mut self.draws.days;
        let first = draws.pick(&[-300, 0, 60, 330, 540]).copied().unwrap_or(0);
        let changes = u32::try_from((now_ms + draws.below(40 * HOUR_MS)) / 60_000).unwrap_or(1);
        let mut offsets = vec![(0, first)];
        if draws.permille(300) {
            offsets.push((changes, first + 60));
        }
        let clicks = Micros::try_from(draws.between(0, 20)).unwrap_or(0);
        let budget_micros = draws.permille(800).then_some(clicks * terms.cost_per_click_micros);
        self.note(format_args!("campaign {}: {budget_micros:?} a day, {offsets:?} ahead of UTC", terms.campaign_id));
        self.stream.enact(terms.effective_from_ms);
        self.stream.agree(terms, Some(DayRule { offsets, budget_micros }));
    }

    /// Now and then an advertiser plans terms, often for a midnight.
    pub(super) fn terms_are_planned(&mut self) {
        if !self.draws.plans.permille(60) {
            return;
        }
        let now_ms = self.now_ms;
        let midnight_ms = Day::of(now_ms).map_or(now_ms, |day| day.end_ms());
        let begins = |draws: &mut random::Stream| {
            if draws.permille(500) { midnight_ms } else { now_ms + draws.between(1, 5 * HOUR_MS) }
        };
        let Some(terms) = draw_terms(&mut self.draws.plans, &self.plan.campaigns, &self.draws.auction, begins) else {
            return;
        };
        let in_ms = terms.effective_from_ms - now_ms;
        self.note(format_args!(
            "campaign {}: in {in_ms} ms {} a click within {} {}",
            terms.campaign_id, terms.cost_per_click_micros, terms.budget_micros, terms.currency
        ));
        self.stream.plan(terms);
    }

    pub(super) fn clicks_arrive(&mut self) -> Result<(), Violation> {
        let Some(campaign) = self.draws.traffic.pick(&self.plan.campaigns).cloned() else { return Ok(()) };
        let event_time_ms = self.event_time(campaign.campaign_id).max(self.plan.begins_ms());
        let clicks = 1 + self.draws.traffic.zipf(12);
        let ad_id = 1 + self.draws.traffic.below(2);
        for _ in 0..clicks {
            let click = Click {
                offset: self.stream.log.len() as u64,
                id: self.click_id(campaign.campaign_id, event_time_ms),
                campaign_id: campaign.campaign_id,
                ad_id,
                event_time_ms,
                arrival_ms: self.now_ms,
                is_valid: !self.draws.traffic.permille(60),
                signed_micros: self.draws.auction.next_micros(),
            };
            self.stream.arrive(click);
        }
        if self.draws.traffic.permille(700) {
            self.stream.count();
        }
        let behind_ms = i128::from(self.now_ms) - i128::from(event_time_ms);
        self.note(format_args!("campaign {}: {clicks} clicks, {behind_ms} ms behind", campaign.campaign_id));
        Ok(())
    }

    /// Now and then that of a recent click. It is one of the same campaign and day, so that the same shard counts both,
    /// and the same run reads their verdicts.
    fn click_id(&mut self, campaign_id: u64, event_time_ms: UnixMillis) -> u64 {
        let own = self.stream.log.len() as u64 + 1;
        let Some(draws) = &mut self.draws.collisions else { return own };
        if !draws.permille(30) {
            return own;
        }
        let is_near =
            |click: &&Click| (click.campaign_id, Day::of(click.event_time_ms)) == (campaign_id, Day::of(event_time_ms));
        let recent: Vec<u64> = self.stream.log.iter().rev().filter(is_near).take(6).map(|click| click.id).collect();
        let Some(id) = draws.pick(&recent) else { return own };
        self.report.fault("Collision");
        *id
    }

    /// Mostly just now. Otherwise at an instant at which a rule changes its mind, long ago, or ahead.
    fn event_time(&mut self, campaign_id: u64) -> UnixMillis {
        let draws = &mut self.draws.traffic;
        let wobble_ms = draws.below(3);
        let changes: Vec<UnixMillis> = self
            .stream
            .accepted
            .iter()
            .filter(|accepted| accepted.terms.campaign_id == campaign_id)
            .map(|accepted| accepted.terms.effective_from_ms)
            .collect();
        let midnight_ms = Day::of(self.now_ms).map_or(self.now_ms, |day| day.start_ms());
        let bound_ms = self.now_ms + self.plan.rules.max_ahead_ms;
        match draws.below(20) {
            0..10 => self.now_ms - draws.below(100_000),
            10..14 => draws.pick(&changes).map_or(self.now_ms, |change_ms| change_ms + wobble_ms - 1).min(bound_ms),
            14 => midnight_ms + wobble_ms - 1,
            15..17 => self.now_ms - draws.below(30 * HOUR_MS),
            17 => self.now_ms + draws.below(self.plan.rules.max_ahead_ms + 1),
            // A little too far, or so far that only a wider bound would take it.
            18 => bound_ms + wobble_ms - 1,
            _ => bound_ms + draws.below(200_000),
        }
    }
}
