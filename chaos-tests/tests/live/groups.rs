//! The number of Raft groups changes no answer.

use std::collections::BTreeMap;

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;

use crate::foreign_producers::assert_batch_agrees;

/// The load has repeats, late and invalid clicks, and events that two campaigns report.
#[tokio::test]
#[ignore = "long"]
async fn one_load_has_the_same_counts_in_one_two_and_four_groups_and_the_batch_agrees() {
    let mut answers = Vec::new();
    for groups in [1, 2, 4] {
        let mut trial = Trial::prepare(ClusterOptions { groups, ..ClusterOptions::soon_final() }).await.unwrap();
        trial.cluster.start().await.unwrap();
        // The generator dates clicks beyond the horizon by the partition that they go to, so those would differ.
        let summary = trial.load(&["--seed=7", "--clicks=6000", "--beyond-horizon-percent=0"]).await.unwrap();
        trial.until_final(&summary).await.unwrap();
        trial.settle_and_check(&summary).await.unwrap();
        assert_batch_agrees(&trial).await;
        // The runs fall into different minutes.
        let mut by_ad: BTreeMap<u64, u64> = BTreeMap::new();
        for ((ad_id, _), clicks) in trial.stream_counts().await.unwrap() {
            *by_ad.entry(ad_id).or_default() += clicks;
        }
        answers.push(by_ad);
    }
    assert!(!answers[0].is_empty() && answers.iter().all(|answer| *answer == answers[0]), "{answers:?}");
}
