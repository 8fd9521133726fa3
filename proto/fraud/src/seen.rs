//! A click as the tables hold it: hashes in place of personal data, and what the lists say about it.

use std::net::IpAddr;
use std::sync::Arc;

use clicktally_proto::charge::Charge;
use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::event_time::{Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::limits::NAME_BYTES_MAX;
use foldhash::HashMap;
use twox_hash::XxHash64;

use crate::evidence::of_evidence;
use crate::finding::Finding;
use crate::lists::Lists;
use crate::reason::Reason;
use crate::sender::{AGENT_BITS, sender_of};
use crate::sighting::{Sighting, fingerprint, hash};

/// So many pairs of source and publisher are shared between clicks.
const ORIGINS_MAX: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    Open,
    /// On an allow list: no rule and no model judges it.
    Allowed,
    /// Capture has taken it off the bill.
    Captured(Reason),
    Found(Reason),
    /// Only the candidate model has found it so far.
    Suspect,
}

/// A hash is 0 if the click lacks the value.
#[derive(Clone)]
pub(crate) struct Seen {
    pub(crate) subject: u64,
    pub(crate) event_time_ms: UnixMillis,
    pub(crate) click_id: u64,
    pub(crate) campaign_id: u64,
    pub(crate) offset: u64,
    pub(crate) charge: Option<Charge>,
    /// The /24 or /48 of the address.
    pub(crate) network: u64,
    /// See [`crate::sender`].
    pub(crate) sender: u64,
    pub(crate) origin: Arc<Origin>,
    pub(crate) shard: u32,
    pub(crate) ad: u32,
    pub(crate) address: u32,
    pub(crate) agent: u32,
    pub(crate) country: u32,
    pub(crate) reputation: u8,
    pub(crate) is_data_centre: bool,
    pub(crate) is_relay: bool,
    pub(crate) has_user: bool,
    /// A scorer holds it by its arrival, because its event time is far from that.
    pub(crate) is_untimely: bool,
    /// A scorer has it only to judge later clicks, and hands out no finding on it.
    pub(crate) is_warm_up: bool,
    pub(crate) standing: Standing,
    pub(crate) suspected: Option<Reason>,
}

pub(crate) struct Origin {
    pub(crate) source: Name,
    pub(crate) publisher: Name,
}

pub(crate) struct Name {
    pub(crate) hash: u64,
    pub(crate) text: String,
}

impl Name {
    /// A record that bypassed capture may hold any string, and PostgreSQL refuses some.
    fn of(text: &str) -> Name {
        let text = text[..text.floor_char_boundary(NAME_BYTES_MAX)].replace(char::is_control, "?");
        Name { hash: hash_or_zero(&text), text }
    }

    /// Allocates nothing for an ordinary name.
    pub(crate) fn hash_of(text: &str) -> u64 {
        let is_ordinary = text.len() <= NAME_BYTES_MAX && text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        if is_ordinary { hash_or_zero(text) } else { Name::of(text).hash }
    }
}

fn hash_or_zero(text: &str) -> u64 {
    if text.is_empty() { 0 } else { hash(0, text) | 1 }
}

impl Seen {
    /// The order in which clicks are judged. Of two copies, the first counts.
    pub(crate) fn order(&self) -> (UnixMillis, u64, u64, u32, u64) {
        (self.event_time_ms, self.click_id, self.campaign_id, self.shard, self.offset)
    }

    /// Equal for the copies of a click.
    pub(crate) fn identity(&self) -> (u64, u64) {
        (self.click_id, self.campaign_id)
    }

    /// The identity in half the memory.
    pub(crate) fn fingerprint(&self) -> u64 {
        fingerprint(self.click_id, self.campaign_id)
    }

    pub(crate) fn minute_ms(&self) -> UnixMillis {
        Minute::of(self.event_time_ms).start_ms()
    }

    /// Rules and models count this click, whether they have found it or not.
    pub(crate) fn is_judged(&self) -> bool {
        !matches!(self.standing, Standing::Allowed | Standing::Captured(_))
    }

    /// Of a click with neither user nor address, a model could only learn that it lacks those fields,
    /// as every click without consent does. So no model is trained on it or asked about it.
    pub(crate) fn is_for_models(&self) -> bool {
        self.has_user || self.address != 0
    }

    /// The key under which the rules of senders and networks see the click. 0: they do not.
    pub(crate) fn network_key(&self) -> u64 {
        match self.network {
            _ if self.is_relay || !self.is_judged() => 0,
            0 => self.sender,
            network => network,
        }
    }

    /// The first reason stays, so that a click has one finding.
    pub(crate) fn mark(&mut self, reason: Reason, decided_at_ms: UnixMillis, findings: &mut Vec<Finding>) {
        if matches!(self.standing, Standing::Open | Standing::Suspect) {
            self.standing = Standing::Found(reason);
            findings.extend((!self.is_warm_up).then(|| self.finding(reason, decided_at_ms)));
        }
    }

