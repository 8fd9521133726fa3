//! The changes of the catalogue in a run: an advertiser raises the price of a campaign again and again. The batch bills
//! by the terms in PostgreSQL, so each price that was acknowledged must be there in the end.
//!
//! A request without an answer may have set its price, or not.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::budget_watch::{ENDLESS_MICROS, terms};
use crate::checks::{Invariant, Violation};
use crate::click_audit::{Checked, ClickAudit};
use crate::cluster_client::ClusterClient;
use crate::eventually::while_it_progresses;
use crate::workload::Workload;

/// It has no clicks.
const CAMPAIGN: u32 = 9_000_004;
const CHANGE_EVERY: Duration = Duration::from_millis(500);

/// The n-th price is n micros.
#[derive(Debug, Default)]
pub struct SetPrices {
    pub sent: i64,
    pub acknowledged: BTreeSet<i64>,
}

pub fn start(client: ClusterClient) -> Workload<SetPrices> {
    Workload::repeat(CHANGE_EVERY, async move |prices: &mut SetPrices| {
        prices.sent += 1;
        let terms = terms(CAMPAIGN.into(), prices.sent, ENDLESS_MICROS, 0);
        if client.put(&format!("/v1/campaigns/{CAMPAIGN}"), &terms).await.is_ok() {
            prices.acknowledged.insert(prices.sent);
        }
    })
}

impl SetPrices {
    pub async fn check(&self, audit: &ClickAudit) -> Checked {
        let all_are_there = while_it_progresses("PostgreSQL has every price", audit.patience, async || {
            self.compare(&audit.database.prices(CAMPAIGN.into()).await?.into_iter().collect())
        });
        let invariant = Invariant::TermsHeld;
        let violation = all_are_there.await.err().map(|error| Violation { invariant, detail: format!("{error:#}") });
        let compared = format!("{} acknowledged prices with the terms in PostgreSQL", self.acknowledged.len());
        Checked { invariant, compared, violations: violation.into_iter().collect() }
    }

    /// Fails unless `found` has every acknowledged price, and only prices that were sent.
    pub fn compare(&self, found: &BTreeSet<i64>) -> anyhow::Result<()> {
        anyhow::ensure!(self.acknowledged.len() > 1, "no change of the price was acknowledged");
        let lost: Vec<&i64> = self.acknowledged.difference(found).collect();
        anyhow::ensure!(lost.is_empty(), "it lacks the acknowledged prices {lost:?}");
        anyhow::ensure!(
            found.iter().all(|price| (1..=self.sent).contains(price)),
            "it has a price that was never sent"
        );
        Ok(())
    }
}
