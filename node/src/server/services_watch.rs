//! Keeps a node from becoming ready with a Kafka, a database or an archive that is not its cluster's.
//!
//! *Reads* their ids, and what the replica or the other members know. *Writes* what this node tells others of its database,
//! and whether it may publish records and run its jobs.
//! *Promises*: a service that was found to be the cluster's is not compared again. If it is lost later, every node has the
//! same fault, and the parts that need it halt.

use std::sync::Arc;
use std::time::Duration;

use clicktally_api::state::startup::{SERVICES_PART, Startup};
use clicktally_database::Database;
use clicktally_database::restoration::claimed_at_micros;
use clicktally_kafka::KafkaLog;
use clicktally_proto::click_log::ClickLog;
use clicktally_raft_store::group::Group;
use clicktally_raft_store::peers::introduction::Services;
use clicktally_raft_store::peers::transport::PeerTransport;
use clicktally_raft_store::serving::peer_service::PeerService;
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::job::Jobs;
use clicktally_stream::cluster::own_services::{Conclusion, Verdict, Verdicts};
use tokio::sync::watch;

use crate::config::{Config, Role};
use crate::own_services::{ask_members, judge_archive, judge_database, judge_owner, judge_topic};

const PART: Part = Part::Job { name: SERVICES_PART, consequence: "this node does not become ready" };
/// How long a starting node waits for one answer of a service.
pub(super) const LOOK_DEADLINE: Duration = Duration::from_secs(5);

pub(super) struct ServicesWatch {
    pub(super) config: Config,
    pub(super) log: Arc<KafkaLog>,
    pub(super) database: Database,
    /// Group 0, and what answers the other members. `None` on a node without replicas.
    pub(super) member: Option<(Group, Arc<PeerService>)>,
    pub(super) transport: Arc<dyn PeerTransport>,
    pub(super) halts: Arc<Halts>,
    /// The jobs run only while it is true. With a database of their own, they would write a second manifest for the
    /// same archive. With other topics, they would archive those.
    pub(super) may_use_database: watch::Sender<bool>,
    pub(super) verdicts: Verdicts,
}

fn is_own(verdict: &Option<Verdict>) -> bool {
    *verdict == Some(Verdict::Own)
}

/// Judges a service that is not known to be the cluster's. Without an answer, the earlier verdict stays.
async fn update(verdict: &mut Option<Verdict>, judge: impl Future<Output = Option<Verdict>>) {
    if !is_own(verdict)
        && let Ok(Some(new)) = tokio::time::timeout(LOOK_DEADLINE, judge).await
    {
        *verdict = Some(new);
    }
}

impl ServicesWatch {
    /// `None`: no service is foreign. One that is, is also reported as a halted part.
    pub(super) async fn look(&mut self) -> Option<Startup> {
        let ran_jobs = *self.may_use_database.borrow();
        let (known, others) = self.ask_cluster(ran_jobs).await;
        self.judge(known, &others).await;
        let Conclusion { takes_clicks, runs_jobs, fault } = self.verdicts.conclude(ran_jobs);
        self.log.set_foreign(!takes_clicks);
        self.may_use_database.send_replace(runs_jobs);
        match &fault {
            Some(fault) => self.halts.halted(PART, fault),
            None => self.halts.works(PART),
        }
        fault.map(|_| Startup::Foreign { takes_clicks })
    }

    /// The cluster's own services, and the answers of the other members if an open verdict needs them.
    async fn ask_cluster(&self, runs_jobs: bool) -> (Services, Vec<Services>) {
        let Verdicts { topic, owner, database, .. } = &self.verdicts;
        // A replica that has not caught up may lack an adoption. So it may delay the jobs, but never stop them.
        let replica = self.member.as_ref().filter(|(group, _)| !runs_jobs || group.staleness().is_some());
        let of_replica = replica.map(|(group, _)| {
            group.read(|state| Services { cluster: state.cluster_id(), log: state.log_id(), database: None })
        });
        let of_replica = of_replica.filter(|known| known.log.is_some());
        let needs_others = !is_own(database) || of_replica.is_none() && !(is_own(topic) && is_own(owner));
        let addresses = if needs_others { self.other_members() } else { Vec::new() };
        let others = ask_members(self.transport.as_ref(), &addresses).await;
        let of_others = others.iter().copied().find(|other| other.log.is_some());
        (of_replica.or(of_others.filter(|_| !runs_jobs || self.member.is_none())).unwrap_or_default(), others)
    }

    async fn judge(&mut self, known: Services, others: &[Services]) {
        let Verdicts { topic, owner, database, archive, .. } = &mut self.verdicts;
        if !self.config.has(Role::Archive) && !self.config.has(Role::Serve) {
            *archive = Some(Verdict::Own);
        }
        let of_topic = async {
            let counted = known.log?;
            Some(judge_topic(&self.config, counted, Some(self.log.log_id().await.ok()??)))
        };
        let of_owner = async {
            update(owner, async { judge_owner(&self.database, known.cluster?).await }).await;
            // The database of another cluster must not outvote that of this one.
            if let Some((_, peers)) = self.member.as_ref().filter(|_| is_own(owner)) {
                let claimed = tokio::time::timeout(LOOK_DEADLINE, claimed_at_micros(&self.database)).await;
                peers.set_database(claimed.ok().and_then(Result::ok).flatten());
            }
        };
        let location = self.config.archive_location();
        tokio::join!(
            update(topic, of_topic),
            of_owner,
            update(database, judge_database(&self.database, others)),
            update(archive, judge_archive(&location, &self.database))
        );
    }

    fn other_members(&self) -> Vec<String> {
        let Some((group, _)) = &self.member else { return self.config.cluster.peers.values().cloned().collect() };
        group.read(|state| {
            let others = state.nodes().iter().filter(|(node, _)| **node != self.config.node.id);
            others.map(|(_, node)| node.peer_address.clone()).collect()
        })
    }
}

/// Runs the jobs on the database from when `may_use` is true, until it is false again or the node stops.
pub(super) async fn while_database_is_own<F: Future<Output = ()>>(
    mut may_use: watch::Receiver<bool>,
    jobs: Jobs,
    run: impl FnOnce(Jobs) -> F,
) {
    let mut node_stop = jobs.stop.clone();
    let mut until = async move |wanted: bool| {
        tokio::select! {
            Ok(_) = may_use.wait_for(|may_use| *may_use == wanted) => true,
            _ = node_stop.wait_for(|stop| *stop) => false,
        }
    };
    if until(true).await {
        let (stop_jobs, stop) = watch::channel(false);
        let stopping = async {
            until(false).await;
            stop_jobs.send_replace(true);
        };
        tokio::join!(run(Jobs { stop, ..jobs }), stopping);
    }
}
