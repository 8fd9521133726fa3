//! Makes the budgets of the groups that this node leads follow the bills: the late and imported clicks that they charge,
//! what nightly verdicts give back, what the final days charge in all, and what recent imports will cost.
//!
//! *Reads* the version of the bills, and their sums after a change. *Proposes* [`Command::SetBilled`],
//! [`Command::SetImported`] and then [`Command::SetFinalBills`] where a group has other amounts. *Promises*: a group never goes back to an older reading
//! of PostgreSQL. *On restart* it compares all amounts once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::Database;
use clicktally_database::audit::require_owner;
use clicktally_database::billing::final_bills::{FinalBills, final_bills};
use clicktally_database::billing::imported_spend::imported_spends;
use clicktally_database::billing::{BillsVersion, billed_late_totals, bills_version, nightly_credit_totals};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::command::{Command, Outcome, Rejection};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_state::accounts::HELD_BY;
use clicktally_state::group_state::GroupState;
use clicktally_stream::sink::postgres_tables::OwnCluster;

const PART: Part = Part::Job {
    name: "billed late",
    consequence: "budgets lack late and imported clicks, nightly credits and final bills",
};

pub(crate) struct BilledLate {
    database: Database,
    groups: Arc<[Group]>,
    own: OwnCluster,
    /// The version of the totals, and the mark of the group, at which both last agreed.
    agreed: BTreeMap<GroupId, (BillsVersion, GroupMark)>,
    /// With their version. Around an upgrade, reading them costs a pass over all billed days.
    bills: Option<(BillsVersion, FinalBills)>,
}

/// Changes whenever a group may need other amounts for the same totals.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct GroupMark {
    revision: u64,
    campaigns: usize,
    keeps_accounts: bool,
    /// The group has counted all clicks before this UTC day.
    open_day: u64,
}

impl GroupMark {
    fn of(state: &GroupState) -> GroupMark {
        GroupMark {
            revision: state.billed_late_revision(),
            campaigns: state.campaigns().len(),
            keeps_accounts: state.keeps_accounts(),
            open_day: state.complete_to_ms() / DAY_MS,
        }
    }
}

impl BilledLate {
    pub(crate) fn new(database: &Database, groups: &Arc<[Group]>, own: &OwnCluster) -> BilledLate {
        let (database, groups, own) = (database.clone(), Arc::clone(groups), Arc::clone(own));
        BilledLate { database, groups, own, agreed: BTreeMap::new(), bills: None }
    }
}

#[async_trait]
impl Job for BilledLate {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(2), PART)
    }

    /// The writers of PostgreSQL halt for its faults, so this job only retries.
    async fn run(&mut self) -> Result<Progress, JobError> {
        // The revisions are read before PostgreSQL. That order makes them a fence.
        let led = self.groups.iter().filter(|group| group.is_leader());
        let mut due = Vec::from_iter(led.map(|group| (group, group.read(GroupMark::of))));
        let cluster = (self.own)();
        if due.is_empty() || cluster.is_none() {
            return Ok(Progress::Done);
        }
        let version = bills_version(&self.database).await.map_err(JobError::retry)?;
        due.retain(|(group, mark)| self.agreed.get(&group.id()) != Some(&(version, *mark)));
        if due.is_empty() {
            return Ok(Progress::Done);
        }
        require_owner(&self.database, cluster).await.map_err(JobError::retry)?;
        let totals = billed_late_totals(&self.database).await.map_err(JobError::retry)?;
        let credit_totals = nightly_credit_totals(&self.database).await.map_err(JobError::retry)?;
        let imported = imported_spends(&self.database).await.map_err(JobError::retry)?;
        let mut bills = self.bills.take().filter(|(of_version, _)| *of_version == version);
        if bills.is_none() && due.iter().any(|(_, mark)| mark.keeps_accounts) {
            let lacks_accounts =
                |open_day| self.groups.iter().any(|group| !group.read(|state| state.has_accounts_from(open_day)));
            bills = Some((version, final_bills(&self.database, lacks_accounts).await.map_err(JobError::retry)?));
        }
        // A bill names its part of the amounts above, so both must be of one moment.
        if bills_version(&self.database).await.map_err(JobError::retry)? != version {
            return Ok(Progress::Done);
        }
        self.bills = bills;
        for (group, mark) in due {
            let amounts = group.read(|state| state.billed_late_changes(&totals));
            let credits = group.read(|state| state.nightly_credit_changes(&credit_totals));
            let spends =
                if mark.keeps_accounts { group.read(|state| state.imported_changes(&imported)) } else { Vec::new() };
            let expected_revision = mark.revision;
            let mut billed = Vec::new();
            let command = if !credits.is_empty() || !amounts.is_empty() {
                Command::SetBilled { expected_revision, amounts, credits }
            } else if !spends.is_empty() {
                Command::SetImported { expected_revision, spends }
            } else {
                // A group that is behind the bills would charge their clicks again.
                let last = self.bills.as_ref().filter(|(_, last)| u64::from(last.open_day) <= mark.open_day);
                let (open_day, bills) = last.map_or((0, Vec::new()), |(_, FinalBills { open_day, by_campaign })| {
                    (*open_day, group.read(|state| state.final_bill_changes(*open_day, by_campaign)))
                });
                if bills.is_empty() {
                    self.agreed.insert(group.id(), (version, mark));
                    continue;
                }
                billed.extend(bills.iter().map(|(campaign_id, _)| *campaign_id));
                group.read(|state| billed.retain(|campaign_id| state.state_author(*campaign_id).is_none()));
                Command::SetFinalBills { expected_revision, open_day, bills, at_ms: SystemClock.now_ms() }
            };
            match group.propose(&command).await.map_err(JobError::retry)? {
                // The next run compares again, also after a success.
                Outcome::Rejected(Rejection::RevisionMoved(_)) => {}
                Outcome::Rejected(reason) => return Err(JobError::retry(reason)),
                _ => tracing::info!(group = group.id().0, "budgets follow the bills"),
            }
            group.read(|state| warn_of_held(state, &billed));
        }
        Ok(Progress::Done)
    }
}

/// `campaigns` had no author of a pause before their bills were set.
fn warn_of_held(state: &GroupState, campaigns: &[CampaignId]) {
    let is_held = |campaign: &&CampaignId| state.state_author(**campaign).is_some_and(|author| author.name == HELD_BY);
    let held = campaigns.iter().filter(is_held).count();
    if held > 0 {
        tracing::warn!(
            "{held} campaigns have budget again, because the clicks that their bills gave away no longer count. They are \
             paused by '{HELD_BY}': list them with `clicktally campaign list --state paused`, and resume those that may run"
        );
    }
}
