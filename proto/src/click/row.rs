//! The fields that counting needs of one `Click` message, borrowed from its bytes.
//!
//! Protobuf allows fields in any order, and more than once. Generated code writes each at most once, in the order of
//! their numbers. So the reader first expects that order, which takes one predictable comparison for each field. A
//! general loop then reads whatever is left, and reports all errors.

use crate::click::fields::{
    AD_FORMAT, AD_ID, AD_TEXT, ATTRIBUTES, CAMPAIGN_ID, CAMPAIGN_TEXT, CLICK_ID, COST, COUNTRY, DEVICE_TYPE, EVENT_ID,
    EVENT_TIME, EVIDENCE, IMPRESSION_TOKEN, INGEST_TIME, IP_ADDRESS, REGION, SOURCE, USER_AGENT, USER_ID, Value,
    check_text, evidence_of, read_field,
};
use crate::click::malformed::Malformed;
use crate::click::record::Click;
use crate::click::record_ids::RecordIds;
use crate::event_time::UnixMillis;
use crate::money::Micros;
use crate::text::ascii::is_ascii;
use crate::varint;

/// A missing number is 0, and a missing text is empty. The texts of `ids` are not checked yet; all others are UTF-8.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Row<'a> {
    pub(super) click_id: u64,
    pub(super) ids: RecordIds<'a>,
    pub(super) event_time_ms: UnixMillis,
    pub(super) user_id: &'a [u8],
    pub(super) user_agent: &'a [u8],
    /// Device type, country, region, ad format.
    pub(super) labels: [&'a [u8]; 4],
    pub(super) cost_per_click_micros: Micros,
    pub(super) token: &'a [u8],
    pub(super) evidence: u32,
}

