//! Which rulings may depend on clicks whose user and address are erased. Pure.
//!
//! An erased click keeps its time, campaign, source and publisher. It may have belonged to any subject that shares them.
//!
//! * A rule may no longer fire without it. A rule marks every click that made it fire, so only an erased click with a
//!   verdict can have done that.
//! * A rule that compares shares may fire only without it. Any erased click can cause that.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use serde::{Deserialize, Serialize};
use twox_hash::XxHash64;

use crate::reason::Reason;
use crate::sighting::Sighting;

/// Beyond this, as after an expiry, every click is within reach.
const REACHES_MAX: usize = 1 << 18;
const HOUR_MS: u64 = 60 * WINDOW_MS;

/// Where an erased click was. Names are hashed, and minutes count from 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Reach {
    Day,
    Minute(u64),
    Source(u64),
    SourceMinute(u64, u64),
    /// A source in which it may have been part of a slow drip on all campaigns.
    Drip(u64),
    Campaign(u64),
    CampaignMinute(u64, u64),
    Publisher(u64),
}

fn hash(name: &str) -> u64 {
    XxHash64::oneshot(0, name.as_bytes())
}

/// What an erasure leaves of a click, and whether it had a user.
#[derive(Debug, Clone, Copy)]
pub struct Whereabouts<'a> {
    pub event_time_ms: UnixMillis,
    pub campaign_id: u64,
    pub source: &'a str,
    pub publisher: &'a str,
    pub has_user: bool,
}

impl<'a> From<&Sighting<'a>> for Whereabouts<'a> {
    fn from(click: &Sighting<'a>) -> Whereabouts<'a> {
        let Sighting { event_time_ms, campaign_id, source, publisher, .. } = *click;
        Whereabouts { event_time_ms, campaign_id, source, publisher, has_user: click.has_user() }
    }
}

/// Some of the erased clicks of a day.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Erased {
    reaches: BTreeSet<Reach>,
    reaches_all: bool,
    /// For each hour of arrival, whether all its clicks are erased, as expiry leaves them.
    hours: BTreeMap<u64, bool>,
}

impl Erased {
    /// For a day that has lost clicks, of which nothing is known.
    pub fn anywhere() -> Erased {
        Erased { reaches_all: true, ..Erased::default() }
    }

    pub fn is_empty(&self) -> bool {
        !self.has(Reach::Day)
    }

