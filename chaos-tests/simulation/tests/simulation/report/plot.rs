use clicktally_chaos_report::page::plot::{Step, WIDTH, area, joined, line, round_number, round_span, share};

#[test]
fn scales_end_at_round_numbers() {
    assert_eq!([0, 1, 3, 51, 1_001].map(round_number), [1, 1, 5, 100, 2_000]);
    assert_eq!(round_number(u64::MAX), u64::MAX);
    assert_eq!([3, 61_000, 200_000_000].map(round_span), [10, 120_000, 259_200_000]);
}

#[test]
fn a_line_has_gaps_where_a_value_is_unknown_and_an_area_ends_at_zero() {
    let step = |from, to, height| Step { from, to, height };
    let steps = [step(0, 10, Some(50)), step(10, 20, Some(50)), step(20, 30, None), step(30, 40, Some(200))];
    assert_eq!(line(&steps), "M0 150H10H20M30 0H40");
    assert_eq!(area(&steps), "M0 200L0 150H10H20V200H30V0H40L40 200Z");
    assert_eq!((line(&[]), area(&[])), (String::new(), String::new()));
}

#[test]
fn overlapping_spans_are_one_band() {
    assert_eq!(joined(vec![(5, 9), (0, 3), (3, 4), (6, 7)]), [(0, 4), (5, 9)]);
}

#[test]
fn a_share_never_leaves_the_drawing() {
    assert_eq!([share(1, 4, 2_000), share(9, 4, 2_000), share(0, 0, 2_000)], [500, 2_000, 0]);
    assert_eq!(share(u64::MAX, u64::MAX, WIDTH), WIDTH);
}
