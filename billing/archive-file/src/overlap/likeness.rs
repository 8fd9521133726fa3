//! Whether two records with different identities are one click.

use std::hash::BuildHasher;
use std::net::IpAddr;

use clicktally_fraud_marks::sender::is_private;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::shared_id::is_placeholder;
use clicktally_proto::event_time::UnixMillis;
use foldhash::quality::FixedState;

use crate::rows::ArchivedClick;

/// How far the times of one click may differ between two logs. A log has whole seconds, and may date a request by its end.
pub(super) const NEAR_S: u64 = 2;
/// The same for records with one event id. A client may date a click when it sends it.
pub const EVENT_NEAR_S: u64 = 60;
/// The event ids that a row's line or an `Idempotency-Key` has given to a click without one.
const GENERATED: [&str; 2] = ["row-", "key-"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Likeness {
    Same,
    Undecided,
    Different,
}

/// What is compared of a click. Each text is a hash, or 0 if it tells nothing.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClickTraits {
    pub(super) ad: u64,
    campaign: u64,
    pub(super) time_ms: UnixMillis,
    /// The click may have happened up to so much later, because its log has only minutes or hours.
    pub(super) vague_ms: u64,
    source: u64,
    pub(super) event: u64,
    pub(super) user: u64,
    pub(super) address: u64,
    agent: u64,
}

/// The fields of a row that [`ClickTraits`] are made of.
pub(super) fn compared(row: &Click) -> ArchivedClick<'_> {
    ArchivedClick {
        click_id: row.click_id,
        campaign_id: row.campaign_id,
        ad_id: row.ad_id,
        event_time_ms: row.event_time_ms,
        event_id: &row.event_id,
        source: &row.source,
        user_id: &row.user_id,
        ip_address: &row.ip_address,
        user_agent: &row.user_agent,
        ..ArchivedClick::default()
    }
}

pub(super) fn has_own_event_id(event_id: &str) -> bool {
    !event_id.is_empty() && !GENERATED.iter().any(|prefix| event_id.starts_with(prefix))
}

/// How much later than these times their clicks may have happened. A spreadsheet saves times without their seconds.
pub fn vague_ms(times_ms: impl Iterator<Item = UnixMillis>) -> u64 {
    let unit_ms = times_ms.fold(3_600_000, |unit_ms, time_ms| {
        [unit_ms, 60_000, 1].into_iter().find(|unit| *unit <= unit_ms && time_ms.is_multiple_of(*unit)).unwrap_or(1)
    });
    unit_ms - 1
}

/// `None` unless both hashes tell something.
fn are_equal(one: u64, other: u64) -> Option<bool> {
    (one != 0 && other != 0).then_some(one == other)
}

impl ClickTraits {
    pub(super) fn of(click: &ArchivedClick<'_>) -> ClickTraits {
        let hash = |text: &str, tells: bool| if tells { FixedState::default().hash_one(text).max(1) } else { 0 };
        // A private address is that of a proxy.
        let address = click.ip_address.parse::<IpAddr>().ok().filter(|address| !is_private(*address));
        ClickTraits {
            ad: click.ad_id,
            campaign: click.campaign_id,
            time_ms: click.event_time_ms,
            vague_ms: 0,
            source: hash(click.source, true),
            event: hash(click.event_id, has_own_event_id(click.event_id)),
            user: hash(click.user_id, !is_placeholder(click.user_id.as_bytes())),
            address: address.map_or(0, |address| FixedState::default().hash_one(address.to_canonical()).max(1)),
            agent: hash(click.user_agent, !click.user_agent.is_empty()),
        }
    }

    /// By the user id, or else by the address and the agent. `None`: the two have neither in common.
    fn is_same_visitor(&self, other: &ClickTraits) -> Option<bool> {
        let has_other_agent = are_equal(self.agent, other.agent).filter(|is_equal| !is_equal);
        are_equal(self.user, other.user).or(has_other_agent).or(are_equal(self.address, other.address))
    }

    /// Whether a record with the same identity is another click. A retry that has only a new time is a copy.
    pub(super) fn is_further_click(&self, first: &ClickTraits) -> bool {
        self.time_ms / 1_000 != first.time_ms / 1_000
            && (self.ad != first.ad || self.is_same_visitor(first) == Some(false))
    }

    /// Both must be of one ad.
    pub(super) fn likeness(&self, other: &ClickTraits) -> Likeness {
        let after_s = |one: &ClickTraits, other: &ClickTraits| {
            (one.time_ms / 1_000).saturating_sub((other.time_ms + other.vague_ms) / 1_000)
        };
        let gap_s = after_s(self, other).max(after_s(other, self));
        let is_exact = (self.time_ms / 1_000).abs_diff(other.time_ms / 1_000) <= NEAR_S;
        let is_same_visitor = self.is_same_visitor(other);
        let has_same_milliseconds = self.time_ms == other.time_ms && !self.time_ms.is_multiple_of(1_000);
        let likeness = match (are_equal(self.event, other.event), is_same_visitor) {
            (Some(true), None | Some(true)) if gap_s <= EVENT_NEAR_S => Likeness::Same,
            _ if gap_s > NEAR_S => Likeness::Different,
            (Some(true), _) | (None, Some(true)) if is_exact => Likeness::Same,
            (None, Some(true)) => Likeness::Undecided,
            // Two systems may each have named the click, or the visitor has clicked twice.
            (Some(false), Some(true)) if self.source != other.source => Likeness::Undecided,
            (None, None) if has_same_milliseconds => Likeness::Same,
            (None, None) => Likeness::Undecided,
            _ => Likeness::Different,
        };
        // One of the two campaigns is wrong, and only the user knows which.
        if likeness == Likeness::Same && self.campaign != other.campaign { Likeness::Undecided } else { likeness }
    }
}
