//! One run of a suite: a cluster, its load, the faults of the schedule, and what all of it must come to.

use std::future::Future;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clicktally_chaos_report::{
    ClusterRecord, FaultKind, NotTested, Outcome, Ownership, RecoveryGoal, RunRecord, Tally,
};
use clicktally_proto::clock::{Clock, SystemClock};
use futures::future::OptionFuture;

use crate::budget_watch::{BudgetWatch, ENDLESS_MICROS, Shown, set_terms};
use crate::click_audit::ClickAudit;
use crate::cluster::ClusterOptions;
use crate::cluster_client::ClusterClient;
use crate::database::Database;
use crate::faults::Stage;
use crate::goals::{self, Goal, millis};
use crate::lease_watch::LeaseWatch;
use crate::observer::{Observed, Observer};
use crate::other_cluster::OtherCluster;
use crate::own_cluster::{OwnCluster, this_program};
use crate::report_watch::Question;
use crate::stream_rows::RecentRows;
use crate::suite::Suite;
use crate::timeline::{Played, Timeline};
use crate::traffic::{CAMPAIGNS, Traffic};
use crate::trial_load::LoadTarget;
use crate::verdicts::{Evidence, of_checked};
use crate::workload::Workload;
use crate::{schedule, terms_watch};

/// Ads and campaigns of a run on a cluster of others, per second since the epoch. No other run has the same.
const NUMBERS_PER_S: u64 = 1_000_000;
/// Every quarter of a minute, at the load of a run.
const SNAPSHOT_EVERY_ENTRIES: u64 = 200;

/// What to run.
#[derive(Debug, Clone)]
pub struct RunPlan {
    pub suite: &'static Suite,
    pub seed: u64,
    /// How long faults are injected.
    pub length: Duration,
    /// Clicks per second, without the storms.
    pub rate: u64,
    pub other: OtherCluster,
    /// The build that the nodes begin with; `None` for this one.
    pub former: Option<PathBuf>,
    /// For a person to copy.
    pub replay_command: String,
}

/// The cluster under test.
pub(crate) struct Ground {
    pub(crate) own: Option<OwnCluster>,
    pub(crate) target: LoadTarget,
    /// The first ad and the first campaign of the run's clicks.
    pub(crate) first: u64,
    pub(crate) audit: ClickAudit,
}

