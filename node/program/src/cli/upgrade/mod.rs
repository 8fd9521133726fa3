//! `clicktally cluster upgrade`: checks before each restart, judges a canary, and ends the time in which an upgrade can
//! be rolled back (docs/operating/upgrades.md).

mod canary;
pub mod comparison;
mod nodes;
mod preflight;

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Subcommand;
use clicktally_agent::terminal::{Output, say};
use comfy_table::Table;
use serde_json::{Value, json};

use self::comparison::Verdict;
use self::nodes::{Build, Nodes, answered};
use super::result::plain;

const CANARY_FAILS: u8 = 2;
const CANARY_INCONCLUSIVE: u8 = 3;
/// How often `check --wait-s` asks.
const CHECK_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(super) enum UpgradeAction {
    /// Checks that any one node may stop now. Exits with 1 while a replica is behind, a group is at bare quorum, or a
    /// node is down or has a halted part.
    #[command(after_help = "Example:\n  clicktally cluster upgrade check --wait-s 300")]
    Check {
        /// Repeats the check for about this long, until it passes.
        #[arg(long, value_name = "SECONDS", default_value_t = 0)]
        wait_s: u64,
    },
    /// Compares an upgraded node with the others, by its error rate, its counting and the hash of its state. Exits with
    /// 0 for pass, 2 for fail and 3 for inconclusive.
    #[command(after_help = "Example:\n  clicktally cluster upgrade canary 3 --watch-s 600")]
    Canary {
        node: u64,
        /// How long errors and counting are measured.
        #[arg(long, value_name = "SECONDS", default_value_t = 300)]
        watch_s: u64,
        /// By how many percentage points a share of errors or of outcomes may differ.
        #[arg(long, value_name = "PERCENT", default_value_t = 1.0)]
        tolerance_percent: f64,
    },
    /// Lets the cluster use the new release's commands and formats. After that it cannot be rolled back. Every node
    /// must run the new release. Safe to repeat.
    #[command(alias = "finalise")]
    Finalize,
}

pub(super) async fn run(
    action: UpgradeAction,
    client: &reqwest::Client,
    url: &str,
    output: Output,
) -> anyhow::Result<ExitCode> {
    match action {
        UpgradeAction::Check { wait_s } => check(client, url, wait_s, output).await,
        UpgradeAction::Canary { node, watch_s, tolerance_percent } => {
            ensure!(
                tolerance_percent > 0.0 && tolerance_percent <= 100.0,
                "--tolerance-percent must be above 0, up to 100"
            );
            let nodes = Nodes::discover(client, url).await?;
            judge(&nodes, node, Duration::from_secs(watch_s), tolerance_percent / 100.0, output).await
        }
        UpgradeAction::Finalize => finalize(&Nodes::discover(client, url).await?, output).await,
    }
}

