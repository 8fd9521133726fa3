//! Watches a canary and the other nodes for a while, and gathers what [`super::comparison`] judges.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use serde::Deserialize;

use super::comparison::{self, Finding, ShardWork, Share, Verdict};
use super::nodes::{Answers, Nodes, Shard, View, answered};

const ANSWERS_METRIC: &str = "clicktally_http_responses_total";
const START_METRIC: &str = "process_start_time_seconds";
/// Probes and operators' requests tell nothing about the service.
const IGNORED_ROUTES: [&str; 4] = ["/healthz", "/readyz", "/metrics", "/v1/cluster"];
/// A canary that its peers have not heard for this long is down.
const SILENCE_MS_MAX: u64 = 5_000;
/// How far ahead of the applied entries each attempt asks for a hash. A busy log needs more, and an idle one none.
const HASH_LEADS: [u64; 4] = [8, 32, 0, 128];
/// Hashing a large state takes about as long as its snapshot.
const HASH_DEADLINE: Duration = Duration::from_secs(140);

struct Sample {
    views: Answers<View>,
    metrics: Answers<String>,
}

impl Sample {
    async fn take(nodes: &Nodes) -> Sample {
        let (views, metrics) = tokio::join!(nodes.views(), nodes.metrics());
        Sample { views, metrics }
    }

    fn start_of(&self, node: u64) -> Option<&str> {
        self.metrics.get(&node)?.as_ref().ok()?.lines().find_map(|line| line.strip_prefix(START_METRIC))
    }
}

/// Returns the findings by the names of their checks. `tolerance` is a difference of shares, from 0 to 1.
pub(super) async fn watch(
    nodes: &Nodes,
    canary: u64,
    time: Duration,
    tolerance: f64,
) -> anyhow::Result<Vec<(&'static str, Finding)>> {
    ensure!(nodes.contains(canary), "node {canary} is not a member: `clicktally cluster status` lists the members");
    ensure!(nodes.count() > 1, "the cluster has no other node to compare with");
    let before = Sample::take(nodes).await;
    tokio::time::sleep(time).await;
    let after = Sample::take(nodes).await;

    let mut findings = vec![("health", health(canary, &before, &after))];
    let Some(Ok(view)) = after.views.get(&canary) else { return Ok(findings) };
    findings.push(("error_rate", error_rate(canary, &before, &after, tolerance)));
    if view.groups.iter().flat_map(|group| &group.nodes).any(|record| record.node == canary && record.can_aggregate) {
        findings.push(("counting", comparison::counting(&work_between(canary, &before, &after), tolerance)));
    }
    findings.push(("state_hash", state(nodes, canary, view).await));
    Ok(findings)
}

fn health(canary: u64, before: &Sample, after: &Sample) -> Finding {
    let others = || answered(&after.views).filter(move |(node, _)| *node != canary).map(|(_, view)| view);
    let view = match &after.views[&canary] {
        Ok(view) => view,
        Err(error) => {
            let mut heard = others().flat_map(|view| &view.nodes).filter(|member| member.node == canary);
            let is_down = heard.any(|member| member.silent_ms.is_none_or(|ms| ms > SILENCE_MS_MAX));
            let verdict = if is_down { Verdict::Fail } else { Verdict::Inconclusive };
            return (verdict, format!("it does not answer: {error}"));
        }
    };
    if before.start_of(canary).zip(after.start_of(canary)).is_some_and(|(then, now)| then != now) {
        return (Verdict::Fail, "it restarted during the watch".to_owned());
    }
    let is_shared = |part: &str| others().flat_map(|view| &view.halted).any(|halt| halt.part == part);
    match view.halted.iter().find(|halt| !is_shared(&halt.part)) {
        Some(halt) => (Verdict::Fail, format!("only this node has halted {}: {}", halt.part, halt.reason)),
        None => (Verdict::Pass, "it has not restarted, and has halted nothing that runs on the others".to_owned()),
    }
}

