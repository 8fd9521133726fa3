//! The clicks of a record with all their fields. A record of columns is read without copying a text.

use crate::click::fields::{
    AD_FORMAT, AD_ID, AD_TEXT, ATTRIBUTES, CAMPAIGN_ID, CAMPAIGN_TEXT, COST, COUNTRY, DEVICE_TYPE, EVENT_ID, EVIDENCE,
    IMPRESSION_TOKEN, INGEST_TIME, IP_ADDRESS, REGION, SOURCE, USER_AGENT, USER_ID,
};
use crate::click::found_columns::FoundColumns;
use crate::click::malformed::Malformed;
use crate::click::record::Click;
use crate::event_time::UnixMillis;
use crate::identity::id_key::MarkedId;
use crate::identity::id_text::is_of_text;
use crate::varint::zigzag;

/// How a record names an ad or a campaign.
#[derive(Clone, Copy, Default)]
pub struct RecordedId<'a> {
    number: u64,
    text: &'a str,
}

impl<'a> RecordedId<'a> {
    /// The id and its text, as a [`Click`] has them. Costs a SHA-256 if this thread has not seen the text.
    pub fn resolve(self) -> (u64, &'a str) {
        // An empty text has no id, and leaves the number. Decoding has refused every other such text.
        let id = MarkedId::of(self.text.as_bytes()).map_or(self.number, |marked| marked.id);
        (id, if is_of_text(id) { self.text } else { "" })
    }
}

/// The fields mean what they mean in a [`Click`].
#[derive(Clone, Copy, Default)]
pub struct BorrowedClick<'a> {
    pub click_id: u64,
    pub campaign: RecordedId<'a>,
    pub ad: RecordedId<'a>,
    pub event_time_ms: UnixMillis,
    pub ingest_time_ms: UnixMillis,
    pub cost_per_click_micros: i64,
    pub evidence: u32,
    pub impression_token: &'a [u8],
    pub event_id: &'a str,
    pub source: &'a str,
    pub user_id: &'a str,
    pub ip_address: &'a str,
    pub user_agent: &'a str,
    pub device_type: &'a str,
    pub country: &'a str,
    pub region: &'a str,
    pub ad_format: &'a str,
    pub attributes: &'a str,
}

impl BorrowedClick<'_> {
    pub fn of(click: &Click) -> BorrowedClick<'_> {
        BorrowedClick {
            campaign: RecordedId { number: click.campaign_id, text: &click.campaign_text },
            ad: RecordedId { number: click.ad_id, text: &click.ad_text },
            click_id: click.click_id,
            event_time_ms: click.event_time_ms,
            ingest_time_ms: click.ingest_time_ms,
            cost_per_click_micros: click.cost_per_click_micros,
            evidence: click.evidence,
            impression_token: &click.impression_token,
            event_id: &click.event_id,
            source: &click.source,
            user_id: &click.user_id,
            ip_address: &click.ip_address,
            user_agent: &click.user_agent,
            device_type: &click.device_type,
            country: &click.country,
            region: &click.region,
            ad_format: &click.ad_format,
            attributes: &click.attributes,
        }
    }

    pub fn to_click(&self) -> Click {
        let ((campaign_id, campaign_text), (ad_id, ad_text)) = (self.campaign.resolve(), self.ad.resolve());
        Click {
            campaign_id,
            campaign_text: campaign_text.to_owned(),
            ad_id,
            ad_text: ad_text.to_owned(),
            click_id: self.click_id,
            event_time_ms: self.event_time_ms,
            ingest_time_ms: self.ingest_time_ms,
            cost_per_click_micros: self.cost_per_click_micros,
            evidence: self.evidence,
            impression_token: self.impression_token.to_owned(),
            event_id: self.event_id.to_owned(),
            source: self.source.to_owned(),
            user_id: self.user_id.to_owned(),
            ip_address: self.ip_address.to_owned(),
            user_agent: self.user_agent.to_owned(),
            device_type: self.device_type.to_owned(),
            country: self.country.to_owned(),
            region: self.region.to_owned(),
            ad_format: self.ad_format.to_owned(),
            attributes: self.attributes.to_owned(),
        }
    }
}

