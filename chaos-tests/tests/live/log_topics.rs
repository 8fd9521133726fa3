//! The job that watches the topics checks a faulty topic in every run, although it checks sound ones once an hour.

use std::sync::Arc;

use clicktally_chaos_tests::trial::Trial;
use clicktally_kafka::{FetchBy, KafkaLog, KafkaLogSettings};
use clicktally_node::jobs::log_topics::LogTopics;
use clicktally_proto::click_log::WINDOW_COUNTS;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::next_move::NextMove;
use clicktally_runtime::job::{Job, JobError};
use rdkafka::admin::{AdminOptions, AlterConfig, ResourceSpecifier};

/// Runs the job until the broker answers. Returns the fault that it reports.
async fn fault(trial: &Trial, job: &mut LogTopics) -> Option<String> {
    let is_answered = async || match job.run().await {
        Ok(_) => Ok(None),
        Err(JobError { next_move: NextMove::Retry, reason }) => anyhow::bail!(reason),
        Err(JobError { reason, .. }) => Ok(Some(reason)),
    };
    trial.until("the broker answers", is_answered).await.unwrap()
}

/// Uses the trial's broker, with topics of its own.
pub(crate) async fn a_wrong_setting_is_reported_in_every_run_until_it_is_fixed(trial: &Trial) {
    let connection = trial.services.log().with_topic_prefix("rechecked.");
    let (admin, topic) = (connection.admin().unwrap(), connection.topic(WINDOW_COUNTS));
    let set_cleanup = async |policy: &str| {
        let settings = AlterConfig::new(ResourceSpecifier::Topic(&topic)).set("cleanup.policy", policy);
        for answer in admin.alter_configs(&[settings], &AdminOptions::new()).await.unwrap() {
            answer.unwrap();
        }
    };
    let partitioner = Partitioner::new(1);
    let settings = KafkaLogSettings { connection, partitioner, replication: Some(1), fetch: FetchBy::default() };
    let mut job = LogTopics::new(Arc::new(KafkaLog::connect(settings).unwrap()), false);
    assert_eq!(fault(trial, &mut job).await, None);

    set_cleanup("delete").await;
    let is_reported = async || fault(trial, &mut job).await.ok_or_else(|| anyhow::anyhow!("it reports none"));
    let reported = trial.until("the job reports the setting", is_reported).await.unwrap();
    assert!(reported.contains("cleanup.policy"), "{reported}");
    // No setting has changed since. A run that skipped the check would succeed, and so end the halt.
    assert_eq!(fault(trial, &mut job).await, Some(reported));

    set_cleanup("compact").await;
    let is_fixed = async || fault(trial, &mut job).await.map_or(Ok(()), |reason| Err(anyhow::anyhow!(reason)));
    trial.until("the job reports no fault", is_fixed).await.unwrap();
}
