//! Writes a batch straight into the raw log. It judges and packs the clicks with the code of capture, so a click has
//! the same identity and the same fate as at a node.

use anyhow::{Context, ensure};
use clicktally_capture::arrival::Arrival;
use clicktally_capture::click_fields::{ClickRefusal, IncomingClick, check};
use clicktally_capture::enrichment::Enrichment;
use clicktally_capture::records::pack;
use clicktally_capture::source_name::is_source_name;
use clicktally_kafka::KafkaConnection;
use clicktally_kafka::connection::DurableProducer;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::{EventTimeRules, UnixMillis};
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::next_move::NextMove;

use crate::capture_client::{Attempt, RefusedItem};

/// The checks of a node that need its keys and lists. They may mark the click.
type Checks = Box<dyn Fn(Click) -> Result<Click, ClickRefusal> + Send + Sync>;

/// What `--into-log` takes from a node's configuration.
pub struct LogTarget {
    pub connection: KafkaConnection,
    pub groups: u16,
    pub rules: EventTimeRules,
    pub enrichment: Enrichment,
    pub checks: Checks,
    /// How old a click may be.
    pub behind_max_ms: u64,
}

pub(super) struct LogDoor {
    producer: DurableProducer,
    source: String,
    partitioner: Partitioner,
    /// One for each group.
    rules: Vec<EventTimeRules>,
    enrichment: Enrichment,
    checks: Checks,
    behind_max_ms: u64,
}

impl LogDoor {
    /// Connects in the background.
    ///
    /// # Errors
    /// The source has no valid name, or the settings of Kafka cannot be used.
    pub(super) fn open(target: LogTarget, source: &str) -> anyhow::Result<LogDoor> {
        ensure!(is_source_name(source), "--source '{source}' is not a valid name for [[sources]]");
        Ok(LogDoor {
            producer: target.connection.durable_producer().context("cannot make a Kafka producer")?,
            source: source.to_owned(),
            partitioner: Partitioner::new(target.groups),
            rules: vec![target.rules; usize::from(target.groups)],
            enrichment: target.enrichment,
            checks: target.checks,
            behind_max_ms: target.behind_max_ms,
        })
    }

    /// `body`: NDJSON, in which each click has an `event_id`.
    ///
    /// # Errors
    /// The log refuses the records until an operator acts.
    pub(super) async fn attempt(&self, body: &str) -> anyhow::Result<Attempt> {
        let (clicks, refused) = self.judge(body, SystemClock.now_ms());
        match self.producer.write(&pack(clicks, self.partitioner)).await {
            Ok(()) => Ok(Attempt::Answered(refused)),
            Err(error) if error.next_move() == NextMove::Retry => Ok(Attempt::Unclear(error.to_string())),
            Err(error) => Err(error.into()),
        }
    }

    fn judge(&self, body: &str, now_ms: UnixMillis) -> (Vec<Click>, Vec<RefusedItem>) {
        let arrival =
            Arrival { now_ms, partitioner: self.partitioner, rules: &self.rules, behind_max_ms: self.behind_max_ms };
        let (mut clicks, mut refused) = (Vec::new(), Vec::new());
        for (index, line) in body.lines().enumerate() {
            match self.click_of(line, &arrival) {
                Ok(click) => clicks.push(click),
                Err(refusal) => refused.push(RefusedItem::of(index, &refusal)),
            }
        }
        (clicks, refused)
    }

    fn click_of(&self, line: &str, arrival: &Arrival<'_>) -> Result<Click, ClickRefusal> {
        let incoming = IncomingClick::read(line.as_bytes())?;
        // Only the nodes have the catalogue.
        if incoming.campaign_id.is_none() {
            return Err(ClickRefusal::Missing("campaign_id"));
        }
        let mut click = check(incoming, &self.source, 0, arrival, &|_, _| None)?;
        assert!(!click.event_id.is_empty(), "the reader gives each row an event id, so none is minted here");
        self.enrichment.complete(&mut click);
        (self.checks)(click)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::identity::ids::ClickId;
    use serde_json::json;

    use super::*;

    fn target() -> LogTarget {
        let connection = KafkaConnection::plaintext("127.0.0.1:9");
        LogTarget {
            connection,
            groups: 1,
            rules: EventTimeRules::default(),
            enrichment: Enrichment::default(),
            checks: Box::new(
                |click| if click.campaign_id == 4 { Err(ClickRefusal::PriceTokenForged) } else { Ok(click) },
            ),
            behind_max_ms: 300_000,
        }
    }

    #[test]
    fn clicks_are_judged_and_completed_as_at_a_node_but_must_name_their_campaign() {
        const NOW_S: u64 = 1_790_000_000;
        let door = LogDoor::open(target(), "web").unwrap();
        let phone = "Mozilla/5.0 (iPhone; CPU iPhone OS 17_0 like Mac OS X) Version/17.0 Mobile/15E148 Safari/604.1";
        let click = |at_s: u64, campaign: Option<&str>| json!({ "event_id": "e", "timestamp": at_s, "ad_id": "7", "campaign_id": campaign, "user_agent": phone });
        let sent = [
            (NOW_S, None),
            (NOW_S, Some("3")),
            (NOW_S - 3_600, Some("3")),
            (NOW_S + 3_600, Some("3")),
            (NOW_S, Some("4")),
        ];
        let body = sent.map(|(at_s, campaign)| format!("{}\n", click(at_s, campaign))).concat();
        let (clicks, refused) = door.judge(&body, NOW_S * 1_000);
        let [click] = &clicks[..] else { panic!("{clicks:?}") };
        assert_eq!((click.id(), click.device_type.as_str()), (ClickId::foreign("web", 3, "e"), "mobile"));
        let refused: Vec<_> = refused.iter().map(|item| (item.index, item.kind())).collect();
        let out_of_time = "click-timestamp-out-of-range";
        assert_eq!(
            refused,
            [(0, "click-field-missing"), (2, out_of_time), (3, out_of_time), (4, "click-field-invalid")]
        );
        assert!(LogDoor::open(target(), "").is_err());
    }
}
