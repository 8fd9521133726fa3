//! One run of the suite `regions`: clicks arrive in both regions, an ad server works in the secondary, and in the end
//! the primary bills.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use clicktally_chaos_report::{ClusterRecord, NotTested, Outcome, Ownership, RunRecord, Tally, Verdict};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::WINDOW_MS;
use tokio::time::sleep;

use super::faults::{Played, SECONDARY_NODE};
use super::promises::{self, PATIENCE, verdict};
use super::two_regions::{Region, TwoRegions};
use crate::books;
use crate::budget_watch::{AdServer, BudgetWatch, ENDLESS_MICROS, PRICE_MICROS, SHOWN, Shown, set_terms};
use crate::checks::Invariant;
use crate::click_audit::ClickAudit;
use crate::cluster_client::ClusterClient;
use crate::database::Database;
use crate::eventually::{eventually, while_it_progresses};
use crate::lease_watch::LeaseWatch;
use crate::observer::{Observed, Observer};
use crate::run::{RunPlan, unless_interrupted};
use crate::traffic::{Acknowledged, Gate};
use crate::trial_load::TrialLoad;
use crate::verdicts::{check_fail_closed, of_checked, of_invariant};

const CAMPAIGNS: u64 = 4;
/// Before each fault, and after the last.
const REST: Duration = Duration::from_secs(6);
/// The ad server serves before and after the cut, and its budget ends while the mirror is down.
const BUDGET_LASTS: Duration = Duration::from_secs(16);
/// Only the faults make clicks late.
const LOAD: &str = "--clicks=1 --behind-s=0 --late-percent=0 --beyond-horizon-percent=0 --malformed-percent=0";

type Tell<'a> = &'a (dyn Fn(&str) + Sync);

/// Writes the log output of all nodes and of the mirror into `report`, unless every promise held.
///
/// # Errors
/// Fails if the run could not begin or could not be judged.
pub async fn run(plan: &RunPlan, report: &Path, tell: Tell<'_>) -> anyhow::Result<RunRecord> {
    ensure!(!plan.other.is_named(), "the suite {} starts its own clusters: leave out --nodes", plan.suite.name);
    tell(&format!("{}: {}", plan.suite.name, plan.suite.does));
    tell("Starting two regions and MirrorMaker …");
    let mut regions = unless_interrupted(TwoRegions::start()).await.context("stopped before the first fault")??;
    let record = unless_interrupted(play(plan, &mut regions, tell)).await;
    let record = record.unwrap_or_else(|| Err(anyhow::anyhow!("stopped before the last check")));
    if !record.as_ref().is_ok_and(|record| Tally::of(record).outcome() == Outcome::Held) {
        regions.copy_logs(report)?;
    }
    regions.stop().await?;
    record
}

async fn play(plan: &RunPlan, regions: &mut TwoRegions, tell: Tell<'_>) -> anyhow::Result<RunRecord> {
    let start_ms = SystemClock.now_ms();
    let (primary, secondary) = (regions.primary.cluster.client.clone(), regions.secondary.cluster.client.clone());
    for campaign in 1..=CAMPAIGNS {
        set_terms(&primary, campaign, ENDLESS_MICROS, 0).await?;
    }
    let verdicts = vec![
        verdict("minted ids never meet, and a click in two regions counts once.", promises::identity(regions).await),
        verdict("a secondary copies the catalogue, and cannot change it.", promises::catalogue(regions).await),
        verdict("an erasure reaches the secondary.", promises::erasure(regions).await),
    ];

    let everywhere = primary.through([primary.urls.clone(), secondary.urls.clone()].concat());
    let leases = LeaseWatch::start(&everywhere, plan.seed).await?;
    let acknowledged = Acknowledged::default();
    let loads = [load(&regions.primary, 0, plan)?, load(&regions.secondary, 1, plan)?];
    loads.iter().for_each(|load| acknowledged.add(load.watch()));
    let nodes = (1..=SECONDARY_NODE).zip(everywhere.urls.clone()).collect();
    let ad_server = AdServer { client: secondary, behind_s: 0, gate: Gate::default() };
    let budget = BudgetWatch::start_with(&primary, nodes, BUDGET_LASTS, ad_server).await?;
    let answers = Some(budget.answers());
    let observer = Observer::start(Observed { client: primary.clone(), acknowledged, answers, is_shared: true });

    let (mut played, begun) = (Played { verdicts, ..Played::default() }, SystemClock.monotonic());
    for (number, kind) in plan.suite.faults.iter().cycle().enumerate() {
        sleep(REST).await;
        let elapsed = SystemClock.monotonic() - begun;
        if number >= plan.suite.faults.len() && elapsed >= plan.length {
            break;
        }
        tell(&format!("{:>4} s  {}: {}", elapsed.as_secs(), kind.name(), kind.does()));
        played.play(regions, *kind).await?;
    }
    let Played { faults, isolations, mut verdicts } = played;

    tell("All faults are undone. Waiting for the last clicks, and until their minute is final …");
    let (shown, leases) = (budget.end().await?, leases.end().await?);
    let mut unique_valid = promises::CLICKS + shown.sent.unique_valid;
    for load in loads {
        unique_valid += load.end().await?.unique_valid;
    }
    let services = &regions.primary.services;
    let database = Database::new(&services.postgres.url())?;
    let audit =
        ClickAudit::new(primary.clone(), database, services.kafka.bootstrap(), &regions.primary.cluster.options);
    // Heartbeats keep the log growing.
    let audit = ClickAudit { shared_from: Some(Vec::new()), ..audit };
    settle(regions, &audit).await?;
    let mut seen = observer.end().await?;
    let wrong = shown.answers.wrong(&isolations);
    for sample in &mut seen.samples {
        sample.answers.wrong = wrong.iter().filter(|yes| yes.asked_ms <= sample.at_ms).count() as u64;
    }
    verdicts.extend([
        verdict("the mirror skips and damages nothing.", promises::nothing_is_lost(regions).await),
        verdict("a day is not final while a region owes clicks of it.", promises::day_waits(regions).await),
        of_checked(seen.chain),
        check_spend(&primary, &shown).await?,
        check_fail_closed(&shown, &isolations),
        of_checked(leases.check(&primary, PATIENCE).await),
    ]);
    books::bill_all(&regions.primary.cluster, &audit.database, "chaos", tell).await?;
    verdicts.extend(books::check(&audit.database, unique_valid).await?.into_iter().map(of_checked));

    let untested = |what: &str, reason: &str| NotTested { what: what.to_owned(), reason: reason.to_owned() };
    Ok(RunRecord {
        suite: plan.suite.name.to_owned(),
        seed: plan.seed,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        start_ms,
        end_ms: SystemClock.now_ms(),
        replay_command: plan.replay_command.clone(),
        stopped_early: None,
        cluster: ClusterRecord { nodes: u32::try_from(everywhere.urls.len())?, groups: 1, ownership: Ownership::Own },
        faults,
        samples: seen.samples,
        budget: Some(shown.limit),
        verdicts,
        recovery_goals: Vec::new(),
        not_tested: vec![
            untested("faults within one region, and invoices", "other suites have these"),
            untested("the end of a day during a cut, and a mirror that skips records", "only `make sim` has these"),
        ],
    })
}