    /// The finding of the candidate model, once no rule can find the click any more.
    pub(crate) fn suspicion(&self) -> Option<Finding> {
        let decided_at_ms = self.minute_ms().saturating_add(WINDOW_MS);
        (self.standing == Standing::Suspect).then(|| self.finding(Reason::Model, decided_at_ms))
    }

    fn finding(&self, reason: Reason, decided_at_ms: UnixMillis) -> Finding {
        let Seen { click_id, campaign_id, event_time_ms, shard, offset, charge, .. } = *self;
        let is_candidate = self.standing == Standing::Suspect;
        Finding { click_id, campaign_id, event_time_ms, shard, offset, decided_at_ms, reason, is_candidate, charge }
    }
}

/// Turns sightings into rows.
#[derive(Default)]
pub(crate) struct Reader {
    origins: HashMap<u64, Arc<Origin>>,
}

impl Reader {
    fn origin(&mut self, key: u64, new: impl FnOnce() -> Origin) -> Arc<Origin> {
        if self.origins.len() >= ORIGINS_MAX {
            self.origins.clear();
        }
        Arc::clone(self.origins.entry(key).or_insert_with(|| Arc::new(new())))
    }

    /// An origin with only the hash of its publisher. Rules and models read no more of it; tallies do.
    pub(crate) fn unnamed_origin(&mut self, publisher: u64) -> Arc<Origin> {
        let unnamed = |hash| Name { hash, text: String::new() };
        self.origin(publisher, || Origin { source: unnamed(0), publisher: unnamed(publisher) })
    }

    pub(crate) fn read(&mut self, click: &Sighting<'_>, subject: u64, lists: &Lists) -> Seen {
        let new = || Origin { source: Name::of(click.source), publisher: Name::of(click.publisher) };
        let origin = self.origin(hash(hash(0, click.source), click.publisher), new);
        Seen::of(click, subject, click.ip_address.parse().ok(), origin, lists)
    }
}

impl Seen {
    #[inline]
    pub(crate) fn of(
        click: &Sighting<'_>,
        subject: u64,
        ip: Option<IpAddr>,
        origin: Arc<Origin>,
        lists: &Lists,
    ) -> Seen {
        let ip = ip.map(|ip| ip.to_canonical());
        Seen {
            subject,
            event_time_ms: click.event_time_ms,
            click_id: click.click_id,
            campaign_id: click.campaign_id,
            offset: click.offset,
            charge: click.charge,
            network: ip.map_or(0, network_of),
            sender: sender(click, ip, lists),
            origin,
            shard: click.shard,
            ad: (click.ad_id ^ (click.ad_id >> 32)) as u32,
            address: hash_or_zero(click.ip_address) as u32,
            agent: if click.user_agent.is_empty() {
                click.sender_tag & AGENT_BITS
            } else {
                hash_or_zero(click.user_agent)
            } as u32,
            country: hash_or_zero(click.country) as u32,
            reputation: ip.map_or(0, |ip| lists.reputation(ip)),
            is_data_centre: ip.is_some_and(|ip| lists.is_data_centre(ip)),
            is_relay: ip.is_some_and(|ip| lists.relays.contains(ip)),
            has_user: click.has_user(),
            is_untimely: false,
            is_warm_up: false,
            standing: standing_of(click, ip, lists),
            suspected: click.suspected,
        }
    }
}

fn standing_of(click: &Sighting<'_>, ip: Option<IpAddr>, lists: &Lists) -> Standing {
    if is_invalid(click.evidence, click.user_agent.as_bytes()) {
        Standing::Captured(of_evidence(click.evidence).unwrap_or(Reason::Robot))
    } else if lists.is_allowed(click.user_id, ip) {
        Standing::Allowed
    } else {
        Standing::Open
    }
}

fn sender(click: &Sighting<'_>, ip: Option<IpAddr>, lists: &Lists) -> u64 {
    if click.sender_tag == 0 { ip.map_or(0, |ip| sender_of(ip, lists)) } else { click.sender_tag & !AGENT_BITS }
}

/// 0 for an address that names no sender.
fn network_of(ip: IpAddr) -> u64 {
    match ip {
        IpAddr::V4(ip) if ip.is_loopback() || ip.is_unspecified() => 0,
        IpAddr::V6(ip) if ip.is_loopback() || ip.is_unspecified() => 0,
        IpAddr::V4(ip) => XxHash64::oneshot(0, &ip.octets()[..3]) | 1,
        IpAddr::V6(ip) => XxHash64::oneshot(0, &ip.octets()[..6]) | 1,
    }
}

/// How many different values there are, and how often the commonest occurs. The value 0 is absent.
pub(crate) fn spread(values: impl Iterator<Item = u64>, scratch: &mut Vec<u64>) -> (usize, usize) {
    scratch.clear();
    scratch.extend(values.filter(|&value| value != 0));
    scratch.sort_unstable();
    scratch.chunk_by(u64::eq).fold((0, 0), |(distinct, top), run| (distinct + 1, top.max(run.len())))
}
