//! Notices the user ids that behave like a crowd, in fixed memory.
//!
//! The ids of one slot vote against each other, so an id with a share of the traffic keeps its slot.

use std::hash::{BuildHasher, Hash};
use std::net::IpAddr;

use clicktally_privacy::consent::network_of;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::shared_id::{is_crowd, is_placeholder};
use clicktally_proto::event_time::DAY_MS;
use foldhash::quality::FixedState;
use parking_lot::Mutex;

use super::findings::{Findings, Measure};

const SLOTS: usize = 1 << 14;

#[derive(Debug, Clone, Copy, Default)]
struct Slot {
    /// The hash of the day, the source and the id.
    id: u64,
    lead: u8,
    clicks: u8,
    /// One bit for each, by its hash.
    networks: u64,
    agents: u64,
    is_crowd: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SharedIds(Mutex<Vec<Slot>>);

fn hash(value: impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}

impl SharedIds {
    /// Notes the clicks of an id from the one on that shows it to be shared.
    pub(crate) fn note(&self, clicks: &[Click], findings: &mut Findings) {
        let mut slots = self.0.lock();
        slots.resize(SLOTS, Slot::default());
        let is_shared = |click: &&Click| {
            let id = hash((click.ingest_time_ms / DAY_MS, &click.source, &click.user_id));
            !is_placeholder(click.user_id.as_bytes()) && slots[id as usize % SLOTS].see(id, click)
        };
        findings.note(Measure::Identity, ("shared_", "user_id"), clicks.iter().filter(is_shared).count() as u64);
    }
}

impl Slot {
    fn see(&mut self, id: u64, click: &Click) -> bool {
        if self.id != id {
            self.lead = self.lead.saturating_sub(1);
            if self.lead == 0 {
                // Most ids come once, so the first click is not looked at.
                *self = Slot { id, lead: 1, ..Slot::default() };
            }
            return false;
        }
        self.lead = self.lead.saturating_add(1);
        if !self.is_crowd {
            let Ok(address) = click.ip_address.parse::<IpAddr>() else { return false };
            if self.clicks == u8::MAX {
                (self.clicks, self.networks, self.agents) = (0, 0, 0);
            }
            self.clicks += 1;
            self.networks |= 1 << (hash(network_of(address)) % 64);
            self.agents |= 1 << (hash(&click.user_agent) % 64);
            self.is_crowd =
                is_crowd(self.clicks.into(), self.networks.count_ones() as usize, self.agents.count_ones() as usize);
        }
        self.is_crowd
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_behind_one_id_is_noted_among_many_users_and_a_rotating_robot_is_not() {
        let noted = |agents: usize| {
            let click = |n: usize| Click {
                user_id: if n.is_multiple_of(500) { "customer".to_owned() } else { format!("user-{n}") },
                ip_address: format!("11.0.{}.1", n / 500),
                user_agent: format!("agent {}", n / 500 % agents),
                ..Click::default()
            };
            let mut findings = Findings::default();
            SharedIds::default().note(&Vec::from_iter((0..50_000).map(click)), &mut findings);
            findings.faults.values().sum::<u64>()
        };
        assert!((80..100).contains(&noted(30)), "{}", noted(30));
        assert_eq!(noted(1), 0);
    }
}
