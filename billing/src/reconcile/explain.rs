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
    pub const ALL: [Cause; 12] = [
        Cause::Late,
        Cause::Skipped,
        Cause::Imported,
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_lost_click_of_a_final_window_is_unexplained() {
        let cell =
            ComparedWindow { batch_clicks: 10, stream_clicks: 7, late: 2, is_final: true, ..ComparedWindow::default() };
        assert_eq!(explain(&cell), BTreeMap::from([(Cause::Late, 2), (Cause::Unexplained, 1)]));
        let skipped = ComparedWindow { skipped: 5, ..cell };
        assert_eq!(explain(&skipped), BTreeMap::from([(Cause::Late, 2), (Cause::Skipped, 1)]));
        let open = ComparedWindow { is_final: false, ..cell };
        assert_eq!(explain(&open), BTreeMap::from([(Cause::Late, 2), (Cause::StreamPending, 1)]));
    }

    #[test]
    fn counting_twice_is_never_pending_nor_late() {
        let cell = ComparedWindow { batch_clicks: 10, stream_clicks: 11, late: 5, ..ComparedWindow::default() };
        assert_eq!(explain(&cell), BTreeMap::from([(Cause::Unexplained, -1)]));
        let strayed = ComparedWindow { strayed_copies: 1, ..cell };
        assert_eq!(explain(&strayed), BTreeMap::from([(Cause::Duplicate, -1)]));
    }

    #[test]
    fn a_verdict_that_differs_is_named() {
        let cell = ComparedWindow {
            batch_clicks: 8,
            batch_invalid: 4,
            stream_clicks: 10,
            stream_invalid: 2,
            ..ComparedWindow::default()
        };
        assert_eq!(explain(&cell), BTreeMap::from([(Cause::Invalid, -2)]));
        // One came late and is invalid, so the sums hide that a verdict made another one valid.
        let hidden =
            ComparedWindow { batch_clicks: 1, batch_invalid: 1, stream_invalid: 1, ..ComparedWindow::default() };
        assert_eq!(explain(&ComparedWindow { made_valid: 1, ..hidden }), BTreeMap::from([(Cause::Invalid, 1)]));
        assert!(!explain(&hidden).contains_key(&Cause::Invalid));
    }

    proptest! {
        #[test]
        fn the_causes_sum_to_the_difference(
            batch_clicks in 0_i64..50, stream_clicks in 0_i64..50, batch_invalid in 0_i64..9, stream_invalid in 0_i64..9,
            late in 0_i64..9, skipped in 0_i64..9, imported in 0_i64..9, made_valid in 0_i64..9, made_invalid in 0_i64..9,
            collisions in 0_i64..9, strayed_copies in 0_i64..9, is_final: bool) {
            let cell = ComparedWindow {
                batch_clicks, batch_invalid, stream_clicks, stream_invalid, late, skipped, imported, made_valid,
                made_invalid, collisions, strayed_copies, is_final
            };
            let difference = batch_clicks - stream_clicks;
            let causes = explain(&cell);
            prop_assert_eq!(causes.values().sum::<i64>(), difference);
            prop_assert!(causes.values().all(|part| *part != 0 && (*part > 0) == (difference > 0)));
        }
    }
}
