//! Notes that the cluster works, and shows the open episodes, on every node that serves.
//!
//! *Reads* its replicas and `reports.anomaly`. *Writes* `audit.served_minute`, and gauges.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use clicktally_anomaly::Kind;
use clicktally_database::Database;
use clicktally_database::anomalies::Series;
use clicktally_database::anomalies::episodes::{count_open, lag_s};
use clicktally_database::anomalies::outages::note_served;
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::clock::Clock;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_state::group_state::GroupState;
use prometheus::{IntGauge, IntGaugeVec, Opts};

const PART: Part = Part::Job { name: "anomaly watch", consequence: "this node's metrics of anomalies are out of date" };

static OPEN: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    let options = Opts::new("clicktally_anomalies_open", "Open episodes of spikes and drops in the whole cluster");
    registered(IntGaugeVec::new(options, &["scope", "kind"]).expect(FIXED))
});
static LAG: LazyLock<IntGauge> = LazyLock::new(|| {
    let help = "How far the checks for anomalies are behind the final minutes";
    registered(IntGauge::new("clicktally_anomaly_lag_seconds", help).expect(FIXED))
});

/// Shows all series before PostgreSQL is reachable.
pub(crate) fn register_metrics() {
    LazyLock::force(&LAG);
    show_open(&[]);
}

fn show_open(open: &[(String, String, i64)]) {
    for scope in Series::SCOPES {
        for kind in [Kind::Spike.as_str(), Kind::Drop.as_str()] {
            let found = open.iter().find(|row| row.0 == scope && row.1 == kind);
            OPEN.with_label_values(&[scope, kind]).set(found.map_or(0, |row| row.2));
        }
    }
}

pub(super) struct Watch {
    pub(super) database: Database,
    pub(super) groups: Arc<[Group]>,
    pub(super) clock: Arc<dyn Clock>,
    /// With a longer lag, all budgets pause.
    pub(super) counting_lag_max_ms: u64,
}

#[async_trait]
impl Job for Watch {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(10), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let oldest_ms = self.clock.now_ms().saturating_sub(self.counting_lag_max_ms);
        if self.groups.iter().all(|group| group.read(GroupState::complete_to_ms) >= oldest_ms) {
            note_served(&self.database).await?;
        }
        show_open(&count_open(&self.database).await?);
        LAG.set(lag_s(&self.database).await?);
        Ok(Progress::Done)
    }
}
