//! Which ratios a click fails, and why. A cause is made of fixed words, never of a sender's text.

use std::collections::BTreeMap;

use clicktally_capture::click_fields::{ClickRefusal, IncomingClick};
use clicktally_proto::click::json_object::JsonError;
use clicktally_proto::click::record::Click;
use clicktally_proto::click::shared_id::is_placeholder;
use clicktally_proto::click::unusable::Unusable;
use clicktally_proto::identity::ids::ClickId;

use super::doubt::{self, Doubt};

/// A timely click is dated at most so far from its arrival.
const TIMELY_MS: u64 = 5 * 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    Completeness,
    Validity,
    Timeliness,
    Duplicates,
    Identity,
}

impl Measure {
    pub const ALL: [Measure; 5] =
        [Measure::Completeness, Measure::Validity, Measure::Timeliness, Measure::Duplicates, Measure::Identity];

    pub fn as_str(self) -> &'static str {
        match self {
            Measure::Completeness => "completeness",
            Measure::Validity => "validity",
            Measure::Timeliness => "timeliness",
            Measure::Duplicates => "duplicates",
            Measure::Identity => "identity",
        }
    }
}

/// A word, and the field that it concerns or nothing. Its name is both together.
pub(super) type Cause = (&'static str, &'static str);

const CLOCK_AHEAD: Cause = ("clock_ahead", "");
/// With these, the fraud rules miss a flood, and visitors with equal browsers are one click.
const HIDDEN_VISITOR: [doubt::Cause; 2] = [doubt::Cause::MissingAddress, doubt::Cause::UndeclaredProxy];

/// What is known of some clicks of one source.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(super) received: u64,
    pub(super) accepted: u64,
    pub(super) faults: BTreeMap<(Measure, Cause), u64>,
    /// Of the accepted clicks that have an event id and are new to this node.
    pub(super) new_ids: Vec<ClickId>,
}

impl Findings {
    /// One refusal without a click that could be checked. An unreadable body has an unknown number of clicks.
    pub(crate) fn of_unread(cause: &'static str) -> Findings {
        Findings { received: 1, faults: [((Measure::Validity, (cause, "")), 1)].into(), ..Findings::default() }
    }

    pub(crate) fn note_refused(&mut self, refusal: &ClickRefusal) {
        let field = IncomingClick::FIELDS.into_iter().find(|known| refusal.field() == Some(*known)).unwrap_or("field");
        let (also, cause) = match refusal {
            ClickRefusal::Missing(_) => (Some(Measure::Completeness), ("missing_", field)),
            ClickRefusal::UnknownAd(_) => (Some(Measure::Completeness), ("unknown_ad", "")),
            ClickRefusal::Ahead { .. } => (Some(Measure::Timeliness), CLOCK_AHEAD),
            ClickRefusal::Behind { .. } => (Some(Measure::Timeliness), ("too_old", "")),
            ClickRefusal::Malformed(JsonError::NotAnObject(_)) => (None, ("malformed_json", "")),
            ClickRefusal::TooLong { .. } => (None, ("too_long_", field)),
            _ => (None, ("invalid_", field)),
        };
        self.received += 1;
        for measure in also.into_iter().chain([Measure::Validity]) {
            self.note(measure, cause, 1);
        }
    }

    pub(crate) fn note_accepted(&mut self, click: &Click) {
        self.received += 1;
        self.accepted += 1;
        if !click.user_id.is_empty() && is_placeholder(click.user_id.as_bytes()) {
            self.note(Measure::Identity, ("placeholder_", "user_id"), 1);
        }
        if click.event_time_ms.abs_diff(click.ingest_time_ms) > TIMELY_MS {
            let is_ahead = click.event_time_ms > click.ingest_time_ms;
            self.note(Measure::Timeliness, if is_ahead { CLOCK_AHEAD } else { ("late", "") }, 1);
        }
    }

