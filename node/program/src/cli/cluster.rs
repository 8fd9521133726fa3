//! `clicktally cluster`: asks one node over HTTP. The status asks every node, because only a node itself knows what
//! stands still on it.

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use clicktally_agent::token::TokenOptions;
use clicktally_proto::checkpoint::OutcomeCounts;
use comfy_table::Table;
use serde_json::{Value, json};

use super::signature::Signature;
use super::upgrade::{self, UpgradeAction};
use super::{Output, say};

/// How long the status waits for a node that does not answer.
const NODE_DEADLINE: Duration = Duration::from_secs(2);
/// For the node that is asked first. An operator who has met a frozen one must soon be free to ask another.
const STATUS_DEADLINE: Duration = Duration::from_secs(20);

/// How often `drain --wait` asks.
const DRAIN_LOOK: Duration = Duration::from_millis(500);

#[derive(Debug, Args)]
pub struct ClusterCommand {
    /// URL of any node.
    #[arg(long, global = true, env = "CLICKTALLY_URL", default_value = "http://127.0.0.1:8080")]
    url: String,
    #[command(flatten)]
    token: TokenOptions,
    #[command(subcommand)]
    action: ClusterAction,
}

#[derive(Debug, Subcommand)]
enum ClusterAction {
    /// Shows leaders, placement, epochs, offsets, lag, watermarks, and the outcomes of the clicks read.
    #[command(after_help = "Example:\n  clicktally cluster status --url http://127.0.0.1:8080")]
    Status,
    /// Lists the ads with the largest shares of recent clicks.
    HotKeys,
    /// Adds a running node: it gets a replica of every group, its share of the shards, and a vote where one is missing.
    /// Its configuration needs `joins = true` under `[cluster]`.
    Add {
        /// The node's id, never used before by another machine.
        #[arg(long)]
        node: u64,
        /// HOST:PORT of its peer interface.
        #[arg(long)]
        peer: String,
    },
    /// Removes a node from every group; its shards go to other nodes.
    Remove {
        /// The node's id.
        #[arg(long)]
        node: u64,
    },
    /// Drains a node: it gets no new shards or groups, and hands over those it has.
    #[command(after_help = "Example:\n  clicktally cluster drain 3 --wait\n  clicktally cluster drain 3 --undo")]
    Drain {
        /// The node's id.
        node: u64,
        /// Waits until the node is safe to stop, and reports meanwhile what it still has.
        #[arg(long)]
        wait: bool,
        /// Undoes the drain: the node gets its share again.
        #[arg(long, conflicts_with = "wait")]
        undo: bool,
    },
    /// Rebalances shards now, in one round of a few moves, even if the gain is too small for an automatic move.
    Rebalance,
    /// Resumes a halted shard at a later offset, when Kafka cannot deliver the records before it. The skipped offsets
    /// are never counted. The operator and the reason are recorded.
    Skip {
        shard: u16,
        /// The next offset to read. `cluster status` names the halted one.
        offset: u64,
        #[command(flatten)]
        signature: Signature,
    },
    /// Resumes every halted shard after Kafka has lost its newest records, as in a power cut. It skips nothing, and the
    /// clicks that Kafka has taken since are counted and billed.
    Resume {
        #[command(flatten)]
        signature: Signature,
    },
    /// Counts the raw topic from its beginning, after it was deleted and recreated. Existing counts are kept. Uncounted
    /// clicks of the previous topic are lost. Safe to repeat.
    AdoptLog {
        #[command(flatten)]
        signature: Signature,
    },
    /// Checks a rolling upgrade, judges its canary, and finalises it. Asks every node at its advertised address.
    Upgrade {
        #[command(subcommand)]
        action: UpgradeAction,
    },
}

