//! Mints click ids under the worker id that this process has leased from the cluster.

use std::sync::Arc;

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::{ClickId, SnowflakeMinter};
use parking_lot::Mutex;

/// Shared by all requests of a node; minting takes nanoseconds under the lock.
#[derive(Debug, Clone, Default)]
pub struct IdMinter(Arc<Mutex<Option<WorkerLease>>>);

#[derive(Debug)]
struct WorkerLease {
    worker: u16,
    until_ms: UnixMillis,
    minter: SnowflakeMinter,
}

impl IdMinter {
    /// `worker` must come from `Command::LeaseWorker` for this process. Otherwise two processes could mint the same id.
    pub fn arm(&self, worker: u16) {
        self.arm_until(worker, UnixMillis::MAX);
    }

    /// The same for a lease that ends. A renewal continues the sequence of ids.
    pub fn arm_until(&self, worker: u16, until_ms: UnixMillis) {
        let mut lease = self.0.lock();
        let renewed = lease.take().filter(|lease| lease.worker == worker);
        let minter = renewed.map_or_else(|| SnowflakeMinter::new(worker), |lease| lease.minter);
        *lease = Some(WorkerLease { worker, until_ms, minter });
    }

    /// It stays true after the lease has ended.
    pub fn is_armed(&self) -> bool {
        self.0.lock().is_some()
    }

    /// `None` until armed, and after the lease has ended.
    pub fn mint(&self, now_ms: UnixMillis) -> Option<ClickId> {
        self.0.lock().as_mut().filter(|lease| now_ms < lease.until_ms).map(|lease| lease.minter.mint(now_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewal_repeats_no_id_and_an_ended_lease_mints_none() {
        let minter = IdMinter::default();
        minter.arm_until(3, 100);
        let first = minter.mint(99).unwrap();
        assert_eq!(minter.mint(100), None);
        minter.arm_until(3, 200);
        assert!(minter.mint(99).unwrap() > first);
    }
}
