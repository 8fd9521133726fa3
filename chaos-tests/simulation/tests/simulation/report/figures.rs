use clicktally_chaos_report::figures::{counted, duration, grouped, money, since_start, utc};

#[test]
fn numbers_are_grouped_by_thousands_and_nouns_agree_with_them() {
    assert_eq!([0, 999, 1_000, 1_234_567].map(grouped), ["0", "999", "1,000", "1,234,567"]);
    assert_eq!([0, 1, 2_000].map(|number| counted(number, "fault")), ["0 faults", "1 fault", "2,000 faults"]);
}

#[test]
fn durations_keep_two_units_at_most() {
    let written = [0, 999, 1_000, 1_099, 4_250, 59_999, 60_000, 200_000, 3_600_000, 7_530_000].map(duration);
    let expected = ["0 ms", "999 ms", "1 s", "1 s", "4.2 s", "59.9 s", "1 min", "3 min 20 s", "1 h", "2 h 5 min"];
    assert_eq!(written, expected);
    assert_eq!([0, 125_999, 3_725_000].map(since_start), ["0:00", "2:05", "1:02:05"]);
}

#[test]
fn amounts_keep_their_sign_and_their_currency() {
    let written = [1_234_509_999, -10_000, 0].map(|micros| money(micros, "USD"));
    assert_eq!(written, ["1,234.50 USD", "-0.01 USD", "0.00 USD"]);
}

#[test]
fn a_time_that_no_calendar_has_is_shown_as_a_number() {
    assert_eq!(utc(1_772_357_405_000), "2026-03-01 09:30:05 UTC");
    assert_eq!(utc(u64::MAX), format!("{} ms", u64::MAX));
}
