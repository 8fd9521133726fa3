//! Hands the billed days over to the groups that this node leads, with the imports that no bill has yet.
//!
//! *Reads* the version of the bills, and the bills after a change. *Proposes* [`Command::HandOver`] where a group has
//! other bills. *Promises*: a group never goes back to an older reading of PostgreSQL. *On restart* it compares all
//! bills once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_billing::hand_over::{GroupBills, lost_day, offered_days};
use clicktally_database::audit::require_owner;
use clicktally_database::billing::stored_bills::{StoredBills, bills_version, stored_bills};
use clicktally_database::{Database, Day};
use clicktally_proto::account::{BilledDay, HAND_OVER_SIZE_MAX, HandOver, RECENT_DAYS, utc_day};
use clicktally_proto::clock::Clock;
use clicktally_proto::command::{Command, Outcome, Rejection};
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_state::accounts::{Coverage, HELD_BY};
use clicktally_state::group_state::GroupState;
use clicktally_stream::sink::postgres_tables::OwnCluster;

const PART: Part = Part::Job { name: "hand-over", consequence: "budgets lack imported clicks and the newest bills" };

pub(crate) struct HandOverJob {
    database: Database,
    groups: Arc<[Group]>,
    own: OwnCluster,
    clock: Arc<dyn Clock>,
    agreed: BTreeMap<GroupId, Agreement>,
    /// The newest reading of PostgreSQL. It is kept only while a group is due, because that may take several commands.
    reading: Option<(Question, StoredBills)>,
}

/// What a reading of PostgreSQL depends on.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Question {
    version: i64,
    first_day: u32,
    older_days: Vec<u32>,
}

/// Changes whenever a group may need another command for the same bills, unless only a coverage has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
struct GroupMark {
    revision: u64,
    campaigns: usize,
    log: Option<LogId>,
    charged_days: Vec<u32>,
}

impl GroupMark {
    fn of(state: &GroupState) -> Option<GroupMark> {
        state.hands_over_days().then(|| GroupMark {
            revision: state.bills_revision(),
            campaigns: state.campaigns().len(),
            log: state.log_id(),
            charged_days: state.charged_days(),
        })
    }
}

/// A group had all its bills under these conditions.
struct Agreement {
    version: i64,
    first_day: u32,
    mark: GroupMark,
    coverages: Vec<(BilledDay, Option<Coverage>)>,
}

impl HandOverJob {
    pub(crate) fn new(database: &Database, groups: &Arc<[Group]>, own: &OwnCluster, clock: &Arc<dyn Clock>) -> Self {
        HandOverJob {
            database: database.clone(),
            groups: Arc::clone(groups),
            own: Arc::clone(own),
            clock: Arc::clone(clock),
            agreed: BTreeMap::new(),
            reading: None,
        }
    }
}

