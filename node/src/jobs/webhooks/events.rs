//! Queues the events of budgets and campaigns, on one node of the cluster.
//!
//! *Reads* its replicas, each after a read barrier. *Writes* the conditions that have changed and their events, in one
//! transaction. *Promises*: a change that lasts is queued once. The first pass after webhooks are switched on queues
//! nothing. The conditions are in memory, so the node keeps the lock between runs. *On restart* the next owner loads
//! them, and queues what has changed since.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_api::text_forms::money_body::MoneyBody;
use clicktally_database::webhooks::conditions::{
    announce, announced_conditions, are_webhooks_on, switch_off, switch_on,
};
use clicktally_database::webhooks::outbox::{EventType, NewEvent};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_proto::clock::Clock;
use clicktally_proto::delivery::{Closed, LocalDay};
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Micros, Money};
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_state::catalogue::Campaign;
use clicktally_state::group_state::GroupState;
use clicktally_stream::sink::postgres_tables::OwnCluster;
use serde_json::{Value, json};

use super::condition::{Budget, Condition, Event, Facts, Period};
use crate::config::WebhooksSection;
use crate::jobs::cluster_job::ClusterJob;

const PART: Part = Part::Job { name: "webhook events", consequence: "webhooks are not told of budgets and pauses" };
const INTERVAL: Duration = Duration::from_secs(5);
const SWITCH_OFF_INTERVAL: Duration = Duration::from_secs(600);
/// Checkpoints wait while a replica is read. A transaction has fewer than twice as many.
const CAMPAIGNS_PER_READ: usize = 500;
/// A group's own time selects the day, so that all nodes agree on it. While counting stalls, the node's clock does.
const TIME_LAG_MAX_MS: u64 = 60_000;

pub(super) struct Events {
    pub(super) database: Database,
    pub(super) groups: Arc<[Group]>,
    pub(super) own: OwnCluster,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) settings: WebhooksSection,
    pub(super) owner: Option<Owner>,
}

/// What the node has while it holds the lock.
pub(super) struct Owner {
    session: LockSession,
    announced: BTreeMap<CampaignId, Condition>,
}

/// What is not written yet.
#[derive(Default)]
struct Changes {
    conditions: Vec<(CampaignId, Condition)>,
    events: Vec<NewEvent>,
}

#[async_trait]
impl Job for Events {
    fn plan(&self) -> Plan {
        Plan::every(INTERVAL, PART)
    }

    /// An error drops the owner, so a node with current replicas takes over.
    async fn run(&mut self) -> Result<Progress, JobError> {
        if let Some(mut owner) = self.owner.take() {
            owner.session.require_held().await?;
            self.pass(&mut owner).await?;
            self.owner = Some(owner);
        } else if let Some(mut session) = self.database.try_lock(AdvisoryLock::WebhookEvents).await? {
            let mut announced = BTreeMap::new();
            for (campaign, stored) in announced_conditions(&mut session).await? {
                let damaged = |error| JobError::halt(format!("catalog.webhook_condition holds invalid data: {error}"));
                announced.insert(campaign, serde_json::from_value::<Condition>(stored).map_err(damaged)?);
            }
            let mut owner = Owner { session, announced };
            // In this order, what happened while webhooks were off is stored and not queued.
            self.pass(&mut owner).await?;
            let cluster = (self.own)();
            switch_on(&mut owner.session, cluster, self.settings.operator_events()).await?;
            self.owner = Some(owner);
        }
        Ok(Progress::Done)
    }
}

impl Events {
    async fn pass(&self, owner: &mut Owner) -> Result<(), JobError> {
        let mut changes = Changes::default();
        for group in self.groups.iter() {
            // An older state than the previous owner's would undo its events.
            group.read_barrier().await.map_err(JobError::retry)?;
            let mut after = Bound::Unbounded;
            while let Some(last) = group.read(|state| self.compare_some(state, after, &owner.announced, &mut changes)) {
                after = Bound::Excluded(last);
                if changes.conditions.len() >= CAMPAIGNS_PER_READ {
                    self.write(owner, std::mem::take(&mut changes)).await?;
                }
                tokio::task::yield_now().await;
            }
        }
        self.write(owner, changes).await
    }

    /// Returns the last campaign that it has read.
    fn compare_some(
        &self,
        state: &GroupState,
        after: Bound<CampaignId>,
        announced: &BTreeMap<CampaignId, Condition>,
        changes: &mut Changes,
    ) -> Option<CampaignId> {
        let at_ms = state.complete_to_ms().max(self.clock.now_ms().saturating_sub(TIME_LAG_MAX_MS));
        let mut last = None;
        for (id, campaign) in state.campaigns().range((after, Bound::Unbounded)).take(CAMPAIGNS_PER_READ) {
            let before = announced.get(id).copied().unwrap_or_default();
            let facts = facts_of(state, campaign, at_ms);
            let (condition, events) = before.next(&facts, self.settings.nearly_spent_percent);
            if condition != before {
                changes.conditions.push((*id, condition));
                changes.events.extend(events.into_iter().map(|event| described(event, state, campaign, &facts, at_ms)));
            }
            last = Some(*id);
        }
        last
    }

