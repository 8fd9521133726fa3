//! Clicks are judged, now and then again, and also when their day is final. Which verdict counts is the product's
//! decision.

use std::collections::BTreeMap;

use clicktally_archive_file::Verdicts;
use clicktally_billing::Day;
use clicktally_proto::event_time::Minute;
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

/// By the product's rule.
pub(super) fn is_valid(click: &Click, verdicts: &Verdicts) -> bool {
    verdicts.of(click.id).map_or(click.is_valid, |class| class == TrafficClass::Valid)
}

/// What is right: a review counts before any score, and the newest before older ones. `verdicts` are in the order of
/// the log.
pub(super) fn is_rightly_valid(click: &Click, verdicts: &[Verdict]) -> bool {
    let mut counts: Option<&Verdict> = None;
    for verdict in verdicts.iter().filter(|verdict| verdict.click_id == click.id) {
        let is_review = |verdict: &Verdict| verdict.tier == i32::from(VerdictTier::Review);
        let is_overruled = counts.is_some_and(|before| {
            let is_older = verdict.decided_at_ms < before.decided_at_ms;
            if is_review(before) == is_review(verdict) { is_older } else { is_review(before) }
        });
        if !is_overruled {
            counts = Some(verdict);
        }
    }
    counts.map_or(click.is_valid, |verdict| verdict.traffic == i32::from(TrafficClass::Valid))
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
        let verdict = Verdict {
            click_id: click.id,
            event_time_ms: click.event_time_ms,
            traffic: draws.pick(&TrafficClass::ALL).copied().unwrap_or(TrafficClass::Valid).into(),
            tier: draws.pick(&VerdictTier::ALL).copied().unwrap_or(VerdictTier::Review).into(),
            // The clocks of judges differ.
            decided_at_ms: self.now_ms - draws.below(2 * HOUR_MS),
            ..Verdict::default()
        };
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
        self.verdicts.iter().for_each(|verdict| verdicts.note(verdict));
        verdicts
    }
}
