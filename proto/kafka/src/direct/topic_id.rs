//! Asks the brokers for the id of a topic, once for all who want to know it at the same time.

use std::sync::atomic::{AtomicU64, Ordering};

use clicktally_proto::click_log::LogError;
use clicktally_proto::identity::log_id::LogId;

use super::broker_connection::BrokerError;
use super::first_answer::first_answer;
use super::leaders::{Leaders, topic_error, topic_name};
use crate::connection::KafkaConnection;

/// Asks the configured brokers until one answers. `None`: the broker gives topics no ids.
///
/// # Errors
/// `Unavailable` while no broker answers or knows the topic; `Fatal` without the right to ask.
#[clicktally_proto::boxed]
pub async fn topic_id(connection: &KafkaConnection, topic: &str) -> Result<Option<LogId>, LogError> {
    let topic = &topic_name(connection, topic);
    first_answer(connection.bootstrap_addresses(), |address| async move {
        match Leaders::ask(connection, topic, &address).await {
            Ok(answer) => answer.map(|leaders| leaders.topic_id).map_err(|code| topic_error(topic, code)),
            Err(BrokerError::Version { .. }) => Ok(None),
            Err(error) => Err(error.at(&address)),
        }
    })
    .await
}

/// A node that takes over many shards wants the id for each of them. They share one question.
///
/// A caller takes only an answer whose question was asked after the caller came. So a topic that was made again is
/// noticed by the next shard that begins, as if each had asked by itself.
#[derive(Debug, Default)]
pub(crate) struct SharedTopicId {
    callers: AtomicU64,
    newest: tokio::sync::Mutex<Answer>,
}

#[derive(Debug, Default)]
struct Answer {
    /// How many callers had come when its question was asked.
    asked_for: u64,
    id: Option<LogId>,
}

impl SharedTopicId {
    /// `question` is asked only if no other caller's answer is new enough.
    pub(crate) async fn ask(
        &self,
        question: impl Future<Output = Result<Option<LogId>, LogError>>,
    ) -> Result<Option<LogId>, LogError> {
        let number = self.callers.fetch_add(1, Ordering::SeqCst);
        let mut newest = self.newest.lock().await;
        if number >= newest.asked_for {
            let asked_for = self.callers.load(Ordering::SeqCst);
            *newest = Answer { asked_for, id: question.await? };
        }
        Ok(newest.id)
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn shards_that_begin_together_share_a_question_and_a_later_one_asks_again() {
        let (shared, asked) = (SharedTopicId::default(), AtomicU64::new(0));
        let ask = || {
            shared.ask(async {
                let number = asked.fetch_add(1, Ordering::SeqCst) + 1;
                yield_now().await;
                Ok(Some(LogId([u8::try_from(number).unwrap(); 16])))
            })
        };
        let answers = join_all((0..16).map(|_| ask())).await;
        assert_eq!(asked.load(Ordering::SeqCst), 2, "the first one's, and one for all who came meanwhile");
        assert_eq!(answers[0], Ok(Some(LogId([1; 16]))));
        assert!(answers[1..].iter().all(|answer| *answer == Ok(Some(LogId([2; 16])))));
        assert_eq!(ask().await, Ok(Some(LogId([3; 16]))), "the topic may have been made again");
    }

    #[tokio::test]
    async fn a_question_without_an_answer_is_asked_again_by_the_next() {
        let shared = SharedTopicId::default();
        let down = || async { Err(LogError::Unavailable("down".into())) };
        let (one, other) = tokio::join!(shared.ask(down()), shared.ask(async { Ok(None) }));
        assert!(one.is_err());
        assert_eq!(other, Ok(None));
    }
}
