use clicktally_chaos::checks::Invariant;

#[test]
fn invariants_are_numbered_without_gaps() {
    let numbers: Vec<u8> = Invariant::ALL.iter().map(|invariant| invariant.number()).collect();
    assert_eq!(numbers, (1..=u8::try_from(numbers.len()).unwrap()).collect::<Vec<_>>());
    assert_eq!(Invariant::WatermarkHonest.to_string(), "CT-13");
}