    async fn write(&self, owner: &mut Owner, changes: Changes) -> Result<(), JobError> {
        if changes.conditions.is_empty() {
            return Ok(());
        }
        let rows: Vec<(CampaignId, Value)> =
            changes.conditions.iter().map(|(campaign, condition)| (*campaign, json!(condition))).collect();
        let cluster = (self.own)();
        announce(&mut owner.session, cluster, rows, &changes.events).await?;
        owner.announced.extend(changes.conditions);
        Ok(())
    }
}

fn facts_of(state: &GroupState, campaign: &Campaign, at_ms: UnixMillis) -> Facts {
    let terms = &campaign.terms;
    let delivered = state.delivered(terms.campaign_id);
    let daily = delivered.and_then(|delivered| {
        Some(Budget {
            amount_micros: delivered.delivery.daily_budget_micros?,
            spend_micros: delivered.spent_on_day_of(at_ms),
            day: delivered.delivery.day_at(at_ms),
        })
    });
    // The group's time lags a little. A flight that has begun when it is set must not be announced as waiting.
    let closed = delivered.and_then(|delivered| delivered.delivery.closed_at(at_ms.max(terms.effective_from_ms)));
    let ended_ms =
        delivered.map_or(UnixMillis::MAX, |delivered| delivered.delivery.ends_ms.max(terms.effective_from_ms));
    Facts {
        state: state.campaign_state(terms.campaign_id),
        is_outside_flight: matches!(closed, Some(Closed::FlightNotBegun | Closed::FlightOver)),
        is_long_over: ended_ms < at_ms.saturating_sub(DAY_MS),
        is_scheduled: closed.is_none(),
        price_micros: terms.cost_per_click_micros,
        total: Budget {
            amount_micros: terms.budget_micros,
            spend_micros: state.spent_micros(campaign),
            day: LocalDay::default(),
        },
        daily,
    }
}

fn described(event: Event, state: &GroupState, campaign: &Campaign, facts: &Facts, at_ms: UnixMillis) -> NewEvent {
    let terms = &campaign.terms;
    let (id, campaign_state) = (state.written(terms.campaign_id), state.campaign_state(terms.campaign_id).as_str());
    let advertiser = state.written(terms.advertiser_id);
    let money = |amount_micros: Micros| MoneyBody::from(Money { amount_micros, currency: terms.currency });
    let mut data = json!({"campaign_id": id, "advertiser_id": advertiser, "state": campaign_state});
    let mut of_budget = |period: Period, verb: &str| {
        let (name, budget) = match (period, facts.daily) {
            (Period::Daily, Some(daily)) => ("daily", daily),
            _ => ("total", facts.total),
        };
        data["period"] = json!(name);
        data["budget"] = json!(money(budget.amount_micros));
        data["spent"] = json!(money(budget.spend_micros));
        format!("has {verb} its {name} budget")
    };
    let (event_type, predicate) = match event {
        Event::NearlySpent(period) => (EventType::NearlySpent, of_budget(period, "nearly spent")),
        Event::Spent(period) => (EventType::Spent, of_budget(period, "spent")),
        Event::Paused => {
            let waits = state.delivered(terms.campaign_id).is_some_and(|known| at_ms < known.delivery.begins_ms);
            let (reason, predicate) = match facts.state.closed() {
                Some(closed) => (closed, format!("is {campaign_state}")),
                None if waits => (Closed::FlightNotBegun, "waits for its flight to begin".to_owned()),
                None => (Closed::FlightOver, "has reached the end of its flight".to_owned()),
            };
            data["reason"] = json!(reason.as_str());
            (EventType::Paused, predicate)
        }
        Event::Serving if campaign.clicks == 0 => (EventType::Serving, "is serving".to_owned()),
        Event::Serving => (EventType::Serving, "is serving again".to_owned()),
    };
    let text = format!("campaign {id} of advertiser {advertiser} {predicate}");
    NewEvent { advertiser_id: terms.advertiser_id, event_type, text, data }
}

/// Runs instead of [`Events`] on a node without `[webhooks]`. It gets the lock once no node has that section.
pub(super) struct SwitchOff(pub(super) OwnCluster);

#[async_trait]
impl ClusterJob for SwitchOff {
    const LOCK: AdvisoryLock = AdvisoryLock::WebhookEvents;

    fn plan(&self) -> Plan {
        Plan::every(SWITCH_OFF_INTERVAL, PART)
    }

    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        Ok(are_webhooks_on(database).await?)
    }

    async fn run(&mut self, _: &Database, session: &mut LockSession) -> Result<Progress, JobError> {
        let cluster = (self.0)();
        switch_off(session, cluster).await?;
        tracing::warn!("webhooks are switched off and their pending events deleted, because [webhooks] is not set");
        Ok(Progress::Done)
    }
}
