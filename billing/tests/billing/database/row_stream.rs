//! Lets other tasks run while one reads many rows.

use clicktally_database::yielding;
use futures::StreamExt;

/// This runtime has one thread.
#[tokio::test]
async fn another_task_runs_while_rows_arrive_without_a_pause() {
    let other = tokio::spawn(async {});
    assert_eq!(yielding(futures::stream::iter(0..1_000).boxed()).count().await, 1_000);
    assert!(other.is_finished());
}
