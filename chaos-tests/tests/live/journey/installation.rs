//! The processes of the journey, and what its steps hand on to later steps.

use clicktally_chaos::executor::Executor;
use clicktally_chaos_tests::cluster::{Cluster, ClusterOptions};
use clicktally_chaos_tests::trial::Trial;
use clicktally_node::config::LARGE_DAYS;
use serde_json::Value;
use sqlx::{AssertSqlSafe, Connection, PgConnection};

use super::model::{Model, VAT_PERCENT};
use crate::signed_links::link;

pub(super) const SENDER_TOKEN: &str = "the-token-of-the-ad-server";
pub(super) const LINK_KEYS: &str = "link-keys.toml";

/// Capture accepts a click for seven days, so a day must turn cold sooner than by default to get a posted late click.
const STORAGE: &str = r#"
archive.location = "s3://clicks/archive"
reports.postgres_days = 1
"#;

/// The settings that `config init` adds for its larger sizes.
pub(super) fn variables_for_large_days() -> Vec<(String, String)> {
    let mut variables = Vec::new();
    for (section, keys) in LARGE_DAYS.parse::<toml::Table>().unwrap() {
        for (key, value) in keys.as_table().unwrap() {
            variables.push((format!("CLICKTALLY_{section}__{key}").to_uppercase(), value.to_string()));
        }
    }
    variables
}

/// Whether this journey runs with those settings.
pub(super) fn has_large_days() -> bool {
    variables_for_large_days().into_iter().all(|(name, value)| std::env::var(name) == Ok(value))
}

pub(super) struct Journey {
    pub(super) executors: [Executor; 2],
    pub(super) trial: Trial,
    pub(super) model: Model,
    /// Verifies the proofs of invoice lines.
    pub(super) public_key: String,
    /// The location of the newest backup.
    pub(super) backup: Option<String>,
}

impl Journey {
    /// Returns when the nodes are ready. Their first start has these additions to the environment.
    pub(super) async fn install(environment: &[(&str, &str)]) -> Journey {
        let mut options = ClusterOptions {
            groups: 2,
            node_lease_ms: Some(4_000),
            settings: STORAGE.to_owned(),
            ..ClusterOptions::default()
        };
        let mut trial = Trial::prepare(options.clone()).await.unwrap();
        let [link_keys, key_file] =
            [LINK_KEYS, "signing.key"].map(|name| trial.folder().join(name).display().to_string());
        link(&link_keys, &["add-key"]).await;
        let public_key = trial.cluster.billing(&["make-key", &key_file, "--name=example.com/ads"]).await.unwrap();
        let start = async |name| Executor::start(&trial.cluster, name, &[]).await.unwrap();
        let executors = [start("first").await, start("second").await];

        let addresses = executors.each_ref().map(|executor| executor.address.as_str()).join(",");
        let vat_basis_points = VAT_PERCENT * 100;
        options.settings += &format!(
            r#"
            sources = [{{ name = "ad-server", token = "{SENDER_TOKEN}" }}]
            capture.link_keys = {link_keys:?}
            billing.executors = "{addresses}"

            [invoices]
            key_file = {key_file:?}
            seller_name = "Example Ads GmbH"
            seller_iban = "DE89370400440532013000"
            seller_country = "DE"
            seller_vat_id = "DE123456789"
            vat_basis_points = {vat_basis_points}
            "#
        );
        trial.cluster =
            Cluster::prepare(trial.folder(), trial.cluster.binary().unwrap(), &trial.services, options).unwrap();
        trial.cluster.start_nodes(environment).await.unwrap();
        trial.cluster.wait_ready().await.unwrap();
        Journey { executors, trial, model: Model::default(), public_key: public_key.trim().to_owned(), backup: None }
    }

    /// Repeats the request until a node answers with success, as `put` and `post` do.
    pub(super) async fn get(&self, path: &str) -> Value {
        self.get_when(path, |_| true).await
    }

    pub(super) async fn get_when(&self, path: &str, is_awaited: impl Fn(&Value) -> bool) -> Value {
        let awaited = async || {
            let answer = self.trial.cluster.client.get(path).await?;
            anyhow::ensure!(is_awaited(&answer), "{answer}");
            Ok(answer)
        };
        self.trial.until(path, awaited).await.unwrap()
    }

    pub(super) async fn put(&self, path: &str, body: &Value) -> Value {
        self.trial.until(path, async || self.trial.cluster.client.put(path, body).await).await.unwrap()
    }

    pub(super) async fn post(&self, path: &str, body: &Value) -> Value {
        self.trial.until(path, async || self.trial.cluster.client.post(path, body).await).await.unwrap()
    }

    /// The one value that a query of the documented tables returns.
    pub(super) async fn select(&self, query: &str) -> Value {
        let mut connection = PgConnection::connect(&self.trial.services.postgres.url()).await.unwrap();
        let query = format!("SELECT coalesce(to_jsonb(({query})), 'null')");
        sqlx::query_scalar(AssertSqlSafe(query)).fetch_one(&mut connection).await.unwrap()
    }

    /// Waits until a condition on the documented tables holds.
    pub(super) async fn until_true(&self, condition: &str) {
        let mut connection = PgConnection::connect(&self.trial.services.postgres.url()).await.unwrap();
        let holds = async || {
            let query = sqlx::query_scalar(AssertSqlSafe(format!("SELECT ({condition}) IS TRUE")));
            let is_true: bool = query.fetch_one(&mut connection).await?;
            anyhow::ensure!(is_true, "it is false");
            Ok(())
        };
        self.trial.until(condition, holds).await.unwrap();
    }
}
