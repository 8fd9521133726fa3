//! Lets the threads of librdkafka sleep by the monotonic clock (docs/decisions/073-monotonic-waits.md).
//!
//! They sleep in `cnd_timedwait` of C11, whose deadline is a time of the wall clock. If that clock is set back by an
//! hour, they sleep an hour longer, and with them all timers of their client. librdkafka is linked into our programs,
//! so it calls the function below instead of the C library's.
#![allow(unsafe_code)]

use std::ffi::c_int;

use libc::{CLOCK_MONOTONIC, CLOCK_REALTIME, clockid_t, pthread_cond_t, pthread_mutex_t, timespec};

/// The results of `<threads.h>`.
const SUCCESS: c_int = 0;
const ERROR: c_int = 2;
const TIMED_OUT: c_int = 4;
const NANOS_PER_S: i64 = 1_000_000_000;

unsafe extern "C" {
    /// Since glibc 2.30.
    fn pthread_cond_clockwait(
        condition: *mut pthread_cond_t,
        mutex: *mut pthread_mutex_t,
        clock: clockid_t,
        deadline: *const timespec,
    ) -> c_int;
}

/// # Safety
/// As C11 says: all three are valid, and the caller holds the mutex.
#[unsafe(no_mangle)]
unsafe extern "C" fn cnd_timedwait(
    condition: *mut pthread_cond_t,
    mutex: *mut pthread_mutex_t,
    deadline: &timespec,
) -> c_int {
    let left = nanos_of(deadline).saturating_sub(now(CLOCK_REALTIME)).max(0);
    let until = now(CLOCK_MONOTONIC).saturating_add(left);
    let until = timespec { tv_sec: until / NANOS_PER_S, tv_nsec: until % NANOS_PER_S };
    // SAFETY: in glibc, `cnd_t` and `mtx_t` are these types of pthreads. Its own function casts them in the same way.
    match unsafe { pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, &raw const until) } {
        0 => SUCCESS,
        libc::ETIMEDOUT => TIMED_OUT,
        _ => ERROR,
    }
}

fn now(clock: clockid_t) -> i64 {
    let mut time = timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is valid. Linux has both clocks, so the call does not fail.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    nanos_of(&time)
}

fn nanos_of(time: &timespec) -> i64 {
    time.tv_sec.saturating_mul(NANOS_PER_S).saturating_add(time.tv_nsec)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::KafkaConnection;

    /// The operation of the first wait with a deadline in which a main thread of librdkafka is found.
    fn timed_wait() -> Option<i64> {
        std::fs::read_dir("/proc/self/task").unwrap().flatten().find_map(|thread| {
            let read = |file| std::fs::read_to_string(thread.path().join(file)).ok();
            let call = read("comm").filter(|name| name.trim() == "rdk:main").and_then(|_| read("syscall"))?;
            let [number, _, operation, _, deadline, ..] = call.split(' ').collect::<Vec<_>>()[..] else { return None };
            let is_timed_wait = number == libc::SYS_futex.to_string() && deadline != "0x0";
            is_timed_wait.then(|| i64::from_str_radix(&operation[2..], 16).unwrap())
        })
    }

    #[test]
    fn a_client_does_not_sleep_by_the_wall_clock() {
        let _client = KafkaConnection::plaintext("127.0.0.1:1").metadata_reader().unwrap();
        let found = (0..6_000).find_map(|_| {
            std::thread::sleep(Duration::from_millis(10));
            timed_wait()
        });
        assert_eq!(found.expect("the client never sleeps") & i64::from(libc::FUTEX_CLOCK_REALTIME), 0);
    }
}
