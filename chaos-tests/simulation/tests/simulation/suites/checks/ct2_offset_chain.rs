use clicktally_chaos::checks::ct2_offset_chain::{AppliedChain, OffsetChain};
use clicktally_chaos::cluster_client::{OutcomesView, ShardView};

fn view(owner: u64, epoch: u64, committed_offset: u64) -> ShardView {
    ShardView {
        shard: 3,
        owner: Some(owner),
        heir: None,
        epoch,
        committed_offset,
        lag_records: None,
        watermark: String::new(),
        outcomes: OutcomesView::default(),
    }
}

#[test]
fn a_gap_an_overlap_and_a_fenced_owner_are_seen_as_they_are_applied() {
    let chain = |steps: &[(u64, u64, u64, u64)]| {
        let mut chain = AppliedChain::default();
        steps.iter().filter_map(|&(epoch, assigned, from, to)| chain.observe(3, epoch, assigned, from, to)).count()
    };
    assert_eq!(chain(&[(1, 1, 0, 5), (1, 1, 5, 5), (2, 2, 5, 9)]), 0);
    for broken in [[(1, 1, 0, 5), (1, 1, 6, 9)], [(1, 1, 0, 5), (1, 1, 4, 9)], [(2, 2, 0, 5), (2, 3, 5, 9)]] {
        assert_eq!(chain(&broken), 1, "{broken:?}");
    }
}

#[test]
fn only_what_its_operator_saw_may_be_skipped() {
    let mut chain = AppliedChain::default();
    assert_eq!(chain.observe(3, 1, 1, 0, 5), None);
    assert_eq!(chain.skip(3, 5, 9), None);
    assert_eq!(chain.observe(3, 2, 2, 9, 12), None);
    assert!(chain.skip(3, 5, 20).is_some(), "a late request passes what the shard had come to");
}

#[test]
fn two_owners_of_one_epoch_and_offsets_that_fall_back_are_seen() {
    let mut chain = OffsetChain::default();
    chain.observe_shard(3, &view(1, 1, 100));
    chain.observe_shard(3, &view(2, 2, 100));
    chain.observe_shard(3, &view(1, 1, 50));
    assert!(chain.finish().is_empty(), "an older view after a newer one is no violation");

    let mut chain = OffsetChain::default();
    chain.observe_shard(3, &view(1, 1, 100));
    chain.observe_shard(3, &view(2, 1, 100));
    chain.observe_shard(3, &view(2, 2, 99));
    assert_eq!(chain.finish().len(), 2);

    let mut chain = OffsetChain::default();
    chain.observe_shard(3, &view(1, 1, 100));
    chain.begin_log(3, 2);
    chain.observe_shard(3, &view(1, 3, 5));
    chain.observe_shard(3, &view(1, 4, 4));
    assert_eq!(chain.finish().len(), 1, "only in another topic may the offsets begin anew");
}
