//! Planted faults, for tests of builds with debug assertions only. Release builds compile them away.
//!
//! * `CLICKTALLY_FAIL_AT=point:n` aborts the process when it reaches the named point for the n-th time, as `kill -9`
//!   would.
//! * `CLICKTALLY_BREAK=mutant` breaks one promise, so that a test can show that its check notices. The names are in
//!   `chaos-tests/simulation/src/mutant_table.rs`.
//! * `CLICKTALLY_LOSE=point:n` loses every n-th message received at the named point, as a network may.
//! * `CLICKTALLY_HOLD=point/n:file` holds shard n at the named point for as long as the file exists, so that a test can
//!   make a shard the slowest on any machine. `task/0` holds the tasks of an executor, as a hung disk does.

#[cfg(debug_assertions)]
mod active {
    use std::path::PathBuf;
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

    pub(super) static IS_NEXT_LEVEL_PLANTED: AtomicBool = AtomicBool::new(false);

    struct Point {
        name: String,
        remaining: AtomicU64,
    }

    fn armed() -> Option<&'static Point> {
        static POINT: OnceLock<Option<Point>> = OnceLock::new();
        POINT
            .get_or_init(|| {
                let setting = std::env::var("CLICKTALLY_FAIL_AT").ok()?;
                let (name, count) = setting.split_once(':').unwrap_or((&setting, "1"));
                let remaining = AtomicU64::new(count.parse().ok()?);
                Some(Point { name: name.to_owned(), remaining })
            })
            .as_ref()
    }

    pub(super) fn reach(name: &str) {
        let Some(point) = armed() else { return };
        if point.name == name && point.remaining.fetch_sub(1, Ordering::SeqCst) == 1 {
            std::process::abort();
        }
    }

    struct Loss {
        name: String,
        every: u64,
        reached: AtomicU64,
    }

    fn loss() -> Option<&'static Loss> {
        static LOSS: OnceLock<Option<Loss>> = OnceLock::new();
        LOSS.get_or_init(|| {
            let setting = std::env::var("CLICKTALLY_LOSE").ok()?;
            let (name, every) = setting.split_once(':').unwrap_or((&setting, "1"));
            let every = every.parse().ok().filter(|&every| every > 0)?;
            Some(Loss { name: name.to_owned(), every, reached: AtomicU64::new(0) })
        })
        .as_ref()
    }

    pub(super) fn loses(name: &str) -> bool {
        let Some(loss) = loss() else { return false };
        loss.name == name && (loss.reached.fetch_add(1, Ordering::SeqCst) + 1).is_multiple_of(loss.every)
    }

    struct Hold {
        point: String,
        shard: u16,
        file: PathBuf,
    }

    fn hold() -> Option<&'static Hold> {
        static HOLD: OnceLock<Option<Hold>> = OnceLock::new();
        HOLD.get_or_init(|| {
            let setting = std::env::var("CLICKTALLY_HOLD").ok()?;
            let (place, file) = setting.split_once(':')?;
            let (point, shard) = place.split_once('/')?;
            Some(Hold { point: point.to_owned(), shard: shard.parse().ok()?, file: file.into() })
        })
        .as_ref()
    }

    pub(super) fn holds(point: &str, shard: u16) -> bool {
        hold().is_some_and(|hold| hold.point == point && hold.shard == shard && hold.file.exists())
    }

    pub(super) fn broken() -> Option<&'static str> {
        static BROKEN: OnceLock<Option<String>> = OnceLock::new();
        BROKEN.get_or_init(|| std::env::var("CLICKTALLY_BREAK").ok()).as_deref()
    }
}

/// Marks a step at which a test may kill the process.
#[inline]
pub fn point(name: &str) {
    #[cfg(debug_assertions)]
    active::reach(name);
    #[cfg(not(debug_assertions))]
    let _ = name;
}

/// True if this process must make the mistake of this name.
#[inline]
pub fn is_broken(mutant: &str) -> bool {
    #[cfg(debug_assertions)]
    {
        active::broken() == Some(mutant)
    }
    #[cfg(not(debug_assertions))]
    {
        let _ = mutant;
        false
    }
}

/// Makes two commands belong to the level after this build's, for the whole process. So the simulator plays a rolling
/// upgrade also when the newest release has added no command.
pub fn plant_next_level() {
    #[cfg(debug_assertions)]
    active::IS_NEXT_LEVEL_PLANTED.store(true, std::sync::atomic::Ordering::Relaxed);
}

#[inline]
pub(crate) fn is_next_level_planted() -> bool {
    #[cfg(debug_assertions)]
    {
        active::IS_NEXT_LEVEL_PLANTED.load(std::sync::atomic::Ordering::Relaxed)
    }
    #[cfg(not(debug_assertions))]
    {
        false
    }
}

/// True if the caller must behave as if the message it has just received had been lost on the way.
#[inline]
pub fn loses(name: &str) -> bool {
    #[cfg(debug_assertions)]
    {
        active::loses(name)
    }
    #[cfg(not(debug_assertions))]
    {
        let _ = name;
        false
    }
}

/// True while a test holds this shard at the named point. The caller must do nothing there, and ask again later.
#[inline]
pub fn holds(point: &str, shard: u16) -> bool {
    #[cfg(debug_assertions)]
    {
        active::holds(point, shard)
    }
    #[cfg(not(debug_assertions))]
    {
        let _ = (point, shard);
        false
    }
}