/// Runs to the last check, or until Ctrl-C. Every fault is undone then. Writes the logs of the nodes into `report` if a
/// promise was broken.
///
/// # Errors
/// Fails if the run could not begin or could not be judged.
pub async fn run(plan: &RunPlan, report: &Path, tell: &(dyn Fn(&str) + Sync)) -> anyhow::Result<RunRecord> {
    let start_ms = SystemClock.now_ms();
    let RunPlan { suite, seed, length, .. } = plan;
    let mut interrupted = std::pin::pin!(interruption());
    tell(&format!("{}: {}", suite.name, suite.does));
    let ground = tokio::select! {
        ground = async {
            if plan.other.is_named() { Ground::of_others(&plan.other).await } else { Ground::own(suite, plan.former.clone(), tell).await }
        } => ground?,
        () = &mut interrupted => anyhow::bail!("stopped before the first fault"),
    };
    let Ground { own, target, first, audit } = ground;
    let (client, groups) = (audit.client.clone(), target.groups);
    let question = Question::about(first);
    let mut traffic = Traffic::start(target, first, *seed, plan.rate)?;
    if own.is_some() {
        traffic.fill_open_minutes().await?;
    }
    let budget = match &own {
        Some(own) => Some(BudgetWatch::start(&own.cluster, *length, traffic.gate()).await?),
        None => None,
    };
    let leases =
        if suite.draws_leases && own.is_some() { Some(LeaseWatch::start(&client, *seed).await?) } else { None };
    let (prices, reports) = (own.is_some().then(|| terms_watch::start(client.clone())), question.start(client.clone()));
    let observer = Observer::start(Observed {
        client: client.clone(),
        acknowledged: traffic.acknowledged(),
        answers: budget.as_ref().map(BudgetWatch::answers),
        is_shared: own.is_none(),
    });
    let planned = schedule::plan(suite, *seed, u64::try_from(length.as_millis())?);
    let last_ms = planned.iter().map(|fault| fault.end_ms).max().unwrap_or(0);
    tell(&format!("{} faults in {} s or more, while clicks arrive:", planned.len(), last_ms / 1_000));
    let begun_ms = SystemClock.now_ms();
    let say = |text: &str| tell(&format!("{:>4} s  {text}", SystemClock.now_ms().saturating_sub(begun_ms) / 1_000));
    let mut stage = Stage { own, traffic, audit };
    let mut timeline = Timeline { stage: &mut stage, tell: &say };
    let played = timeline.play(&planned, interrupted).await;

    let Stage { own, traffic, audit } = stage;
    tell("All faults are undone. Waiting for the last clicks …");
    // Everything is undone here, so another Ctrl-C may end the run at once.
    let ended = unless_interrupted(async {
        let sent = traffic.end().await.context("ending the load")?;
        let shown = match budget {
            Some(budget) => Some(budget.end().await.context("ending the budget checks")?),
            None => None,
        };
        let leases = match leases {
            Some(leases) => Some(leases.end().await.context("ending the leases")?),
            None => None,
        };
        let prices = OptionFuture::from(prices.map(Workload::end)).await.transpose()?;
        anyhow::Ok((sent, shown, leases, prices, reports.end().await?))
    });
    let (mut sent, shown, leases, prices, read) =
        ended.await.context("stopped while clicks were waiting for their acknowledgement")??;
    shown.iter().for_each(|shown| sent.merge(&shown.sent));
    let (mut verdicts, mut is_interrupted) = (Vec::new(), played.is_interrupted);
    if !is_interrupted {
        tell(&format!("Comparing {} clicks …", sent.clicks));
        let billed = own.as_ref().filter(|_| suite.is_billed);
        let (shown, isolations) = (shown.as_ref(), &played.isolations);
        let (leases, prices, reports) = (leases.as_ref(), prices.as_ref(), (question, &read));
        let evidence = Evidence { audit: &audit, sent: &sent, shown, isolations, leases, prices, reports, billed };
        match unless_interrupted(evidence.judge(tell)).await {
            Some(judged) => verdicts = judged?,
            None => is_interrupted = true,
        }
    }
    let mut seen = observer.end().await?;
    let wrong = shown.as_ref().map(|shown| shown.answers.wrong(&played.isolations)).unwrap_or_default();
    for sample in &mut seen.samples {
        sample.answers.wrong = wrong.iter().filter(|yes| yes.asked_ms <= sample.at_ms).count() as u64;
    }
    verdicts.push(of_checked(seen.chain));
    let ownership = if own.is_some() { Ownership::Own } else { Ownership::Foreign };
    let recovery_goals = recovery_goals(&played, own.as_ref(), shown.as_ref());
    let record = RunRecord {
        suite: suite.name.to_owned(),
        seed: *seed,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        start_ms,
        end_ms: SystemClock.now_ms(),
        replay_command: plan.replay_command.clone(),
        stopped_early: is_interrupted.then(|| "Ctrl-C or SIGTERM".to_owned()),
        cluster: ClusterRecord { nodes: u32::try_from(client.urls.len())?, groups: groups.into(), ownership },
        faults: played.faults,
        samples: seen.samples,
        budget: shown.map(|shown| shown.limit),
        verdicts,
        recovery_goals,
        not_tested: not_tested(suite),
    };
    if let Some(own) = own {
        if Tally::of(&record).outcome() == Outcome::Broken {
            own.copy_logs(report)?;
        }
        own.stop().await?;
    }
    Ok(record)
}

fn recovery_goals(played: &Played, own: Option<&OwnCluster>, shown: Option<&Shown>) -> Vec<RecoveryGoal> {
    let mut measured = played.measured.clone();
    measured.extend(own.iter().flat_map(|own| &own.halts_noticed_ms).map(|ms| (Goal::HaltNoticed, *ms)));
    for isolation in played.isolations.iter().filter(|isolation| isolation.is_cut_off) {
        measured.extend(shown.map(|shown| (Goal::FailClosed, millis(shown.answers.last_yes(isolation)))));
    }
    goals::recorded(&measured)
}

