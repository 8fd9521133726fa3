//! The keys that bring records together. Their high bits spread evenly.

use std::ops::RangeInclusive;

use clicktally_proto::event_time::Minute;
use twox_hash::XxHash64;

/// 2^64 divided by the golden ratio. It is odd, so a product with it loses no bit.
const MIXER: u64 = 0x9E37_79B9_7F4A_7C15;
const INVERSE: u64 = 0xF1DE_83E1_9937_733D;
const _: () = assert!(MIXER.wrapping_mul(INVERSE) == 1);

const DAY_MINUTES: u32 = 24 * 60;
const MINUTE_BITS: u64 = DAY_MINUTES.next_power_of_two() as u64 - 1;

/// Each id has a key of its own. Ids of one shard share some bits, and minted ids begin with the time.
#[inline]
pub fn click_key(click_id: u64) -> u64 {
    (click_id ^ (click_id >> 32)).wrapping_mul(MIXER)
}

#[inline]
pub fn click_id_of(click_key: u64) -> u64 {
    let folded = click_key.wrapping_mul(INVERSE);
    folded ^ (folded >> 32)
}

/// The keys of all minutes of a campaign. A campaign that outgrows a task is divided by minute.
#[inline]
pub fn campaign_keys(campaign_id: u64) -> RangeInclusive<u64> {
    let key = click_key(campaign_id);
    key & !MINUTE_BITS..=key | MINUTE_BITS
}

/// Two campaigns may share a key, so a record names its campaign too.
#[inline]
pub fn window_key(campaign_id: u64, minute: Minute) -> u64 {
    campaign_keys(campaign_id).start() | u64::from(minute.0 % DAY_MINUTES)
}

/// All keys of the campaigns that have one of these.
pub fn whole_campaigns(keys: &RangeInclusive<u64>) -> RangeInclusive<u64> {
    keys.start() & !MINUTE_BITS..=keys.end() | MINUTE_BITS
}

/// The same on every machine.
#[inline]
pub fn checksum(bytes: &[u8]) -> u64 {
    XxHash64::oneshot(0, bytes)
}
