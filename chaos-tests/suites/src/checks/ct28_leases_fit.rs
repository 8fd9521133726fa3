//! CT-28: when a lease is granted, what is spent and what is leased fit into the budget; a lease is granted once for a
//! key, and holds its money until its clicks are counted, and no longer. A paused campaign has no budget to lease, and
//! only an operator ends an operator's pause.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_proto::command::{Command, Outcome};
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::lease::{DrawLease, LEASE_KEY_KEPT_S, LeaseCharge, LeaseId, LeaseToken, SettleLease};
use clicktally_state::group_state::GroupState;

use super::{Invariant, Violation, ct5_budget};

/// A node knows the time of the log to a second.
const SETTLED_LATER_MS: u64 = 1_000;

/// What one lease reserves, as its ad server would write it down.
#[derive(Debug, Clone, Copy)]
struct Held {
    lease: LeaseId,
    campaign: u64,
    micros: i64,
    /// In the time of the log.
    until_ms: u64,
}

/// What a lease was granted as.
#[derive(Debug, Clone, Copy)]
struct Granted {
    campaign: u64,
    secret: u64,
    until_ms: u64,
    /// What counted clicks have taken from it.
    charged_micros: i64,
    is_settled: bool,
}

/// Follows one group, entry by entry, for campaigns whose prices never change.
#[derive(Debug, Default)]
pub struct LeasesFit {
    held: Vec<Held>,
    granted: BTreeMap<LeaseId, Granted>,
    keys: BTreeMap<(u64, u128), LeaseId>,
    /// The keys that outlive their leases.
    kept_keys: BTreeMap<(u64, u128), LeaseId>,
    /// Paused and archived campaigns.
    stopped: BTreeSet<u64>,
    /// Those that an operator has stopped.
    stopped_by_operator: BTreeSet<u64>,
}

fn violation(detail: String) -> Option<Violation> {
    Some(Violation { invariant: Invariant::LeasesFit, detail })
}

fn whole_second(ms: u64) -> u64 {
    ms.div_ceil(1_000) * 1_000
}

impl LeasesFit {
    /// `state` is that after the entry.
    pub fn committed(&mut self, state: &GroupState, command: &Command, outcome: &Outcome) -> Option<Violation> {
        let counted_ms = state.complete_to_everywhere_ms();
        self.held.retain(|held| held.until_ms > counted_ms);
        self.granted.retain(|_, granted| granted.until_ms > counted_ms);
        self.keys.retain(|_, lease| self.granted.contains_key(lease));
        self.kept_keys.retain(|_, lease| lease.ends_s + LEASE_KEY_KEPT_S > counted_ms / 1_000);
        let found = match (command, outcome) {
            (Command::SetCampaignState { campaign_id, state, author: None }, Outcome::Done) => {
                self.set_state(*campaign_id, *state, false);
                None
            }
            (Command::SetCampaignState { campaign_id, state, author: Some(author) }, Outcome::Done) => {
                let was_held = self.stopped_by_operator.contains(campaign_id);
                self.set_state(*campaign_id, *state, author.is_operator);
                let is_taken = was_held && !author.is_operator && *state != CampaignState::Archived;
                if is_taken { violation(format!("campaign {campaign_id} has lost an operator's pause")) } else { None }
            }
            (Command::DrawLeaseOnce(draw), Outcome::LeaseDrawn { lease, secret }) => {
                self.repeated(draw, *lease).or_else(|| self.drawn(state, draw, *lease, *secret))
            }
            (Command::DrawLease(draw), Outcome::LeaseDrawn { lease, secret }) => {
                self.drawn(state, draw, *lease, *secret)
            }
            (Command::SettleLease(settlement), Outcome::Done) => self.settled(settlement, state.complete_to_ms()),
            (Command::LoneCheckpoint(one), Outcome::Done) => {
                let (charges, signed) = (&one.charges, &one.signed);
                charges.iter().for_each(|charge| self.charged(state, charge, None));
                signed.charges.iter().for_each(|(charge, price)| self.charged(state, charge, Some(price.micros())));
                None
            }
            _ => None,
        };
        if found.is_some() {
            return found;
        }
        let campaigns: Vec<u64> = self.held.iter().map(|held| held.campaign).chain(1..=4).collect();
        let differs = |campaign: &u64| i128::from(state.leased_micros(*campaign)) != self.leased(*campaign);
        let campaign = campaigns.into_iter().find(differs)?;
        let (found, leased) = (state.leased_micros(campaign), self.leased(campaign));
        violation(format!(
            "campaign {campaign}: the group says {found} micros are leased, its ad servers hold {leased}"
        ))
    }

