//! Clicks are judged, now and then again, and also when their day is final. Which verdict counts is the product's
//! decision.

use std::collections::BTreeMap;

use clicktally_archive_file::{RankedVerdict, Verdicts};
use clicktally_billing::Day;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::verdict::{TrafficClass, Verdict, VerdictTier};

use super::stream::Click;
use super::tables::{CellKey, Seen};
use super::world::World;

const HOUR_MS: u64 = 3_600_000;

fn cell_of(click: &Click) -> CellKey {
    (click.campaign_id.cast_signed(), click.ad_id.cast_signed(), Minute::of(click.event_time_ms))
}

pub(super) fn count_by_cell<'a>(clicks: impl IntoIterator<Item = &'a Click>) -> BTreeMap<CellKey, i64> {
    let mut counts = BTreeMap::new();
    for click in clicks {
        *counts.entry(cell_of(click)).or_default() += 1;
    }
    counts
}

/// Added to a shard that a verdict names wrongly. No simulated cluster has so many.
const OTHER_SHARD: u32 = 1 << 10;

/// What is right: a person's review counts before the nightly one, that before any score, and the newest before older
/// ones. Observed marks count for nothing, nor does a verdict that names another campaign or shard. `verdicts` are in
/// the order of the log.
pub(super) fn is_rightly_valid(click: &Click, verdicts: &[Verdict]) -> bool {
    let is_about = |verdict: &&Verdict| {
        verdict.click_id == click.id
            && [0, click.campaign_id].contains(&verdict.campaign_id)
            && verdict.shard.is_none_or(|shard| shard < OTHER_SHARD)
            && TrafficClass::ALL.contains(&verdict.traffic())
    };
    let newest = |tier: VerdictTier| {
        let of_tier = verdicts.iter().filter(is_about).filter(|verdict| verdict.tier() == tier);
        of_tier.max_by_key(|verdict| verdict.decided_at_ms)
    };
    let counts = [VerdictTier::Review, VerdictTier::Nightly, VerdictTier::Scoring].into_iter().find_map(newest);
    counts.map_or(click.is_valid, |verdict| verdict.traffic() == TrafficClass::Valid)
}

impl World {
    pub(super) fn clicks_are_judged(&mut self) {
        let draws = &mut self.draws.verdicts;
        if !draws.permille(200) {
            return;
        }
        let again = draws.permille(400).then(|| draws.pick(&self.verdicts).map(|verdict| verdict.click_id)).flatten();
        let click = match again {
            Some(click_id) => self.stream.log.iter().find(|click| click.id == click_id),
            None => draws.pick(&self.stream.log),
        };
        let Some(click) = click.copied() else { return };
        let mut verdict = Verdict {
            click_id: click.id,
            event_time_ms: click.event_time_ms,
            traffic: draws.pick(&TrafficClass::ALL).copied().unwrap_or(TrafficClass::Valid).into(),
            tier: draws
                .pick(&[VerdictTier::Scoring, VerdictTier::Review])
                .copied()
                .unwrap_or(VerdictTier::Review)
                .into(),
            // The clocks of judges differ.
            decided_at_ms: self.now_ms - draws.below(2 * HOUR_MS),
            ..Verdict::default()
        };
        let shard = u32::from(self.shard_of(&click).0);
        if let Some(draws) = &mut self.draws.fraud {
            if draws.permille(300) {
                verdict.set_tier(VerdictTier::Nightly);
            }
            if draws.permille(250) {
                verdict.set_traffic(verdict.traffic().observed());
            }
            let campaigns = [0, 0, click.campaign_id, click.campaign_id, click.campaign_id, click.campaign_id + 1];
            verdict.campaign_id = draws.pick(&campaigns).copied().unwrap_or(0);
            let shards = [None, None, None, Some(shard), Some(shard), Some(shard), Some(shard + OTHER_SHARD)];
            verdict.shard = draws.pick(&shards).copied().flatten();
        }
        self.note(format_args!("click {}: {:?}, by {:?}", click.offset, verdict.traffic(), verdict.tier()));
        self.verdicts.push(verdict);
    }

    /// The clicks that one side counts at least, and whether the batch is one of them.
    pub(super) fn counted_clicks(&self, day: Day, seen: Seen) -> Vec<(u64, bool)> {
        let judged = |click: &Click| (click.offset, is_rightly_valid(click, &self.verdicts[..seen.verdicts]));
        let clicks = self.clicks_of(day, seen).map(|click| (click.is_valid, judged(click)));
        clicks.filter(|(is_valid, (_, is_counted))| *is_valid || *is_counted).map(|(_, judged)| judged).collect()
    }

    /// How many clicks only a verdict makes valid, and how many only a verdict makes invalid, by window.
    pub(super) fn overruled(&self, day: Day, seen: Seen) -> [BTreeMap<CellKey, i64>; 2] {
        let [mut made_valid, mut made_invalid] = [BTreeMap::new(), BTreeMap::new()];
        for click in self.clicks_of(day, seen) {
            let is_valid = is_rightly_valid(click, &self.verdicts[..seen.verdicts]);
            if is_valid != click.is_valid {
                let made = if is_valid { &mut made_valid } else { &mut made_invalid };
                *made.entry(cell_of(click)).or_default() += 1;
            }
        }
        [made_valid, made_invalid]
    }

    /// As a run reads them from the archive.
    pub(super) fn archived_verdicts(&self) -> Verdicts {
        let mut verdicts = Verdicts::default();
        let ranked = self.verdicts.iter().zip(0..).map(|(verdict, place)| RankedVerdict::of(verdict, place));
        ranked.for_each(|verdict| verdicts.note(verdict));
        verdicts
    }

    pub(super) fn shard_of(&self, click: &Click) -> ShardId {
        self.stream.partitioner.shard(click.campaign_id, ClickId(click.id))
    }
}