#[async_trait]
impl Job for HandOverJob {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(2), PART)
    }

    /// The writers of PostgreSQL halt for its faults, so this job only retries.
    async fn run(&mut self) -> Result<Progress, JobError> {
        let reading = self.reading.take();
        // The revisions are read before PostgreSQL. That order makes them a fence.
        let led = self.groups.iter().filter(|group| group.is_leader());
        let mut due = Vec::from_iter(led.filter_map(|group| Some((group, group.read(GroupMark::of)?))));
        let cluster = (self.own)();
        if due.is_empty() || cluster.is_none() {
            return Ok(Progress::Done);
        }
        let version = bills_version(&self.database).await.map_err(JobError::retry)?;
        let first_day = utc_day(Minute::of(self.clock.now_ms())).saturating_sub(RECENT_DAYS);
        let mut older_days = Vec::from_iter(due.iter().flat_map(|(_, mark)| mark.charged_days.iter().copied()));
        older_days.retain(|day| *day < first_day);
        due.retain(|(group, mark)| {
            self.agreed.get(&group.id()).is_none_or(|agreed| {
                (agreed.version, agreed.first_day, &agreed.mark) != (version, first_day, mark)
                    || group.read(|state| agreed.coverages.iter().any(|(day, known)| state.coverage(day) != *known))
            })
        });
        if due.is_empty() {
            return Ok(Progress::Done);
        }
        require_owner(&self.database, cluster).await.map_err(JobError::retry)?;
        let question = Question { version, first_day, older_days };
        let stored = match reading.filter(|(asked, _)| *asked == question) {
            Some((_, stored)) => stored,
            None => stored_bills(&self.database, first_day, &question.older_days).await.map_err(JobError::retry)?,
        };
        let (_, stored) = &*self.reading.insert((question, stored));
        // One group's failure holds up no other group.
        let mut outcome = Ok(Progress::Done);
        for (group, mark) in due {
            if let Err(error) = require_bills(group, stored, &mark.charged_days) {
                outcome = Err(error);
                continue;
            }
            let offered = offered_days(stored, group.id(), mark.log, &mark.charged_days);
            let coverages = group.read(|state| Vec::from_iter(offered.iter().map(|day| (*day, state.coverage(day)))));
            let bills = GroupBills::new(stored, coverages.iter().map(|(day, coverage)| (*day, coverage.is_some())));
            if let Some(hand_over) = next_hand_over(group, &bills, mark.revision) {
                // The next run compares again, also after a success.
                outcome = propose(group, hand_over).await.and(outcome);
            } else {
                self.agreed.insert(group.id(), Agreement { version, first_day, mark, coverages });
            }
        }
        outcome
    }
}

/// Fails while PostgreSQL lacks a bill that the group has. The group keeps its newer bills until then.
fn require_bills(group: &Group, stored: &StoredBills, charged_days: &[u32]) -> Result<(), JobError> {
    let start_ms = |day: u32| u64::from(day) * DAY_MS;
    let mut handed_over = charged_days.to_vec();
    group.read(|state| handed_over.retain(|day| state.is_handed_over(Minute::of(start_ms(*day)))));
    let Some(day) = lost_day(stored, &handed_over).and_then(|day| Day::of(start_ms(day))) else { return Ok(()) };
    Err(JobError::halt(format!(
        "PostgreSQL has lost the bill of {day}, which budgets have already: run `clicktally billing run --day {day}`, or \
         wait for the next nightly run"
    )))
}

/// `None` if the group has all its bills and days.
fn next_hand_over(group: &Group, stored: &GroupBills<'_>, expected_revision: u64) -> Option<HandOver> {
    let campaigns =
        group.read(|state| Vec::from_iter(state.campaigns().iter().map(|(id, of)| (*id, of.terms.currency))));
    let (days, mut bills, mut size) = (stored.days.clone(), Vec::new(), 0);
    for (campaign_id, currency) in campaigns {
        let of_campaign = stored.of_campaign(campaign_id, currency);
        if group.read(|state| state.lacks_bills(&days, campaign_id, &of_campaign)) {
            size += of_campaign.size();
            if size > HAND_OVER_SIZE_MAX {
                break;
            }
            bills.push((campaign_id, of_campaign));
        }
    }
    let is_due = !bills.is_empty() || group.read(|state| state.lacks_days(&days));
    is_due.then_some(HandOver { expected_revision, days, bills })
}

async fn propose(group: &Group, hand_over: HandOver) -> Result<(), JobError> {
    let mut unpaused = Vec::from_iter(hand_over.bills.iter().map(|(campaign_id, _)| *campaign_id));
    group.read(|state| unpaused.retain(|campaign_id| state.state_author(*campaign_id).is_none()));
    match group.propose(&Command::HandOver(Box::new(hand_over))).await.map_err(JobError::retry)? {
        Outcome::Rejected(Rejection::RevisionMoved(_)) => {}
        Outcome::Rejected(reason) => return Err(JobError::retry(reason)),
        _ => tracing::debug!(group = group.id().0, "budgets follow the bills"),
    }
    group.read(|state| warn_of_held(state, &unpaused));
    Ok(())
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
