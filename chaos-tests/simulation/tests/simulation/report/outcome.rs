use clicktally_chaos_report::outcome::{Outcome, Tally};

#[test]
fn a_run_is_broken_by_any_contradiction_and_says_each() {
    let tally = Tally { held: 11, broken: 2, not_recovered: 1, recovered: 4, wrong_answers: 1, ..Tally::default() };
    assert_eq!(tally.outcome(), Outcome::Broken);
    let expected =
        "2 of 13 invariants are broken, the cluster did not recover from 1 of 5 faults, and 1 budget answer was wrong.";
    assert_eq!(tally.sentence(), expected);
    let stuck = Tally { not_recovered: 1, ..Tally::default() };
    assert_eq!(stuck.sentence(), "The cluster did not recover from 1 of 1 fault.");
}

#[test]
fn a_run_without_a_check_or_without_its_end_has_not_held() {
    let whole = Tally { held: 3, recovered: 2, ..Tally::default() };
    assert_eq!(
        (whole.outcome(), whole.sentence().as_str()),
        (Outcome::Held, "All 3 invariants held through 2 faults.")
    );
    let short = Tally { is_stopped_early: true, ..whole };
    assert_eq!(short.outcome(), Outcome::Incomplete);
    assert_eq!(short.sentence(), "The run stopped early. All 3 checked invariants held until then.");
    let empty = Tally { held: 0, not_checked: 9, ..whole };
    assert_eq!(empty.outcome(), Outcome::Incomplete);
    assert_eq!(empty.sentence(), "Nothing was checked, so this run proves nothing.");
    // What is broken stays broken, however the run ended.
    assert_eq!(Tally { broken: 1, ..short }.outcome(), Outcome::Broken);
}

#[test]
fn exit_codes_differ_by_outcome() {
    let codes = [Outcome::Held, Outcome::Broken, Outcome::Incomplete].map(Outcome::exit_code);
    assert_eq!(codes, [0, 1, 2]);
}
