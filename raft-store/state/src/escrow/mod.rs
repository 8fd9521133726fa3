//! Escrow: the parts of campaign budgets that ad servers have reserved by leases.
//!
//! A lease reserves money until it ends. Its end is measured by the time up to which the group has counted everything
//! that arrived. So when a lease ends, all of its clicks that have arrived are in the campaign's spend. No wall clock
//! can end a lease early, and no lease ends while counting is stalled.
//!
//! A click that names its lease moves its price from the lease to the spend, so no money is reserved twice.
//!
//! A lease's idempotency key outlives the lease, as a record that reserves no money and ends later.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::lease::{LEASE_KEY_KEPT_S, LeaseId, LeaseToken};
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use crate::check::{BrokenInvariant, require};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};
use crate::limits::LEASES_MAX;

/// Number of active leases. The leases themselves are in snapshot chunks of their own.
const LEASES: Field<u64> = Field { tag: Tag::Leases, before: u64::default };

/// Maximum number of ended leases that one apply subtracts from the sums and frees. That takes a few milliseconds.
const ENDED_PER_APPLY: usize = 10_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    pub campaign_id: CampaignId,
    /// The amount granted. 0 for the used part of a settled lease and for a kept key, which no token can name.
    pub asked_micros: Micros,
    /// The amount that the lease still reserves.
    pub held_micros: Micros,
    /// The amount that counted clicks have moved from the lease to the spend.
    pub charged_micros: Micros,
    pub key: u128,
    pub secret: u64,
    /// For a settled lease: the id of the record that reserves the cost of its uncounted clicks.
    pub rest: Option<LeaseId>,
}

/// The leases that end in one second. A change after a snapshot copies them, and not all leases.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Ending {
    /// The leases, by the index of the Raft entry that granted them.
    leases: BTreeMap<u64, Lease>,
    keys: BTreeMap<(CampaignId, u128), u64>,
    /// What the leases hold, by campaign.
    held: BTreeMap<CampaignId, Micros>,
}

