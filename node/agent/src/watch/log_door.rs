//! Writes a batch straight into the raw log. It judges and packs the clicks with the code of capture, so a click has
//! the same identity and the same fate as at a node.

use anyhow::{Context, ensure};
use clicktally_capture::click_fields::{ClickRefusal, IncomingClick};
use clicktally_capture::local_gate::LocalGate;
use clicktally_capture::origin::Origin;
use clicktally_capture::records::pack;
use clicktally_capture::source_name::is_source_name;
use clicktally_kafka::KafkaConnection;
use clicktally_kafka::connection::DurableProducer;
use clicktally_proto::click::record::Click;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::next_move::NextMove;

use crate::capture_client::{Attempt, RefusedItem};

/// What `--into-log` takes from a node's configuration.
pub struct LogTarget {
    pub connection: KafkaConnection,
    pub gate: LocalGate,
}

pub(super) struct LogDoor {
    producer: DurableProducer,
    gate: LocalGate,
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
            gate: target.gate,
        })
    }

    /// `body`: NDJSON, in which each click has an `event_id`.
    ///
    /// # Errors
    /// The log refuses the records until an operator acts.
    pub(super) async fn attempt(&self, body: &str) -> anyhow::Result<Attempt> {
        let (clicks, refused) = self.judge(body, SystemClock.now_ms());
        match self.producer.write(&pack(clicks, self.gate.partitioner)).await {
            Ok(()) => Ok(Attempt::Answered(refused)),
            Err(error) if error.next_move() == NextMove::Retry => Ok(Attempt::Unclear(error.to_string())),
            Err(error) => Err(error.into()),
        }
    }

    fn judge(&self, body: &str, now_ms: UnixMillis) -> (Vec<Click>, Vec<RefusedItem>) {
        let items = body.lines().map(|line| IncomingClick::read(line.as_bytes())).collect();
        let admitted = self.gate.gate.admit(items, &self.gate.batch(Origin::Watched, now_ms), Vec::new());
        let item = |(index, refusal)| match refusal {
            // Only the nodes have the catalogue.
            ClickRefusal::UnknownAd(_) => RefusedItem::of(index, &ClickRefusal::Missing("campaign_id")),
            refusal => RefusedItem::of(index, &refusal),
        };
        (admitted.clicks, admitted.refused.into_iter().map(item).collect())
    }
}

#[cfg(test)]
mod tests {
    use clicktally_capture::signatures::Signatures;
    use clicktally_proto::identity::ids::ClickId;
    use clicktally_proto::identity::shard_key::Partitioner;
    use serde_json::json;

    use super::*;

    struct NoKeys;

    impl Signatures for NoKeys {
        fn verifies(&self, _: &str, _: &str, _: &str) -> bool {
            false
        }
    }

    fn target() -> LogTarget {
        let gate = LocalGate {
            gate: Default::default(),
            source: "web".to_owned(),
            keys: Box::new(NoKeys),
            partitioner: Partitioner::new(1),
            rules: Vec::new(),
            behind_max_ms: 300_000,
        };
        LogTarget { connection: KafkaConnection::plaintext("127.0.0.1:9"), gate }
    }

    #[test]
    fn clicks_are_judged_and_completed_as_at_a_node_but_must_name_their_campaign() {
        const NOW_S: u64 = 1_790_000_000;
        let door = LogDoor::open(target(), "web").unwrap();
        let phone = "Mozilla/5.0 (iPhone; CPU iPhone OS 17_0 like Mac OS X) Version/17.0 Mobile/15E148 Safari/604.1";
        let click = |at_s: u64, campaign: Option<&str>| json!({ "event_id": "e", "timestamp": at_s, "ad_id": "7", "campaign_id": campaign, "user_agent": phone, "impression_token": (campaign == Some("4")).then_some("price1.420000.k.forged") });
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
