//! Follows a group that has rewound its time, and reports one that cannot.
//!
//! *Reads* the groups, and `reports.complete_before`, whose minute is in the future until this job has done its work.
//! *Writes* the terms of campaigns, and what [`rewind_times`] writes. *On restart* it repeats both, which is harmless.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::audit::horizon::rewind_times;
use clicktally_database::catalog::ExportedRevision;
use clicktally_database::reports::complete_before;
use clicktally_database::{Database, restoration};
use clicktally_proto::command::{CampaignTerms, Command, DeliveredTerms, Outcome};
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::text::time::format_time;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_state::group_state::GroupState;
use clicktally_stream::log_clock::LogClock;

const PART: Part = Part::Job { name: "counted time", consequence: "every campaign is paused" };

pub(super) struct Rewind {
    pub(super) database: Database,
    pub(super) groups: Arc<[Group]>,
    pub(super) log_clock: Arc<LogClock>,
}

#[async_trait]
impl Job for Rewind {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(5), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        // Another part reports clocks that differ.
        let Some(now_ms) = self.log_clock.agreed_ms() else { return Ok(Progress::Done) };
        let written = complete_before(&self.database).await.map_err(JobError::retry)?;
        for group in self.groups.iter() {
            let read = |state: &GroupState| (state.is_ahead_of(now_ms), state.is_rewind_due(now_ms));
            if group.read(read) == (true, false) {
                let counted = format_time(group.read(GroupState::complete_to_ms));
                return Err(JobError::halt(format!(
                    "the clock has gone back from {counted}, so the present minute may be final with clicks: \
                     correct the clock; if it is right, counting resumes at the next minute without clicks"
                )));
            }
            let (is_ahead, published) = group.read(|state| (state.is_ahead_of(now_ms), state.published_before()));
            if group.is_leader() && !is_ahead && written.get(&group.id()) > Some(&Minute::of(now_ms)) {
                self.restore_terms(group, now_ms).await?;
                rewind_times(&self.database, group.id(), published, now_ms).await.map_err(JobError::retry)?;
            }
        }
        Ok(Progress::Done)
    }
}

impl Rewind {
    /// Takes back the plans and the ends of flights that have come into force before their time.
    async fn restore_terms(&self, group: &Group, now_ms: UnixMillis) -> Result<(), JobError> {
        let Some(cluster) = group.read(GroupState::cluster_id) else { return Ok(()) };
        let partitioner = Partitioner::new(u16::try_from(self.groups.len()).map_err(JobError::retry)?);
        let revisions = restoration::terms_after(&self.database, cluster, partitioner, group.id(), 0).await;
        let mut by_campaign: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for revision in revisions.map_err(JobError::retry)? {
            by_campaign.entry(revision.terms.campaign_id).or_default().push(revision);
        }
        for (campaign_id, revisions) in by_campaign {
            let is_active = group.read(|state| state.campaign_state(campaign_id) == CampaignState::Active);
            let commands = undoing(&revisions, now_ms);
            if !commands.is_empty() {
                let done =
                    if is_active { "are planned for their times again" } else { "stay, because it is not active" };
                tracing::error!(
                    campaign_id,
                    name = group.read(|state| state.campaign(campaign_id).map(|known| known.terms.name.clone())),
                    "terms of this campaign from the future {done}: check its terms and plans"
                );
            }
            for command in commands.into_iter().filter(|_| is_active) {
                if let Outcome::Rejected(reason) = group.propose(&command).await.map_err(JobError::retry)? {
                    return Err(JobError::retry(format!("the terms of a wrong clock stay for now: {reason}")));
                }
            }
        }
        Ok(())
    }
}

/// The commands that plan the future revisions of one campaign again, and then renew the terms of the present. The
/// newest revision in effect wins, so the renewal replaces the future ones on the bill too.
fn undoing(revisions: &[ExportedRevision], now_ms: UnixMillis) -> Vec<Command> {
    let Some(present) = revisions.iter().rposition(|known| known.terms.effective_from_ms <= now_ms) else {
        return Vec::new();
    };
    let (present, future) = (&revisions[present], &revisions[present + 1..]);
    // The end of a flight makes its stop again. No plan can repeat a stop that has ended.
    let Some((newest, _)) = future.split_last().filter(|(_, earlier)| earlier.iter().all(|known| !known.is_stopped))
    else {
        return Vec::new();
    };
    let always = newest.delivery.as_ref().map(|delivery| Delivery::always(delivery.local_time.clone()));
    let delivery_of = |known: &ExportedRevision| known.delivery.clone().or(always.clone());
    let plans = future.iter().filter(|known| !known.is_stopped).map(|known| match delivery_of(known) {
        Some(delivery) => Command::PlanDelivery(Box::new(DeliveredTerms { terms: known.terms.clone(), delivery })),
        None => Command::PlanTerms(known.terms.clone()),
    });
    let expected_revision = Some(newest.revision);
    let terms = Box::new(CampaignTerms { effective_from_ms: now_ms, expected_revision, ..present.terms.clone() });
    let delivery = delivery_of(present).map(Box::new);
    plans.chain([Command::RestoreTerms { terms, delivery, is_stopped: present.is_stopped }]).collect()
}
