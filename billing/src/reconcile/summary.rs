//! What a reconciliation found of a day, and when it pages.

use std::collections::BTreeSet;

use clicktally_database::Day;
use clicktally_database::billing::{Amounts, CampaignAmounts, CurrencyAmounts, DayTotals, LogGap};
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Currency;
use serde::Serialize;

use super::explain::Cause;
use crate::error::BillingError;

/// Page when more than one in this many of the batch's clicks differs without an explanation.
const UNEXPLAINED_ONE_IN: u64 = 1_000;

/// A day's click totals, and the differing clicks by cause. The numbers are absolute, so differences of opposite sign
/// do not cancel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ReconciliationSummary {
    pub day: Day,
    /// Distinct valid clicks that the batch counted.
    pub batch_clicks: u64,
    /// Distinct valid clicks that the stream counted, excluding late clicks.
    pub stream_clicks: u64,
    pub billed_clicks: u64,
    pub late: u64,
    pub skipped: u64,
    pub imported: u64,
    /// Clicks that were assigned to another campaign. Each counts under the billed campaign, and again under the
    /// campaign for which the stream counted it.
    pub assigned: u64,
    pub collision: u64,
    pub duplicate: u64,
    pub invalid: u64,
    pub stream_pending: u64,
    pub unexplained: u64,
    pub budget_cap: u64,
    pub stopped: u64,
    pub unknown_campaign: u64,
    pub currency_changed: u64,
    /// Campaigns whose amounts differ without a cause: see `billing.reconciled_amount`.
    pub unexplained_amounts: u64,
    /// The day's amounts, totalled by currency.
    pub amounts: Vec<CurrencyAmounts>,
    /// Offset ranges of the raw topic that an operator has skipped or declared lost. Clicks that the archive could not
    /// read either are counted by neither side.
    pub gaps: Vec<LogGap>,
}

/// The amounts of all campaigns in one currency.
fn totals_in(currency: Option<Currency>, campaigns: &[CampaignAmounts]) -> Result<CurrencyAmounts, BillingError> {
    let of_currency = campaigns.iter().filter(|row| row.currency == currency || is_broken("currencies-added"));
    let total = of_currency.map(|row| row.amounts).try_fold(Amounts::default(), Amounts::checked_add);
    let amounts = total.ok_or(BillingError::Overflow("the amounts of a day"))?;
    Ok(CurrencyAmounts { currency, amounts })
}

/// Whether the unexplained amount exceeds 0.1 % of the batch's amount.
fn amounts_page(of_currency: &CurrencyAmounts) -> bool {
    let CurrencyAmounts { amounts, .. } = of_currency;
    i128::from(amounts.unexplained_micros) * i128::from(UNEXPLAINED_ONE_IN) > i128::from(amounts.batch_micros)
}

impl ReconciliationSummary {
    /// Whether to page an operator: more than 0.1 % of the batch's clicks, or of its amount in some currency, is
    /// unexplained.
    pub fn pages(&self) -> bool {
        let is_miscounted = self.unexplained.saturating_mul(UNEXPLAINED_ONE_IN) > self.batch_clicks;
        is_miscounted || (self.amounts.iter().any(amounts_page) && !is_broken("amounts-uncompared"))
    }

    /// Whether at most 0.1 % of the clicks are still pending in the stream. Beyond that, pending windows could hide any
    /// difference.
    pub fn is_whole(&self) -> bool {
        self.stream_pending.saturating_mul(UNEXPLAINED_ONE_IN) <= self.batch_clicks
    }

    pub(super) fn new(
        day: Day,
        totals: DayTotals,
        sum: impl Fn(Cause) -> u64,
        amounts: &[CampaignAmounts],
        gaps: Vec<LogGap>,
    ) -> Result<ReconciliationSummary, BillingError> {
        let currencies: BTreeSet<Option<Currency>> = amounts.iter().map(|row| row.currency).collect();
        Ok(ReconciliationSummary {
            day,
            batch_clicks: totals.batch_clicks,
            stream_clicks: totals.stream_clicks,
            billed_clicks: totals.billed_clicks,
            late: sum(Cause::Late),
            skipped: sum(Cause::Skipped),
            imported: sum(Cause::Imported),
            assigned: sum(Cause::Assigned),
            collision: sum(Cause::Collision),
            duplicate: sum(Cause::Duplicate),
            invalid: sum(Cause::Invalid),
            stream_pending: sum(Cause::StreamPending),
            unexplained: sum(Cause::Unexplained),
            budget_cap: sum(Cause::BudgetCap),
            stopped: sum(Cause::Stopped),
            unknown_campaign: sum(Cause::UnknownCampaign),
            currency_changed: sum(Cause::CurrencyChanged),
            unexplained_amounts: amounts.iter().filter(|row| row.amounts.unexplained_micros > 0).count() as u64,
            amounts: currencies.into_iter().map(|currency| totals_in(currency, amounts)).collect::<Result<_, _>>()?,
            gaps,
        })
    }
}

/// Logs the summary, as an error if it pages. Nodes export it as metrics (`figures`).
pub(super) fn report(summary: &ReconciliationSummary) {
    let (day, unexplained, batch_clicks) = (summary.day, summary.unexplained, summary.batch_clicks);
    for LogGap { shard, offset_from, offset_to, decided_by, reason, .. } in &summary.gaps {
        let shard = shard.0;
        tracing::warn!(%day, shard, offset_from, offset_to, decided_by, reason, "the day has offsets that were skipped or lost");
    }
    if summary.pages() {
        let campaigns = summary.unexplained_amounts;
        tracing::error!(%day, unexplained, batch_clicks, campaigns, "stream and batch differ by more than 0.1 % without a \
            cause: compare billing.reconciliation and billing.reconciled_amount with the archive and the terms before \
            finalising the day");
    } else {
        tracing::info!(%day, unexplained, batch_clicks, late = summary.late, "reconciled");
    }
}