pub(super) fn clicks_of<'a>(columns: &FoundColumns<'a>) -> Result<Vec<BorrowedClick<'a>>, Malformed> {
    let begun = |index| BorrowedClick { click_id: columns.click_id(index), ..BorrowedClick::default() };
    let mut clicks: Vec<BorrowedClick<'a>> = (0..columns.clicks()).map(begun).collect();
    columns.deal_event_times(&mut clicks, |click, time_ms| {
        (click.event_time_ms, click.ingest_time_ms) = (time_ms, time_ms);
    })?;
    columns.numbers(INGEST_TIME).deal(&mut clicks, |click, delay| {
        click.ingest_time_ms = click.event_time_ms.wrapping_add_signed(zigzag(delay));
    })?;
    columns.numbers(EVIDENCE).deal(&mut clicks, |click, evidence| click.evidence = evidence as u32)?;
    columns.numbers(CAMPAIGN_ID).deal(&mut clicks, |click, id| click.campaign.number = id)?;
    columns.numbers(AD_ID).deal(&mut clicks, |click, id| click.ad.number = id)?;
    columns.numbers(COST).deal(&mut clicks, |click, cost| click.cost_per_click_micros = zigzag(cost))?;
    columns.bytes(IMPRESSION_TOKEN).deal(&mut clicks, Ok, |click, token| click.impression_token = token)?;
    columns.deal_texts(CAMPAIGN_TEXT, &mut clicks, |click, text| click.campaign.text = text)?;
    columns.deal_texts(AD_TEXT, &mut clicks, |click, text| click.ad.text = text)?;
    columns.deal_texts(EVENT_ID, &mut clicks, |click, text| click.event_id = text)?;
    columns.deal_texts(SOURCE, &mut clicks, |click, text| click.source = text)?;
    columns.deal_texts(USER_ID, &mut clicks, |click, text| click.user_id = text)?;
    columns.deal_texts(IP_ADDRESS, &mut clicks, |click, text| click.ip_address = text)?;
    columns.deal_texts(USER_AGENT, &mut clicks, |click, text| click.user_agent = text)?;
    columns.deal_texts(DEVICE_TYPE, &mut clicks, |click, text| click.device_type = text)?;
    columns.deal_texts(COUNTRY, &mut clicks, |click, text| click.country = text)?;
    columns.deal_texts(REGION, &mut clicks, |click, text| click.region = text)?;
    columns.deal_texts(AD_FORMAT, &mut clicks, |click, text| click.ad_format = text)?;
    columns.deal_texts(ATTRIBUTES, &mut clicks, |click, text| click.attributes = text)?;
    Ok(clicks)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::click::encode::encode_record;
    use crate::click::view::each_click;
    use crate::identity::id_text::id_of;

    #[test]
    fn borrowed_clicks_equal_those_that_were_written() {
        let click = |number: u64| Click {
            click_id: number,
            campaign_id: if number.is_multiple_of(3) { id_of("spring").unwrap() } else { 7 },
            campaign_text: if number.is_multiple_of(3) { "spring".to_owned() } else { String::new() },
            ad_id: 9 + number,
            event_time_ms: 1_000_000 + number * 7,
            ingest_time_ms: 1_002_000,
            evidence: u32::from(number == 5),
            source: "shop".to_owned(),
            user_id: format!("usér-{}", number % 4),
            ip_address: format!("192.0.2.{number}"),
            user_agent: format!("agent {}", number % 2),
            country: "DE".to_owned(),
            attributes: format!(r#"{{"publisher":"site-{number}"}}"#),
            ..Click::default()
        };
        for clicks in [1, 40] {
            let written: Vec<Click> = (1..=clicks).map(click).collect();
            let (record, mut read) = (encode_record(&written), Vec::new());
            each_click(&record, |click| read.push(click.to_click())).unwrap();
            assert_eq!(read, written);
            assert!(each_click(&record[..record.len() - 1], |_| panic!("the record is cut off")).is_err());
        }
    }
}
