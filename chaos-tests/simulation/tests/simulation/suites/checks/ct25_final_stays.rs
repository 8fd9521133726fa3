use std::collections::BTreeMap;

use clicktally_chaos::checks::ct25_final_stays::{FinalDocuments, check_rerun};

#[test]
fn a_final_document_that_changes_and_a_rerun_that_is_recorded_are_seen() {
    let mut documents = FinalDocuments::default();
    let text = |text: &str| BTreeMap::from([("a".to_owned(), text.to_owned())]);
    assert_eq!(documents.observe(text("five")), []);
    assert_eq!(documents.observe(text("five")), []);
    assert_eq!(documents.observe(text("six")).len(), 1);
    assert_eq!(documents.observe(BTreeMap::new()).len(), 1);
    assert!(check_rerun("d", true, false).is_some() && check_rerun("d", false, true).is_some());
    assert!(check_rerun("d", true, true).is_none() && check_rerun("d", false, false).is_none());
}
