use proptest::prelude::*;

use super::*;
use crate::click::encode::encode_record;

fn click(n: u64) -> Click {
    Click {
        click_id: n + 1,
        campaign_id: n % 7 + 1,
        ad_id: n % 11 + 1,
        event_time_ms: 1_700_000_000_000 + n,
        user_id: if n.is_multiple_of(3) { String::new() } else { format!("user {n}").repeat(n as usize % 31) },
        user_agent: if n.is_multiple_of(13) { "ExampleBot/1".into() } else { "Mozilla/5.0 (X11; Linux x86_64)".into() },
        country: "PT".into(),
        region: if n.is_multiple_of(5) { String::new() } else { (n % 19).to_string() },
        device_type: ["mobile", "", "fridge"][n as usize % 3].into(),
        cost_per_click_micros: n.cast_signed() - 5,
        ..Click::default()
    }
}

#[test]
fn single_packed_and_json_forms_decode_alike() {
    let clicks: Vec<Click> = (0..50).map(click).collect();
    let expected: Vec<ClickView> = clicks.iter().map(|c| view_of(c).unwrap()).collect();
    let mut packed = Vec::new();
    decode_record(&encode_record(&clicks), &mut packed).unwrap();
    assert_eq!(packed, expected);
    let mut singles = Vec::new();
    for click in &clicks {
        decode_record(&encode_record(std::slice::from_ref(click)), &mut singles).unwrap();
    }
    assert_eq!(singles, expected);
    let mut json = Vec::new();
    for click in &clicks {
        decode_record(&serde_json::to_vec(click).unwrap(), &mut json).unwrap();
    }
    let usable = |view: &ClickView| ClickView { cost_per_click_micros: view.cost_per_click_micros.max(0), ..*view };
    assert_eq!(json, Vec::from_iter(expected.iter().map(usable)));
    assert_eq!(decode_record_owned(&encode_record(&clicks)).unwrap(), clicks);
}

#[test]
fn the_user_of_a_valid_click_is_known_and_what_it_cost() {
    let valid = view_of(&click(1)).unwrap();
    assert_eq!((valid.user, valid.cost_per_click_micros), (UserMark::of(b"user 1"), -4));
    assert_eq!(view_of(&click(3)).unwrap().user, None, "a click without a user id");
    let invalid = view_of(&click(26)).unwrap();
    assert_eq!((invalid.is_invalid, invalid.user), (true, None), "a robot is not a user");
}

#[test]
fn a_cost_beyond_the_bound_is_malformed_in_protobuf_and_left_out_of_json() {
    let of_cost = |cost_per_click_micros| Click { cost_per_click_micros, ..click(1) };
    for (cost, expected) in
        [(PRICE_MICROS_MAX, Ok(())), (PRICE_MICROS_MAX + 1, Err(Malformed::CostTooHigh)), (i64::MIN, Ok(()))]
    {
        let click = of_cost(cost);
        assert_eq!(decode_record(&serde_json::to_vec(&click).unwrap(), &mut Vec::new()), Ok(()));
        for record in [encode_record(std::slice::from_ref(&click)), encode_record(&[click.clone(), click])] {
            assert_eq!(decode_record(&record, &mut Vec::new()), expected);
        }
    }
}

#[test]
fn unknown_fields_of_a_newer_schema_are_skipped() {
    let mut record = encode_record(&[click(1)]);
    prost::encoding::string::encode(21, &"new".to_string(), &mut record);
    prost::encoding::fixed64::encode(22, &1, &mut record);
    let mut views = Vec::new();
    decode_record(&record, &mut views).unwrap();
    assert_eq!(views, [view_of(&click(1)).unwrap()]);
}

#[test]
fn text_must_be_utf_8_in_whichever_field_and_whatever_stands_around_it() {
    let decode = |record: &[u8]| decode_record(record, &mut Vec::new());
    let of_field = |field: u8, text: &[u8]| [&[field << 3 | 2, text.len() as u8], text].concat();
    let required = encode_record(&[Click { user_id: String::new(), ..click(1) }]);
    for field in 6..=14 {
        for (first, second) in [(field, 14), (6, field)] {
            let good = [of_field(first, "Évora".as_bytes()), of_field(second, b"plain")].concat();
            let torn = [of_field(first, b"plain"), of_field(second, &"Évora".as_bytes()[..1])].concat();
            for records in [[&required[..], &good], [&good, &required]] {
                assert_eq!(decode(&records.concat()), Ok(()));
            }
            for records in [[&required[..], &torn], [&torn, &required]] {
                assert_eq!(decode(&records.concat()), Err(Malformed::Text(second.into())));
            }
        }
    }
    let whole_number = [&required[..], &[6 << 3, 1]].concat();
    assert_eq!(decode(&whole_number), Err(Malformed::WireType(6)));
}

