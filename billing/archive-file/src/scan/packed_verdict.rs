//! A verdict as a record, keyed by its click id.

use crate::ranked_verdict::RankedVerdict;
use crate::records::{Put, Records, Take, click_id_of, click_key};
use crate::rows::Place;

/// Encodes a verdict as a record. `grounds` is one byte in which the caller summarises the verdict's reason and judge.
pub fn put_verdict(verdict: &RankedVerdict, place: Place, grounds: u8, records: &mut Records) {
    records.push(click_key(verdict.click_id), |fields| {
        place.put(fields);
        fields.number(grounds.into());
        fields.number(verdict.campaign_id.unwrap_or(0));
        fields.number(verdict.shard.map_or(0, |shard| u64::from(shard) + 1));
        fields.number(verdict.traffic as u64);
        fields.number(verdict.tier as u64);
        fields.number(verdict.event_time_ms);
        fields.number(verdict.decided_at_ms ^ verdict.event_time_ms);
    });
}

/// Decodes a verdict with a sequence number of 0. The record stores a place instead, because the sequence number
/// depends on the other files.
fn take_verdict(key: u64, mut fields: Take<'_>) -> RankedVerdict {
    let mut verdict = RankedVerdict {
        click_id: click_id_of(key),
        campaign_id: Some(fields.number()).filter(|id| *id != 0),
        shard: fields.number().checked_sub(1).map(|shard| shard as u32),
        traffic: fields.narrow::<i32>().try_into().expect("the number was that of a class"),
        tier: fields.narrow::<i32>().try_into().expect("the number was that of a tier"),
        event_time_ms: fields.number(),
        decided_at_ms: fields.number(),
        sequence: 0,
    };
    verdict.decided_at_ms ^= verdict.event_time_ms;
    verdict
}

/// Calls `take` with each verdict and its grounds. The verdicts on one click id are numbered in log order.
pub fn each_verdict(mut records: Records, take: &mut dyn FnMut(RankedVerdict, u8)) {
    let (mut sorted, mut of_id) = (records.sorted(), Vec::new());
    while let Some(key) = sorted.key() {
        let read = |mut fields: Take<'_>| {
            let (place, grounds) = (Place::take(&mut fields), fields.narrow());
            (place, grounds, take_verdict(key, fields))
        };
        of_id.extend(sorted.take_key(key).map(read));
        of_id.sort_unstable_by_key(|(place, ..)| *place);
        for (sequence, (_, grounds, verdict)) in (0..).zip(of_id.drain(..)) {
            take(RankedVerdict { sequence, ..verdict }, grounds);
        }
    }
}
