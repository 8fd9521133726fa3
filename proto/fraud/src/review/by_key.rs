//! Judges a day of any size, for a caller that brings the clicks of each network and of each subject together.
//!
//! 1. [`Packer`] packs every click, and the caller sums the popularity.
//! 2. [`KeyReview::of_networks`] judges each network, and [`KeyReview::of_subjects`] each subject.
//! 3. Of two findings on one click, the caller keeps that of the lower [`super::rank`].
//!
//! The findings are then those of [`super::DayReview`]. There are no tallies.

use std::net::IpAddr;

use super::networks::counters_of;
use super::share::Share;
use super::{Bench, CLICK_BYTES, packed, senders};
use crate::judges::{Judged, Judges};
use crate::lists::Lists;
use crate::rules::exceeds;
use crate::seen::{Name, Reader, Seen};
use crate::sighting::Sighting;

#[derive(Default)]
pub struct Packer {
    reader: Reader,
    for_subject: Vec<u8>,
    for_network: Vec<u8>,
}

pub struct Packed<'a> {
    pub subject: u64,
    /// `None`: no rule of networks counts the click.
    pub network: Option<u64>,
    /// The numbers of the popularity that it raises by one.
    pub counters: Option<[usize; 2]>,
    pub for_subject: &'a [u8],
    pub for_network: &'a [u8],
}

impl Packer {
    /// `ip`: the click's address, which the caller has parsed.
    pub fn pack(&mut self, click: &Sighting<'_>, ip: Option<IpAddr>, lists: &Lists) -> Packed<'_> {
        let seen = Seen::of(click, click.subject(), ip, self.reader.unnamed_origin(0), lists);
        let publisher = Name::hash_of(click.publisher);
        self.for_subject.clear();
        packed::pack_shared(&seen, publisher, &mut self.for_subject);
        self.for_network.clone_from(&self.for_subject);
        packed::pack_for_subject(&seen, click, &mut self.for_subject);
        packed::pack_for_network(&seen, click, &mut self.for_network);
        Packed {
            subject: seen.subject,
            network: Some(seen.network_key()).filter(|key| *key != 0),
            counters: seen.is_judged().then(|| counters_of([seen.campaign_id, publisher])),
            for_subject: &self.for_subject,
            for_network: &self.for_network,
        }
    }
}

/// Is shown the packed clicks of one key, in any order, and then ends it.
pub struct KeyReview {
    reader: Reader,
    rows: Share,
    is_of_networks: bool,
    bench: Bench,
}

impl KeyReview {
    /// `popularity` has [`super::COUNTERS`] numbers.
    pub fn of_networks(judges: Judges, memory_bytes: usize, popularity: &[u64]) -> KeyReview {
        let (rows, mut bench) = (Share::new(Seen::network_key, memory_bytes / CLICK_BYTES), Bench::new(judges));
        bench.networks.set_counts(popularity);
        KeyReview { reader: Reader::default(), rows, is_of_networks: true, bench }
    }

    pub fn of_subjects(judges: Judges, memory_bytes: usize) -> KeyReview {
        let (rows, bench) = (Share::new(|click| click.subject, memory_bytes / CLICK_BYTES), Bench::new(judges));
        KeyReview { reader: Reader::default(), rows, is_of_networks: false, bench }
    }

    /// False if a key with so few clicks needs no look.
    pub fn may_find(&self, clicks: usize) -> bool {
        let limits = &self.bench.judges.thresholds;
        !self.is_of_networks
            || exceeds(clicks, limits.fresh_users_per_day)
            || senders::may_find(clicks, limits.address_clicks_per_minute)
    }

    pub fn see(&mut self, packed: &[u8]) {
        let Judges { model, candidate, .. } = &self.bench.judges;
        let click = if self.is_of_networks {
            packed::unpack_for_network(packed, &mut self.reader)
        } else {
            packed::unpack_for_subject(packed, &mut self.reader, model.is_some() || candidate.is_some())
        };
        self.rows.push(click.expect("a packer has written these bytes"));
    }

    /// Adds the findings, and the clicks that had no room.
    pub fn end_key(&mut self, judged: &mut Judged) {
        let bench = &mut self.bench;
        let cut = if self.is_of_networks {
            self.rows.judge(|day| bench.judge_network(day, &mut judged.findings))
        } else {
            self.rows.judge(|day| bench.judge(day, judged))
        };
        judged.dropped += cut;
    }
}
