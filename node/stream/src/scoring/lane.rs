//! Reads and decodes some partitions of the raw log, beside the other lanes of a sweep.

use std::time::Duration;

use clicktally_fraud::intake::Intake;
use clicktally_fraud::lists::Lists;
use clicktally_fraud::sender::tag_of;
use clicktally_fraud::sighting::Sighting;
use clicktally_proto::click::borrowed::BorrowedClick;
use clicktally_proto::click::view::each_click;
use clicktally_proto::click_log::{LogError, LogRecord};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::{EventTimeRules, UnixMillis};
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};

use super::ordered_log::{OrderedLog, Read};
use crate::verdicts::click_search::charge_of;

const FETCH_PAUSE: Duration = Duration::from_millis(20);

/// The parameters that all lanes share while they read one second of the raw log.
pub(super) struct LaneTerms<'a> {
    pub(super) second_ms: UnixMillis,
    pub(super) partitioner: Partitioner,
    pub(super) event_time: EventTimeRules,
    pub(super) lists: &'a Lists,
    pub(super) clock: &'a dyn Clock,
    /// The deadline, on the monotonic clock.
    pub(super) deadline: Duration,
}

pub(super) struct Lane {
    pub(super) log: OrderedLog,
    pub(super) intake: Intake,
}

impl Lane {
    pub(super) fn has_read(&self, second_ms: UnixMillis) -> bool {
        self.log.read_to_ms() > second_ms
    }

    /// Reads until the second ends, the intake is full, or the deadline passes. Blocks.
    pub(super) fn fill(&mut self, terms: &LaneTerms<'_>) -> Result<(), LogError> {
        while !self.has_read(terms.second_ms) && !self.intake.is_full() && terms.clock.monotonic() < terms.deadline {
            match self.log.read(&mut |shard, record| show(&mut self.intake, terms, shard, record))? {
                Read::More => {}
                Read::Waiting => std::thread::sleep(FETCH_PAUSE),
                Read::SecondEnded | Read::CaughtUp => break,
            }
        }
        Ok(())
    }
}

/// Adds a record's clicks to `intake`. Skips malformed records and misrouted clicks: shards quarantine them, so no
/// budget was charged.
fn show(intake: &mut Intake, terms: &LaneTerms<'_>, shard: ShardId, record: LogRecord<'_>) {
    let _malformed = each_click(record.value, |click| {
        let BorrowedClick { click_id, source, user_id, ip_address, user_agent, .. } = *click;
        let ids = [click.ad.resolve(), click.campaign.resolve()];
        let [(ad_id, _), (campaign_id, _)] = ids;
        if terms.partitioner.shard(campaign_id, ClickId(click_id)) != shard {
            return;
        }
        let sighting = Sighting {
            click_id,
            event_time_ms: click.event_time_ms,
            // Use the arrival in Kafka, which drives the watermark. The click may have waited in a spool before that.
            ingest_time_ms: record.arrival_ms,
            campaign_id,
            ad_id,
            shard: shard.0.into(),
            offset: record.offset,
            // A click that capture has marked gets no finding.
            charge: charge_of(click, ids, record.arrival_ms, &terms.event_time),
            evidence: click.evidence,
            sender_tag: tag_of(click.attributes),
            source,
            user_id,
            ip_address,
            user_agent,
            country: click.country,
            ..Sighting::default()
        };
        intake.see(&sighting, click.attributes, terms.lists);
    });
}