    fn set_state(&mut self, campaign: u64, state: CampaignState, is_operator: bool) {
        let stopped = (state != CampaignState::Active).then_some(campaign);
        self.stopped.remove(&campaign);
        self.stopped.extend(stopped);
        self.stopped_by_operator.remove(&campaign);
        self.stopped_by_operator.extend(stopped.filter(|_| is_operator));
    }

    /// A repeat gets its first lease, and only while that is neither settled nor ended.
    fn repeated(&mut self, draw: &DrawLease, lease: LeaseId) -> Option<Violation> {
        let first = self.kept_keys.insert((draw.campaign_id, draw.key), lease)?;
        let is_open = first == lease && self.granted.get(&lease).is_some_and(|granted| !granted.is_settled);
        if is_open { None } else { violation(format!("{first:?} is over, and its key got {lease:?}")) }
    }

    fn drawn(&mut self, state: &GroupState, draw: &DrawLease, lease: LeaseId, secret: u64) -> Option<Violation> {
        let campaign = draw.campaign_id;
        if let Some(known) = self.keys.get(&(campaign, draw.key)) {
            let is_same = *known == lease && self.granted[known].secret == secret;
            return if is_same { None } else { violation(format!("{known:?} was granted again as {lease:?}")) };
        }
        if self.stopped.contains(&campaign) {
            return violation(format!("{lease:?} was granted while campaign {campaign} is stopped"));
        }
        let until_ms = whole_second(draw.log_now_ms.max(state.complete_to_ms()) + draw.life_ms);
        self.held.push(Held { lease, campaign, micros: draw.amount_micros, until_ms });
        let granted = Granted { campaign, secret, until_ms, charged_micros: 0, is_settled: false };
        self.granted.insert(lease, granted);
        self.keys.insert((campaign, draw.key), lease);
        let (budget, spent) =
            state.campaign(campaign).map_or((0, 0), |known| (known.terms.budget_micros, state.spent_micros(known)));
        let leased = self.leased(campaign);
        if i128::from(spent) + leased <= i128::from(budget) {
            return None;
        }
        violation(format!("{lease:?}: {spent} spent and {leased} leased of a budget of {budget}"))
    }

    fn settled(&mut self, settlement: &SettleLease, counted_ms: u64) -> Option<Violation> {
        let id = settlement.lease.id;
        let Some(granted) = self.granted.get_mut(&id).filter(|granted| !granted.is_settled) else {
            return violation(format!("{id:?} was settled twice"));
        };
        granted.is_settled = true;
        let held = self.held.iter_mut().find(|held| held.lease == id)?;
        held.micros = (settlement.used_micros - granted.charged_micros).clamp(0, held.micros);
        let settled_ms = whole_second(settlement.log_now_ms.max(counted_ms) + SETTLED_LATER_MS);
        held.until_ms = settled_ms.min(granted.until_ms);
        None
    }

    /// A click takes its price from its own lease, and from no lease that its ad server does not know.
    fn charged(&mut self, state: &GroupState, charge: &LeaseCharge, signed_micros: Option<i64>) {
        let LeaseToken { campaign_id, id, secret } = charge.lease;
        let granted = self.granted.get_mut(&id).filter(|known| (known.campaign, known.secret) == (campaign_id, secret));
        let held = self.held.iter_mut().find(|held| held.lease == id);
        let (Some(granted), Some(held), Some(campaign)) = (granted, held, state.campaign(campaign_id)) else { return };
        let price_micros = ct5_budget::price(signed_micros, campaign.terms.cost_per_click_micros);
        let taken = held.micros.min(price_micros * charge.clicks.cast_signed());
        held.micros -= taken;
        granted.charged_micros += taken;
    }

    fn leased(&self, campaign: u64) -> i128 {
        self.held.iter().filter(|held| held.campaign == campaign).map(|held| i128::from(held.micros)).sum()
    }
}
