//! Grants and settles budget leases.
//!
//! When a lease is granted, spend plus leases never exceed the budget. The counts may be some seconds behind Kafka. A
//! lease covers its own clicks of that time; the campaign's tolerance covers clicks without a lease.

use clicktally_proto::command::{Outcome, Rejection};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::lease::{DrawLease, LEASE_LIFE_MS, LeaseId, LeaseToken, SettleLease};
use clicktally_proto::money::Micros;

use crate::escrow::Lease;
use crate::group_state::GroupState;
use crate::limits::LEASES_MAX;

/// Maximum lag of counting behind Kafka's clock at which leases are still granted.
const BEHIND_MS_MAX: u64 = 10_000;
/// How long the used part of a settled lease stays reserved. A node knows Kafka's time only to a second, so the lease's
/// clicks may have an ingest time that much later.
const SETTLED_LATER_MS: u64 = 1_000;

impl GroupState {
    /// The amount granted to a lease. `None` once the lease has expired.
    pub fn granted_micros(&self, token: &LeaseToken) -> Option<Micros> {
        self.escrow.of_token(token).map(|lease| lease.asked_micros)
    }

    pub(super) fn draw_lease(&mut self, index: u64, draw: DrawLease) -> Result<Outcome, Rejection> {
        let DrawLease { campaign_id, amount_micros, life_ms, key, secret, log_now_ms } = draw;
        let campaign = self.catalogue.get(campaign_id).ok_or(Rejection::UnknownCampaign(campaign_id))?;
        if amount_micros <= 0 || !LEASE_LIFE_MS.contains(&life_ms) {
            return Err(Rejection::BadLease);
        }
        let repeated = self.escrow.of_key(campaign_id, key).filter(|_| !is_broken("lease-key-ignored"));
        if let Some((lease, Lease { asked_micros, secret, .. })) = repeated {
            let is_same = asked_micros == amount_micros;
            return if is_same {
                Ok(Outcome::LeaseDrawn { lease, secret })
            } else {
                Err(Rejection::KeyReused { asked_micros })
            };
        }
        let behind_ms = log_now_ms.saturating_sub(self.complete_to_everywhere_ms());
        if behind_ms > BEHIND_MS_MAX {
            return Err(Rejection::CountingBehind { behind_ms });
        }
        let delivered = self.catalogue.delivered(campaign_id);
        let stopped = self.catalogue.state(campaign_id).closed();
        if let Some(closed) = stopped.or_else(|| delivered?.delivery.closed_at(log_now_ms)) {
            return Err(Rejection::NotShown(closed));
        }
        let leased_micros = if is_broken("leases-unsummed") { 0 } else { self.escrow.held_micros(campaign_id) };
        let free_micros = campaign.terms.budget_micros.saturating_sub(self.spent_micros(campaign));
        let available_micros = free_micros.saturating_sub(leased_micros).max(0);
        if amount_micros > available_micros {
            return Err(Rejection::BudgetShort { available_micros });
        }
        // A lease that outlives the day counts against the next one as well, until its clicks are counted.
        let left_today = delivered.and_then(|delivered| delivered.left_on_day_of(log_now_ms));
        let left_today = left_today.filter(|_| !is_broken("day-overleased"));
        let available_micros = left_today.map_or(Micros::MAX, |left| left.saturating_sub(leased_micros).max(0));
        if amount_micros > available_micros {
            return Err(Rejection::DailyBudgetShort { available_micros });
        }
        if self.escrow.is_full() {
            return Err(Rejection::Limit(format!("{LEASES_MAX} living leases in one group")));
        }
        let lease = LeaseId { ends_s: self.second_after(log_now_ms, life_ms), granted_at: index };
        let (asked_micros, held_micros) = (amount_micros, amount_micros);
        let granted = Lease { campaign_id, asked_micros, held_micros, key, secret, ..Lease::default() };
        self.escrow.grant(lease, granted);
        Ok(Outcome::LeaseDrawn { lease, secret })
    }

    /// Draws a lease idempotently. A retry gets the same lease only while that lease holds money, because the unused
    /// part of a settled lease may already be leased to another ad server.
    pub(super) fn draw_lease_once(&mut self, index: u64, draw: DrawLease) -> Result<Outcome, Rejection> {
        let DrawLease { campaign_id, key, log_now_ms, .. } = draw;
        let is_over = match self.escrow.of_key(campaign_id, key) {
            Some((id, lease)) => {
                let is_empty = lease.held_micros == 0 && !is_broken("settled-lease-repeated");
                is_empty || id.ends_s <= log_now_ms / 1_000
            }
            None => self.escrow.knows_key(campaign_id, key),
        };
        if is_over {
            return Err(Rejection::LeaseOver);
        }
        let outcome = self.draw_lease(index, draw)?;
        if let Outcome::LeaseDrawn { lease, .. } = outcome
            && lease.granted_at == index
        {
            self.escrow.keep_key(lease, campaign_id, key);
        }
        Ok(outcome)
    }