/// Ends at the next Ctrl-C or SIGTERM.
async fn interruption() {
    if clicktally_runtime::stop_signal::until_stopped().await.is_err() {
        // The signal cannot be heard, so it ends the process as usual.
        std::future::pending::<()>().await;
    }
}

/// `None` if Ctrl-C came first.
pub(crate) async fn unless_interrupted<T>(work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        done = work => Some(done),
        () = interruption() => None,
    }
}

impl Ground {
    pub(crate) async fn own(
        suite: &Suite,
        former: Option<PathBuf>,
        tell: &(dyn Fn(&str) + Sync),
    ) -> anyhow::Result<Ground> {
        tell("Starting Kafka, PostgreSQL and three nodes …");
        // A snapshot must be there to be damaged, or to crash in.
        let needs_snapshots =
            suite.faults.iter().any(|kind| matches!(kind, FaultKind::BitRot | FaultKind::CrashWriters));
        let snapshot_every_entries = needs_snapshots.then_some(SNAPSHOT_EVERY_ENTRIES);
        let mut options = ClusterOptions { snapshot_every_entries, ..suite.cluster() };
        if former.is_some() {
            options = options.founded_by_previous_release();
        }
        let own = OwnCluster::start(&former.map_or_else(this_program, Ok)?, options).await?;
        let client = own.cluster.client.clone();
        let first = 1;
        // With a price their clicks are billed, and reports show their costs.
        for campaign in first..first + CAMPAIGNS {
            set_terms(&client, campaign, ENDLESS_MICROS, 0).await?;
        }
        let kafka = own.services.kafka.bootstrap();
        let target = own.cluster.load_target(client.urls.clone(), kafka.clone());
        let database = Database::new(&own.services.postgres.url())?;
        let audit = ClickAudit::new(client, database, kafka, &own.cluster.options);
        Ok(Ground { own: Some(own), target, first, audit })
    }

    async fn of_others(other: &OtherCluster) -> anyhow::Result<Ground> {
        other.check_consent()?;
        let urls: Vec<String> = other.nodes.iter().map(|url| url.trim_end_matches('/').to_owned()).collect();
        let client = ClusterClient::new(urls.clone())?.impatient();
        let groups = client.cluster().await.context("asking the cluster")?.groups.len();
        let kafka = other.brokers.clone().context("--brokers is missing")?;
        let first = SystemClock.now_ms() / 1_000 * NUMBERS_PER_S;
        let defaults = ClusterOptions::default();
        let target = LoadTarget {
            urls,
            kafka: kafka.clone(),
            groups: u16::try_from(groups)?,
            allowed_lateness_ms: defaults.allowed_lateness_ms,
            out_of_orderness_ms: defaults.out_of_orderness_ms,
        };
        let database = Database::new(other.postgres.as_deref().context("--postgres is missing")?)?;
        let database = database.of_ads(Traffic::ads(first))?;
        let audit = ClickAudit::new(client, database, kafka, &defaults);
        let shared_from = Some(audit.end_offsets().await?);
        let recent_rows = RecentRows::RouteForCampaigns(first..=first + CAMPAIGNS - 1);
        Ok(Ground { own: None, target, first, audit: ClickAudit { shared_from, recent_rows, ..audit } })
    }
}

fn not_tested(suite: &Suite) -> Vec<NotTested> {
    let part = |what: &str, reason: &str| NotTested { what: what.to_owned(), reason: reason.to_owned() };
    let others: Vec<&str> =
        FaultKind::ALL.iter().filter(|kind| !suite.faults.contains(kind)).map(|kind| kind.name()).collect();
    let others = (!others.is_empty()).then(|| part(&others.join(", "), "other suites have these faults"));
    let never =
        part("a disk that loses what was not synced, and clocks that are behind", "only `make sim TIER=1` has these");
    let rare =
        part("crashes while verdicts are credited, sums are made or files are merged", "only `make test` has these");
    others.into_iter().chain([never, rare]).collect()
}
