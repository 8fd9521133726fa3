//! Runs the claims on several threads. Each thread has its own Kafka and PostgreSQL, because a claim may end every
//! session of a server or change its roles. A claim mostly keeps one core busy, so there is a thread for each core.

use std::num::NonZero;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::BoxFuture;
use tokio::runtime::Runtime;
use tokio::time::Instant;

use crate::environment::Environment;

/// More would spend their time on starting services.
const THREADS_MAX: usize = 4;

pub(crate) struct Claim {
    pub(crate) name: &'static str,
    /// Only `make test-long` checks it.
    pub(crate) is_long: bool,
    /// It fails by panicking.
    pub(crate) check: for<'a> fn(&'a Environment) -> BoxFuture<'a, ()>,
}

pub(crate) fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

/// Runs the claims whose names contain an argument of this program, or all. `--ignored`, `--include-ignored` and
/// `--list` work as in other test programs; the ignored claims are the long ones.
pub(crate) fn run(claims: &'static [Claim]) -> ExitCode {
    let (options, filters): (Vec<String>, Vec<String>) =
        std::env::args().skip(1).partition(|word| word.starts_with('-'));
    let has = |wanted: &str| options.iter().any(|option| option == wanted);
    let is_named = |claim: &&Claim| filters.is_empty() || filters.iter().any(|filter| claim.name.contains(filter));
    let is_in_tier = |claim: &&Claim| has("--include-ignored") || claim.is_long == has("--ignored");
    let wanted: Vec<&Claim> = claims.iter().filter(is_named).filter(is_in_tier).collect();
    if has("--list") {
        wanted.iter().for_each(|claim| println!("{}: test", claim.name));
        return ExitCode::SUCCESS;
    }
    let begun = AtomicUsize::new(0);
    let next = || wanted.get(begun.fetch_add(1, Ordering::Relaxed)).copied();
    let threads = std::thread::available_parallelism().map_or(1, NonZero::get).min(THREADS_MAX).min(wanted.len());
    let failed: Vec<&str> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..threads).map(|_| scope.spawn(|| runtime().block_on(check_in_turn(next)))).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    println!("{} of {} claims hold", wanted.len() - failed.len(), wanted.len());
    failed.iter().for_each(|name| println!("FAILED: {name}"));
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns the names of the claims that failed.
async fn check_in_turn(next: impl Fn() -> Option<&'static Claim>) -> Vec<&'static str> {
    let (services, environment) = Environment::start().await;
    let mut failed = Vec::new();
    while let Some(Claim { name, check, .. }) = next() {
        let (environment, began) = (environment.clone(), Instant::now());
        // In a task of its own, so that its panic ends nothing else.
        let holds = tokio::spawn(async move { check(&environment).await }).await.is_ok();
        println!("claim {name} ... {} ({} s)", if holds { "ok" } else { "FAILED" }, began.elapsed().as_secs());
        failed.extend((!holds).then_some(*name));
    }
    services.stop().await;
    failed
}
