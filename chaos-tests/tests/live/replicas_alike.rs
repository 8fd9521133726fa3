//! Two replicas of a group that answer with one revision give one answer, while clicks and corrections flow.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_chaos_tests::eventually::eventually_by_progress;
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use futures::future::join_all;
use serde_json::Value;

/// For each question, so many revisions must have been answered by more than one node.
const SHARED_REVISIONS: usize = 10;
/// These tell when the node was asked. A window changes its state by the watermark alone.
const OF_THE_MOMENT: [&str; 5] = ["watermark", "as_of", "staleness_ms", "statistics", "state"];

fn without_the_moment(answer: &mut Value) {
    match answer {
        Value::Object(fields) => {
            fields.retain(|name, _| !OF_THE_MOMENT.contains(&name.as_str()));
            fields.values_mut().for_each(without_the_moment);
        }
        Value::Array(items) => items.iter_mut().for_each(without_the_moment),
        _ => {}
    }
}

/// The answers to one question, by their range and revision, and the nodes that gave each.
#[derive(Default)]
struct Answers(BTreeMap<(String, u64), (String, BTreeSet<usize>)>);

impl Answers {
    fn add(&mut self, node: usize, mut answer: Value) {
        without_the_moment(&mut answer);
        let (key, text) = ((answer["from"].to_string(), answer["revision"].as_u64().unwrap()), answer.to_string());
        let (first, nodes) = self.0.entry(key).or_insert_with(|| (text.clone(), BTreeSet::new()));
        assert_eq!(*first, text, "the nodes at {nodes:?} and {node} differ at one revision");
        nodes.insert(node);
    }

    fn shared(&self) -> usize {
        self.0.values().filter(|(_, nodes)| nodes.len() > 1).count()
    }
}

#[tokio::test]
async fn replicas_at_one_revision_give_one_answer() {
    let trial = Trial::start().await.unwrap();
    let load = trial.start_load(&["--ads=10", "--rate=1000", "--clicks=3000", "--late-percent=10"]).unwrap();
    let now_s = SystemClock.now_ms() / 60_000 * 60;
    let range = format!("from={}&to={}", now_s - 480, now_s + 3_600);
    let mut questions = [
        format!("/v1/reports?all_campaigns=true&granularity=minute&dimensions=campaign&{range}"),
        format!("/v1/ads/1/aggregated_count?{range}"),
        "/v1/ads/top_k?window_minutes=5".to_owned(),
    ]
    .map(|path| (path, Answers::default()));
    let client = &trial.cluster.client;
    let compared = eventually_by_progress("the nodes have met at enough revisions", async || {
        for (path, answers) in &mut questions {
            let answered = join_all(client.urls.iter().map(|url| client.get_from(url, path))).await;
            for (node, answer) in answered.into_iter().enumerate() {
                answers.add(node, answer?);
            }
        }
        let fewest = questions.iter().map(|(_, answers)| answers.shared()).min().unwrap();
        anyhow::ensure!(fewest >= SHARED_REVISIONS, "only at {fewest}");
        Ok(())
    });
    compared.await.unwrap();
    load.end().await.unwrap();
}