impl Ending {
    /// Returns whether the lease is new.
    fn insert(&mut self, granted_at: u64, lease: Lease) -> bool {
        if lease.asked_micros > 0 || lease.key != 0 {
            self.keys.insert((lease.campaign_id, lease.key), granted_at);
        }
        *self.held.entry(lease.campaign_id).or_default() += lease.held_micros;
        self.leases.insert(granted_at, lease).is_none()
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Escrow {
    /// The active leases, by the second in which they end.
    living: BTreeMap<u64, Arc<Ending>>,
    /// Number of active leases, as stored in the snapshot head.
    count: u64,
    /// Reserved amount by campaign. It still includes the leases in `ended`.
    held: BTreeMap<CampaignId, Micros>,
    /// Ended leases that `held` still has. They are taken out in steps, because very many may end at once.
    ended: VecDeque<Ending>,
}

/// Two escrows with the same living leases are equal, however far each has brought its sums up to date.
impl PartialEq for Escrow {
    fn eq(&self, other: &Escrow) -> bool {
        (&self.living, self.count) == (&other.living, other.count)
    }
}

impl Eq for Escrow {}

impl Escrow {
    /// What living leases hold of a campaign's budget.
    pub(crate) fn held_micros(&self, campaign: CampaignId) -> Micros {
        let of = |sums: &BTreeMap<CampaignId, Micros>| sums.get(&campaign).copied().unwrap_or(0);
        of(&self.held) - self.ended.iter().map(|ending| of(&ending.held)).sum::<Micros>()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.count >= LEASES_MAX
    }

    /// The living lease that a campaign's ad server asked for with this key.
    pub(crate) fn of_key(&self, campaign: CampaignId, key: u128) -> Option<(LeaseId, Lease)> {
        self.living.iter().find_map(|(ends_s, ending)| {
            let granted_at = *ending.keys.get(&(campaign, key))?;
            let lease = ending.leases.get(&granted_at).filter(|lease| lease.asked_micros > 0)?;
            Some((LeaseId { ends_s: *ends_s, granted_at }, *lease))
        })
    }

    /// Whether a lease with this idempotency key is active or has ended recently.
    pub(crate) fn knows_key(&self, campaign: CampaignId, key: u128) -> bool {
        self.living.values().any(|ending| ending.keys.contains_key(&(campaign, key)))
    }

    /// Remembers the key of a new lease beyond its end, unless that would take more than half of the room for leases.
    pub(crate) fn keep_key(&mut self, of: LeaseId, campaign_id: CampaignId, key: u128) {
        if self.count < LEASES_MAX / 2 && !is_broken("ended-key-forgotten") {
            // Round up to a whole minute, because a key lookup scans every distinct end time.
            let ends_s = (of.ends_s + LEASE_KEY_KEPT_S).next_multiple_of(60);
            self.grant(LeaseId { ends_s, ..of }, Lease { campaign_id, key, ..Lease::default() });
        }
    }

    pub(crate) fn get(&self, id: LeaseId) -> Option<&Lease> {
        self.living.get(&id.ends_s)?.leases.get(&id.granted_at)
    }

    pub(crate) fn grant(&mut self, id: LeaseId, lease: Lease) {
        let is_new = self.restore(id, lease);
        debug_assert!(is_new, "an entry grants one lease at most, so its index names the lease");
        self.count += u64::from(is_new);
    }

    /// Inserts a lease without changing `count`, which a snapshot's head already holds. Returns whether the lease is
    /// new.
    pub(crate) fn restore(&mut self, id: LeaseId, lease: Lease) -> bool {
        *self.held.entry(lease.campaign_id).or_default() += lease.held_micros;
        Arc::make_mut(self.living.entry(id.ends_s).or_default()).insert(id.granted_at, lease)
    }

    /// The lease that the token names, if the token has the right campaign and secret.
    pub(crate) fn of_token(&self, token: &LeaseToken) -> Option<Lease> {
        let is_its = |lease: &&Lease| {
            let knows = lease.secret == token.secret || is_broken("lease-secret-unchecked");
            lease.campaign_id == token.campaign_id && knows && lease.asked_micros > 0
        };
        self.get(token.id).filter(is_its).copied()
    }

    /// Lowers the lease's reservation by up to `at_most_micros`, and returns the amount released.
    pub(crate) fn reduce(&mut self, id: LeaseId, at_most_micros: Micros) -> Micros {
        let Some(ending) = self.living.get_mut(&id.ends_s).map(Arc::make_mut) else { return 0 };
        let Some(lease) = ending.leases.get_mut(&id.granted_at) else { return 0 };
        let taken_micros = lease.held_micros.min(at_most_micros);
        debug_assert!(taken_micros >= 0, "a lease never grows after it is granted");
        lease.held_micros -= taken_micros;
        for sums in [&mut ending.held, &mut self.held] {
            *sums.entry(lease.campaign_id).or_default() -= taken_micros;
        }
        taken_micros
    }

    /// Releases the cost of counted clicks from their lease, because that cost is now in the campaign's spend.
    pub(crate) fn charge(&mut self, token: &LeaseToken, cost_micros: Micros) {
        let Some(lease) = self.of_token(token).filter(|_| !is_broken("lease-not-charged")) else { return };
        let taken_micros = self.reduce(lease.rest.unwrap_or(token.id), cost_micros);
        self.change(token.id, |lease| lease.charged_micros += taken_micros);
    }

    /// Marks the lease as settled. The record `rest` reserves the cost of its uncounted clicks.
    pub(crate) fn settled(&mut self, id: LeaseId, rest: LeaseId) {
        self.change(id, |lease| lease.rest = Some(rest));
    }

    fn change(&mut self, id: LeaseId, change: impl FnOnce(&mut Lease)) {
        let ending = self.living.get_mut(&id.ends_s).map(Arc::make_mut);
        if let Some(lease) = ending.and_then(|ending| ending.leases.get_mut(&id.granted_at)) {
            change(lease);
        }
    }

    fn end(&mut self, ending: Arc<Ending>) {
        self.count -= ending.leases.len() as u64;
        // A snapshot in progress may still share these leases. Then copy only the sums, and let the snapshot free the
        // leases.
        let sums = |shared: Arc<Ending>| Ending { held: shared.held.clone(), ..Ending::default() };
        self.ended.push_back(Arc::try_unwrap(ending).unwrap_or_else(sums));
    }

    /// Ends the leases that would live beyond this time.
    pub(crate) fn end_after(&mut self, time_ms: UnixMillis) {
        self.living.split_off(&(time_ms / 1_000 + 1)).into_values().for_each(|ending| self.end(ending));
    }

    /// Ends the leases that expire by `complete_to_ms`, the time before which every click is counted.
    pub(crate) fn end_leases(&mut self, complete_to_ms: UnixMillis) {
        let ends = |second: u64| second.saturating_mul(1_000) <= complete_to_ms && !is_broken("leases-never-end");
        while let Some(first) = self.living.first_entry().filter(|first| ends(*first.key())) {
            let ending = first.remove();
            self.end(ending);
        }
        for _ in 0..ENDED_PER_APPLY {
            let Some(ending) = self.ended.front_mut() else { return };
            let is_freed = ending.leases.pop_first().is_none() & ending.keys.pop_first().is_none();
            match ending.held.pop_first() {
                None if is_freed => drop(self.ended.pop_front()),
                None => {}
                Some((campaign, ended_micros)) => {
                    let held_micros = self.held.entry(campaign).or_default();
                    *held_micros -= ended_micros;
                    debug_assert!(*held_micros >= 0, "leases that end free no more than their campaign has leased");
                    if *held_micros == 0 {
                        self.held.remove(&campaign);
                    }
                }
            }
        }
    }

    /// All active leases, in snapshot order.
    pub(crate) fn all(&self) -> impl Iterator<Item = (LeaseId, Lease)> {
        let of_second = |(ends_s, ending): (&u64, &Arc<Ending>)| {
            let ends_s = *ends_s;
            let named = |(granted_at, lease): (&u64, &Lease)| (LeaseId { ends_s, granted_at: *granted_at }, *lease);
            ending.leases.iter().map(named).collect::<Vec<_>>()
        };
        self.living.iter().flat_map(of_second)
    }

    pub(crate) fn check(&self) -> Result<(), BrokenInvariant> {
        let (mut count, mut held) = (0, BTreeMap::<CampaignId, Micros>::new());
        for (id, lease) in self.all() {
            let told = || format!("{id:?}: {lease:?}");
            require(lease.held_micros >= 0, "a lease holds no less than nothing", told)?;
            let is_within = lease.asked_micros == 0 || lease.held_micros + lease.charged_micros <= lease.asked_micros;
            require(is_within, "a lease pays for no more than was asked", told)?;
            count += 1;
            *held.entry(lease.campaign_id).or_default() += lease.held_micros;
        }
        require(count == self.count, "the number of leases is that of a recount", || {
            format!("{count}, {}", self.count)
        })?;
        for campaign in self.held.keys().chain(held.keys()) {
            let (kept, found) = (self.held_micros(*campaign), held.get(campaign).copied().unwrap_or(0));
            let told = || format!("campaign {campaign}: {kept}, and its leases hold {found}");
            require(kept == found, "what a campaign has leased is the sum of its leases", told)?;
        }
        Ok(())
    }

    pub(crate) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        let Escrow { living: _, count, held: _, ended: _ } = self;
        head.put(&LEASES, count)
    }

    /// Reads the count from the snapshot head. The leases follow in chunks.
    pub(crate) fn take(head: &mut HeadReader) -> Result<Escrow, HeadError> {
        Ok(Escrow { count: head.take(&LEASES)?, ..Escrow::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::assert_breaks;

    fn id(ends_s: u64, granted_at: u64) -> LeaseId {
        LeaseId { ends_s, granted_at }
    }

    fn lease(campaign_id: CampaignId, micros: Micros) -> Lease {
        Lease { campaign_id, asked_micros: micros, held_micros: micros, key: 5, secret: 9, ..Lease::default() }
    }

    #[test]
    fn leases_end_in_their_second_and_the_balance_is_right_at_once() {
        let mut escrow = Escrow::default();
        let campaigns = 3 * ENDED_PER_APPLY as u64;
        (1..=campaigns).for_each(|campaign| escrow.grant(id(10, campaign), lease(campaign, 7)));
        escrow.grant(id(11, campaigns + 1), lease(1, 1));
        escrow.check().unwrap();
        escrow.end_leases(9_999);
        assert_eq!((escrow.held_micros(1), escrow.held_micros(campaigns)), (8, 7));
        let shared = escrow.clone();
        escrow.end_leases(10_000);
        assert_eq!((escrow.held_micros(1), escrow.held_micros(campaigns)), (1, 0));
        assert_eq!(shared.held_micros(1), 8);
        escrow.check().unwrap();
        let mut restored = Escrow { count: 1, ..Escrow::default() };
        assert!(restored.restore(id(11, campaigns + 1), lease(1, 1)));
        assert_eq!(restored, escrow, "although this one still has sums to bring up to date");
        (0..4).for_each(|_| escrow.end_leases(10_000));
        assert_eq!((escrow.held.len(), escrow.ended.len()), (1, 0));
        escrow.check().unwrap();
    }

    #[test]
    fn a_lease_is_found_by_its_key_and_released_once() {
        let mut escrow = Escrow::default();
        escrow.grant(id(10, 3), lease(1, 7));
        assert_eq!(escrow.of_key(1, 5), Some((id(10, 3), lease(1, 7))));
        assert_eq!((escrow.of_key(2, 5), escrow.of_key(1, 6)), (None, None));
        let token = |secret| LeaseToken { campaign_id: 1, id: id(10, 3), secret };
        escrow.charge(&token(8), 1);
        escrow.charge(&token(9), 2);
        assert_eq!((escrow.held_micros(1), escrow.of_token(&token(9)).unwrap().charged_micros), (5, 2));
        assert_eq!([(10, 3), (10, 3), (10, 4)].map(|(ends, at)| escrow.reduce(id(ends, at), 99)), [5, 0, 0]);
        assert_eq!(escrow.held_micros(1), 0);
        escrow.check().unwrap();
    }

    #[test]
    fn each_rule_is_broken_once() {
        assert_breaks(Escrow { count: 1, ..Escrow::default() }.check(), "the number of leases is that of a recount");
        let mut escrow = Escrow::default();
        escrow.grant(id(10, 3), lease(1, -7));
        assert_breaks(escrow.check(), "a lease holds no less than nothing");
        let mut escrow = Escrow::default();
        escrow.grant(id(10, 3), Lease { charged_micros: 1, ..lease(1, 7) });
        assert_breaks(escrow.check(), "a lease pays for no more than was asked");
        let mut escrow = Escrow::default();
        escrow.grant(id(10, 3), lease(1, 7));
        escrow.held.insert(1, 8);
        assert_breaks(escrow.check(), "what a campaign has leased is the sum of its leases");
    }
}
