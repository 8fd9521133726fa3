//! The texts of ads and campaigns in a record, and the tokens of its clicks. Counting needs them rarely, so they are
//! not in a [`ClickView`].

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
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClickTexts<'a> {
    pub ad: &'a [u8],
    pub campaign: &'a [u8],
    /// The impression token.
    pub token: &'a [u8],
}

/// A record whose texts are read when one is first needed. `decode_record` must have taken it.
#[derive(Debug)]
pub struct LazyTexts<'a> {
    record: &'a [u8],
    texts: Option<RecordTexts<'a>>,
}

/// The texts of every click, by the form of their record.
#[derive(Debug)]
enum RecordTexts<'a> {
    Single(ClickTexts<'a>),
    Columns(Vec<ClickTexts<'a>>),
    /// Rows and JSON, which are rare.
    Decoded(Vec<Click>),
}

impl<'a> LazyTexts<'a> {
    pub fn new(record: &'a [u8]) -> LazyTexts<'a> {
        LazyTexts { record, texts: None }
    }

    /// Those of the click at this index.
    pub fn of(&mut self, index: usize) -> Option<ClickTexts<'_>> {
        if self.texts.is_none() {
            self.texts = record_texts(self.record).ok();
        }
        match self.texts.as_ref()? {
            RecordTexts::Single(texts) => (index == 0).then_some(*texts),
            RecordTexts::Columns(texts) => texts.get(index).copied(),
            RecordTexts::Decoded(clicks) => clicks.get(index).map(|click| texts_of_row(&Row::of(click))),
        }
    }

    /// The campaign of the click at this index, whose view is `click`.
    #[inline]
    pub fn campaign_id(&mut self, index: usize, click: &ClickView) -> CampaignId {
        let of_text = || self.of(index).map(|texts| click.campaign.id_of(texts.campaign));
        click.campaign.id().or_else(of_text).unwrap_or_default()
    }
}

fn record_texts(record: &[u8]) -> Result<RecordTexts<'_>, Malformed> {
    if record.first() != Some(&b'{') {
        let mut at = 0;
        match read_field(record, &mut at)? {
            (COLUMNS, Value::Bytes(message)) if at == record.len() => {
                return texts_of_columns(message).map(RecordTexts::Columns);
            }
            (field, _) if field < ROWS => {
                let mut row = Row::default();
                row.read(record)?;
                return Ok(RecordTexts::Single(texts_of_row(&row)));
            }
            _ => {}
        }
    }
    decode_record_owned(record).map(RecordTexts::Decoded)
}

fn texts_of_row<'a>(row: &Row<'a>) -> ClickTexts<'a> {
    ClickTexts { ad: row.ids.ad_text, campaign: row.ids.campaign_text, token: row.token }
}

fn texts_of_columns(message: &[u8]) -> Result<Vec<ClickTexts<'_>>, Malformed> {
    let columns = FoundColumns::some(message, &[AD_TEXT, CAMPAIGN_TEXT, IMPRESSION_TOKEN])?;
    let mut texts = vec![ClickTexts::default(); columns.clicks()];
    columns.bytes(AD_TEXT).deal(&mut texts, Ok, |texts, ad| texts.ad = ad)?;
    columns.bytes(CAMPAIGN_TEXT).deal(&mut texts, Ok, |texts, campaign| texts.campaign = campaign)?;
    columns.bytes(IMPRESSION_TOKEN).deal(&mut texts, Ok, |texts, token| texts.token = token)?;
    Ok(texts)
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
            let mut all = LazyTexts::new(&record);
            assert_eq!(all.of(clicks.len()), None);
            for (index, click) in clicks.iter().enumerate() {
                let texts = all.of(index).unwrap();
                assert_eq!((texts.ad, texts.campaign), (click.ad_text.as_bytes(), click.campaign_text.as_bytes()));
                assert_eq!(*texts.token, click.impression_token);
            }
        }
        let json = serde_json::to_vec(&clicks[1]).unwrap();
        for record in [json, encode_record(&clicks[1..2])] {
            assert_eq!(LazyTexts::new(&record).of(0).unwrap().ad, b"ad_1");
        }
    }
}
