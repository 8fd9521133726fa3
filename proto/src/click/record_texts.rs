//! The texts of ads and campaigns in a record, and the tokens of its clicks. Counting needs them rarely, so they are
//! not in a [`ClickView`].

use std::borrow::Cow;

use crate::click::columns::{COLUMNS_FIELD, ROWS_FIELD};
use crate::click::fields::{AD_TEXT, CAMPAIGN_TEXT, IMPRESSION_TOKEN, Value, read_field};
use crate::click::found_columns::FoundColumns;
use crate::click::malformed::Malformed;
use crate::click::record::Click;
use crate::click::row::Row;
use crate::click::view::{ClickView, decode_record_owned};
use crate::identity::ids::CampaignId;

const ROWS: u64 = ROWS_FIELD as u64;
const COLUMNS: u64 = COLUMNS_FIELD as u64;

/// The texts of one click in UTF-8. Empty if the id is a number, or if there is no token.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClickTexts<'a> {
    pub ad: Cow<'a, [u8]>,
    pub campaign: Cow<'a, [u8]>,
    /// The impression token.
    pub token: Cow<'a, [u8]>,
}

/// A record whose texts are read when one is first needed. `decode_record` must have taken it.
#[derive(Debug)]
pub struct LazyTexts<'a> {
    record: &'a [u8],
    texts: Option<Vec<ClickTexts<'a>>>,
}

impl<'a> LazyTexts<'a> {
    pub fn new(record: &'a [u8]) -> LazyTexts<'a> {
        LazyTexts { record, texts: None }
    }

    /// Those of the click at this index.
    pub fn of(&mut self, index: usize) -> Option<&ClickTexts<'a>> {
        self.texts.get_or_insert_with(|| record_texts(self.record).unwrap_or_default()).get(index)
    }

    /// The campaign of the click at this index, whose view is `click`.
    #[inline]
    pub fn campaign_id(&mut self, index: usize, click: &ClickView) -> CampaignId {
        let of_text = || self.of(index).map(|texts| click.campaign.id_of(&texts.campaign));
        click.campaign.id().or_else(of_text).unwrap_or_default()
    }
}

/// Reads the texts of every click, in order. The record must be one that `decode_record` takes.
pub fn record_texts(record: &[u8]) -> Result<Vec<ClickTexts<'_>>, Malformed> {
    if record.first() != Some(&b'{') {
        let mut at = 0;
        match read_field(record, &mut at)? {
            (COLUMNS, Value::Bytes(message)) if at == record.len() => return texts_of_columns(message),
            (field, _) if field < ROWS => return Ok(vec![texts_of_click(record)?]),
            _ => {}
        }
    }
    // Rows and JSON are rare.
    let clicks = decode_record_owned(record)?.into_iter();
    let texts = |click: Click| ClickTexts {
        ad: Cow::Owned(click.ad_text.into_bytes()),
        campaign: Cow::Owned(click.campaign_text.into_bytes()),
        token: Cow::Owned(click.impression_token),
    };
    Ok(clicks.map(texts).collect())
}

fn texts_of_click(message: &[u8]) -> Result<ClickTexts<'_>, Malformed> {
    let mut row = Row::default();
    row.read(message)?;
    Ok(ClickTexts { ad: row.ids.ad_text.into(), campaign: row.ids.campaign_text.into(), token: row.token.into() })
}

fn texts_of_columns(message: &[u8]) -> Result<Vec<ClickTexts<'_>>, Malformed> {
    let columns = FoundColumns::some(message, &[AD_TEXT, CAMPAIGN_TEXT, IMPRESSION_TOKEN])?;
    let ads = columns.value_of_each(AD_TEXT)?.into_iter();
    let others = columns.value_of_each(CAMPAIGN_TEXT)?.into_iter().zip(columns.value_of_each(IMPRESSION_TOKEN)?);
    let texts = |(ad, (campaign, token))| ClickTexts {
        ad: Cow::Borrowed(ad),
        campaign: Cow::Borrowed(campaign),
        token: Cow::Borrowed(token),
    };
    Ok(ads.zip(others).map(texts).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::click::encode::{encode_record, encode_rows};

    #[test]
    fn every_form_of_a_record_gives_the_texts_of_its_clicks() {
        let click = |n: u64| Click {
            click_id: n + 1,
            campaign_id: 7,
            ad_text: if n.is_multiple_of(3) { String::new() } else { format!("ad_{}", n % 5) },
            campaign_text: "spring".to_owned(),
            ad_id: 1,
            event_time_ms: 1,
            impression_token: vec![7; n as usize % 3],
            ..Click::default()
        };
        let clicks: Vec<Click> = (0..20).map(click).map(|click| click.identified().unwrap()).collect();
        for record in [
            encode_record(&clicks),
            encode_rows(&clicks),
            [encode_rows(&clicks[..3]), encode_record(&clicks[3..])].concat(),
        ] {
            let texts = record_texts(&record).unwrap();
            assert_eq!(texts.len(), clicks.len());
            for (texts, click) in texts.iter().zip(&clicks) {
                assert_eq!((&*texts.ad, &*texts.campaign), (click.ad_text.as_bytes(), click.campaign_text.as_bytes()));
                assert_eq!(*texts.token, click.impression_token);
            }
        }
        let json = serde_json::to_vec(&clicks[1]).unwrap();
        for record in [json, encode_record(&clicks[1..2])] {
            assert_eq!(record_texts(&record).unwrap()[0].ad.to_vec(), b"ad_1");
        }
    }
}