    /// `reason`: that of the click's verdict, if it is known.
    pub fn add<'a>(&mut self, click: impl Into<Whereabouts<'a>>, reason: Option<Reason>) {
        let click = click.into();
        let (source, minute, campaign) = (hash(click.source), click.event_time_ms / WINDOW_MS, click.campaign_id);
        self.extend([Reach::Day, Reach::Minute(minute), Reach::Source(source), Reach::SourceMinute(source, minute)]);
        self.extend([Reach::Campaign(campaign), Reach::CampaignMinute(campaign, minute)]);
        self.extend((!click.publisher.is_empty()).then(|| Reach::Publisher(hash(click.publisher))));
        self.extend(matches!(reason, None | Some(Reason::SlowDrip)).then_some(Reach::Drip(source)));
    }

    /// Takes every click that is erased, or has a user or an address.
    pub fn note_arrival(&mut self, arrival_ms: UnixMillis, is_erased: bool) {
        *self.hours.entry(arrival_ms / HOUR_MS).or_insert(true) &= is_erased;
    }

    pub fn merge(&mut self, other: Erased) {
        self.reaches_all |= other.reaches_all;
        self.extend(other.reaches);
        other.hours.into_iter().for_each(|(hour, is_erased)| self.note_arrival(hour * HOUR_MS, is_erased));
    }

    /// Whether these clicks may have helped to find the click for this reason.
    pub fn may_have_convicted<'a>(&self, click: impl Into<Whereabouts<'a>>, reason: Reason) -> bool {
        let click = click.into();
        let (source, minute, campaign) = (hash(click.source), click.event_time_ms / WINDOW_MS, click.campaign_id);
        let mut minutes = minute.saturating_sub(1)..=minute + 1;
        match reason {
            Reason::Robot | Reason::MissingToken | Reason::ForgedToken => false,
            Reason::DeniedAddress | Reason::DeniedUser | Reason::Reputation => false,
            Reason::Velocity | Reason::Burst | Reason::Geography | Reason::DataCentre => {
                minutes.any(|minute| self.shares_minute(click, minute))
            }
            Reason::AddressVelocity => minutes.any(|minute| self.has(Reach::Minute(minute))),
            Reason::UniformTraffic => self.has(Reach::Day),
            Reason::Model => self.shares_minute(click, minute),
            Reason::Drain => minutes.any(|minute| self.has(Reach::CampaignMinute(campaign, minute))),
            Reason::SlowDrip => self.has(Reach::Campaign(campaign)) || self.has(Reach::Drip(source)),
            Reason::Rotation => self.has(Reach::Source(source)),
            Reason::FreshUsers => {
                self.has(Reach::Campaign(campaign)) || self.has(Reach::Publisher(hash(click.publisher)))
            }
        }
    }

    /// Whether the click may be found for this reason only because these clicks are erased.
    pub fn may_have_acquitted<'a>(&self, click: impl Into<Whereabouts<'a>>, reason: Reason) -> bool {
        let click = click.into();
        match reason {
            Reason::Model => self.shares_minute(click, click.event_time_ms / WINDOW_MS),
            Reason::Rotation => self.has(Reach::Source(hash(click.source))),
            Reason::FreshUsers | Reason::UniformTraffic => self.has(Reach::Day),
            // An erasure takes all clicks of an address or none. Expiry may take those on its other campaigns.
            Reason::Drain | Reason::SlowDrip if !click.has_user => {
                self.reaches_all || self.hours.values().any(|is_erased| *is_erased)
            }
            _ => false,
        }
    }

    /// A user belongs to one source, and an address does not.
    fn shares_minute(&self, click: Whereabouts<'_>, minute: u64) -> bool {
        self.has(if click.has_user { Reach::SourceMinute(hash(click.source), minute) } else { Reach::Minute(minute) })
    }

    fn has(&self, reach: Reach) -> bool {
        self.reaches_all || self.reaches.contains(&reach)
    }

    fn extend(&mut self, reaches: impl IntoIterator<Item = Reach>) {
        if !self.reaches_all {
            self.reaches.extend(reaches);
            self.reaches_all = self.reaches.len() > REACHES_MAX;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn click(campaign_id: u64, minute: u64) -> Sighting<'static> {
        Sighting {
            campaign_id,
            event_time_ms: minute * WINDOW_MS,
            source: "web",
            user_id: "ann",
            ..Sighting::default()
        }
    }

    #[test]
    fn an_erased_click_bears_only_on_the_rules_that_could_have_counted_it() {
        let mut erased = Erased::default();
        erased.add(&click(1, 10), Some(Reason::Drain));
        let reasons = [Reason::Drain, Reason::Burst, Reason::SlowDrip, Reason::DeniedUser];
        let convicted = |click: Sighting<'_>| reasons.map(|reason| erased.may_have_convicted(&click, reason));
        assert_eq!(convicted(click(1, 11)), [true, true, true, false]);
        assert_eq!(convicted(click(1, 12)), [false, false, true, false]);
        assert_eq!(convicted(click(2, 9)), [false, true, false, false]);
        assert_eq!(convicted(Sighting { source: "app", ..click(2, 10) }), [false; 4]);

        let reasons = [Reason::Model, Reason::Rotation, Reason::SlowDrip];
        let acquitted = |erased: &Erased, click: Sighting<'_>| reasons.map(|r| erased.may_have_acquitted(&click, r));
        let office = Sighting { user_id: "", source: "app", ..click(2, 11) };
        assert_eq!(acquitted(&erased, click(2, 10)), [true, true, false]);
        assert_eq!(acquitted(&erased, office), [false; 3]);
        erased.note_arrival(0, true);
        assert_eq!(acquitted(&erased, office), [false, false, true], "an hour has expired");
    }
}