impl<'a> Row<'a> {
    pub(super) fn of(click: &'a Click) -> Row<'a> {
        Row {
            click_id: click.click_id,
            ids: RecordIds {
                ad: click.ad_id,
                ad_text: click.ad_text.as_bytes(),
                campaign: click.campaign_id,
                campaign_text: click.campaign_text.as_bytes(),
            },
            event_time_ms: click.event_time_ms,
            user_id: click.user_id.as_bytes(),
            user_agent: click.user_agent.as_bytes(),
            labels: [&click.device_type, &click.country, &click.region, &click.ad_format].map(String::as_bytes),
            cost_per_click_micros: click.cost_per_click_micros,
            token: &click.impression_token,
            evidence: click.evidence,
        }
    }

    /// Fills an empty row. It is filled in place, because returning a row would copy it.
    #[inline(always)]
    pub(super) fn read(&mut self, message: &'a [u8]) -> Result<(), Malformed> {
        let at = self.read_in_order(message);
        if at == message.len() { Ok(()) } else { self.read_in_any_order(message, at) }
    }

    /// Returns the byte from which the general loop must go on.
    #[inline(always)]
    fn read_in_order(&mut self, message: &'a [u8]) -> usize {
        let mut next = Expected { rest: message };
        let at = |next: &Expected<'_>| message.len() - next.rest.len();
        self.click_id = next.integer::<CLICK_ID>();
        self.ids.campaign = next.integer::<CAMPAIGN_ID>();
        self.ids.ad = next.integer::<AD_ID>();
        self.event_time_ms = next.integer::<EVENT_TIME>();
        next.integer::<INGEST_TIME>();

        let texts_from = at(&next);
        next.bytes::<EVENT_ID>();
        next.bytes::<SOURCE>();
        self.user_id = next.bytes::<USER_ID>();
        next.bytes::<IP_ADDRESS>();
        let before_agent = &message[texts_from..at(&next)];
        self.user_agent = next.bytes::<USER_AGENT>();
        let agent_from = at(&next) - self.user_agent.len();
        self.labels =
            [next.bytes::<DEVICE_TYPE>(), next.bytes::<COUNTRY>(), next.bytes::<REGION>(), next.bytes::<AD_FORMAT>()];
        // The tags and lengths of short texts are ASCII too, so texts are checked together. Only agents are often long.
        if !(is_ascii(before_agent) && is_ascii(&message[agent_from..at(&next)])) {
            return texts_from;
        }

        self.cost_per_click_micros = next.integer::<COST>().cast_signed();
        self.token = next.bytes::<IMPRESSION_TOKEN>();
        self.ids.ad_text = next.bytes::<AD_TEXT>();
        self.ids.campaign_text = next.bytes::<CAMPAIGN_TEXT>();
        at(&next)
    }

    /// The last value of a field counts. Unknown fields are skipped, so that newer producers work.
    #[inline(never)]
    fn read_in_any_order(&mut self, message: &'a [u8], mut at: usize) -> Result<(), Malformed> {
        while at < message.len() {
            match read_field(message, &mut at)? {
                (CLICK_ID, Value::Integer(value)) => self.click_id = value,
                (CAMPAIGN_ID, Value::Integer(value)) => self.ids.campaign = value,
                (AD_ID, Value::Integer(value)) => self.ids.ad = value,
                (EVENT_TIME, Value::Integer(value)) => self.event_time_ms = value,
                (INGEST_TIME, Value::Integer(_)) => {}
                (field @ (EVENT_ID..=AD_FORMAT | ATTRIBUTES), Value::Bytes(text)) => {
                    check_text(field, text)?;
                    match field {
                        USER_ID => self.user_id = text,
                        USER_AGENT => self.user_agent = text,
                        DEVICE_TYPE..=AD_FORMAT => self.labels[(field - DEVICE_TYPE) as usize] = text,
                        _ => {}
                    }
                }
                (COST, Value::Integer(value)) => self.cost_per_click_micros = value.cast_signed(),
                (IMPRESSION_TOKEN, Value::Bytes(token)) => self.token = token,
                (EVIDENCE, Value::Integer(value)) => self.evidence = evidence_of(value)?,
                (field @ (AD_TEXT | CAMPAIGN_TEXT), Value::Bytes(text)) => self.ids.name(field, text)?,
                (field @ CLICK_ID..=ATTRIBUTES, _) => return Err(Malformed::WireType(field)),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Takes a field if it comes next and is whole. Otherwise it takes nothing, and returns the value of a missing field.
struct Expected<'a> {
    rest: &'a [u8],
}

impl<'a> Expected<'a> {
    #[inline(always)]
    fn integer<const FIELD: u64>(&mut self) -> u64 {
        let Some(rest) = self.behind_tag(FIELD << 3) else { return 0 };
        let mut at = 0;
        let Some(value) = varint::read_of_any_length(rest, &mut at) else { return 0 };
        self.rest = &rest[at..];
        value
    }

    #[inline(always)]
    fn bytes<const FIELD: u64>(&mut self) -> &'a [u8] {
        let (length, rest) = match self.behind_tag(FIELD << 3 | 2) {
            Some([length @ 0..0x80, rest @ ..]) => (usize::from(*length), rest),
            Some([low, high @ 0..0x80, rest @ ..]) => (usize::from(low & 0x7f) | usize::from(*high) << 7, rest),
            _ => return &[],
        };
        let Some((value, rest)) = rest.split_at_checked(length) else { return &[] };
        self.rest = rest;
        value
    }

    /// What follows the tag, if the next field has it.
    #[inline(always)]
    fn behind_tag(&self, tag: u64) -> Option<&'a [u8]> {
        debug_assert!(tag < 0x100, "a tag is one byte, or one byte and a 1");
        match self.rest {
            [first, rest @ ..] if tag < 0x80 && u64::from(*first) == tag => Some(rest),
            [first, 1, rest @ ..] if tag >= 0x80 && u64::from(*first) == tag => Some(rest),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use prost::Message;

    use super::*;

    fn click(numbers: [u64; 6], texts: [String; 12]) -> Click {
        let [click_id, campaign_id, ad_id, event_time_ms, ingest_time_ms, cost] = numbers;
        let [event_id, source, user_id, ip_address, user_agent, token, rest @ ..] = texts;
        let [device_type, country, region, ad_format, ad_text, campaign_text] = rest;
        let (cost_per_click_micros, impression_token) = (cost.cast_signed(), token.into_bytes());
        Click {
            click_id,
            campaign_id,
            ad_id,
            event_time_ms,
            ingest_time_ms,
            event_id,
            source,
            user_id,
            ip_address,
            user_agent,
            device_type,
            country,
            region,
            ad_format,
            cost_per_click_micros,
            impression_token,
            ad_text,
            campaign_text,
            ..Click::default()
        }
    }

    #[test]
    fn generated_code_writes_the_expected_order_and_a_long_agent_needs_no_general_loop() {
        let click = click([1, 2, 3, 4, 5, 6], std::array::from_fn(|number| format!("text {number}")));
        let click = Click { user_agent: "Mozilla/5.0 ".repeat(20), ..click };
        let (message, mut row) = (click.encode_to_vec(), Row::default());
        assert_eq!(row.read_in_order(&message), message.len());
        assert_eq!(row, Row::of(&click));
    }

    proptest! {
        #[test]
        fn expecting_an_order_changes_no_row_and_no_error(
            numbers in proptest::array::uniform6(prop_oneof![0_u64..3, any::<u64>()]),
            texts in proptest::array::uniform12(prop_oneof![30 => "[a-c]{0,5}", 1 => "é", 1 => "x{120,140}"]),
            changes in vec(any::<(usize, u8)>(), 0..3),
            cut_bytes in prop_oneof![3 => Just(0), 1 => 0_usize..40],
        ) {
            let mut message = click(numbers, texts).encode_to_vec();
            message.truncate(message.len().saturating_sub(cut_bytes));
            for (place, byte) in changes {
                if let Some(place) = place.checked_rem(message.len()) {
                    message[place] = byte;
                }
            }
            let (mut fast, mut general) = (Row::default(), Row::default());
            let general = general.read_in_any_order(&message, 0).map(|()| general);
            prop_assert_eq!(fast.read(&message).map(|()| fast), general);
        }
    }
}
