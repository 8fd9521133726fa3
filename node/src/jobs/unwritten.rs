//! Tells the budgets of all nodes how long clicks have waited outside Kafka.
//!
//! *Reads* the spool, this node's captures, and what other nodes announce. *Writes* announcements, only while clicks
//! wait. *On restart* the wait of the spool begins at zero.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_budget::WaitingPlace;
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::identity::ids::NodeId;
use clicktally_raft_store::remote_cluster::RemoteCluster;
use clicktally_raft_store::serving::announcer::Announcer;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_stream::budget::UnwrittenClicks;
use prometheus::Gauge;

use clicktally_spool::Spool;

const PART: Part = Part::Job { name: "unwritten clicks", consequence: "budgets ignore clicks that wait for Kafka" };
/// A shorter wait is regular operation, and within the lag of counting.
const NOTABLE: Duration = Duration::from_secs(1);

/// How this node reaches the members.
pub enum Peers {
    AsMember(Announcer),
    /// It answers no budget check, so no node announces to it.
    WithoutReplica(Arc<RemoteCluster>),
}

impl Peers {
    fn announce_unwritten(&self, waited: Duration) {
        match self {
            Peers::AsMember(announcer) => announcer.announce_unwritten(waited),
            Peers::WithoutReplica(cluster) => cluster.announce_unwritten(waited),
        }
    }

    fn take_unwritten(&self) -> BTreeMap<NodeId, Duration> {
        match self {
            Peers::AsMember(announcer) => announcer.take_unwritten(),
            Peers::WithoutReplica(_) => BTreeMap::new(),
        }
    }
}

pub struct UnwrittenWatch {
    unwritten: Arc<UnwrittenClicks>,
    spool: Arc<Spool>,
    announcer: Peers,
    announced: Duration,
    gauge: Gauge,
}

impl UnwrittenWatch {
    pub fn new(unwritten: Arc<UnwrittenClicks>, spool: Arc<Spool>, announcer: Peers) -> UnwrittenWatch {
        let help = "How long clicks at this node have waited for Kafka, in the spool or unacknowledged";
        let gauge = registered(Gauge::new("clicktally_unwritten_clicks_age_seconds", help).expect(FIXED));
        UnwrittenWatch { unwritten, spool, announcer, announced: Duration::ZERO, gauge }
    }
}

#[async_trait]
impl Job for UnwrittenWatch {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_millis(250), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let notable = |waited| if waited < NOTABLE { Duration::ZERO } else { waited };
        self.unwritten.note([WaitingPlace::Spool], notable(self.spool.waited()));
        for (node, waited) in self.announcer.take_unwritten() {
            self.unwritten.note([WaitingPlace::Node(node)], waited);
        }
        let own = notable(self.unwritten.longest_here());
        self.gauge.set(own.as_secs_f64());
        if !(own + std::mem::replace(&mut self.announced, own)).is_zero() {
            self.announcer.announce_unwritten(own);
        }
        Ok(Progress::Done)
    }
}