#[test]
fn a_batch_with_one_bad_click_is_refused_whole() {
    let clicks = [click(1), Click { ad_id: 0, ..click(2) }];
    let mut views = vec![view_of(&click(9)).unwrap()];
    assert_eq!(decode_record(&encode_record(&clicks), &mut views), Err(Malformed::Missing("ad_id")));
    assert_eq!(views.len(), 1);
}

/// A field of any number and type. Most are short.
fn field() -> impl Strategy<Value = Vec<u8>> {
    let number = prop_oneof![6 => 1_u64..=21, 1 => 0_u64..=110, 1 => any::<u64>()];
    let value = prop_oneof![4 => 0_u64..4, 1 => any::<u64>()];
    let bytes = prop_oneof![
        4 => "[a-c]{0,3}".prop_map(String::into_bytes),
        1 => proptest::collection::vec(any::<u8>(), 0..200),
    ];
    (number, 0_u8..6, value, bytes).prop_map(|(number, kind, value, bytes)| {
        let mut field = Vec::new();
        prost::encoding::encode_varint(number << 3 | u64::from(kind), &mut field);
        match kind {
            0 => prost::encoding::encode_varint(value, &mut field),
            1 => field.extend_from_slice(&value.to_le_bytes()),
            2 => {
                prost::encoding::encode_varint(bytes.len() as u64, &mut field);
                field.extend_from_slice(&bytes);
            }
            5 => field.extend_from_slice(&(value as u32).to_le_bytes()),
            _ => {}
        }
        field
    })
}

fn assert_both_decoders_agree(record: &[u8]) {
    let mut views = Vec::new();
    let viewed = decode_record(record, &mut views).map(|()| views);
    let owned = decode_record_owned(record).map(|clicks| clicks.iter().map(view_of).collect::<Result<Vec<_>, _>>());
    assert_eq!(viewed.map(Ok), owned, "{record:?}");
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic_and_both_decoders_agree(record in proptest::collection::vec(any::<u8>(), 0..300)) {
        assert_both_decoders_agree(&record);
    }

    #[test]
    fn arbitrary_fields_never_panic_and_both_decoders_agree(
        before in proptest::collection::vec(field(), 0..4), behind in proptest::collection::vec(field(), 0..4), is_batch in any::<bool>()
    ) {
        let required = encode_record(&[Click { user_id: String::new(), ..click(1) }]);
        let record = [before.concat(), required, behind.concat()].concat();
        if is_batch {
            let mut batch = Vec::new();
            prost::encoding::bytes::encode(ROWS_FIELD, &record, &mut batch);
            assert_both_decoders_agree(&[batch, behind.concat()].concat());
        }
        assert_both_decoders_agree(&record);
    }

    #[test]
    fn a_flipped_byte_never_panics(seed in 0_u64..1_000, at in 0_usize..120, value in any::<u8>()) {
        let mut record = encode_record(&[click(seed), click(seed + 1)]);
        let at = at % record.len();
        record[at] = value;
        let _ = decode_record(&record, &mut Vec::new());
    }
}

#[test]
fn a_heartbeat_is_a_record_without_clicks_and_only_when_it_is_alone_and_valid() {
    let heartbeat = Heartbeat { region: "us".to_owned(), written_ms: 5, ..Heartbeat::default() };
    let record = heartbeat.to_record();
    assert_eq!(hex::encode(&record), "b206060a0275733005");
    assert_eq!(Heartbeat::of_record(&record), Some(heartbeat));
    assert_eq!(decode_record_owned(&record), Ok(Vec::new()));
    let nameless = Heartbeat { region: "u s".to_owned(), ..Heartbeat::default() }.to_record();
    for refused in [record.repeat(2), nameless] {
        assert_eq!(decode_record_owned(&refused), Err(Malformed::UnknownBatchField(HEARTBEAT)));
    }
}

#[test]
fn a_placeholder_is_no_unique_user_in_any_form_of_record() {
    let shared = Click { user_id: "{user_id}".to_owned(), ..click(1) };
    for record in [prost::Message::encode_to_vec(&shared), encode_record(&[shared.clone(), shared])] {
        let mut views = Vec::new();
        decode_record(&record, &mut views).unwrap();
        assert_eq!((views[0].is_invalid, views[0].user), (false, None));
    }
}
