//! The rule that names causes. Pure: one window's facts go in, signed click counts by cause come out.

use std::collections::BTreeMap;

use clicktally_proto::fault::is_broken;
use serde::{Deserialize, Serialize};

/// Why batch and stream differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// The click arrived after its window was final: the batch bills it, and the stream did not count it.
    Late,
    /// An operator told the stream to skip the click's record: the batch bills it, and the stream did not count it.
    Skipped,
    /// The click was imported into the archive and was never in Kafka, so only the batch counts it.
    Imported,
    /// The click names an unknown campaign and is assigned to another. The stream counted it for the named campaign,
    /// and the batch bills the assigned one.
    Assigned,
    /// The click has the id of another click, so the stream dropped it as a duplicate. The batch bills it.
    Collision,
    /// The stream counted a duplicate that it did not recognise, because it has another window or ad. The batch does
    /// not bill it.
    Duplicate,
    /// One side counts the click as valid, and the other as invalid.
    Invalid,
    /// The click is counted but not billed, because it exceeds the budget (campaign scope).
    BudgetCap,
    /// The click is counted but not billed, because it came long after the campaign was stopped (campaign scope).
    Stopped,
    /// The click is counted but not billed, because its campaign has no terms (campaign scope).
    UnknownCampaign,
    /// The click was not billed because its campaign changed currency later (campaign scope). Only results of older
    /// builds have this cause: such clicks are now billed in their own currency.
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

    /// The scope of the rows in `billing.reconciliation` that count this cause. Counting differences are known per
    /// window, but unbilled clicks only per campaign.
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
    /// Valid clicks that the stream set aside as late, and that the batch counts from the same record.
    pub late: i64,
    /// Valid clicks that the batch counts from a record that an operator told the stream to skip.
    pub skipped: i64,
    /// Valid clicks that the batch counts from an import.
    pub imported: i64,
    /// Valid clicks that an assignment has moved into this window, or out of it after the stream counted them.
    pub assigned: i64,
    /// Valid clicks that have the id of an earlier click which the stream still remembered.
    pub collisions: i64,
    /// Clicks that only a verdict makes valid. `made_invalid` counts the opposite case.
    pub made_valid: i64,
    pub made_invalid: i64,
    /// Valid copies that the stream has counted in this window, of clicks whose first copy is elsewhere.
    pub strayed_copies: i64,
    /// Whether the window is final in the stream, so that its counts cannot change.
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
