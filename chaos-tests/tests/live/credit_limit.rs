//! An advertiser changes its own budgets within its credit limit, through any node, and no other caller does.

use std::path::Path;

use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::identity::shard_key::Partitioner;
use serde_json::{Value, json};

use crate::access::{create, run};

fn euros(units: i64) -> Value {
    json!({"amount_micros": units * 1_000_000, "currency": "EUR"})
}

/// Status and body. Repeats a request that was not decided, or whose key the node has not read yet.
async fn patch(node: &str, key: &str, path: &str, body: Value) -> (u16, Value) {
    let send = async || {
        let answer = reqwest::Client::new().patch(format!("{node}{path}")).bearer_auth(key).json(&body).send().await?;
        let status = answer.status().as_u16();
        let problem_or_object: Value = answer.json().await?;
        anyhow::ensure!(status != 401 && status != 503, "{problem_or_object}");
        Ok::<_, anyhow::Error>((status, problem_or_object))
    };
    eventually(path, HANG_MAX, send).await.unwrap()
}

#[track_caller]
fn assert_refused((status, problem): (u16, Value), expected: u16, field: Option<&str>) {
    assert_eq!((status, problem["errors"][0]["field"].as_str()), (expected, field), "{problem}");
}

/// Needs a cluster with two groups. `file`: its access file.
pub(crate) async fn an_advertiser_raises_its_own_budgets_within_its_credit_limit(
    trial: &Trial,
    file: &Path,
    operator_key: &str,
) {
    let (operator, nodes) = (&trial.cluster.client, &trial.cluster.client.urls);
    let (_, key) = create(file, &["lent", "--role=advertiser", "--advertiser=lent"]).await;
    let (_, other_key) = create(file, &["nosy", "--role=advertiser", "--advertiser=nosy"]).await;
    let cli = async |token: &str, line: String| {
        let words: Vec<&str> = ["campaign"].into_iter().chain(line.split(' ')).collect();
        run(&words, &[("CLICKTALLY_URL", nodes[0].as_str()), ("CLICKTALLY_TOKEN", token)]).await.unwrap()
    };
    let [first, second] = [0, 1].map(|group| {
        let mut names = (0..).map(|number| format!("lent-{number}"));
        names.find(|name| Partitioner::new(2).group(id_of(name).unwrap()).0 == group).unwrap()
    });
    for name in [&first, &second] {
        let terms = "--advertiser lent --currency EUR --budget 100 --cost-per-click 0.42 --time-zone Europe/Berlin";
        cli(operator_key, format!("create {name} {terms}")).await;
    }
    let (one, two) = (format!("/v1/campaigns/{first}"), format!("/v1/campaigns/{second}"));
    let budget = |units: i64| json!({"budget": euros(units)});
    let account = "/v1/advertisers/lent";
    operator.put(account, &json!({"name": "Lent"})).await.unwrap();
    assert_refused(patch(&nodes[0], &key, &one, budget(200)).await, 403, None);

    let (_, limited) = patch(&nodes[0], operator_key, account, json!({"credit_limit": euros(1_000)})).await;
    assert_eq!((&limited["name"], &limited["credit_available"]), (&json!("Lent"), &euros(800)), "{limited}");
    operator.put(account, &json!({"name": "Lent Ltd"})).await.unwrap();
    assert_refused(patch(&nodes[0], &key, account, json!({"credit_limit": euros(9_000)})).await, 403, None);
    assert_refused(patch(&nodes[0], &other_key, &one, budget(200)).await, 404, None);
    assert_refused(
        patch(&nodes[0], &key, &one, json!({"cost_per_click": euros(0)})).await,
        403,
        Some("cost_per_click"),
    );
    assert_refused(patch(&nodes[0], &key, &one, budget(901)).await, 409, Some("budget"));

    let raised = cli(&key, format!("set {first} --budget 200 --daily-budget 20 --ends-at 2999-01-01")).await;
    assert_eq!([&raised["budget"], &raised["delivery"]["daily_budget"]], [&euros(200), &euros(20)]);
    assert_eq!(raised["delivery"]["time_zone"], "Europe/Berlin");
    let history = cli(&key, format!("history {first}")).await;
    let budgets: Vec<&Value> = history["items"].as_array().unwrap().iter().map(|terms| &terms["budget"]).collect();
    assert_eq!(budgets, [&euros(200), &euros(100)]);
    assert_eq!(cli(&key, "list".to_owned()).await["items"].as_array().unwrap().len(), 2);

    // Each fits the limit alone.
    let (left, right) =
        tokio::join!(patch(&nodes[1], &key, &one, budget(700)), patch(&nodes[2], &key, &two, budget(700)));
    assert!(matches!((left.0, right.0), (200, 409) | (409, 200)), "{left:?} {right:?}");
    assert_eq!(patch(&nodes[0], operator_key, &one, budget(5_000)).await.0, 200, "an operator is not bound");
    assert_eq!(patch(&nodes[0], &key, &one, budget(4_000)).await.0, 200, "a budget is lowered beyond the limit, too");
    let (_, lowered) = patch(&nodes[0], operator_key, account, json!({"credit_limit": euros(900)})).await;
    assert!(lowered["warnings"][0].as_str().is_some_and(|text| text.contains("exceed its credit by")), "{lowered}");
    operator.put(account, &lowered).await.expect("an answer with warnings can be sent back");
    for (token, is_warned) in [(operator_key, true), (key.as_str(), false)] {
        let mut command = tokio::process::Command::new(trial.cluster.binary().unwrap());
        command.args(["account", "credit-limit", "lent", "--url", &nodes[0]]).env("CLICKTALLY_TOKEN", token);
        let shown = command.output().await.unwrap();
        assert!(String::from_utf8_lossy(&shown.stdout).contains("credit_exceeded"), "{shown:?}");
        assert_eq!(String::from_utf8_lossy(&shown.stderr).contains("exceed its credit by"), is_warned, "{shown:?}");
    }
}
