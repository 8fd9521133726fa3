use clicktally_simulation::edition::Edition;

#[test]
fn an_edition_that_does_not_exist_yet_is_refused() {
    assert_eq!(Edition::of(Edition::NEWEST.number()), Some(Edition::NEWEST));
    assert_eq!(Edition::of(Edition::NEWEST.number() + 1), None);
    assert_eq!(Edition::of(0), None);
}