pub(super) async fn run(command: ClusterCommand, output: Output) -> anyhow::Result<ExitCode> {
    let base = format!("{}/v1/cluster", command.url.trim_end_matches('/'));
    let client = command.token.client()?;
    match command.action {
        ClusterAction::Status => {
            let mut cluster: Value = send(client.get(&base).timeout(STATUS_DEADLINE)).await?.json().await?;
            let views = views_of_nodes(&client, &base, &cluster).await;
            fill_in(&mut cluster, &views);
            show(&cluster, output)?;
        }
        ClusterAction::HotKeys => {
            let hot: Value = send(client.get(format!("{base}/hot_keys"))).await?.json().await?;
            show_hot_keys(&hot, output)?;
        }
        ClusterAction::Add { node, peer } => {
            let member = serde_json::json!({ "node": node, "peer_address": peer });
            send(client.post(format!("{base}/members")).json(&member)).await?;
            say(&format!("node {node} is a member"));
        }
        ClusterAction::Remove { node } => {
            send(client.delete(format!("{base}/members/{node}"))).await?;
            say(&format!("node {node} is no longer a member"));
        }
        ClusterAction::Drain { node, wait, undo } => {
            let url = format!("{base}/nodes/{node}/drain");
            if undo {
                send(client.delete(url)).await?;
                say(&format!("node {node} gets its share again"));
            } else {
                send(client.post(url)).await?;
                follow_drain(&client, &base, node, wait).await?;
            }
        }
        ClusterAction::Rebalance => {
            send(client.post(format!("{base}/rebalance"))).await?;
            say("every group looks for moves that even out the load");
        }
        ClusterAction::Skip { shard, offset, signature } => {
            skip(&client, &base, &cluster_with_halts(&client, &base).await?, shard, Some(offset), &signature).await?;
        }
        ClusterAction::Resume { signature } => resume(&client, &base, &signature).await?,
        ClusterAction::AdoptLog { signature } => adopt_log(&client, &base, signature).await?,
        ClusterAction::Upgrade { action } => return upgrade::run(action, &client, &command.url, output).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn cluster_with_halts(client: &reqwest::Client, base: &str) -> anyhow::Result<Value> {
    let mut cluster: Value = send(client.get(base)).await?.json().await?;
    let views = views_of_nodes(client, base, &cluster).await;
    fill_in(&mut cluster, &views);
    Ok(cluster)
}

async fn resume(client: &reqwest::Client, base: &str, signature: &Signature) -> anyhow::Result<()> {
    let cluster = cluster_with_halts(client, base).await?;
    let halted = each(&cluster, "halted").filter(|part| part["part"] == "shard");
    let shards = BTreeSet::from_iter(halted.filter_map(|part| u16::try_from(part["number"].as_u64()?).ok()));
    if shards.is_empty() {
        say("no shard is halted");
    }
    for shard in shards {
        skip(client, base, &cluster, shard, None, signature).await?;
    }
    Ok(())
}

/// The request names the shard as it is now. If the shard has moved on when the request arrives, nothing is skipped.
/// Without an `offset`, the shard resumes where it has stopped.
async fn skip(
    client: &reqwest::Client,
    base: &str,
    cluster: &Value,
    shard: u16,
    offset: Option<u64>,
    Signature { by, reason }: &Signature,
) -> anyhow::Result<()> {
    let (expected_epoch, expected_offset) = halted_at(cluster, shard)?;
    let offset = offset.unwrap_or(expected_offset);
    let body = json!({
        "offset": offset, "expected_epoch": expected_epoch, "expected_offset": expected_offset, "by": by,
        "reason": reason,
    });
    send(client.post(format!("{base}/shards/{shard}/skip")).json(&body)).await?;
    let skipped = format!("; it never counts the offsets from {expected_offset} up to that one");
    say(&format!("shard {shard} resumes at offset {offset}{}", if offset > expected_offset { &skipped } else { "" }));
    Ok(())
}

/// An earlier attempt may have reached some groups only, so each topic that a group counts is replaced.
async fn adopt_log(client: &reqwest::Client, base: &str, signature: Signature) -> anyhow::Result<()> {
    let cluster: Value = send(client.get(base)).await?.json().await?;
    let counted: BTreeSet<&str> = each(&cluster, "groups").filter_map(|group| group["log"].as_str()).collect();
    if counted.is_empty() {
        bail!("no group has recorded a topic id: there is nothing to replace");
    }
    let Signature { by, reason } = signature;
    let (mut adopted, mut newest) = (Vec::new(), Value::Null);
    for expected in counted {
        let body = json!({ "expected_log": expected, "by": by, "reason": reason });
        newest = send(client.post(format!("{base}/log")).json(&body)).await?.json().await?;
        adopted.extend(each(&newest, "groups").map(known));
    }
    let log = known(&newest["log"]);
    if each(&newest, "others").next().is_some() {
        bail!("not every group counts the topic {log} yet: repeat the command");
    }
    if adopted.is_empty() {
        say(&format!("every group counts the topic {log} already"));
    } else {
        say(&format!("groups {} count the topic {log} from its beginning", adopted.join(", ")));
    }
    Ok(())
}

/// Epoch and committed offset of a halted shard. A shard that counts has nothing to skip: a wrong number would lose the
/// clicks of another one.
fn halted_at(cluster: &Value, shard: u16) -> anyhow::Result<(u64, u64)> {
    let number = Some(u64::from(shard));
    let mut shards = each(cluster, "groups").flat_map(|group| each(group, "shards"));
    let view =
        shards.find(|view| view["shard"].as_u64() == number).with_context(|| format!("there is no shard {shard}"))?;
    let is_halted = |part: &Value| part["part"] == "shard" && part["number"].as_u64() == number;
    if !each(cluster, "halted").any(is_halted) {
        bail!(
            "no node says that shard {shard} is halted: nothing is skipped (see `clicktally cluster status`; if the archive alone is halted, use `clicktally archive skip`)"
        );
    }
    let field = |name: &str| view[name].as_u64().with_context(|| format!("the node does not show the shard's {name}"));
    Ok((field("epoch")?, field("committed_offset")?))
}

/// Reports what a draining node still has: once, or until it has nothing.
async fn follow_drain(client: &reqwest::Client, base: &str, node: u64, waits: bool) -> anyhow::Result<()> {
    // The node that is asked may learn of the drain some milliseconds after the leader has accepted it.
    let mut was_draining = false;
    let mut said = String::new();
    loop {
        let cluster: Value = send(client.get(base)).await?.json().await?;
        let view = each(&cluster, "nodes").find(|view| view["node"].as_u64() == Some(node));
        let view = view.with_context(|| format!("node {node} is no longer a member"))?;
        let is = |name: &str| view[name].as_bool().unwrap_or(false);
        if was_draining && !is("draining") {
            bail!("node {node} is no longer draining: another command has undone the drain");
        }
        was_draining = is("draining");
        let is_empty = was_draining && is("safe_to_stop");
        let still = if is_empty {
            format!("node {node} is empty and safe to stop")
        } else {
            let [shards, leads, votes] = ["shards", "groups_led", "votes"].map(|name| known(&view[name]));
            format!(
                "node {node} is being emptied: it still owns {shards} shards, leads {leads} groups and votes in {votes}"
            )
        };
        if still != said {
            say(&still);
            said = still;
        }
        if is_empty {
            return Ok(());
        }
        if !waits {
            say("`clicktally cluster status` shows when it is safe to stop; `cluster drain --wait` waits for it");
            return Ok(());
        }
        tokio::time::sleep(DRAIN_LOOK).await;
    }
}

async fn send(request: reqwest::RequestBuilder) -> anyhow::Result<reqwest::Response> {
    let answer = request.send().await.context(
        "no answer; check the URL, and that a node is running there; an admin port needs --client-certificate",
    )?;
    if !answer.status().is_success() {
        bail!("{} answered {}: {}", answer.url().clone(), answer.status(), answer.text().await.unwrap_or_default());
    }
    Ok(answer)
}

/// A field that only the owner of a shard knows.
const OF_OWNER: &str = "move_pause_ms";

/// Node → its view of the cluster, or why there is none.
type Views = BTreeMap<u64, Result<Value, String>>;

/// `base`: the URL of the node that was asked. The others are encrypted if it is.
async fn views_of_nodes(client: &reqwest::Client, base: &str, cluster: &Value) -> Views {
    let scheme = base.split_once("://").map_or("http", |(scheme, _)| scheme);
    let nodes: BTreeMap<u64, &str> = each(cluster, "groups")
        .flat_map(|group| each(group, "nodes"))
        .filter_map(|node| Some((node["node"].as_u64()?, node["http_address"].as_str()?)))
        .collect();
    let answers = nodes.into_iter().map(|(node, address)| async move {
        let request = client.get(format!("{scheme}://{address}/v1/cluster")).timeout(NODE_DEADLINE);
        let view = async { anyhow::Ok(send(request).await?.json::<Value>().await?) }.await;
        (node, view.map_err(|error| format!("{error:#}")))
    });
    futures::future::join_all(answers).await.into_iter().collect()
}

/// Adds what only the nodes themselves know: `move_pause_ms` of their shards, and under `halted` what stands still on
/// them. A node that does not answer is listed there, too.
fn fill_in(cluster: &mut Value, views: &Views) {
    for group in cluster["groups"].as_array_mut().into_iter().flatten() {
        for shard in group["shards"].as_array_mut().into_iter().flatten() {
            let view = shard["owner"].as_u64().and_then(|owner| views.get(&owner)?.as_ref().ok());
            let shards = view.into_iter().flat_map(|view| each(view, "groups")).flat_map(|group| each(group, "shards"));
            let own = shards.into_iter().find(|own| own["shard"] == shard["shard"]);
            shard[OF_OWNER] = own.map_or(Value::Null, |own| own[OF_OWNER].clone());
        }
    }
    let halted = views.iter().flat_map(|(node, view)| match view {
        Ok(view) => each(view, "halted").map(|part| with_node(*node, part)).collect(),
        Err(error) => vec![json!({ "node": node, "part": "node", "reason": format!("it does not answer: {error}") })],
    });
    cluster["halted"] = halted.collect();
}

fn with_node(node: u64, part: &Value) -> Value {
    let mut part = part.clone();
    part["node"] = node.into();
    part
}

fn each<'a>(value: &'a Value, list: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    value[list].as_array().into_iter().flatten()
}

/// The columns of a group's shard table: header and field. The outcomes follow them.
const SHARD_COLUMNS: [(&str, &str); 9] = [
    ("shard", "shard"),
    ("owner", "owner"),
    ("heir", "heir"),
    ("epoch", "epoch"),
    ("offset", "committed_offset"),
    ("lag", "lag_records"),
    ("clicks/s", "clicks_per_s"),
    ("last pause ms", "move_pause_ms"),
    ("watermark", "watermark"),
];

fn show(cluster: &Value, output: Output) -> anyhow::Result<()> {
    if output == Output::Json {
        say(&serde_json::to_string_pretty(cluster)?);
        return Ok(());
    }
    let mut nodes = Table::new();
    nodes.set_header([
        "node", "state", "level", "leads", "votes", "shards", "moving", "threads", "clicks/s", "lag", "heard",
    ]);
    for node in each(cluster, "nodes") {
        let counts = [
            "command_level",
            "groups_led",
            "votes",
            "shards",
            "shards_moving",
            "threads",
            "clicks_per_s",
            "lag_clicks",
        ];
        let heard = node["silent_ms"].as_u64().map_or_else(|| "never".to_owned(), |ms| format!("{ms} ms ago"));
        let cells = [known(&node["node"]), state_of(node).to_owned()].into_iter();
        nodes.add_row(cells.chain(counts.map(|name| known(&node[name]))).chain([heard]));
    }
    say(&nodes.to_string());
    show_halted(cluster);
    for finding in each(cluster, "findings").filter_map(Value::as_str) {
        say(&format!("FINDING: {finding}"));
    }
    for group in each(cluster, "groups") {
        say(&format!(
            "group {}: leader {}, voters {}{}, term {}, watermark {}; node {} is {} and has applied up to {}",
            group["group"],
            known(&group["leader"]),
            each(group, "voters").map(known).collect::<Vec<_>>().join(" "),
            if group["voters_are_changing"] == true { " (changing: stop no node now)" } else { "" },
            group["term"],
            known(&group["watermark"]),
            cluster["node"],
            known(&group["role"]),
            group["applied_index"],
        ));
        say(&format!(
            "         {} cells held, {} bytes of state; the node's log has {} bytes",
            group["cells"], group["state_bytes"], group["log_bytes"],
        ));
        let outcomes = OutcomeCounts::default().named().map(|(outcome, _)| outcome);
        let mut table = Table::new();
        table.set_header(SHARD_COLUMNS.iter().map(|(header, _)| *header).chain(outcomes));
        for shard in each(group, "shards") {
            let placed = SHARD_COLUMNS.iter().map(|(_, name)| &shard[*name]);
            table.add_row(placed.chain(outcomes.iter().map(|name| &shard["outcomes"][*name])).map(known));
        }
        say(&table.to_string());
        for adoption in each(group, "adopted_logs") {
            let [from, to, by, at, reason] = ["from", "to", "by", "at", "reason"].map(|name| known(&adoption[name]));
            say(&format!("the topic {to} took the place of {from}: adopted by {by} at {at}: {reason}"));
        }
        each(group, "shards").for_each(show_skips);
    }
    Ok(())
}

fn show_skips(shard: &Value) {
    for skip in each(shard, "skips") {
        let [at, by, reason] = ["at", "by", "reason"].map(|name| known(&skip[name]));
        let (from, to) = (&skip["from"], &skip["to"]);
        say(&format!(
            "shard {} never counted offsets {from} to {to}: skipped by {by} at {at}: {reason}",
            shard["shard"]
        ));
    }
}

fn show_halted(cluster: &Value) {
    for part in each(cluster, "halted") {
        let name = match &part["number"] {
            Value::Null => known(&part["part"]),
            number => format!("{} {number}", known(&part["part"])),
        };
        say(&format!("HALTED on node {}: {name}: {}", part["node"], known(&part["reason"])));
        if let (Some(since), Some(consequence)) = (part["since"].as_str(), part["consequence"].as_str()) {
            say(&format!("         since {since}: {consequence}"));
        }
    }
}

fn show_hot_keys(hot: &Value, output: Output) -> anyhow::Result<()> {
    if output == Output::Json {
        say(&serde_json::to_string_pretty(hot)?);
        return Ok(());
    }
    say(&format!("{} clicks in the newest minutes", hot["clicks"]));
    let mut table = Table::new();
    table.set_header(["rank", "campaign", "ad", "clicks", "share"]);
    for (rank, key) in (1..).zip(each(hot, "keys")) {
        let share = format!("{:.1} %", key["share"].as_f64().unwrap_or_default() * 100.0);
        let [campaign, ad, clicks] = ["campaign_id", "ad_id", "clicks"].map(|name| known(&key[name]));
        table.add_row([rank.to_string(), campaign, ad, clicks, share]);
    }
    say(&table.to_string());
    Ok(())
}

/// Returns the most important state of a node for an operator.
fn state_of(node: &Value) -> &'static str {
    let is = |name: &str| node[name].as_bool().unwrap_or(false);
    match (is("leaving"), is("draining"), is("safe_to_stop")) {
        _ if is("down") => "down",
        (true, ..) => "leaving",
        (false, true, true) => "drained, safe to stop",
        (false, true, false) => "draining",
        (false, false, _) => "serving",
    }
}

/// Text without quotes; a dash for a missing value.
fn known(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => "-".to_owned(),
        other => other.to_string(),
    }
}