    /// Settles a lease and releases its unused part. The used part stays reserved until the clicks that have arrived by
    /// now are counted.
    pub(super) fn settle_lease(&mut self, index: u64, settlement: SettleLease) -> Result<Outcome, Rejection> {
        let SettleLease { lease: token, used_micros, log_now_ms } = settlement;
        let Some(lease) = self.escrow.of_token(&token).filter(|lease| lease.held_micros > 0) else {
            return Ok(Outcome::AlreadyApplied);
        };
        debug_assert!(lease.rest.is_none(), "a settled lease holds nothing, so it is settled only once");
        let held_micros = self.escrow.reduce(token.id, Micros::MAX);
        // Some of the lease's clicks may be in the spend already, and need no reservation.
        let expected_micros = used_micros.saturating_sub(lease.charged_micros).clamp(0, held_micros);
        if expected_micros > 0 && !is_broken("used-part-free") {
            let ends_s = self.second_after(log_now_ms, SETTLED_LATER_MS).min(token.id.ends_s);
            let rest = LeaseId { ends_s, granted_at: index };
            let expected = Lease { campaign_id: token.campaign_id, held_micros: expected_micros, ..Lease::default() };
            self.escrow.grant(rest, expected);
            self.escrow.settled(token.id, rest);
        }
        Ok(Outcome::Done)
    }