    /// An accepted click fails completeness once: by its campaign, or else by the first field that was left out.
    pub(crate) fn note_incomplete(&mut self, lacks_campaign: bool, dropped: &[(&'static str, Unusable)]) {
        if lacks_campaign {
            self.note(Measure::Completeness, ("unknown_campaign", ""), 1);
        } else if let Some((field, _)) = dropped.first() {
            self.note(Measure::Completeness, ("dropped_", field), 1);
        }
    }

    /// A posted click has the event id of a click with another user and time.
    pub(crate) fn note_shared_id(&mut self) {
        self.note(Measure::Identity, ("shared_", "event_id"), 1);
    }

    /// Another visitor has followed a link that has counted already.
    pub(crate) fn note_shared_link(&mut self) {
        self.note(Measure::Duplicates, ("link_shared", ""), 1);
    }

    /// A tracker's click was taken without some fields, or without its visitor's address. It fails the ratio once.
    pub(crate) fn note_unusable(&mut self, doubts: &[Doubt]) {
        let unusable =
            doubts.iter().filter(|doubt| matches!(doubt.cause, doubt::Cause::Unfilled | doubt::Cause::Invalid));
        let field = |doubt: &Doubt| IncomingClick::FIELDS.into_iter().find(|known| *known == doubt.parameter);
        if let Some(field) = unusable.filter_map(field).next() {
            self.note(Measure::Identity, ("placeholder_", field), 1);
        } else if let Some(hidden) = doubts.iter().find(|doubt| HIDDEN_VISITOR.contains(&doubt.cause)) {
            self.note(Measure::Identity, (hidden.cause.as_str(), ""), 1);
        }
    }

    /// The ids of one request's stored clicks: those that are new to this node, and those that it had seen.
    pub(crate) fn note_ids(&mut self, new_ids: Vec<ClickId>, mut repeated: Vec<ClickId>) {
        if !repeated.is_empty() {
            repeated.sort_unstable_by_key(|id| id.0);
            let copies_of = |id: &ClickId| {
                repeated.partition_point(|one| one.0 <= id.0) - repeated.partition_point(|one| one.0 < id.0)
            };
            let in_request: usize = new_ids.iter().map(copies_of).sum();
            self.note(Measure::Duplicates, ("repeated_in_request", ""), in_request as u64);
            self.note(Measure::Duplicates, ("sent_again", ""), repeated.len().saturating_sub(in_request) as u64);
        }
        self.new_ids = new_ids;
    }

    pub(super) fn note(&mut self, measure: Measure, cause: Cause, clicks: u64) {
        if clicks > 0 {
            *self.faults.entry((measure, cause)).or_default() += clicks;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(findings: &Findings) -> Vec<String> {
        let faults = findings.faults.iter();
        faults
            .map(|((measure, (word, field)), clicks)| format!("{} {word}{field} {clicks}", measure.as_str()))
            .collect()
    }

    #[test]
    fn a_refused_click_is_invalid_and_a_cause_never_repeats_the_text_of_a_sender() {
        let mut findings = Findings::default();
        for refusal in [
            ClickRefusal::Missing("ad_id"),
            ClickRefusal::Behind { off_ms: 2, limit_ms: 1 },
            ClickRefusal::Malformed(JsonError::Twice("<script>".to_owned())),
        ] {
            findings.note_refused(&refusal);
        }
        let expected = [
            "completeness missing_ad_id 1",
            "validity invalid_field 1",
            "validity missing_ad_id 1",
            "validity too_old 1",
            "timeliness too_old 1",
        ];
        assert_eq!(named(&findings), expected);
        assert_eq!((findings.received, findings.accepted), (3, 0));
    }

    #[test]
    fn a_visitor_whom_a_proxy_hides_fails_identity() {
        let mut findings = Findings::default();
        for cause in [doubt::Cause::MissingAddress, doubt::Cause::UndeclaredProxy, doubt::Cause::Unknown] {
            findings.note_unusable(&[Doubt::of_request(cause)]);
        }
        assert_eq!(named(&findings), ["identity missing_address 1", "identity undeclared_proxy 1"]);
    }

    #[test]
    fn five_minutes_are_timely_in_both_directions() {
        let mut findings = Findings::default();
        for event_time_ms in [699_999, 700_000, 1_300_000, 1_300_001] {
            findings.note_accepted(&Click { event_time_ms, ingest_time_ms: 1_000_000, ..Click::default() });
        }
        assert_eq!(named(&findings), ["timeliness clock_ahead 1", "timeliness late 1"]);
    }

    #[test]
    fn a_repeat_within_a_request_differs_from_a_retry() {
        let mut findings = Findings::default();
        findings.note_ids([1, 2].map(ClickId).into(), [2, 9, 2].map(ClickId).into());
        assert_eq!(named(&findings), ["duplicates repeated_in_request 2", "duplicates sent_again 1"]);
    }

    #[test]
    fn a_placeholder_is_a_fault_but_a_missing_user_id_is_none() {
        let mut findings = Findings::default();
        for user_id in ["", "ann", "{user_id}"] {
            findings.note_accepted(&Click { user_id: user_id.to_owned(), ..Click::default() });
        }
        assert_eq!(named(&findings), ["identity placeholder_user_id 1"]);
    }
}