/// Half of the run's clicks, with ads and ids of their own.
fn load(region: &Region, number: u64, plan: &RunPlan) -> anyhow::Result<TrialLoad> {
    let target = region.cluster.load_target(region.cluster.client.urls.clone(), region.services.kafka.bootstrap());
    let (rate, seed, first_ad) = (plan.rate.div_ceil(2), plan.seed.wrapping_add(number), 1 + number * 1_000);
    let options = format!(
        "{LOAD} --rate={rate} --seed={seed} --run-id=region-{number} --first-ad={first_ad} --campaigns={CAMPAIGNS}"
    );
    TrialLoad::start(&target, &options.split(' ').collect::<Vec<_>>())
}

/// Waits until the primary has read, archived and reported every click that a region has acknowledged.
async fn settle(regions: &TwoRegions, audit: &ClickAudit) -> anyhow::Result<()> {
    let ended_ms = SystemClock.now_ms();
    eventually("the primary has all clicks of the secondary", PATIENCE, async || {
        let (asked_ms, lag_ms) = (SystemClock.now_ms(), regions.lag_ms().await?);
        ensure!(asked_ms > ended_ms + lag_ms, "the lag is {lag_ms} ms");
        anyhow::Ok(())
    })
    .await?;
    let ends = audit.end_offsets().await?;
    audit.until_read(&ends).await?;
    audit.until_archived(&ends).await?;
    audit.until_final(ended_ms / WINDOW_MS).await?;
    while_it_progresses("PostgreSQL has the windows", PATIENCE, async || {
        let counted = promises::total(&audit.client, |outcomes| outcomes.counted).await?;
        let reported = audit.database.clicks_before(None).await?;
        ensure!(reported >= counted, "{reported} of {counted} clicks are there");
        anyhow::Ok(())
    })
    .await
}

/// The budget has paid for every click of the ad server, also for late ones. It may pay twice for a late duplicate.
async fn check_spend(primary: &ClusterClient, shown: &Shown) -> anyhow::Result<Verdict> {
    let cost = PRICE_MICROS * i64::try_from(shown.sent.counted())?;
    let status = primary.get(&format!("/v1/campaigns/{SHOWN}/budget")).await?;
    let spent = status["gross_spent"]["amount_micros"].as_i64().with_context(|| format!("no spend in {status}"))?;
    let (budget, tolerance) = (shown.limit.budget_micros, shown.limit.tolerance_micros);
    let compared = format!(
        "{cost} micros served in the secondary and {spent} charged, of a budget of {budget} with {tolerance} tolerated"
    );
    let is_kept = (1..=spent.min(budget + tolerance)).contains(&cost);
    Ok(of_invariant(Invariant::Budget, compared.clone(), if is_kept { Vec::new() } else { vec![compared] }))
}
