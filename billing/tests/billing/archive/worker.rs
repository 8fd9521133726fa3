//! How a worker notices a task that hangs.

use std::time::Duration;

use clicktally_archive::error::ArchiveError;
use clicktally_archive::work::watched;
use tokio::sync::{oneshot, watch};

#[tokio::test]
async fn a_blocked_thread_counts_as_hung_until_it_returns() {
    if !std::fs::exists("/proc/thread-self/schedstat").unwrap() {
        return;
    }
    let ((hung, mut threads), (release, released)) = (watch::channel(0), oneshot::channel());
    let blocks = move || released.blocking_recv().map_err(|_| ArchiveError::OtherLists);
    let run = tokio::spawn(watched(Duration::from_millis(50), hung, blocks));
    threads.wait_for(|threads| *threads == 1).await.unwrap();
    release.send(()).unwrap();
    run.await.unwrap().unwrap();
    assert_eq!(*threads.borrow(), 0);
}
