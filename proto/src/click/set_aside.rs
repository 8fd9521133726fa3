//! Clicks that were quarantined, read again: some can be counted by now.

use crate::click::encode::encode_record;
use crate::click::json_click::read_json_click;
use crate::click::malformed::Malformed;
use crate::click::record::Click;
use crate::click::view::decode_record_owned;
use crate::event_time::UnixMillis;
use crate::identity::id_text::TextId;
use crate::identity::ids::ClickId;

const CAMPAIGN: Malformed = Malformed::Missing("campaign_id");

/// The clicks of a record. A JSON click that names no campaign gets it from `campaign_of`, by the id that the click
/// has without a campaign, its ad and its time.
///
/// # Errors
/// The record still cannot be read, or `campaign_of` does not know the ad.
pub fn read_again(
    record: &[u8],
    campaign_of: &mut dyn FnMut(ClickId, &TextId, UnixMillis) -> Option<TextId>,
) -> Result<Vec<Click>, Malformed> {
    match decode_record_owned(record) {
        Err(_) if record.first() == Some(&b'{') => {}
        decoded => return decoded,
    }
    let mut click = read_json_click(record)?;
    // Otherwise the click would come back to quarantine, once for each replay.
    if click.click_id == 0 {
        return Err(Malformed::Missing("click_id"));
    }
    if click.campaign_id == 0 {
        let ad = TextId { id: click.ad_id, text: click.ad_text.clone() };
        let campaign = campaign_of(click.id(), &ad, click.event_time_ms).ok_or(CAMPAIGN)?;
        // The identity of an event includes its campaign.
        if click.click_id == ClickId::foreign(&click.source, 0, &click.event_id).0 {
            click.click_id = ClickId::foreign(&click.source, campaign.id, &click.event_id).0;
        }
        (click.campaign_id, click.campaign_text) = (campaign.id, campaign.text);
    }
    decode_record_owned(&encode_record(&[click]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_click_without_a_campaign_gets_that_of_its_ad_and_its_identity() {
        let named = br#"{"event_id": "e", "timestamp": 1700000000, "ad_id": "ad_1", "campaign_id": "spring"}"#;
        let brief = br#"{"event_id": "e", "timestamp": 1700000000, "ad_id": "ad_1"}"#;
        let spring = TextId::of("spring").unwrap();
        let expected = decode_record_owned(named).unwrap();
        let mut asked = Vec::new();
        let read = read_again(brief, &mut |_, ad, _| {
            asked.push(ad.written());
            Some(spring.clone())
        });
        assert_eq!((read, asked), (Ok(expected.clone()), vec!["ad_1".to_owned()]));
        assert_eq!(read_again(named, &mut |_, _, _| None), Ok(expected));
        assert_eq!(read_again(brief, &mut |_, _, _| None), Err(CAMPAIGN));
        let with = |more: &str| [&named[..named.len() - 1], more.as_bytes()].concat();
        let unusable = with(r#", "country": 7, "cost_per_click": "n/a"}"#);
        assert_eq!(read_again(&unusable, &mut |_, _, _| None), decode_record_owned(named));
        let unfilled = br#"{"event_id": "${ID}-1", "timestamp": 1700000000, "ad_id": 1, "campaign_id": 1}"#;
        assert!(decode_record_owned(unfilled).unwrap_err().to_string().contains("unfilled macro"));
        let nameless = br#"{"timestamp": 1700000000, "ad_id": "ad_1"}"#;
        assert_eq!(read_again(nameless, &mut |_, _, _| Some(spring.clone())), Err(Malformed::Missing("click_id")));
        assert!(read_again(b"\xff", &mut |_, _, _| None).is_err());
    }
}
