//! The texts of ads and campaigns in a record, and the tokens of its clicks. Counting needs them rarely, so they are
//! not in a [`ClickView`].

use crate::click::column_values::FoundBytes;
use crate::click::fields::{AD_TEXT, CAMPAIGN_TEXT, IMPRESSION_TOKEN};
use crate::click::found_columns::FoundColumns;
use crate::click::malformed::Malformed;
use crate::click::record::Click;
use crate::click::row::Row;
use crate::click::view::{ClickView, decode_record_owned, decode_record_with, is_batch};
use crate::identity::ids::CampaignId;

/// The texts of one click in UTF-8. Empty if the id is a number, or if there is no token.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClickTexts<'a> {
    pub ad: &'a [u8],
    pub campaign: &'a [u8],
    /// The impression token.
    pub token: &'a [u8],
}

/// A record whose texts are read when one is first needed.
#[derive(Debug)]
pub struct LazyTexts<'a> {
    record: &'a [u8],
    /// Those of a record that is one click.
    single: Option<ClickTexts<'a>>,
    texts: Option<Box<RecordTexts<'a>>>,
}

/// The texts of every click, by the form of a record that is not one click in Protobuf.
#[derive(Debug)]
#[allow(clippy::large_enum_variant)] // It is in a box as a whole.
enum RecordTexts<'a> {
    Columns(TextColumns<'a>),
    Listed(Vec<ClickTexts<'a>>),
    /// Rows and JSON, which are rare.
    Decoded(Vec<Click>),
}

/// The texts of a packed record, as it has them.
#[derive(Debug)]
struct TextColumns<'a> {
    clicks: usize,
    ads: FoundBytes<'a>,
    campaigns: FoundBytes<'a>,
    tokens: FoundBytes<'a>,
    lookups: usize,
}

/// Finding the texts of one click walks through the columns. After so many walks, all texts are listed once.
const LOOKUPS_MAX: usize = 16;

impl<'a> TextColumns<'a> {
    fn of(columns: &FoundColumns<'a>) -> RecordTexts<'a> {
        let [ads, campaigns, tokens] = [AD_TEXT, CAMPAIGN_TEXT, IMPRESSION_TOKEN].map(|field| *columns.bytes(field));
        RecordTexts::Columns(TextColumns { clicks: columns.clicks(), ads, campaigns, tokens, lookups: 0 })
    }

    fn look_up(&mut self, index: usize) -> Option<ClickTexts<'a>> {
        self.lookups += 1;
        let of = |column: &FoundBytes<'a>| column.of_click(index).filter(|_| index < self.clicks);
        Some(ClickTexts { ad: of(&self.ads)?, campaign: of(&self.campaigns)?, token: of(&self.tokens)? })
    }

    fn list(&self) -> Result<Vec<ClickTexts<'a>>, Malformed> {
        let mut texts = vec![ClickTexts::default(); self.clicks];
        self.ads.deal(&mut texts, Ok, |texts, ad| texts.ad = ad)?;
        self.campaigns.deal(&mut texts, Ok, |texts, campaign| texts.campaign = campaign)?;
        self.tokens.deal(&mut texts, Ok, |texts, token| texts.token = token)?;
        Ok(texts)
    }
}

impl<'a> LazyTexts<'a> {
    #[inline]
    pub fn of_record(record: &'a [u8]) -> LazyTexts<'a> {
        LazyTexts { record, single: None, texts: None }
    }

    /// As [`super::view::decode_record`], and keeps what it has found out about the record's texts.
    pub fn decode(&mut self, into: &mut Vec<ClickView>) -> Result<(), Malformed> {
        let texts = &mut self.texts;
        decode_record_with(self.record, into, |columns| *texts = Some(Box::new(TextColumns::of(columns))))
    }

    /// Those of the click at this index.
    pub fn of(&mut self, index: usize) -> Option<ClickTexts<'_>> {
        if self.texts.is_none() {
            if self.record.first() != Some(&b'{') && !is_batch(self.record) {
                self.single = self.single.or_else(|| texts_of_single(self.record));
                return self.single.filter(|_| index == 0);
            }
            self.texts = decode_record_owned(self.record).ok().map(RecordTexts::Decoded).map(Box::new);
        }
        let texts = self.texts.as_deref_mut()?;
        if let RecordTexts::Columns(columns) = texts
            && columns.lookups == LOOKUPS_MAX
        {
            *texts = RecordTexts::Listed(columns.list().ok()?);
        }
        match texts {
            RecordTexts::Columns(columns) => columns.look_up(index),
            RecordTexts::Listed(texts) => texts.get(index).copied(),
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

fn texts_of_single(record: &[u8]) -> Option<ClickTexts<'_>> {
    let mut row = Row::default();
    row.read(record).ok()?;
    Some(texts_of_row(&row))
}

fn texts_of_row<'a>(row: &Row<'a>) -> ClickTexts<'a> {
    ClickTexts { ad: row.ids.ad_text, campaign: row.ids.campaign_text, token: row.token }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::click::encode::{encode_record, encode_rows};

    fn decoded(record: &[u8]) -> LazyTexts<'_> {
        let mut texts = LazyTexts::of_record(record);
        texts.decode(&mut Vec::new()).unwrap();
        texts
    }

    #[test]
    fn every_form_of_a_record_gives_the_texts_of_its_clicks() {
        let click = |n: u64| Click {
            click_id: n + 1,
            campaign_id: 7,
            ad_text: if n.is_multiple_of(3) { String::new() } else { format!("ad_{}", n % 150) },
            campaign_text: "spring".to_owned(),
            ad_id: 1,
            event_time_ms: 1,
            impression_token: vec![7; n as usize % 3 * 100],
            ..Click::default()
        };
        let clicks: Vec<Click> = (0..400).map(click).map(|click| click.identified().unwrap()).collect();
        for record in [
            encode_record(&clicks),
            encode_rows(&clicks),
            [encode_rows(&clicks[..3]), encode_record(&clicks[3..])].concat(),
        ] {
            let decoded = || decoded(&record);
            let (mut all, mut undecoded) = (decoded(), LazyTexts::of_record(&record));
            for (index, click) in clicks.iter().enumerate() {
                let (ad, campaign) = (click.ad_text.as_bytes(), click.campaign_text.as_bytes());
                let expected = Some(ClickTexts { ad, campaign, token: &click.impression_token });
                assert_eq!((all.of(index), decoded().of(index)), (expected, expected), "click {index}");
                assert_eq!(undecoded.of(index), expected);
            }
            assert_eq!((all.of(clicks.len()), decoded().of(clicks.len())), (None, None));
        }
        let json = serde_json::to_vec(&clicks[1]).unwrap();
        for record in [json, encode_record(&clicks[1..2])] {
            assert_eq!(decoded(&record).of(0).unwrap().ad, b"ad_1");
        }
    }
}