fn error_rate(canary: u64, before: &Sample, after: &Sample, tolerance: f64) -> Finding {
    if let Some(error) = [before, after].iter().find_map(|sample| sample.metrics[&canary].as_ref().err()) {
        return (Verdict::Inconclusive, format!("its metrics cannot be read: {error}"));
    }
    let of_nodes = |is_canary: bool| {
        let pages = answered(&after.metrics).filter(|(node, _)| (*node == canary) == is_canary);
        // The counters of a node that has restarted began again.
        let pages = pages.filter(|(node, _)| before.start_of(*node) == after.start_of(*node));
        Share::sum(pages.filter_map(|(node, page)| {
            let (then, now) = (failed_answers(before.metrics.get(&node)?.as_ref().ok()?), failed_answers(page));
            Some(Share { part: now.part.checked_sub(then.part)?, total: now.total.checked_sub(then.total)? })
        }))
    };
    comparison::error_rate(of_nodes(true), of_nodes(false), tolerance)
}

fn failed_answers(metrics_page: &str) -> Share {
    Share::sum(metrics_page.lines().filter_map(|line| {
        let (labels, count) = line.strip_prefix(ANSWERS_METRIC)?.strip_prefix('{')?.rsplit_once("} ")?;
        let total: u64 = count.parse().ok()?;
        let is_ignored = IGNORED_ROUTES.iter().any(|route| labels.contains(&format!("route=\"{route}")));
        (!is_ignored).then_some(Share { part: if labels.contains("class=\"5xx\"") { total } else { 0 }, total })
    }))
}

/// By group, what each shard has read that kept its owner. Another node's replica is the witness.
fn work_between(canary: u64, before: &Sample, after: &Sample) -> Vec<Vec<ShardWork>> {
    let mut others = answered(&after.views).filter(|(node, _)| *node != canary);
    let witness = others.find_map(|(node, now)| Some((before.views.get(&node)?.as_ref().ok()?, now)));
    let Some((then, now)) = witness else { return Vec::new() };
    let work = |(then, now): (&Shard, &Shard)| {
        let outcomes = now
            .outcomes
            .iter()
            .map(|(name, count)| (name.clone(), count.saturating_sub(then.outcomes.get(name).copied().unwrap_or(0))));
        let work = ShardWork { is_of_canary: now.owner == Some(canary), outcomes: outcomes.collect() };
        (then.epoch == now.epoch).then_some(work)
    };
    let groups = then.groups.iter().zip(&now.groups);
    groups.map(|(then, now)| then.shards.iter().zip(&now.shards).filter_map(work).collect()).collect()
}

/// The worst finding of all groups.
async fn state(nodes: &Nodes, canary: u64, view: &View) -> Finding {
    let mut findings = Vec::new();
    for group in &view.groups {
        let (verdict, told) = state_of_group(nodes, canary, group.group).await;
        findings.push((verdict, format!("group {}: {told}", group.group)));
    }
    let (groups, worst) = (findings.len(), findings.into_iter().max_by_key(|(verdict, _)| *verdict));
    match worst {
        Some((Verdict::Pass, _)) if groups > 1 => {
            (Verdict::Pass, format!("the hashes are equal in all {groups} groups"))
        }
        Some(finding) => finding,
        None => (Verdict::Inconclusive, "it has no replica".to_owned()),
    }
}

async fn state_of_group(nodes: &Nodes, canary: u64, group: u16) -> Finding {
    #[derive(Deserialize)]
    struct StateHash {
        hash: Option<String>,
        applied_index: u64,
    }
    let ask = async |index: u64| {
        nodes.get::<StateHash>(&format!("/v1/cluster/groups/{group}/state_hash?index={index}"), HASH_DEADLINE).await
    };
    // Every replica has passed this index, and answers at once with its position.
    let mut answers = ask(0).await;
    for lead in HASH_LEADS {
        let index = answered(&answers).map(|(_, answer)| answer.applied_index).max().unwrap_or(0) + lead;
        answers = ask(index).await;
        let mut hashes: BTreeMap<u64, String> =
            answered(&answers).filter_map(|(node, answer)| Some((node, answer.hash.clone()?))).collect();
        if let Some(own) = hashes.remove(&canary).filter(|_| !hashes.is_empty()) {
            let (verdict, told) = comparison::hashes(&own, &hashes);
            return (verdict, format!("at index {index} {told}"));
        }
    }
    let error = answers.iter().find_map(|(node, answer)| Some(format!("node {node}: {}", answer.as_ref().err()?)));
    (Verdict::Inconclusive, error.unwrap_or_else(|| "the replicas did not meet at one index".to_owned()))
}
