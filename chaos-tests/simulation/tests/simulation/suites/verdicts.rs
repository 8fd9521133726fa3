use clicktally_chaos::verdicts::{DETAILS_MAX, finding};
use clicktally_chaos_report::Finding;

#[test]
fn a_verdict_names_its_first_contradictions_and_counts_the_others() {
    assert!(matches!(finding("x".to_owned(), Vec::new()), Finding::Held { .. }));
    let Finding::Broken { details } = finding(String::new(), vec!["wrong".to_owned(); DETAILS_MAX + 7]) else {
        panic!("it is broken");
    };
    assert_eq!((details.len(), details.last().unwrap().as_str()), (DETAILS_MAX + 1, "and 7 more"));
}
