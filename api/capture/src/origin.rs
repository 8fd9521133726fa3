//! The ways in, and the rules of the gate that differ between them. `docs/reference/clicks.md` has the table for users.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// `POST /v1/clicks`, also by a watcher with `--url`.
    Posted,
    /// A browser has followed a signed link or a tracker.
    Tracked,
    /// `watch --into-log`.
    Watched,
    Imported,
    /// A producer has written the click to Kafka, and it is replayed from the quarantine. Every reader of Kafka must
    /// decode a record alike, without keys and lists, so such a click is only minimised.
    Produced,
}

#[derive(Debug, Clone, Copy)]
#[allow(clippy::struct_excessive_bools)] // Each is a column of the table.
pub(crate) struct OriginRules {
    /// The click may have any age, and counts as arriving when it happened.
    pub(crate) is_history: bool,
    /// The click is enriched, and marked by the lists and the rules for agents.
    pub(crate) is_examined: bool,
    /// The sender is the visitor, and a signature vouches for the click. So it needs no impression token, its user id
    /// may be on the allow list, and an invalid click must not take the identity of the person who comes next.
    pub(crate) is_signed_visit: bool,
}

impl Origin {
    pub(crate) fn rules(self) -> OriginRules {
        let (is_history, is_examined, is_signed_visit) = match self {
            Origin::Posted | Origin::Watched => (false, true, false),
            Origin::Tracked => (false, true, true),
            Origin::Imported => (true, true, false),
            Origin::Produced => (false, false, false),
        };
        OriginRules { is_history, is_examined, is_signed_visit }
    }
}
