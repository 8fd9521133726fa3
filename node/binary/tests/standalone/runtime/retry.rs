//! The pauses between attempts.

use std::time::Duration;

use clicktally_proto::next_move::NextMove;
use clicktally_runtime::retry::{Backoff, HALT_PAUSE, pause};
use tokio::sync::watch;

const MS: Duration = Duration::from_millis(1);

#[test]
fn pauses_grow_to_their_limit_and_an_error_that_does_not_pass_waits_longest() {
    let mut backoff = Backoff::growing(20 * MS, 50 * MS);
    assert_eq!([0; 4].map(|_| backoff.after(NextMove::Retry)), [20 * MS, 40 * MS, 50 * MS, 50 * MS]);
    assert_eq!([NextMove::Reject, NextMove::Halt].map(|next_move| backoff.after(next_move)), [HALT_PAUSE; 2]);
    let mut steady = Backoff::steady(5 * MS);
    assert_eq!([0; 2].map(|_| steady.after(NextMove::Retry)), [5 * MS; 2]);
}

#[tokio::test]
async fn a_stop_ends_the_longest_pause_at_once() {
    let (sender, mut stop) = watch::channel(false);
    let waiting = tokio::spawn(async move { pause(Duration::from_secs(3_600), &mut stop).await });
    sender.send(true).unwrap();
    assert_eq!(waiting.await.unwrap(), None);
}

#[tokio::test]
async fn a_pause_ends_by_itself() {
    let (_sender, mut stop) = watch::channel(false);
    assert_eq!(pause(MS, &mut stop).await, Some(()));
}
