use clicktally_proto::identity::shard_key::ShardId;
use clicktally_simulation::edition::{Edition, Story};
use clicktally_simulation::random::Seed;
use clicktally_simulation::transactions::Transactions;

#[test]
fn some_stories_have_them_and_those_of_earlier_editions_do_not() {
    let ends = |edition| {
        let count = |seed| {
            let mut transactions = Transactions::draw(Story { seed: Seed(seed), edition });
            (0..200).filter_map(|n| transactions.end(1_000 + n, ShardId(3))).map(|aborted| aborted.len()).collect()
        };
        (1..40).map(count).collect::<Vec<Vec<usize>>>()
    };
    assert!(ends(Edition::AHEAD).iter().all(Vec::is_empty));
    let newest = ends(Edition::NEWEST);
    assert!(newest.iter().any(Vec::is_empty));
    assert!(newest.iter().flatten().any(|aborted| *aborted == 0));
    assert!(newest.iter().flatten().any(|aborted| *aborted > 0));
}
