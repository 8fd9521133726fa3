//! Shows the last reconciliation of each day, the stages of the nightly run and the unknown campaigns on `/metrics` of every node.
//!
//! *Reads* PostgreSQL every minute. *Writes* gauges, and `billing.unknown_live`. *Promises*: what the gauges show is as old as
//! `clicktally_reconciliation_read_timestamp_seconds` says. *On restart* it reads at once.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use clicktally_billing::reconcile::ReconciliationFigures;
use clicktally_database::Database;
use clicktally_database::billing::unknown_campaigns::{find_live_unknown, unknown_campaigns};
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::clock::Clock;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use prometheus::IntGauge;

static UNKNOWN_CLICKS: LazyLock<IntGauge> = LazyLock::new(|| {
    let help =
        "Valid clicks that nobody is billed for, because their campaigns had no terms, and that have no decision";
    registered(IntGauge::new("clicktally_billing_unknown_campaign_clicks", help).expect(FIXED))
});

pub(crate) const PART: Part =
    Part::Job { name: "reconciliation metrics", consequence: "/metrics shows old reconciliations" };

pub(crate) struct ReconciliationMetrics {
    pub database: Database,
    pub clock: Arc<dyn Clock>,
    pub figures: ReconciliationFigures,
}

#[async_trait]
impl Job for ReconciliationMetrics {
    fn plan(&self) -> Plan {
        LazyLock::force(&UNKNOWN_CLICKS);
        Plan::every(Duration::from_secs(60), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        // The time before the question: what changes meanwhile is not shown.
        self.figures.refresh(&self.database, self.clock.now_ms()).await?;
        super::stages::refresh_metrics(&self.database).await?;
        find_live_unknown(&self.database).await?;
        UNKNOWN_CLICKS.set(unknown_campaigns(&self.database, None, 1).await?.clicks);
        Ok(Progress::Done)
    }
}
