//! Feeds the ordered log to the scorer of some slices, a turn at a time. A turn blocks its thread.

use std::time::Duration;

use clicktally_fraud::judges::Judged;
use clicktally_fraud::scorer::Scorer;
use clicktally_fraud::sender::tag_of;
use clicktally_fraud::sighting::Sighting;
use clicktally_proto::click::borrowed::BorrowedClick;
use clicktally_proto::click::view::each_click;
use clicktally_proto::click_log::{LogError, LogRecord};
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};

use super::ordered_log::{OrderedLog, Read};

/// A turn ends after this time, so that the scorer announces itself well within its lease.
const TURN_MAX: Duration = Duration::from_secs(1);
/// A turn also ends once it has so many findings and tallies.
const TURN_RESULTS_MAX: usize = 20_000;
const FETCH_PAUSE: Duration = Duration::from_millis(5);

pub(super) struct Sweep {
    pub(super) slices: Vec<u16>,
    pub(super) log: OrderedLog,
    pub(super) scorer: Scorer,
    pub(super) partitioner: Partitioner,
}

impl Sweep {
    /// Returns what was decided, and whether everything that is proven was read.
    pub(super) fn turn(&mut self, clock: &dyn Clock) -> Result<(Judged, bool), LogError> {
        let Sweep { log, scorer, partitioner, .. } = self;
        let delay_ms = scorer.delay_ms();
        let (mut all, deadline) = (Judged::default(), clock.monotonic() + TURN_MAX);
        while clock.monotonic() < deadline && all.findings.len() + all.tallies.len() < TURN_RESULTS_MAX {
            let read = log.read(&mut |shard, record| show(scorer, *partitioner, shard, record))?;
            match read {
                Read::More => {}
                Read::Waiting => std::thread::sleep(FETCH_PAUSE),
                Read::CaughtUp => return Ok((all, true)),
                Read::SecondEnded(time_ms) => all.append(scorer.advance(time_ms.saturating_sub(delay_ms))),
            }
        }
        Ok((all, false))
    }
}

/// Shards quarantine malformed records and misrouted clicks, so no budget has paid for them.
fn show(scorer: &mut Scorer, partitioner: Partitioner, shard: ShardId, record: LogRecord<'_>) {
    let _malformed = each_click(record.value, |click| {
        let BorrowedClick { click_id, source, user_id, ip_address, user_agent, .. } = *click;
        let (campaign_id, _) = click.campaign.resolve();
        if partitioner.shard(campaign_id, ClickId(click_id)) != shard {
            return;
        }
        let sighting = Sighting {
            click_id,
            event_time_ms: click.event_time_ms,
            // The watermark follows the arrival, and a click may have waited in a spool.
            ingest_time_ms: record.arrival_ms,
            campaign_id,
            ad_id: click.ad.resolve().0,
            shard: shard.0.into(),
            offset: record.offset,
            evidence: click.evidence,
            sender_tag: tag_of(click.attributes),
            source,
            user_id,
            ip_address,
            user_agent,
            country: click.country,
            ..Sighting::default()
        };
        scorer.see_with_attributes(&sighting, click.attributes);
    });
}
