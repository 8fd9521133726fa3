//! Something that a client does again and again beside the faults, and what it has seen.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{MissedTickBehavior, interval};

pub struct Workload<Seen> {
    stop: watch::Sender<bool>,
    task: JoinHandle<Seen>,
}

impl<Seen: Default + 'static> Workload<Seen> {
    /// Takes one step after the other, each at least `every` after the beginning of the one before.
    pub fn repeat(every: Duration, mut step: impl AsyncFnMut(&mut Seen) + 'static) -> Workload<Seen> {
        let (stop, stopped) = watch::channel(false);
        let task = spawn_local(async move {
            let (mut seen, mut ticks) = (Seen::default(), interval(every));
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while !*stopped.borrow() {
                ticks.tick().await;
                step(&mut seen).await;
            }
            seen
        });
        Workload { stop, task }
    }

    /// Lets the step end that is under way.
    pub async fn end(self) -> anyhow::Result<Seen> {
        self.stop.send_replace(true);
        Ok(self.task.await?)
    }
}
