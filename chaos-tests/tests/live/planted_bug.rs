//! Nodes with a planted bug count a day wrongly. Reconciliation finds it, and recalculation mends it.

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};

const DAY_S: u64 = 24 * 3_600;

async fn reported_clicks(trial: &Trial) -> i64 {
    trial.database.ad_minutes().await.unwrap().iter().map(|row| row.clicks).sum()
}

#[tokio::test]
#[ignore = "long"]
async fn copies_that_the_stream_has_counted_page_and_are_gone_after_a_recalculation() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    trial.make_topics().await.unwrap();
    // Only a day that is over can be counted again. This is noon of the day before yesterday.
    let behind = format!("--behind-s={}", SystemClock.now_ms() / 1_000 % DAY_S + DAY_S * 3 / 2);
    let old = ["--http-percent=0", &behind, "--span-s=120", "--rate=0", "--beyond-horizon-percent=0"];
    let right = trial.load(&old).await.unwrap().unique_valid.cast_signed();
    trial.cluster.start_nodes(&[("CLICKTALLY_BREAK", "identity")]).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    trial.cluster.bill("run", "all", &[]).await.unwrap();
    let day = trial.database.archived_days().await.unwrap().remove(0);
    let range = ["--from", &day, "--to", &day];
    let recalc = async |how: &[&str]| trial.cluster.run_verb("recalc", &[&range, how].concat(), &[]).await;
    trial.until("PostgreSQL alone answers for the day", async || recalc(&["--dry-run"]).await).await.unwrap();

    // A cause would excuse them. Nothing does, so each one is unexplained.
    let too_many = reported_clicks(&trial).await - right;
    assert!(too_many > 0, "the bug has no effect");
    trial.cluster.bill("reconcile", "all", &[]).await.expect_err("it pages");
    assert_eq!(trial.database.reconciliation().await.unwrap(), [("unexplained".to_owned(), too_many)].into());

    recalc(&["--by=ann", "--reason=copies were counted"]).await.unwrap();
    assert_eq!(reported_clicks(&trial).await, right);
    trial.cluster.bill("reconcile", "all", &[]).await.unwrap();
    assert_eq!(trial.database.reconciliation().await.unwrap(), [].into());
}
