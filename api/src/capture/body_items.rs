//! The clicks of a capture request: one JSON object, an array of them, or one per line.
//!
//! [`IncomingClick::read`] reads every item, so a click is taken or refused alike in every form.

use clicktally_capture::click_fields::IncomingClick;
use clicktally_capture::gate::Item;
use clicktally_capture::limits::ITEMS_MAX;

use crate::request::json_items::{BodyError, cut_items};

/// `declared_ndjson`: the content type names NDJSON.
pub fn read_items(body: &[u8], declared_ndjson: bool) -> Result<Vec<Item<'_>>, BodyError> {
    Ok(cut_items(body, declared_ndjson, ITEMS_MAX)?.into_iter().map(IncomingClick::read).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CLICK: &str = r#"{"timestamp": 1, "ad_id": 2, "campaign_id": 3}"#;

    fn taken(body: &[u8], declared_ndjson: bool) -> Vec<bool> {
        read_items(body, declared_ndjson).unwrap().iter().map(Result::is_ok).collect()
    }

    #[test]
    fn one_an_array_and_lines_are_all_understood() {
        assert_eq!(taken(CLICK.as_bytes(), false), [true]);
        assert_eq!(taken(CLICK.replace(", ", ",\n").as_bytes(), false), [true], "over several lines");
        assert_eq!(taken(format!("[{CLICK}, {CLICK}]").as_bytes(), false), [true, true]);
        assert_eq!(taken(format!("{CLICK}\n{CLICK}\r\n\n").as_bytes(), false), [true, true]);
        assert_eq!(taken(format!("{CLICK}\nnonsense\n{CLICK}").as_bytes(), true), [true, false, true]);
        assert_eq!(taken(b"nonsense", false), [false]);
    }

    #[test]
    fn what_is_wrong_in_one_item_refuses_no_other_one() {
        let wrongs: [(&[u8], Option<&str>); 10] = [
            (br#"{"event_id": "\ud800"}"#, Some("event_id")),
            (b"{\"ad_id\": \"\xff\"}", Some("ad_id")),
            (br#"{"timestamp": 1e999}"#, Some("timestamp")),
            (br#"{"ad_id": 1, "ad_id": 1}"#, Some("ad_id")),
            (br#"{"ip": "::1", "ip_address": "::1"}"#, Some("ip")),
            (br#"{"ad_id": [1, {"]": 2}]}"#, Some("ad_id")),
            (br#"{"ad_id": 1]}"#, None),
            (br#"{"user_agent": "a\\\"],[{"}, 7"#, None),
            (b"}", None),
            (b"", None),
        ];
        for (wrong, field) in wrongs {
            let array = [b"[", CLICK.as_bytes(), b",", wrong, b",", CLICK.as_bytes(), b"]"].concat();
            let items = read_items(&array, false).unwrap();
            let shown = String::from_utf8_lossy(wrong);
            assert!(items[0].is_ok() && items[items.len() - 1].is_ok(), "{shown}");
            let error = items[1].as_ref().err().or(items[2].as_ref().err()).unwrap();
            assert_eq!(error.field(), field, "{shown}: {error}");
        }
        let unclosed = format!(r#"[{CLICK}, {{"event_id": "}}, {CLICK}]"#);
        assert_eq!(read_items(unclosed.as_bytes(), false).unwrap_err(), BodyError::Unclosed(1));
        assert_eq!(read_items(format!("[{CLICK}] 7").as_bytes(), false).unwrap_err(), BodyError::BehindArray);
    }

    #[test]
    fn the_number_of_clicks_is_limited() {
        for (body, declared_ndjson) in
            [(format!("{CLICK}\n").repeat(ITEMS_MAX + 1), true), (format!("[{}]", ",".repeat(ITEMS_MAX)), false)]
        {
            assert_eq!(read_items(body.as_bytes(), declared_ndjson).unwrap_err(), BodyError::TooMany(ITEMS_MAX));
        }
        assert_eq!(read_items(format!("[{}]", ",".repeat(ITEMS_MAX - 1)).as_bytes(), false).unwrap().len(), ITEMS_MAX);
        for empty in [&b" \n "[..], b"[]", b"[ ]"] {
            assert_eq!(read_items(empty, false).unwrap_err(), BodyError::Empty);
        }
    }

    proptest! {
        #[test]
        fn garbage_never_panics(body in proptest::collection::vec(any::<u8>(), 0..200), declared_ndjson in any::<bool>()) {
            let _ = read_items(&body, declared_ndjson);
        }

        #[test]
        fn json_like_garbage_never_panics(body in "[\\[\\]{}\",:0-9a-z\n ]{0,80}") {
            let _ = read_items(body.as_bytes(), false);
        }
    }
}
