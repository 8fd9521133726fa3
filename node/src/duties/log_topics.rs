//! Watches the settings of the log's topics: an operator may change them while nodes run.
//!
//! *Reads* the settings of the topics. *Writes* nothing. *Promises*: a setting under which clicks would be lost, or
//! counts would seem fresher than they are, is shown as a halted part within seconds. Partitions and their copies are
//! checked once an hour. *On restart* the node itself checks them before it counts, unless it has a spool and the log
//! is away.

use std::sync::Arc;
use std::time::Duration;

use clicktally_kafka::KafkaLog;
use clicktally_proto::click_log::LogError;
use clicktally_proto::next_move::NextMove;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::halts::{Halts, Part};

/// A broker deletes by a shorter retention within five minutes, so a changed setting cannot wait for the next check.
const LOOK_INTERVAL: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_secs(60 * 60);
/// After a check that failed, so that an operator soon sees whether the cure has worked.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// `is_checked`: the node has made and checked the topics at its start. Ends when `stop` turns true.
pub async fn watch_topics(log: Arc<KafkaLog>, is_checked: bool, halts: Arc<Halts>, mut stop: watch::Receiver<bool>) {
    tokio::select! {
        () = check_when_due(&log, is_checked, &halts) => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

async fn check_when_due(log: &KafkaLog, mut is_checked: bool, halts: &Halts) {
    let mut due = Instant::now() + if is_checked { CHECK_INTERVAL } else { Duration::ZERO };
    let mut seen = None;
    loop {
        if due <= Instant::now() {
            let checked = if is_checked { log.check_topics().await } else { log.ensure_topics().await };
            is_checked |= checked.is_ok();
            due = Instant::now() + report(checked, halts);
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
        // Other parts report a log that does not answer.
        if let Ok(settings) = log.topic_settings().await
            && seen.as_ref() != Some(&settings)
        {
            (seen, due) = (Some(settings), Instant::now());
        }
    }
}

/// Returns the time until the next check.
fn report(checked: Result<(), LogError>, halts: &Halts) -> Duration {
    let Err(error) = checked else {
        halts.works(Part::LogTopics);
        return CHECK_INTERVAL;
    };
    if error.next_move() == NextMove::Retry {
        tracing::warn!(%error, "the settings of the log's topics are checked again in a minute");
    } else {
        halts.halted(Part::LogTopics, &error);
    }
    RECHECK_INTERVAL
}

#[cfg(test)]
mod tests {
    use clicktally_api::ports::HaltedParts;
    use clicktally_proto::clock::SystemClock;

    use super::*;

    #[test]
    fn a_wrong_setting_is_shown_and_checked_every_minute_until_it_is_cured() {
        let halts = Halts::new(Arc::new(SystemClock));
        let after = |checked| (report(checked, &halts), HaltedParts::halted(&halts).len());
        let silent = || Err(LogError::Unavailable("no answer".into()));
        assert_eq!(after(silent()), (RECHECK_INTERVAL, 0));
        assert_eq!(after(Err(LogError::Fatal("cleanup.policy=compact".into()))), (RECHECK_INTERVAL, 1));
        assert_eq!(after(silent()), (RECHECK_INTERVAL, 1), "silence is no cure");
        assert_eq!(after(Ok(())), (CHECK_INTERVAL, 0));
    }
}
