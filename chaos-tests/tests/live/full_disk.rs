//! A disk that runs full under a node: it stops at once and says why, the others count on, and with space it comes
//! back.

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::HANG_MAX;
use clicktally_chaos_tests::node_process::NodeProcess;
use clicktally_chaos_tests::trial::Trial;
use clicktally_raft_store::FAIL_STOP_EXIT_CODE;

use crate::small_disk::SmallDisk;

const VICTIM: u64 = 2;
/// Less than the Raft log reserves at once, so that its writes run into the end of the disk and no reserve hides it.
/// The load goes on until they do.
const SMALL: &str = "640k";
const AMPLE: &str = "64m";

/// Waits until the node ends by itself; its exit code and its last lines.
async fn ending(node: &mut NodeProcess) -> (Option<i32>, String) {
    let status = node.exited(HANG_MAX).await.unwrap().expect("the kernel tells how it ended");
    (status.code(), node.log_tail())
}

/// The library below may panic first; the last word must be one that an operator can act on.
fn assert_last_words(said: &str, words: &[&str]) {
    let (_, after_panics) = said.rsplit_once("panicked").unwrap_or(("", said));
    let last = after_panics.lines().rev().find(|line| !line.contains("librdkafka")).unwrap_or_default();
    for word in words {
        assert!(last.contains(word), "'{word}' is not in its last words: {said}");
    }
}

#[tokio::test]
#[ignore = "needs the right to mount a tmpfs"]
async fn a_node_whose_disk_is_full_stops_and_comes_back_with_space_and_the_count_is_exact_needing_tmpfs() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    let config = trial.cluster.node(VICTIM).unwrap().config().to_owned();
    let disk = SmallDisk::mount(&config.with_extension(""), SMALL);
    trial.cluster.start().await.unwrap();
    let load = trial.start_load(&[]).unwrap();
    let victim = trial.cluster.node(VICTIM).unwrap();
    let (code, said) = ending(victim).await;
    assert_eq!(code, Some(FAIL_STOP_EXIT_CODE), "{said}");
    assert_last_words(&said, &["disk", "free space", "start the node again"]);

    // A supervisor that starts it again at once changes nothing, and is told why.
    victim.start(&[]).await.unwrap();
    let (code, said) = ending(victim).await;
    assert_ne!(code, Some(0), "{said}");
    assert_last_words(&said, &["disk", "StorageFull"]);

    // Two of three take its shards over and count everything.
    let summary = load.end().await.unwrap();
    trial.settle(&summary).await.unwrap();

    disk.resize(AMPLE);
    trial.cluster.node(VICTIM).unwrap().start(&[]).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    // As the one that was away sees it.
    let url = trial.cluster.node(VICTIM).unwrap().url.clone();
    trial.cluster.client = trial.cluster.client.through(vec![url]);
    trial.settle_and_check(&summary).await.unwrap();
    trial.check_archive().await.unwrap();
}
