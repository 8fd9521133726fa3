//! Which generation of the archive a topic is.

use clicktally_database::billing::log_generation::LogGenerations;
use clicktally_proto::identity::log_id::LogId;

#[test]
fn a_topic_is_found_by_its_id_and_one_without_an_id_is_the_newest() {
    let [one, two, three] = [1, 2, 3].map(|byte| LogId([byte; 16]));
    let none = LogGenerations::default();
    assert_eq!((none.newest(), none.of(None), none.of(Some(one))), (0, Some(0), Some(0)));
    // The first topic came back.
    let known = LogGenerations((0..).zip([one, two, one].map(|log| log.to_string())).collect());
    assert_eq!((known.newest(), known.of(None)), (2, Some(2)));
    assert_eq!([one, two, three].map(|log| known.of(Some(log))), [Some(2), Some(1), None]);
}
