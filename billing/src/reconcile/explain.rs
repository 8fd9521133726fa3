//! The rule that names causes. Pure: one window's facts go in, signed click counts by cause come out.

use std::collections::BTreeMap;

use clicktally_proto::fault::is_broken;
use serde::{Deserialize, Serialize};

/// Why batch and stream differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// Came after the window was final: billed, not counted.
    Late,
    /// In records that an operator let the stream skip: billed, not counted.
    Skipped,
    /// Imported into the archive, and never in the log: billed, not counted.
    Imported,
    /// Names an unknown campaign, and is assigned to another one: counted for the name, billed to the other.
    Assigned,
    /// Has the click id of another click, so the stream took it for a copy: billed, not counted.
    Collision,
    /// A copy dated into another window or named for another ad, which the stream did not know as one: counted, not
    /// billed.
    Duplicate,
    /// Valid to one, invalid to the other.
    Invalid,
    /// Counted, and beyond the budget (campaign scope).
    BudgetCap,
    /// Counted, and long after the campaign was stopped (campaign scope).
    Stopped,
    /// Counted, and without terms (campaign scope).
    UnknownCampaign,
    /// Counted, under terms in a currency since left (campaign scope). Only results of older builds have it: such
    /// clicks are billed in that currency.
    CurrencyChanged,
    /// The window is not final yet: the stream may still count it.
    StreamPending,
    Unexplained,
}

impl Cause {
    pub const ALL: [Cause; 13] = [
        Cause::Late,
        Cause::Skipped,
        Cause::Imported,
        Cause::Assigned,
        Cause::Collision,
        Cause::Duplicate,
        Cause::Invalid,
        Cause::BudgetCap,
        Cause::Stopped,
        Cause::UnknownCampaign,
        Cause::CurrencyChanged,
        Cause::StreamPending,
        Cause::Unexplained,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Cause::Late => "late",
            Cause::Skipped => "skipped",
            Cause::Imported => "imported",
            Cause::Assigned => "assigned",
            Cause::Collision => "collision",
            Cause::Duplicate => "duplicate",
            Cause::Invalid => "invalid",
            Cause::BudgetCap => "budget_cap",
            Cause::Stopped => "stopped",
            Cause::UnknownCampaign => "unknown_campaign",
            Cause::CurrencyChanged => "currency_changed",
            Cause::StreamPending => "stream_pending",
            Cause::Unexplained => "unexplained",
        }
    }

    /// The rows of `billing.reconciliation` that count a day's clicks of this cause. Windows show what the stream
    /// missed; what was not billed is known per campaign only.
    pub fn scope(self) -> &'static str {
        match self {
            Cause::BudgetCap | Cause::Stopped | Cause::UnknownCampaign | Cause::CurrencyChanged => "campaign",
            Cause::Late
            | Cause::Skipped
            | Cause::Imported
            | Cause::Assigned
            | Cause::Collision
            | Cause::Duplicate
            | Cause::Invalid
            | Cause::StreamPending
            | Cause::Unexplained => "ad_minute",
        }
    }
}

/// What is known of one (ad, campaign, minute).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ComparedWindow {
    pub batch_clicks: i64,
    pub batch_invalid: i64,
    pub stream_clicks: i64,
    pub stream_invalid: i64,
    /// Valid clicks the stream put aside as late, and the batch counts from that very record.
    pub late: i64,
    /// Valid clicks that the batch counts from a record the stream was let to skip.
    pub skipped: i64,
    /// Valid clicks that the batch counts from an import.
    pub imported: i64,
    /// Valid clicks that an assignment has moved into this window, or out of it after the stream counted them.
    pub assigned: i64,
    /// Valid clicks that have the click id of an earlier one which the stream still knew.
    pub collisions: i64,
    /// Clicks that only a verdict makes valid, and those that only a verdict makes invalid.
    pub made_valid: i64,
    pub made_invalid: i64,
    /// Valid copies that the stream has counted in this window, of clicks whose first copy is elsewhere.
    pub strayed_copies: i64,
    /// The stream will not touch this window again.
    pub is_final: bool,
}

/// Splits `batch_clicks − stream_clicks` by cause; the parts sum to it, none is zero, all have its sign. A cause
/// explains at most as much as its own evidence. An excess of the stream is never pending: windows only grow.
pub fn explain(window: &ComparedWindow) -> BTreeMap<Cause, i64> {
    let mut causes = BTreeMap::new();
    let mut left = window.batch_clicks - window.stream_clicks;
    let mut attribute = |cause, at_most: i64| {
        let part = if left > 0 { left.min(at_most.max(0)) } else { left.max(-at_most.max(0)) };
        if part != 0 {
            causes.insert(cause, part);
            left -= part;
        }
    };
    let is_deficit = window.batch_clicks > window.stream_clicks;
    attribute(Cause::Assigned, window.assigned);
    if is_deficit {
        attribute(Cause::Late, window.late);
        attribute(Cause::Skipped, window.skipped);
        attribute(Cause::Imported, window.imported);
        attribute(Cause::Collision, if is_broken("collision-unexplained") { 0 } else { window.collisions });
        attribute(Cause::Invalid, window.made_valid.max(window.stream_invalid - window.batch_invalid));
        attribute(Cause::StreamPending, if window.is_final { 0 } else { i64::MAX });
    } else {
        attribute(Cause::Duplicate, window.strayed_copies);
        attribute(Cause::Invalid, window.made_invalid.max(window.batch_invalid - window.stream_invalid));
    }
    attribute(Cause::Unexplained, i64::MAX);
    assert_eq!(left, 0, "the causes together explain the whole difference");
    causes
}
