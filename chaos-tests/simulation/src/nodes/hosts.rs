//! The hosts of a simulated cluster. Each has its own runtime, whose clock moves only when the driver moves it. All run
//! on one thread, one after the other, in an order drawn anew for each tick.
//!
//! A frozen host does not run, like a frozen process (SIGSTOP, a virtual machine in migration, a swap storm): time
//! passes, and datagrams pile up. When it runs again its clock has jumped, and every timer that was due fires at once.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::identity::ids::NodeId;
use tokio::runtime::Runtime;
use tokio::task::LocalSet;
use tokio::time::{Instant, advance, sleep};

use super::world::World;
use crate::random::Stream;

/// One step of the driver. Messages are delivered, timers fire and checks run once in each step. It is as fine as
/// tokio's timers.
pub const TICK: Duration = Duration::from_millis(1);

pub struct Hosts {
    world: Arc<World>,
    random: Stream,
    running: BTreeMap<NodeId, HostRuntime>,
    frozen: BTreeSet<NodeId>,
}

/// The runtime of one process's life.
struct HostRuntime {
    // In the order in which they must be dropped: tasks of the set use the runtime.
    tasks: LocalSet,
    runtime: Runtime,
    /// How far it has run, in simulated time.
    at: Duration,
}

impl Hosts {
    pub fn new(world: Arc<World>, random: Stream) -> Hosts {
        Hosts { world, random, running: BTreeMap::new(), frozen: BTreeSet::new() }
    }

    /// `life` begins with the next tick, unless another life is running there.
    ///
    /// # Panics
    /// If the machine cannot create a runtime.
    pub fn start(&mut self, node: NodeId, life: impl Future<Output = ()> + 'static) {
        if self.running.contains_key(&node) {
            return;
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without I/O");
        // tokio's timers are whole milliseconds from an arbitrary start. From here on they agree with the ticks.
        runtime.block_on(async { sleep(TICK).await });
        let tasks = LocalSet::new();
        tasks.spawn_local(life);
        self.running.insert(node, HostRuntime { tasks, runtime, at: self.world.elapsed() });
    }

    /// The process there ends at once.
    pub fn end(&mut self, node: NodeId) {
        self.frozen.remove(&node);
        self.running.remove(&node);
    }

    pub fn freeze(&mut self, node: NodeId) {
        self.frozen.insert(node);
    }

    pub fn thaw(&mut self, node: NodeId) {
        self.frozen.remove(&node);
    }

    /// Advances simulated time by [`TICK`].
    pub fn tick(&mut self) {
        let now = self.world.elapsed();
        self.world.wire.lock().deliver(now);
        let mut waiting: Vec<NodeId> = self.running.keys().copied().collect();
        while !waiting.is_empty() {
            let next = usize::try_from(self.random.below(waiting.len() as u64)).unwrap_or(0);
            let node = waiting.swap_remove(next);
            if let Some(host) = self.running.get_mut(&node).filter(|_| !self.frozen.contains(&node)) {
                host.run(&self.world, node, now);
            }
        }
        self.world.driver_is_at(now + TICK);
    }
}

impl HostRuntime {
    fn run(&mut self, world: &World, node: NodeId, now: Duration) {
        let (was_at, missed) = (self.at, now.saturating_sub(self.at));
        self.runtime.block_on(self.tasks.run_until(async {
            world.enter(node, was_at, Instant::now());
            if !missed.is_zero() {
                advance(missed).await;
            }
            sleep(TICK).await;
        }));
        world.leave();
        self.at = now + TICK;
    }
}
