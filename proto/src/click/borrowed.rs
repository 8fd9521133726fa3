//! The clicks of a record with the fields that tell who clicked. A record of columns is read without copying a text.

use crate::click::fields::{
    AD_ID, AD_TEXT, ATTRIBUTES, CAMPAIGN_ID, CAMPAIGN_TEXT, COUNTRY, EVIDENCE, INGEST_TIME, IP_ADDRESS, SOURCE,
    USER_AGENT, USER_ID,
};
use crate::click::found_columns::FoundColumns;
use crate::click::malformed::Malformed;
use crate::click::record::Click;
use crate::click::view::{decode_record_owned, decode_record_with};
use crate::event_time::UnixMillis;
use crate::identity::id_text::id_of;
use crate::varint::zigzag;

/// The fields mean what they mean in a [`Click`].
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct BorrowedClick<'a> {
    pub click_id: u64,
    pub campaign_id: u64,
    pub ad_id: u64,
    pub event_time_ms: UnixMillis,
    pub ingest_time_ms: UnixMillis,
    pub evidence: u32,
    pub source: &'a str,
    pub user_id: &'a str,
    pub ip_address: &'a str,
    pub user_agent: &'a str,
    pub country: &'a str,
    pub attributes: &'a str,
}

impl BorrowedClick<'_> {
    fn of(click: &Click) -> BorrowedClick<'_> {
        BorrowedClick {
            click_id: click.click_id,
            campaign_id: click.campaign_id,
            ad_id: click.ad_id,
            event_time_ms: click.event_time_ms,
            ingest_time_ms: click.ingest_time_ms,
            evidence: click.evidence,
            source: &click.source,
            user_id: &click.user_id,
            ip_address: &click.ip_address,
            user_agent: &click.user_agent,
            country: &click.country,
            attributes: &click.attributes,
        }
    }
}

/// Hands over the clicks of one raw record in their order.
///
/// # Errors
/// The record is one that counting refuses. No click of it is handed over.
pub fn each_click(record: &[u8], mut take: impl FnMut(&BorrowedClick<'_>)) -> Result<(), Malformed> {
    let mut in_columns = None;
    decode_record_with(record, &mut Vec::new(), |columns| in_columns = Some(clicks_of(columns)))?;
    match in_columns {
        Some(clicks) => clicks?.iter().for_each(take),
        None => decode_record_owned(record)?.iter().for_each(|click| take(&BorrowedClick::of(click))),
    }
    Ok(())
}

fn clicks_of<'a>(columns: &FoundColumns<'a>) -> Result<Vec<BorrowedClick<'a>>, Malformed> {
    let begun = |index| BorrowedClick { click_id: columns.click_id(index), ..BorrowedClick::default() };
    let mut clicks: Vec<BorrowedClick<'a>> = (0..columns.clicks()).map(begun).collect();
    columns.deal_event_times(&mut clicks, |click, time_ms| {
        (click.event_time_ms, click.ingest_time_ms) = (time_ms, time_ms);
    })?;
    columns.numbers(INGEST_TIME).deal(&mut clicks, |click, delay| {
        click.ingest_time_ms = click.event_time_ms.wrapping_add_signed(zigzag(delay));
    })?;
    columns.numbers(EVIDENCE).deal(&mut clicks, |click, evidence| click.evidence = evidence as u32)?;
    columns.numbers(CAMPAIGN_ID).deal(&mut clicks, |click, id| click.campaign_id = id)?;
    columns.numbers(AD_ID).deal(&mut clicks, |click, id| click.ad_id = id)?;
    let text = |field: u64| move |value: &'a [u8]| std::str::from_utf8(value).map_err(|_| Malformed::Text(field));
    // An empty text has no id, and leaves the number.
    let id = |field: u64| move |value: &'a [u8]| text(field)(value).map(|text| id_of(text).ok());
    let (campaigns, ads) = (columns.bytes(CAMPAIGN_TEXT), columns.bytes(AD_TEXT));
    campaigns.deal(&mut clicks, id(CAMPAIGN_TEXT), |click, id| click.campaign_id = id.unwrap_or(click.campaign_id))?;
    ads.deal(&mut clicks, id(AD_TEXT), |click, id| click.ad_id = id.unwrap_or(click.ad_id))?;
    columns.bytes(SOURCE).deal(&mut clicks, text(SOURCE), |click, text| click.source = text)?;
    columns.bytes(USER_ID).deal(&mut clicks, text(USER_ID), |click, text| click.user_id = text)?;
    columns.bytes(IP_ADDRESS).deal(&mut clicks, text(IP_ADDRESS), |click, text| click.ip_address = text)?;
    columns.bytes(USER_AGENT).deal(&mut clicks, text(USER_AGENT), |click, text| click.user_agent = text)?;
    columns.bytes(COUNTRY).deal(&mut clicks, text(COUNTRY), |click, text| click.country = text)?;
    columns.bytes(ATTRIBUTES).deal(&mut clicks, text(ATTRIBUTES), |click, text| click.attributes = text)?;
    Ok(clicks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::click::encode::encode_record;

    #[test]
    fn borrowed_clicks_equal_the_owned_ones() {
        let click = |number: u64| Click {
            click_id: number,
            campaign_id: if number.is_multiple_of(3) { id_of("spring").unwrap() } else { 7 },
            campaign_text: if number.is_multiple_of(3) { "spring".to_owned() } else { String::new() },
            ad_id: 9 + number,
            event_time_ms: 1_000_000 + number * 7,
            ingest_time_ms: 1_002_000,
            evidence: u32::from(number == 5),
            source: "shop".to_owned(),
            user_id: format!("user-{}", number % 4),
            ip_address: format!("192.0.2.{number}"),
            user_agent: format!("agent {}", number % 2),
            country: "DE".to_owned(),
            attributes: format!(r#"{{"publisher":"site-{number}"}}"#),
            ..Click::default()
        };
        for clicks in [1, 40] {
            let record = encode_record(&(1..=clicks).map(click).collect::<Vec<_>>());
            let owned = decode_record_owned(&record).unwrap();
            let mut expected = owned.iter().map(BorrowedClick::of);
            each_click(&record, |click| assert!(expected.next() == Some(*click), "click {}", click.click_id)).unwrap();
            assert!(expected.next().is_none());
            assert!(each_click(&record[..record.len() - 1], |_| panic!("the record is cut off")).is_err());
        }
    }
}
