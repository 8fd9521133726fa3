//! Whatever came before, every click outside a named gap is billed once at its own terms, no erased person is found, and
//! every issued proof verifies.

use clicktally_archive::{ArchiveError, RelinkOptions, repair};
use clicktally_billing::Day;
use clicktally_database::billing::{all_files, files_of_newest_run};
use clicktally_proto::command::Decision;

use crate::billing_claims::{reconcile_day, run_day};
use crate::clicks::NOON_MS;
use crate::compaction_claims::{archive_in_pieces, assert_sound};
use crate::environment::{Environment, child};
use crate::history::History;

/// Set for a child process that checks histories until one fails: `brokers database-url first-world`.
const CHILD: &str = "CLICKTALLY_TEST_HISTORIES";
/// `CLICKTALLY_TEST_SEEDS="7 9"` checks these in their place.
const MANY_SEEDS: std::ops::RangeInclusive<u64> = 2..=20;

/// The load of a dump cannot move between threads.
fn check(environment: &Environment, seed: u64) {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(History::check(environment, seed)));
}

pub(crate) async fn restore_and_erasure_keep_their_word_in_a_history(environment: &Environment) {
    check(environment, 1);
}

pub(crate) async fn restore_and_erasure_keep_their_word_in_many_histories(environment: &Environment) {
    let named = std::env::var("CLICKTALLY_TEST_SEEDS").ok();
    let named = named.map(|seeds| Vec::from_iter(seeds.split(' ').map(|seed| seed.parse().unwrap())));
    for seed in named.unwrap_or_else(|| MANY_SEEDS.collect()) {
        check(environment, seed);
    }
}

pub(crate) async fn histories_find_both_planted_mistakes(environment: &Environment) {
    for (first_world, mutant) in [(1_000, "older-version-ignored"), (2_000, "parts-deleted-unchecked")] {
        let mut hunter = child(CHILD, &format!("{} {} {first_world}", environment.brokers, environment.database_url));
        let hunt = hunter.env("CLICKTALLY_BREAK", mutant).stderr(std::process::Stdio::piped()).output().unwrap();
        let said = String::from_utf8_lossy(&hunt.stderr);
        let is_found = ["deleted the last copy of a click", "the bill of", "Err(Leftover"]
            .iter()
            .any(|finding| said.contains(finding));
        assert!(is_found, "{mutant} is not found: {said}");
    }
}

/// If this process was started to check histories, it does, and this returns true.
pub(crate) fn check_histories_as_child(runtime: &tokio::runtime::Runtime) -> bool {
    let Ok(task) = std::env::var(CHILD) else { return false };
    let [brokers, url, first_world] = task.split(' ').collect::<Vec<_>>()[..] else {
        panic!("a malformed task: {task}")
    };
    let environment = Environment::of(brokers.to_owned(), url.to_owned(), first_world.parse().unwrap());
    runtime.block_on(restore_and_erasure_keep_their_word_in_many_histories(&environment));
    true
}

pub(crate) async fn a_damaged_file_is_given_up_on_record_and_counts_again_when_it_returns(environment: &Environment) {
    let world = environment.world().await;
    let (database, store, day) = (&world.database, &world.store, Day::of(NOON_MS).unwrap());
    archive_in_pieces(&world, 45).await;
    let whole = run_day(&world, day).await.rows_read;
    let file = files_of_newest_run(database, day).await.unwrap().unwrap().remove(0);
    let (path, damaged) = (world.folder.path().join(&file.file), [file.file.clone()]);
    let named = RelinkOptions { damaged: &damaged, ..RelinkOptions::default() };
    assert!(matches!(repair(database, store, named).await, Err(ArchiveError::NotDamaged { .. })));

    let content = std::fs::read(&path).unwrap();
    std::fs::write(&path, vec![0; content.len()]).unwrap();
    assert_eq!(repair(database, store, named).await.unwrap().missing, damaged);
    let decision = Decision { by: "eve".to_owned(), reason: "the disk broke".to_owned(), at_ms: NOON_MS };
    let given_up =
        repair(database, store, RelinkOptions { decision: Some(&decision), ..named }).await.unwrap().given_up;
    assert!(given_up == damaged && !path.exists(), "{given_up:?}");
    assert_sound(&world).await;
    assert_eq!(run_day(&world, day).await.rows_read, whole - file.rows);
    let gaps = reconcile_day(&world, day).await.gaps;
    assert_eq!(
        Vec::from_iter(gaps.iter().map(|gap| (gap.offset_to, gap.decided_by.as_str()))),
        [(file.offset_to, "eve")]
    );

    std::fs::write(&path, content).unwrap();
    assert_eq!(repair(database, store, RelinkOptions::default()).await.unwrap().rebuilt, 1);
    assert!(all_files(database).await.unwrap().contains(&file));
    assert_eq!(run_day(&world, day).await.rows_read, whole);
}
