//! What each release stored and issued opens whole in this build. This build also bills the reference day as a release
//! did. The scripts and the fixtures are in `chaos-tests/releases`.

use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::services::Services;
use clicktally_chaos_tests::trial::turn;
use futures::StreamExt;
use tokio::process::Command;

use crate::programs::{PROJECT, printed};

/// A restore spends most of its time waiting for nodes that may still write the archive.
const RELEASES_AT_ONCE: usize = 3;

#[tokio::test]
async fn the_backup_of_every_release_is_restored_bills_again_without_a_memo_and_takes_its_links() {
    let _turn = turn().await.unwrap();
    let folder = tempfile::Builder::new().prefix("clicktally-trial-").tempdir().unwrap();
    let services = Services::for_tests(folder.path()).await.unwrap();
    let (kafka, url) = (services.kafka.bootstrap(), services.postgres.url());
    let pool = sqlx::PgPool::connect(&url).await.unwrap();
    let stored = std::fs::read_dir(format!("{PROJECT}/chaos-tests/releases/stored")).unwrap();
    let releases: Vec<String> = stored.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    assert!(!releases.is_empty());

    let reopen = async |release: String| {
        let name = format!("release_{release}");
        sqlx::raw_sql(sqlx::AssertSqlSafe(format!("CREATE DATABASE {name}"))).execute(&pool).await.unwrap();
        let mut database = reqwest::Url::parse(&url).unwrap();
        database.set_path(&name);
        let mut script = Command::new(format!("{PROJECT}/chaos-tests/releases/reopen.py"));
        script.arg(&release).arg(binary_beside_this_program().unwrap());
        let output = script.arg("--kafka").arg(&kafka).arg("--database").arg(database.as_str()).output().await.unwrap();
        (!output.status.success()).then(|| format!("{release}: {}", String::from_utf8_lossy(&output.stderr)))
    };
    let results = futures::stream::iter(releases).map(&reopen).buffer_unordered(RELEASES_AT_ONCE);
    let failures: Vec<String> = results.filter_map(std::future::ready).collect().await;
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// It needs a system of its own, because invoice numbers and the signed root cover all books of a database.
#[tokio::test]
async fn the_reference_day_has_the_bills_invoices_roots_reports_and_attribution_of_b11ca86d() {
    let _turn = turn().await.unwrap();
    let mut day = Command::new(format!("{PROJECT}/chaos-tests/releases/reference_day.py"));
    printed(day.arg("check").arg(binary_beside_this_program().unwrap())).await;
}
