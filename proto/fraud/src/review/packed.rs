//! A click that is not judged yet, as bytes for a record of the nightly run. It has hashes in place of personal data.

use crate::reason::Reason;
use crate::seen::{Reader, Seen, Standing};

pub(super) fn pack(click: &Seen, into: &mut Vec<u8>) {
    let Seen { subject, event_time_ms, click_id, campaign_id, offset, network, sender, .. } = *click;
    for number in [subject, event_time_ms, click_id, campaign_id, offset, network, sender] {
        into.extend(number.to_le_bytes());
    }
    for number in [click.shard, click.ad, click.address, click.agent, click.country] {
        into.extend(number.to_le_bytes());
    }
    let captured = if let Standing::Captured(reason) = click.standing { Some(reason) } else { None };
    into.extend([click.reputation, Reason::number_of(captured), Reason::number_of(click.suspected)]);
    into.extend(
        [click.is_data_centre, click.is_relay, click.has_user, click.standing == Standing::Allowed].map(u8::from),
    );
    // A name has no control character.
    for name in [&click.origin.source, &click.origin.publisher] {
        into.extend(name.text.as_bytes());
        into.push(0);
    }
}

/// Takes the first click off the bytes. `None`: they hold none.
pub(super) fn unpack(bytes: &mut &[u8], reader: &mut Reader) -> Option<Seen> {
    let [subject, event_time_ms, click_id, campaign_id, offset, network, sender] = take(bytes)?.map(u64::from_le_bytes);
    let [shard, ad, address, agent, country] = take(bytes)?.map(u32::from_le_bytes);
    let [[reputation, captured, suspected, is_data_centre, is_relay, has_user, is_allowed]] = take(bytes)?;
    let uncaptured = if is_allowed == 0 { Standing::Open } else { Standing::Allowed };
    Some(Seen {
        subject,
        event_time_ms,
        click_id,
        campaign_id,
        offset,
        charge: None,
        network,
        sender,
        origin: reader.origin(take_name(bytes)?, take_name(bytes)?),
        shard,
        ad,
        address,
        agent,
        country,
        reputation,
        is_data_centre: is_data_centre != 0,
        is_relay: is_relay != 0,
        has_user: has_user != 0,
        is_untimely: false,
        is_warm_up: false,
        standing: Reason::of_number(captured).map_or(uncaptured, Standing::Captured),
        suspected: Reason::of_number(suspected),
    })
}

fn take<const COUNT: usize, const WIDTH: usize>(bytes: &mut &[u8]) -> Option<[[u8; WIDTH]; COUNT]> {
    bytes.split_off(..COUNT * WIDTH)?.as_chunks::<WIDTH>().0.try_into().ok()
}

fn take_name<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let end = bytes.iter().position(|byte| *byte == 0)?;
    str::from_utf8(&bytes.split_off(..=end)?[..end]).ok()
}
