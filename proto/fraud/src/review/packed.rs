//! A click that is not judged yet, as bytes for the records of the nightly run. It has hashes in place of personal data.
//!
//! Each of the two forms has only the fields that its rules read, and lacks the key that the caller groups by. The rules
//! compare hashes only among the clicks of one key, so a hash keeps 40 or 48 bits.

use super::networks::{MIXER, UNMIXER};
use crate::seen::{Reader, Seen, Standing};
use crate::sighting::Sighting;

const SUBJECT_BYTES: usize = 6;
const HASH_BYTES: usize = 5;
const DROPPED_BITS: usize = 64 - 8 * HASH_BYTES;

fn put<const BYTES: usize>(number: u64, into: &mut Vec<u8>) {
    into.extend_from_slice(&number.to_le_bytes()[..BYTES]);
}

fn take<const BYTES: usize>(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = [0; 8];
    number[..BYTES].copy_from_slice(bytes.split_off(..BYTES)?);
    Some(u64::from_le_bytes(number))
}

fn put_varint(mut number: u64, into: &mut Vec<u8>) {
    while number >= 0x80 {
        into.push(number as u8 | 0x80);
        number >>= 7;
    }
    into.push(number as u8);
}

fn take_varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    Some(number)
}

/// The fields that both forms begin with. `publisher` is the hash of its name.
pub(super) fn pack_shared(click: &Seen, publisher: u64, into: &mut Vec<u8>) {
    let flags = [click.is_data_centre, click.is_relay, click.has_user, click.is_judged()];
    put_varint(flags.into_iter().rfold(click.reputation.into(), |bits, flag| bits << 1 | u64::from(flag)), into);
    // The high bits of this product select the publisher's counter of popularity, so those are kept.
    put::<HASH_BYTES>(publisher.wrapping_mul(MIXER) >> DROPPED_BITS, into);
    put::<8>(click.click_id, into);
    put::<4>(click.agent.into(), into);
    for number in [click.event_time_ms, click.campaign_id, click.offset, click.shard.into()] {
        put_varint(number, into);
    }
}

fn unpack_shared(bytes: &mut &[u8], reader: &mut Reader, needs_publisher: bool) -> Option<Seen> {
    let flags = take_varint(bytes)?;
    let [is_data_centre, is_relay, has_user, is_judged] = [0, 1, 2, 3].map(|bit| flags >> bit & 1 == 1);
    let publisher = (take::<HASH_BYTES>(bytes)? << DROPPED_BITS).wrapping_mul(UNMIXER);
    Some(Seen {
        origin: reader.unnamed_origin(if needs_publisher { publisher } else { 0 }),
        click_id: take::<8>(bytes)?,
        agent: take::<4>(bytes)? as u32,
        event_time_ms: take_varint(bytes)?,
        campaign_id: take_varint(bytes)?,
        offset: take_varint(bytes)?,
        shard: take_varint(bytes)? as u32,
        reputation: (flags >> 4) as u8,
        is_data_centre,
        is_relay,
        has_user,
        standing: if is_judged { Standing::Open } else { Standing::Allowed },
        // Any value will do for the key, as long as all clicks of the key share it.
        subject: 1,
        network: 1,
        sender: 0,
        ad: 0,
        address: 0,
        country: 0,
        charge: None,
        is_untimely: false,
        is_warm_up: false,
        suspected: None,
    })
}

pub(super) fn pack_for_subject(seen: &Seen, click: &Sighting<'_>, into: &mut Vec<u8>) {
    put::<HASH_BYTES>(seen.network, into);
    put::<4>(seen.address.into(), into);
    put_varint(seen.ad.into(), into);
    let country = match *click.country.as_bytes() {
        [first @ b'A'..=b'z', second @ b'A'..=b'z'] => u64::from(first) << 7 | u64::from(second),
        _ => seen.country.into(),
    };
    put_varint(country, into);
}

/// Of the judges of a subject, only a model reads the publisher.
pub(super) fn unpack_for_subject(mut bytes: &[u8], reader: &mut Reader, has_model: bool) -> Option<Seen> {
    let mut click = unpack_shared(&mut bytes, reader, has_model)?;
    click.network = take::<HASH_BYTES>(&mut bytes)?;
    click.address = take::<4>(&mut bytes)? as u32;
    click.ad = take_varint(&mut bytes)? as u32;
    click.country = take_varint(&mut bytes)? as u32;
    Some(click)
}

pub(super) fn pack_for_network(seen: &Seen, click: &Sighting<'_>, into: &mut Vec<u8>) {
    put::<SUBJECT_BYTES>(seen.subject, into);
    // The senders of a network differ only in their last 16 bits, and their odd factor keeps those bits different.
    let is_address = click.sender_tag == 0 && seen.sender != 0;
    put_varint(if is_address { 1 + (seen.sender & 0xffff) } else { seen.sender }, into);
}

pub(super) fn unpack_for_network(mut bytes: &[u8], reader: &mut Reader) -> Option<Seen> {
    let mut click = unpack_shared(&mut bytes, reader, true)?;
    click.subject = take::<SUBJECT_BYTES>(&mut bytes)?;
    click.sender = take_varint(&mut bytes)?;
    Some(click)
}