    /// The first whole second on Kafka's clock that is at least `later_ms` from now.
    fn second_after(&self, log_now_ms: UnixMillis, later_ms: u64) -> u64 {
        let now_ms = log_now_ms.max(self.complete_to_ms());
        // Return at least the next second, because a lease that ends in a past second would be expired at once.
        now_ms.saturating_add(later_ms).div_ceil(1_000).max(self.complete_to_ms() / 1_000 + 1)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::command::CampaignTerms;
    use clicktally_proto::delivery::{Closed, Delivery, LocalTime};
    use clicktally_proto::identity::shard_key::GroupId;

    use super::*;

    fn state(budget_micros: i64) -> GroupState {
        let mut state = GroupState::new(GroupId(0));
        let terms = CampaignTerms::plain(7, 1, budget_micros);
        state.set_campaign(1, terms).unwrap();
        state
    }

    fn draw(amount_micros: i64, key: u128) -> DrawLease {
        DrawLease { campaign_id: 7, amount_micros, life_ms: 5_000, key, secret: 9, log_now_ms: 2_500 }
    }

    #[test]
    fn a_budget_is_granted_once_and_repeats_get_the_same_lease() {
        let mut state = state(100);
        let granted: Vec<_> = (0..200).map(|key| state.draw_lease(10 + key, draw(1, key.into()))).collect();
        assert!(granted[..100].iter().all(|outcome| matches!(outcome, Ok(Outcome::LeaseDrawn { .. }))));
        assert!(granted[100..].iter().all(|outcome| *outcome == Err(Rejection::BudgetShort { available_micros: 0 })));
        assert_eq!(state.draw_lease(900, draw(1, 3)), granted[3]);
        assert_eq!(state.draw_lease(901, draw(2, 3)), Err(Rejection::KeyReused { asked_micros: 1 }));
        assert_eq!(granted[0], Ok(Outcome::LeaseDrawn { lease: LeaseId { ends_s: 8, granted_at: 10 }, secret: 9 }));
        state.check().unwrap();
    }

    #[test]
    fn a_repeat_gets_nothing_once_its_lease_is_settled_or_has_ended() {
        let mut state = state(100);
        let first = state.draw_lease_once(2, draw(60, 1));
        assert_eq!(state.draw_lease_once(3, draw(60, 1)), first);
        let Ok(Outcome::LeaseDrawn { lease: id, secret }) = first else { panic!("no lease") };
        let lease = LeaseToken { campaign_id: 7, id, secret };
        state.settle_lease(4, SettleLease { lease, used_micros: 0, log_now_ms: 3_000 }).unwrap();
        assert_eq!(state.draw_lease_once(5, draw(60, 1)), Err(Rejection::LeaseOver));

        state.draw_lease_once(6, draw(60, 2)).unwrap();
        let expired = DrawLease { log_now_ms: 8_000, ..draw(60, 2) };
        assert_eq!(state.draw_lease_once(7, expired), Err(Rejection::LeaseOver));
        state.escrow.end_leases(908_000);
        assert_eq!((state.draw_lease_once(8, draw(60, 2)), state.leased_micros(7)), (Err(Rejection::LeaseOver), 0));
        state.check().unwrap();
        state.escrow.end_leases(960_000);
        assert_eq!(state.leases().count(), 0, "keys are forgotten in the end");
    }

    #[test]
    fn what_was_not_used_is_free_at_once_and_the_rest_once_its_clicks_are_counted() {
        let mut state = state(100);
        let Ok(Outcome::LeaseDrawn { lease: id, secret }) = state.draw_lease(2, draw(80, 1)) else {
            panic!("no lease")
        };
        let lease = LeaseToken { campaign_id: 7, id, secret };
        let settle = SettleLease { lease, used_micros: 30, log_now_ms: 3_000 };
        for lease in [LeaseToken { campaign_id: 8, ..lease }, LeaseToken { secret: 8, ..lease }] {
            assert_eq!(state.settle_lease(3, SettleLease { lease, ..settle }), Ok(Outcome::AlreadyApplied));
        }
        assert_eq!(state.settle_lease(4, settle), Ok(Outcome::Done));
        assert_eq!(state.settle_lease(5, settle), Ok(Outcome::AlreadyApplied));
        assert_eq!(state.leased_micros(7), 30);
        state.escrow.end_leases(3_999);
        assert_eq!(state.leased_micros(7), 30);
        state.escrow.end_leases(4_000);
        assert_eq!(state.leased_micros(7), 0);
        state.check().unwrap();
    }

    #[test]
    fn nothing_is_granted_without_a_campaign_an_amount_a_life_or_fresh_counts() {
        let mut state = state(100);
        let good = draw(1, 1);
        let refused = [
            (DrawLease { campaign_id: 8, ..good }, Rejection::UnknownCampaign(8)),
            (DrawLease { amount_micros: 0, ..good }, Rejection::BadLease),
            (DrawLease { life_ms: 999, ..good }, Rejection::BadLease),
            (DrawLease { log_now_ms: 10_001, ..good }, Rejection::CountingBehind { behind_ms: 10_001 }),
        ];
        for (draw, reason) in refused {
            assert_eq!(state.draw_lease(2, draw), Err(reason));
        }
        assert_eq!(state.leased_micros(7), 0);
    }

    #[test]
    fn clicks_take_their_price_from_their_lease_before_and_after_it_is_settled() {
        let mut state = state(100);
        let Ok(Outcome::LeaseDrawn { lease: id, secret }) = state.draw_lease(2, draw(80, 1)) else {
            panic!("no lease")
        };
        let lease = LeaseToken { campaign_id: 7, id, secret };
        state.escrow.charge(&lease, 10);
        assert_eq!(state.leased_micros(7), 70);
        // It has used 30, and 10 of them are counted.
        state.settle_lease(3, SettleLease { lease, used_micros: 30, log_now_ms: 3_000 }).unwrap();
        assert_eq!(state.leased_micros(7), 20);
        state.escrow.charge(&lease, 15);
        assert_eq!(state.leased_micros(7), 5);
        state.escrow.charge(&lease, 15);
        assert_eq!(state.leased_micros(7), 0, "no lease pays for more than it has");
        state.check().unwrap();
    }

    #[test]
    fn a_day_leases_no_more_than_its_own_budget_and_only_while_the_campaign_is_shown() {
        let mut state = state(100);
        let terms = state.campaign(7).unwrap().terms.clone();
        let delivery =
            Delivery { begins_ms: 2_000, daily_budget_micros: Some(30), ..Delivery::always(LocalTime::utc()) };
        state.agree(2, terms, Some(delivery)).unwrap();
        assert!(state.draw_lease(3, draw(20, 1)).is_ok());
        assert_eq!(state.draw_lease(4, draw(11, 2)), Err(Rejection::DailyBudgetShort { available_micros: 10 }));
        assert!(state.draw_lease(5, draw(10, 3)).is_ok());
        let early = DrawLease { log_now_ms: 1_999, ..draw(1, 4) };
        assert_eq!(state.draw_lease(6, early), Err(Rejection::NotShown(Closed::FlightNotBegun)));
        state.check().unwrap();
    }
}
