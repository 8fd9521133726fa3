//! A session that waits for a lock holds up nothing else, and one that has lost its lock knows it.

use std::pin::pin;

use clicktally_database::billing::Finalisation;
use clicktally_database::{AdvisoryLock, Database, Day, PoolLimits};
use clicktally_proto::next_move::NextMove;

use crate::clicks::HANG_MAX;
use crate::environment::{Environment, World, duty, eventually, hold};

/// Sessions of this database that wait for an advisory lock inside PostgreSQL.
async fn sessions_in_line(world: &World) -> i64 {
    let waiting = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    sqlx::query_scalar(waiting).fetch_one(&world.pool).await.unwrap()
}

/// Waits until `sessions` sessions of this database have asked for a lock, including those that hold one.
async fn until_a_lock_was_tried(world: &World, sessions: i64) {
    let tries = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()
        AND (query LIKE '%try_advisory%' OR query LIKE '%pg_advisory%')";
    let tried = || async {
        let found: i64 = sqlx::query_scalar(tries).fetch_one(&world.pool).await.unwrap();
        (found >= sessions).then_some(())
    };
    eventually("a session tries the lock", HANG_MAX, tried).await;
}

pub(crate) async fn a_standby_keeps_no_snapshot_so_an_index_can_be_built(environment: &Environment) {
    let world = environment.world().await;
    let held = Finalisation::begin(&world.database, Day::of(0).unwrap()).await.unwrap();
    let archiver = world.database.try_lock(AdvisoryLock::Archiver).await.unwrap().expect("the duty is free");
    let mut second = pin!(Finalisation::begin(&world.database, Day::of(0).unwrap()));
    tokio::select! {
        _ = &mut second => panic!("two finalisations at once"),
        () = until_a_lock_was_tried(&world, 3) => {}
    }
    assert!(world.database.try_lock(AdvisoryLock::Archiver).await.unwrap().is_none());
    assert_eq!(sessions_in_line(&world).await, 0);
    let index = "CREATE INDEX CONCURRENTLY beside_a_standby ON billing.archive_manifest (rows)";
    tokio::select! {
        _ = &mut second => panic!("two finalisations at once"),
        built = tokio::time::timeout(HANG_MAX, sqlx::query(index).execute(&world.pool)) => {
            built.expect("the index waits for a session that waits for a lock").unwrap();
        }
    }
    drop(held);
    drop(tokio::time::timeout(HANG_MAX, second).await.expect("the lock is free").unwrap());
    drop(archiver);
}

pub(crate) async fn a_node_that_waits_for_migrations_keeps_no_snapshot(environment: &Environment) {
    let world = environment.world().await;
    let migrating = world.database.try_lock(AdvisoryLock::Migrations).await.unwrap().expect("no node starts");
    let mut second = pin!(Database::connect_and_migrate(&world.database_url));
    let index = "CREATE INDEX CONCURRENTLY beside_a_migration ON billing.archive_manifest (rows)";
    let built = async {
        until_a_lock_was_tried(&world, 2).await;
        assert_eq!(sessions_in_line(&world).await, 0);
        sqlx::query(index).execute(&world.pool).await.unwrap();
    };
    tokio::select! {
        _ = &mut second => panic!("two nodes migrate at once"),
        built = tokio::time::timeout(HANG_MAX, built) => built.expect("the index waits for a node that starts"),
    }
    drop(migrating);
    tokio::time::timeout(HANG_MAX, second).await.expect("the lock is free").unwrap();
}

pub(crate) async fn an_idle_archiver_whose_session_ends_loses_its_duty(environment: &Environment) {
    let world = environment.world().await;
    let mut archiver = world.archiver(100).await;
    let (_stop, stopped) = tokio::sync::watch::channel(false);
    let running = tokio::spawn(async move { archiver.run(stopped).await });
    let ended = "SELECT count(pg_terminate_backend(pid)) FROM pg_locks WHERE locktype = 'advisory' AND granted
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    assert_eq!(sqlx::query_scalar::<_, i64>(ended).fetch_one(&world.pool).await.unwrap(), 1);
    // Another node has the duty.
    let other = duty(&world.database).await;
    let outcome = tokio::time::timeout(HANG_MAX, running).await.expect("the archiver notices").unwrap();
    assert_eq!(outcome.unwrap_err().next_move(), NextMove::Retry);
    drop(other);
}

pub(crate) async fn a_standby_does_not_log_in_again_for_each_try(environment: &Environment) {
    let world = environment.world().await;
    let _held = hold(&world.database, AdvisoryLock::Nights).await;
    sqlx::raw_sql("CREATE ROLE standby LOGIN PASSWORD 'secret'").execute(&world.pool).await.unwrap();
    let url = format!("postgres://standby:secret@{}", world.database_url.rsplit_once('@').unwrap().1);
    let standby = Database::connect_lazy(&url, PoolLimits { connections_max: 1, acquire_timeout: HANG_MAX }).unwrap();
    assert!(standby.try_lock(AdvisoryLock::Nights).await.unwrap().is_none());
    sqlx::raw_sql("ALTER ROLE standby NOLOGIN").execute(&world.pool).await.unwrap();
    assert!(standby.try_lock(AdvisoryLock::Nights).await.unwrap().is_none());
    assert!(standby.try_lock(AdvisoryLock::Importer).await.unwrap().is_some());
}

pub(crate) async fn standbys_that_share_a_query_each_wait_for_their_own_lock(environment: &Environment) {
    let world = environment.world().await;
    let (database, first, second) = (&world.database, AdvisoryLock::Archiver, AdvisoryLock::WindowWriter);
    let (held_first, held_second) = (database.lock(first).await.unwrap(), database.lock(second).await.unwrap());
    let mut first_is_free = std::pin::pin!(database.wait_until_free(first));
    drop(held_second);
    tokio::select! {
        biased;
        _ = &mut first_is_free => panic!("the first lock is still held"),
        freed = database.wait_until_free(second) => freed.unwrap(),
    }
    drop(held_first);
    first_is_free.await.unwrap();
    assert!(database.try_lock(first).await.unwrap().is_some());
}
