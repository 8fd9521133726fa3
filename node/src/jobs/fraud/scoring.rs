//! Starts the scorer of this node, and follows the models that it judges by.
//!
//! *Reads* which models PostgreSQL names, and their files in the archive. *Promises*: a model that cannot be loaded leaves
//! the previous one in force. *On restart* the scorer waits for the first attempt. If that fails, only the rules judge.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::ArchiveStore;
use clicktally_billing_fraud::FraudError;
use clicktally_billing_fraud::models::{self, ChosenModels, Models};
use clicktally_database::Database;
use clicktally_fraud::judges::Judges;
use clicktally_fraud::lists::SharedLists;
use clicktally_fraud::settings::Mode;
use clicktally_kafka::KafkaLog;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Jobs, Plan, Progress};
use clicktally_stream::log_clock::LogClock;
use clicktally_stream::scoring::scorer_job::{ScorerJob, Scoring};
use parking_lot::Mutex;

use super::scoring_watch::ScoringWatch;
use crate::config::{Config, Role};

const PART: Part =
    Part::Job { name: "fraud models", consequence: "this node scores with its previous models, or none" };

/// The part of scoring that exists before PostgreSQL is reachable.
pub struct ScoringJobs {
    pub log: Arc<KafkaLog>,
    pub log_clock: Arc<LogClock>,
    pub lists: SharedLists,
}

impl ScoringJobs {
    pub(crate) fn start(self, jobs: &Jobs, config: &Config, database: &Database) {
        let ScoringJobs { log, log_clock, lists } = self;
        let (mode, thresholds) = (config.fraud.mode(), config.fraud.thresholds());
        if mode == Mode::Off {
            return;
        }
        jobs.start(ScoringWatch::new(config, database.clone(), Arc::clone(&jobs.clock)));
        if !config.has(Role::Score) {
            return;
        }
        let models = Arc::new(Mutex::new(None));
        let (chosen, loaded) = (ChosenModels::default(), Arc::clone(&models));
        jobs.start(ModelFollower { config: config.clone(), database: database.clone(), chosen, loaded });
        let judges = move || {
            let Models { in_force, observing } = models.lock().clone()?;
            Some(Judges { mode, thresholds, lists: lists.in_force(), model: in_force, candidate: observing })
        };
        jobs.start(ScorerJob::new(Scoring {
            node: config.node.id,
            log,
            partitioner: Partitioner::new(config.cluster.groups),
            database: database.clone(),
            clock: Arc::clone(&jobs.clock),
            log_clock,
            event_time: config.group_settings().event_time,
            slice_clicks_max: config.fraud.slice_clicks_max,
            judges: Box::new(judges),
        }));
    }
}

struct ModelFollower {
    config: Config,
    database: Database,
    /// The hashes of `loaded`.
    chosen: ChosenModels,
    /// `None` before the first attempt.
    loaded: Arc<Mutex<Option<Models>>>,
}

impl ModelFollower {
    async fn follow(&mut self, chosen: ChosenModels) -> Result<(), FraudError> {
        if chosen != self.chosen {
            let store = ArchiveStore::open_own(&self.config.archive_location(), &self.database).await?;
            let models = models::load(&store, &chosen).await?;
            *self.loaded.lock() = Some(models);
            tracing::info!(in_force = ?chosen.in_force, observing = ?chosen.observing, "the scorer has loaded its models");
            self.chosen = chosen;
        }
        Ok(())
    }
}

#[async_trait]
impl Job for ModelFollower {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(10), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let chosen = models::chosen(&self.database).await.map_err(JobError::retry)?;
        let followed = self.follow(chosen).await;
        self.loaded.lock().get_or_insert_default();
        followed?;
        Ok(Progress::Done)
    }
}
