//! No warning is logged twice within a minute.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use clicktally_program::log_output::Repeats;
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::{Context, SubscriberExt};

struct Count(Arc<AtomicUsize>);

impl<S: Subscriber> Layer<S> for Count {
    fn on_event(&self, _: &Event<'_>, _: Context<'_, S>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn lines_of(log: impl Fn(u32)) -> usize {
    let count = Arc::new(AtomicUsize::new(0));
    let subscriber = tracing_subscriber::registry().with(Count(Arc::clone(&count))).with(Repeats::default());
    tracing::subscriber::with_default(subscriber, || (0..10).for_each(log));
    count.load(Ordering::Relaxed)
}

#[test]
fn a_repeated_warning_is_logged_once_and_a_different_one_is_not_lost() {
    assert_eq!(lines_of(|n| tracing::warn!(shard = n % 2, "cannot read")), 2);
    assert_eq!(lines_of(|n| tracing::error!(target: "openraft::replication", n, "unreachable")), 1);
    assert_eq!(lines_of(|_| tracing::error!("halted")), 10);
    let repeats = Repeats::default();
    let is_due = |second| repeats.is_due("line".to_owned(), Duration::from_secs(second));
    assert_eq!([0, 59, 60, 61].map(is_due), [true, false, true, false]);
}
