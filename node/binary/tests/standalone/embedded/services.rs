//! Kafka and PostgreSQL start after a power cut, and a start that is given up leaves a process that stops in order.

use std::path::Path;
use std::time::Duration;

use clicktally_embedded::{EmbeddedError, Kafka, KafkaOptions, Postgres, PostgresOptions, port};
use sqlx::{Connection, PgConnection};

/// Empty, cut, filled with zeros, and with one flipped bit.
fn damaged(intact: &[u8]) -> [Vec<u8>; 4] {
    let mut flipped = intact.to_vec();
    flipped[0] ^= 1;
    [Vec::new(), intact[..intact.len() / 2].to_vec(), vec![0; intact.len()], flipped]
}

async fn start_and_log_in(folder: &Path) -> Postgres {
    let mut postgres = Postgres::prepare(PostgresOptions::for_tests(folder)).unwrap();
    let url = postgres.url();
    assert_eq!(postgres.exited().await, None);
    postgres.restart().await.unwrap();
    PgConnection::connect(&url).await.unwrap().close().await.unwrap();
    postgres
}

#[tokio::test]
async fn postgres_starts_with_a_damaged_lock_file_and_password() {
    let folder = tempfile::tempdir().unwrap();
    let (lock, password) = (folder.path().join("cluster/postmaster.pid"), folder.path().join("password"));
    let mut postgres = start_and_log_in(folder.path()).await;
    let intact_lock = std::fs::read_to_string(&lock).unwrap();
    let mut locks = damaged(intact_lock.as_bytes());
    // Process 1 is alive, and is not this server.
    locks[3] = intact_lock.replacen(&postgres.pid().unwrap().to_string(), "1", 1).into_bytes();
    for (lock_bytes, password_bytes) in locks.into_iter().zip(damaged(&std::fs::read(&password).unwrap())) {
        postgres.stop().await.unwrap();
        std::fs::write(&lock, lock_bytes).unwrap();
        std::fs::write(&password, password_bytes).unwrap();
        postgres = start_and_log_in(folder.path()).await;
    }

    postgres.stop().await.unwrap();
    std::fs::remove_file(folder.path().join("cluster/clicktally-password.sha256")).unwrap();
    assert_eq!(start_and_log_in(folder.path()).await.url(), postgres.url(), "an earlier release has stored no hash");
}

#[tokio::test]
#[ignore = "long"]
async fn the_lock_file_of_a_running_postgres_stays() {
    let folder = tempfile::tempdir().unwrap();
    let running = start_and_log_in(folder.path()).await;
    let refused = Postgres::start(PostgresOptions::for_tests(folder.path())).await.unwrap_err();
    assert!(refused.to_string().contains("postmaster.pid"), "{refused}");
    let lock = std::fs::read_to_string(folder.path().join("cluster/postmaster.pid")).unwrap();
    assert_eq!(lock.lines().next().unwrap().parse().ok(), running.pid());
}

#[tokio::test]
async fn a_cluster_without_its_version_is_never_made_anew() {
    let folder = tempfile::tempdir().unwrap();
    let mut postgres = Postgres::prepare(PostgresOptions::for_tests(folder.path())).unwrap();
    std::fs::create_dir(postgres.cluster_dir()).unwrap();
    assert!(matches!(postgres.restart().await, Err(EmbeddedError::VersionFile { .. })));
    std::fs::write(postgres.cluster_dir().join("PG_VERSION"), [0; 3]).unwrap();
    assert!(matches!(postgres.restart().await, Err(EmbeddedError::VersionFile { .. })));
}

#[tokio::test]
async fn kafka_starts_with_checkpoints_that_are_filled_with_zeros() {
    let folder = tempfile::tempdir().unwrap();
    let mut kafka = Kafka::start(KafkaOptions::for_tests(folder.path())).await.unwrap();
    kafka.stop().await.unwrap();
    let of_offsets =
        ["recovery-point", "log-start", "replication", "cleaner"].map(|of| format!("{of}-offset-checkpoint"));
    let of_controller = ["leader-epoch-checkpoint", "quorum-state"].map(|name| format!("__cluster_metadata-0/{name}"));
    for name in of_offsets.iter().chain(&of_controller) {
        std::fs::write(folder.path().join("log").join(name), [0; 20]).unwrap();
    }
    kafka.restart().await.unwrap();
}

#[tokio::test]
async fn a_kafka_whose_start_is_given_up_lives_until_it_is_stopped() {
    let folder = tempfile::tempdir().unwrap();
    // This broker never becomes ready, because no controller listens at its voter's port.
    let properties =
        format!("controller.quorum.voters=2@127.0.0.1:{}\nprocess.roles=broker\n", port::choose_free().unwrap());
    let properties = properties + &format!("listeners=PLAINTEXT://127.0.0.1:{}\n", port::choose_free().unwrap());
    let mut kafka = Kafka::prepare(KafkaOptions { properties, ..KafkaOptions::only_copy(folder.path()) }).unwrap();
    assert_eq!(kafka.exited().await, None);
    assert!(!folder.path().join("log").exists());
    let has_logged = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        while !std::fs::read(folder.path().join("kafka.log")).is_ok_and(|log| !log.is_empty()) {
            ticks.tick().await;
        }
    };
    tokio::select! {
        biased;
        ended = kafka.restart() => panic!("the start has ended: {ended:?}"),
        () = has_logged => {}
    }
    let process = format!("/proc/{}", kafka.pid().unwrap());
    assert!(Path::new(&process).exists());
    kafka.stop().await.unwrap();
    assert!(!Path::new(&process).exists());
}