async fn check(client: &reqwest::Client, url: &str, wait_s: u64, output: Output) -> anyhow::Result<ExitCode> {
    let waited = tokio::time::sleep(Duration::from_secs(wait_s));
    tokio::pin!(waited);
    let (nodes, views, refusals) = loop {
        let is_last = wait_s == 0 || futures::poll!(waited.as_mut()).is_ready();
        match Nodes::discover(client, url).await {
            Ok(nodes) => {
                let views = nodes.views().await;
                let refusals = preflight::refusals(&views);
                if refusals.is_empty() || is_last {
                    break (nodes, views, refusals);
                }
            }
            Err(error) if is_last => return Err(error),
            // The node at the URL may be the one that restarts.
            Err(_) => {}
        }
        tokio::time::sleep(CHECK_PAUSE).await;
    };
    let builds = nodes.only(|node| matches!(views.get(&node), Some(Ok(_)))).builds().await;
    let build_of = |node: u64| builds.get(&node).and_then(|build| build.as_ref().ok());
    let members = answered(&views).take(1).flat_map(|(_, view)| &view.nodes);
    let levels = members.map(|member| {
        let supported = build_of(member.node).map_or(member.command_level, |build| build.supported_level);
        json!({ "node": member.node, "supported_level": supported, "announced_level": member.command_level })
    });
    let levels: Vec<Value> = levels.collect();
    let awaits_finalize = builds.keys().filter_map(|node| build_of(*node)).any(Build::awaits_finalize);
    let is_safe = refusals.is_empty();
    if output == Output::Json {
        let result =
            json!({ "is_safe": is_safe, "refusals": refusals, "awaits_finalize": awaits_finalize, "nodes": levels });
        say(&result.to_string());
    } else {
        show_table(["node", "supported_level", "announced_level"], &levels);
        if awaits_finalize {
            say("an upgrade is not finalised: it can be rolled back, and new commands are held back");
        }
        refusals.iter().for_each(|refusal| say(&format!("REFUSED: {refusal}")));
        say(if is_safe { "any one node may stop now" } else { "stop no node now" });
    }
    Ok(if is_safe { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn judge(nodes: &Nodes, node: u64, time: Duration, tolerance: f64, output: Output) -> anyhow::Result<ExitCode> {
    if output == Output::Table {
        say(&format!("watching node {node} for {} s", time.as_secs()));
    }
    let findings = canary::watch(nodes, node, time, tolerance).await?;
    let verdict = findings.iter().map(|(_, (verdict, _))| *verdict).max().unwrap_or(Verdict::Inconclusive);
    let checks: Vec<Value> = findings
        .iter()
        .map(|(check, (verdict, detail))| json!({ "check": check, "outcome": verdict, "detail": detail }))
        .collect();
    let (code, advice) = match verdict {
        Verdict::Pass => (0, "pass: upgrade the other nodes"),
        Verdict::Inconclusive => (CANARY_INCONCLUSIVE, "inconclusive: remove the cause above, and repeat"),
        Verdict::Fail => (CANARY_FAILS, "fail: roll the node back; if its state differs, replace it instead"),
    };
    if output == Output::Json {
        say(&json!({ "node": node, "outcome": verdict, "checks": checks }).to_string());
    } else {
        show_table(["check", "outcome", "detail"], &checks);
        say(advice);
    }
    Ok(ExitCode::from(code))
}

async fn finalize(nodes: &Nodes, output: Output) -> anyhow::Result<ExitCode> {
    let level = builds_of_one_release(nodes).await.context("nothing was finalised")?[0].supported_level;
    let unfinished = "the upgrade may be finalised in part, so do not roll back: repeat the command";
    nodes.post_in_turn("/v1/cluster/upgrade/finalize").await.context(unfinished)?;
    let builds = builds_of_one_release(nodes).await.context(unfinished)?;
    ensure!(!builds.iter().any(Build::awaits_finalize), unfinished);
    let migration = builds[0].newest_migration;
    match output {
        Output::Json => say(&json!({ "command_level": level, "migration": migration }).to_string()),
        Output::Table => say(&format!("the upgrade is finalised: command level {level}, migration {migration}")),
    }
    Ok(ExitCode::SUCCESS)
}

/// The builds of all nodes, at least one. Fails unless they are equal, and each reaches PostgreSQL.
async fn builds_of_one_release(nodes: &Nodes) -> anyhow::Result<Vec<Build>> {
    let mut builds = Vec::new();
    for (node, answer) in nodes.builds().await {
        match answer {
            Err(error) => bail!("node {node} does not answer ({error}): start it, or remove it from the cluster"),
            Ok(build) if build.unfinalized_migrations.is_none() => bail!("node {node} cannot reach PostgreSQL"),
            Ok(build) => builds.push(build),
        }
    }
    let releases: BTreeSet<(u16, i64)> =
        builds.iter().map(|build| (build.supported_level, build.newest_migration)).collect();
    ensure!(releases.len() == 1, "the nodes must run one release, but have the levels and migrations {releases:?}");
    Ok(builds)
}

fn show_table(fields: [&str; 3], rows: &[Value]) {
    let mut table = Table::new();
    table.set_header(fields.map(|field| field.replace('_', " ")));
    for row in rows {
        table.add_row(fields.map(|field| plain(&row[field])));
    }
    say(&table.to_string());
}
