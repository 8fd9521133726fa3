//! Two nodes that answer with one revision give one answer, while clicks and corrections flow.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::eventually_by_progress;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use futures::future::join_all;
use serde_json::Value;

/// For each question, so many revisions must have been answered by more than one node.
const SHARED_REVISIONS: usize = 10;
/// These tell when the node was asked.
const OF_THE_MOMENT: [&str; 2] = ["staleness_ms", "statistics"];
/// These move with the log of a group, also while the revision of a campaign stays.
const OF_THE_LOG: [&str; 3] = ["group_revisions", "watermark", "state"];

fn leave_out(names: &[&str], answer: &mut Value) {
    match answer {
        Value::Object(fields) => {
            fields.retain(|name, _| !names.contains(&name.as_str()));
            fields.values_mut().for_each(|field| leave_out(names, field));
        }
        Value::Array(items) => items.iter_mut().for_each(|item| leave_out(names, item)),
        _ => {}
    }
}

struct Question {
    path: String,
    /// How many groups it is about.
    groups: usize,
    /// By their range and their revisions, each with its `revision` and the nodes that gave it.
    answers: BTreeMap<String, (String, u64, BTreeSet<usize>)>,
}

impl Question {
    fn add(&mut self, node: usize, mut answer: Value) {
        assert_eq!(answer["group_revisions"].as_object().unwrap().len(), self.groups, "{answer}");
        leave_out(&OF_THE_MOMENT, &mut answer);
        let revisions = if self.groups == 1 {
            leave_out(&OF_THE_LOG, &mut answer);
            &answer["revision"]
        } else {
            &answer["group_revisions"]
        };
        let (key, text) = (format!("{} {revisions}", answer["from"]), answer.to_string());
        let revision = answer["revision"].as_u64().unwrap();
        let (first, _, nodes) = self.answers.entry(key).or_insert_with(|| (text.clone(), revision, BTreeSet::new()));
        assert_eq!(*first, text, "the nodes at {nodes:?} and {node} differ at one revision");
        nodes.insert(node);
    }

    /// Counts `revision`, because the log of a group also grows while no click is counted.
    fn shared(&self) -> usize {
        let shared = self.answers.values().filter(|(_, _, nodes)| nodes.len() > 1);
        shared.map(|(_, revision, _)| revision).collect::<BTreeSet<_>>().len()
    }
}

#[tokio::test]
#[ignore = "long"]
async fn replicas_at_one_revision_give_one_answer() {
    let mut trial = Trial::prepare(ClusterOptions { groups: 2, ..ClusterOptions::default() }).await.unwrap();
    trial.cluster.start().await.unwrap();
    let load = trial.start_load(&["--ads=10", "--rate=1000", "--clicks=3000", "--late-percent=10"]).unwrap();
    let now_s = SystemClock.now_ms() / 60_000 * 60;
    let range = format!("from={}&to={}", now_s - 480, now_s + 3_600);
    let mut questions = [
        (1, format!("/v1/reports?campaign_id=2&granularity=minute&{range}")),
        (2, format!("/v1/reports?all_campaigns=true&granularity=minute&dimensions=campaign&{range}")),
        (2, format!("/v1/ads/1/aggregated_count?{range}")),
        (2, "/v1/ads/top_k?window_minutes=5".to_owned()),
    ]
    .map(|(groups, path)| Question { path, groups, answers: BTreeMap::new() });
    let client = &trial.cluster.client;
    let compared = eventually_by_progress("the nodes have met at enough revisions", async || {
        for question in &mut questions {
            let answered = join_all(client.urls.iter().map(|url| client.get_from(url, &question.path))).await;
            for (node, answer) in answered.into_iter().enumerate() {
                question.add(node, answer?);
            }
        }
        let fewest = questions.iter().map(Question::shared).min().unwrap();
        anyhow::ensure!(fewest >= SHARED_REVISIONS, "only at {fewest}");
        Ok(())
    });
    compared.await.unwrap();
    load.end().await.unwrap();
}
