//! The nightly batch over all clicks of a cluster, and whether its books agree with what was sent.

use crate::checks::{Invariant, Violation};
use crate::click_audit::Checked;
use crate::cluster::Cluster;
use crate::database::Database;
use crate::executor::Executor;
use crate::sick_executors::SickExecutors;

/// Runs, reconciles and finalises every day that the archive has, through the command line. `by` is recorded: the days
/// may not be over, and their clicks are complete because nothing else sends any.
pub async fn bill_all(cluster: &Cluster, database: &Database, by: &str, tell: impl Fn(&str)) -> anyhow::Result<()> {
    bill_with(cluster, database, by, &[], tell).await
}

/// Bills every day as [`bill_all`] does, but on executors, of which all but one are sick.
pub async fn bill_beside_sick_executors(
    cluster: &Cluster,
    database: &Database,
    by: &str,
    tell: impl Fn(&str),
) -> anyhow::Result<()> {
    tell("Starting executors: a healthy, a dead, a frozen, a hung and a refused one, and one of another build …");
    let (healthy, sick) = ([Executor::start(cluster, "healthy", &[]).await?], SickExecutors::start(cluster).await?);
    bill_with(cluster, database, by, &[("CLICKTALLY_BILLING__EXECUTORS", &sick.beside(&healthy))], tell).await
}

async fn bill_with(
    cluster: &Cluster,
    database: &Database,
    by: &str,
    settings: &[(&str, &str)],
    tell: impl Fn(&str),
) -> anyhow::Result<()> {
    let finalize = ["--override", "--by", by, "--reason", "all clicks were sent"];
    for day in database.archived_days().await? {
        tell(&format!("Running the batch for {day} …"));
        for (verb, options) in [("run", &[][..]), ("reconcile", &[]), ("finalize", &finalize)] {
            cluster.run_verb("billing", &[&[verb, "--day", &day], options].concat(), settings).await?;
        }
    }
    Ok(())
}

/// Begins the run of every day on an executor that is killed in the stage `count`. The coordinator does the rest of that
/// stage, and is killed in the next one. [`bill_all`] then goes on from the finished tasks. Only a debug build has the
/// points for these kills.
pub async fn break_runs(cluster: &Cluster, database: &Database, tell: impl Fn(&str)) -> anyhow::Result<()> {
    for day in database.archived_days().await? {
        let executor = Executor::start(cluster, &day, &[("CLICKTALLY_FAIL_AT", "task.count")]).await?;
        let settings = [
            ("CLICKTALLY_BILLING__EXECUTORS", executor.address.as_str()),
            ("CLICKTALLY_BILLING__EXECUTORS_REQUIRED", "false"),
            ("CLICKTALLY_FAIL_AT", "stage.merge"),
        ];
        let ended = cluster.run_verb("billing", &["run", "--day", &day], &settings).await;
        executor.child.kill().await;
        match ended {
            Err(error) if !error.to_string().contains("SIGABRT") => return Err(error),
            Err(_) => tell(&format!("An executor and the coordinator were killed in the run of {day}.")),
            Ok(_) => tell(&format!("Nothing was killed in the run of {day}: this build has no points for it.")),
        }
    }
    Ok(())
}

/// `unique_valid`: the clicks that must be on the bill, those beyond a budget included.
pub async fn check(database: &Database, unique_valid: u64) -> anyhow::Result<Vec<Checked>> {
    let billed = database.billed().await?;
    let causes = database.reconciliation().await?;
    let clicks_of = |cause: &str| causes.get(cause).copied().unwrap_or(0).unsigned_abs();
    let (mispriced, priced) = database.unexplained_amounts().await?;
    let imbalances = database.ledger_imbalances().await?;
    let equal = |invariant, what: &str, have: u64, want: u64| {
        let detail = format!("{what}: {have} instead of {want}");
        (have != want).then_some(Violation { invariant, detail })
    };
    let explained = Invariant::DifferencesExplained;
    let on_the_bill = billed.clicks + billed.unbilled_clicks;
    let unexplained = [
        equal(explained, "clicks on the bill", on_the_bill, unique_valid),
        equal(explained, "differences the reconciliation cannot explain", clicks_of("unexplained"), 0),
        equal(explained, "amounts the reconciliation cannot explain", mispriced, 0),
        equal(explained, "reconciliations that compared no amount", u64::from(priced == 0), 0),
        equal(explained, "differences that the stream has yet to explain", clicks_of("stream_pending"), 0),
    ];
    let unbalanced = equal(Invariant::LedgerBalanced, "ledger transactions that do not sum to zero", imbalances, 0);
    Ok(vec![
        Checked {
            invariant: explained,
            compared: format!("{on_the_bill} clicks on the bill, and the amounts of {priced} campaign days"),
            violations: unexplained.into_iter().flatten().collect(),
        },
        Checked {
            invariant: Invariant::LedgerBalanced,
            compared: format!("the ledger of {} final documents", database.final_documents().await?.len()),
            violations: unbalanced.into_iter().collect(),
        },
    ])
}
