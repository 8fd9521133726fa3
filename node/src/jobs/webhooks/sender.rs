//! Posts the events of the outbox, from one node of the cluster.
//!
//! *Reads* the outbox, and the operator's files. *Writes* the outcome of each post. *Promises*: a webhook gets its
//! events in order, except those that it refuses, and each is tried for three days.
//! Each webhook has a task of its own, so a slow one delays no other. The tasks outlast a run, so the node keeps the
//! lock. *On restart* an event may come twice, with the same `webhook-id`.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use clicktally_api::state::webhook_hosts::WebhookHosts;
use clicktally_database::audit::require_owner;
use clicktally_database::webhooks::deliveries::{Failure, note_delivery};
use clicktally_database::webhooks::endpoints::OPERATOR;
use clicktally_database::webhooks::outbox::{DueEvent, due_webhooks, give_up_events, next_event, operator_error};
use clicktally_database::{AdvisoryLock, Database, DatabaseError, LockSession};
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::ids::AdvertiserId;
use clicktally_proto::text::time::format_time;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};
use clicktally_stream::sink::postgres_tables::OwnCluster;
use prometheus::{IntCounterVec, Opts};
use tokio::task::JoinSet;

use super::post::{Endpoint, body_of, client, failure_of, has_patience};
use crate::config::WebhooksSection;

const PART: Part = Part::Job { name: "webhooks", consequence: "events are not sent to the operator's webhook" };
const INTERVAL: Duration = Duration::from_secs(2);
const WEBHOOKS_AT_ONCE: u16 = 256;
/// After this time, a webhook with a backlog leaves its place to those that wait.
const TURN: Duration = Duration::from_secs(20);

static EVENTS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "Events for webhooks: delivered, failed in one try, or expired after three days";
    registered(IntCounterVec::new(Opts::new("clicktally_webhook_events_total", help), &["outcome"]).expect(FIXED))
});

/// Shows all series before their first event.
pub(crate) fn register_metrics() {
    for outcome in ["delivered", "failed", "expired"] {
        EVENTS.with_label_values(&[outcome]).inc_by(0);
    }
}

pub(super) struct Sender {
    delivery: Arc<Delivery>,
    own: OwnCluster,
    owner: Option<Owner>,
}

/// What the tasks share.
struct Delivery {
    database: Database,
    settings: WebhooksSection,
    hosts: WebhookHosts,
    clock: Arc<dyn Clock>,
}

/// What the node has while it holds the lock. Dropping it ends the tasks.
struct Owner {
    /// Each returns its webhook.
    turns: JoinSet<Result<AdvertiserId, DatabaseError>>,
    busy: BTreeSet<AdvertiserId>,
    client: reqwest::Client,
    session: LockSession,
}

impl Sender {
    pub(super) fn new(database: Database, settings: WebhooksSection, own: OwnCluster, clock: Arc<dyn Clock>) -> Sender {
        let hosts = WebhookHosts::new(&settings.allowed_hosts);
        Sender { delivery: Arc::new(Delivery { database, settings, hosts, clock }), own, owner: None }
    }
}

#[async_trait]
impl Job for Sender {
    fn plan(&self) -> Plan {
        Plan::every(INTERVAL, PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let delivery = &self.delivery;
        let owner = match self.owner.take() {
            Some(owner) => Some(owner),
            None => Owner::take_over(&delivery.database, &self.own).await?,
        };
        if let Some(mut owner) = owner {
            owner.start_turns(delivery).await?;
            self.owner = Some(owner);
        }
        if delivery.settings.has_operator_endpoint() {
            // A mistake in a file shows before the first event.
            delivery.operator_endpoint().map_err(|error| JobError::halt(format!("{error:#}")))?;
            if let Some(error) = operator_error(&delivery.database).await? {
                return Err(JobError::halt(format!("webhooks.url_file: {error}")));
            }
        }
        Ok(Progress::Done)
    }
}

impl Owner {
    async fn take_over(database: &Database, own: &OwnCluster) -> Result<Option<Owner>, JobError> {
        let Some(session) = database.try_lock(AdvisoryLock::Webhooks).await? else { return Ok(None) };
        let cluster = own();
        require_owner(database, cluster).await?;
        let client = client().map_err(JobError::halt)?;
        Ok(Some(Owner { turns: JoinSet::new(), busy: BTreeSet::new(), client, session }))
    }

    async fn start_turns(&mut self, delivery: &Arc<Delivery>) -> Result<(), JobError> {
        self.session.require_held().await?;
        while let Some(ended) = self.turns.try_join_next() {
            self.busy.remove(&ended.map_err(JobError::halt)??);
        }
        for (advertiser, events) in give_up_events(&delivery.database).await? {
            let webhook = advertiser.map_or_else(|| "the operator".to_owned(), |id| format!("advertiser {id}"));
            tracing::error!(%webhook, events, "a webhook has not taken these events in three days: they are dropped");
            EVENTS.with_label_values(&["expired"]).inc_by(events.unsigned_abs());
        }
        for webhook in due_webhooks(&delivery.database, WEBHOOKS_AT_ONCE).await? {
            if self.busy.len() < usize::from(WEBHOOKS_AT_ONCE) && self.busy.insert(webhook) {
                self.turns.spawn(Arc::clone(delivery).take_turn(self.client.clone(), webhook));
            }
        }
        Ok(())
    }
}

impl Delivery {
    /// Posts the events of one webhook, until none is due or the turn is over.
    async fn take_turn(
        self: Arc<Self>,
        client: reqwest::Client,
        webhook: AdvertiserId,
    ) -> Result<AdvertiserId, DatabaseError> {
        let ends = self.clock.monotonic() + TURN;
        while self.clock.monotonic() < ends {
            let Some(event) = next_event(&self.database, webhook).await? else { break };
            let failed = self.post(&client, webhook, &event).await.err().map(|error| {
                let failure = failure_of(&error, has_patience(event.failures, event.was_refused), self.clock.now_ms());
                let remedy = if webhook == OPERATOR { "the nodes restart" } else { "it is set again" };
                let told = (failure == Failure::Gone).then(|| format!(", so it gets no events until {remedy}"));
                (failure, format!("{error:#}{}", told.unwrap_or_default()))
            });
            EVENTS.with_label_values(&[if failed.is_some() { "failed" } else { "delivered" }]).inc();
            note_delivery(&self.database, webhook, &event, failed).await?;
        }
        Ok(webhook)
    }

    async fn post(&self, client: &reqwest::Client, webhook: AdvertiserId, event: &DueEvent) -> anyhow::Result<()> {
        let endpoint = if webhook == OPERATOR {
            self.operator_endpoint()?
        } else {
            // The operator may have removed the host since the URL was set.
            Endpoint::new(self.hosts.check(&event.url)?, &event.secret)?
        };
        let body = body_of(&event.event_type, &format_time(event.queued_at_ms), &event.text, &event.data);
        endpoint.post(client, &event.id, body, self.clock.now_ms()).await
    }

    fn operator_endpoint(&self) -> anyhow::Result<Endpoint> {
        Endpoint::from_files("webhooks.", &self.settings.url_file, &self.settings.secret_file)
    }
}
