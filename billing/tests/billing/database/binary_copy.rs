//! The binary format of PostgreSQL's COPY (PostgreSQL manual, "COPY", section "Binary Format").

use clicktally_database::BinaryCopy;

#[test]
fn every_type_is_encoded_as_the_manual_says() {
    let mut copy = BinaryCopy::new(6);
    copy.begin_row();
    copy.int8(-2);
    copy.int4(258);
    copy.bool(true);
    copy.text("é");
    copy.bytea(&[]);
    copy.timestamptz(946_684_800_001).unwrap();
    copy.finish();
    let mut expected = b"PGCOPY\n\xff\r\n\0".to_vec();
    expected.extend([0, 0, 0, 0, 0, 0, 0, 0]);
    expected.extend([0, 6]);
    expected.extend([0, 0, 0, 8, 255, 255, 255, 255, 255, 255, 255, 254]);
    expected.extend([0, 0, 0, 4, 0, 0, 1, 2]);
    expected.extend([0, 0, 0, 1, 1]);
    expected.extend([0, 0, 0, 2, 0xc3, 0xa9]);
    expected.extend([0, 0, 0, 0]);
    expected.extend([0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 3, 232]);
    expected.extend([255, 255]);
    assert_eq!(copy.chunk(), expected);
}

#[test]
fn times_before_2000_are_negative_and_absurd_ones_are_refused() {
    let mut copy = BinaryCopy::new(1);
    copy.clear();
    copy.begin_row();
    copy.timestamptz(0).unwrap();
    assert_eq!(copy.chunk()[6..], (-946_684_800_000_000_i64).to_be_bytes());
    copy.begin_row();
    assert!(copy.timestamptz(u64::MAX).is_err());
    assert!(copy.timestamptz(i64::MAX.unsigned_abs()).is_err());
}

#[test]
#[should_panic(expected = "after all fields")]
fn a_row_with_a_field_missing_cannot_be_sent() {
    let mut copy = BinaryCopy::new(2);
    copy.begin_row();
    copy.int8(1);
    copy.finish();
}
