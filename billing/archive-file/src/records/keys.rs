//! The keys that bring records together. Their high bits spread evenly.

use std::ops::RangeInclusive;

use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{SALTS, salt};
use twox_hash::XxHash64;

/// 2^64 divided by the golden ratio. It is odd, so a product with it loses no bit.
const MIXER: u64 = 0x9E37_79B9_7F4A_7C15;
const INVERSE: u64 = 0xF1DE_83E1_9937_733D;
const _: () = assert!(MIXER.wrapping_mul(INVERSE) == 1);

const DAY_MINUTES: u32 = 24 * 60;
const MINUTE_BITS: u64 = DAY_MINUTES.next_power_of_two() as u64 - 1;

const SALT_BITS: u32 = SALTS.ilog2();
/// The bits of a click's key that follow its salt.
const MIXED_BITS: u32 = u64::BITS - SALT_BITS;
const MIXED: u64 = u64::MAX >> SALT_BITS;

/// Maps a number to an evenly spread key. Different numbers get different keys.
#[inline]
pub fn spread_key(number: u64) -> u64 {
    (number ^ (number >> 32)).wrapping_mul(MIXER)
}

/// Maps a click id to a unique key that begins with its salt. A shard has one salt, so the clicks of a file go to only
/// a sixteenth of the next stage's tasks, in pieces that are sixteen times as large.
#[inline]
pub fn click_key(click_id: u64) -> u64 {
    u64::from(salt(ClickId(click_id))) << MIXED_BITS | spread_key(click_id >> SALT_BITS) & MIXED
}

#[inline]
pub fn click_id_of(click_key: u64) -> u64 {
    let folded = click_key.wrapping_mul(INVERSE) & MIXED;
    let high_bits = (folded ^ (folded >> 32)) << SALT_BITS;
    // The salt is the sum of the id's low bits and of the salt of its other bits.
    high_bits | ((click_key >> MIXED_BITS).wrapping_sub(salt(ClickId(high_bits)).into()) % u64::from(SALTS))
}

/// The keys of all minutes of a campaign. A campaign that outgrows a task is divided by minute.
#[inline]
pub fn campaign_keys(campaign_id: u64) -> RangeInclusive<u64> {
    campaign_keys_around(spread_key(campaign_id))
}

/// The range of [`campaign_keys`] that contains `key`.
#[inline]
pub fn campaign_keys_around(key: u64) -> RangeInclusive<u64> {
    key & !MINUTE_BITS..=key | MINUTE_BITS
}

/// The key of a campaign's minute. Two campaigns may share a key, so a record must also name its campaign.
#[inline]
pub fn window_key(campaign_id: u64, minute: Minute) -> u64 {
    campaign_keys(campaign_id).start() | u64::from(minute.0 % DAY_MINUTES)
}

/// The minute of a [`window_key`], on the day that begins with `first_minute`.
#[inline]
pub fn minute_of(window_key: u64, first_minute: Minute) -> Minute {
    Minute(first_minute.0 + (window_key & MINUTE_BITS) as u32)
}

/// Widens a range of keys to cover whole campaigns.
pub fn whole_campaigns(keys: &RangeInclusive<u64>) -> RangeInclusive<u64> {
    keys.start() & !MINUTE_BITS..=keys.end() | MINUTE_BITS
}

/// A 64-bit hash that is the same on every machine.
#[inline]
pub fn checksum(bytes: &[u8]) -> u64 {
    XxHash64::oneshot(0, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_gives_its_click_id_back_whether_that_is_minted_or_foreign() {
        for click_id in (0..10_000).flat_map(|number| [number, !number, spread_key(number)]) {
            assert_eq!(click_id_of(click_key(click_id)), click_id);
        }
    }
}
