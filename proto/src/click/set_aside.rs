//! Clicks that were quarantined, read again: some can be counted by now.

use crate::click::json_click::read_json_click;
use crate::click::malformed::Malformed;
use crate::click::record::Click;
use crate::click::view::decode_record_owned;
use crate::identity::id_text::TextId;
use crate::identity::ids::ClickId;

const CAMPAIGN: Malformed = Malformed::Missing("campaign_id");

/// The clicks of a record. A JSON click that names no campaign gets it from `campaign_of`, by the id that the click
/// has without a campaign, and its ad.
///
/// # Errors
/// The record still cannot be read, or `campaign_of` does not know the ad.
pub fn read_again(
    record: &[u8],
    campaign_of: &mut dyn FnMut(ClickId, &TextId) -> Option<TextId>,
) -> Result<Vec<Click>, Malformed> {
    match decode_record_owned(record) {
        Err(CAMPAIGN) if record.first() == Some(&b'{') => {}
        decoded => return decoded,
    }
    let mut click = read_json_click(record)?;
    // Otherwise the click would come back to quarantine, once for each replay.
    if click.click_id == 0 {
        return Err(Malformed::Missing("click_id"));
    }
    let ad = TextId { id: click.ad_id, text: click.ad_text.clone() };
    let campaign = campaign_of(click.id(), &ad).ok_or(CAMPAIGN)?;
    // The identity of an event includes its campaign.
    if click.click_id == ClickId::foreign(&click.source, 0, &click.event_id).0 {
        click.click_id = ClickId::foreign(&click.source, campaign.id, &click.event_id).0;
    }
    (click.campaign_id, click.campaign_text) = (campaign.id, campaign.text);
    Ok(vec![click])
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
        let read = read_again(brief, &mut |_, ad| {
            asked.push(ad.written());
            Some(spring.clone())
        });
        assert_eq!((read, asked), (Ok(expected.clone()), vec!["ad_1".to_owned()]));
        assert_eq!(read_again(named, &mut |_, _| None), Ok(expected));
        assert_eq!(read_again(brief, &mut |_, _| None), Err(CAMPAIGN));
        let nameless = br#"{"timestamp": 1700000000, "ad_id": "ad_1"}"#;
        assert_eq!(read_again(nameless, &mut |_, _| Some(spring.clone())), Err(Malformed::Missing("click_id")));
        assert!(read_again(b"\xff", &mut |_, _| None).is_err());
    }
}
