use clicktally_chaos::checks::ct16_one_life_a_reign::Reigns;

#[test]
fn a_reign_that_goes_on_after_a_restart_is_seen() {
    let mut reigns = Reigns::default();
    assert_eq!(reigns.observe(1, 1, 1), None);
    assert_eq!(reigns.observe(1, 1, 1), None);
    assert_eq!(reigns.observe(1, 2, 1), None, "a stronger leader of the same term");
    assert_eq!(reigns.observe(2, 1, 2), None);
    assert!(reigns.observe(1, 2, 2).is_some());
}
