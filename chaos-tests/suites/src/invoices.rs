//! After the nightly batch of a run: invoices are issued and proven through the command line, and checked as an
//! advertiser and an auditor would.

use std::collections::BTreeMap;

use anyhow::Context;
use clicktally_proof::{ProofBundle, PublicKey};
use serde_json::{Value, json};

use crate::budget_watch::ADVERTISER;
use crate::checks::ct30_invoices_numbered::{self, Issued};
use crate::click_audit::Found;
use crate::database::Database;
use crate::own_cluster::OwnCluster;

/// Each proof counts its days again from the archive.
const PROVEN_LINES_MAX: usize = 3;
const KEY_FILE: &str = "CLICKTALLY_INVOICES__KEY_FILE";

pub struct Invoices<'a> {
    own: &'a OwnCluster,
    key_file: String,
    key: PublicKey,
    /// The lines of each, by its number, as the API shows them.
    lines: BTreeMap<String, Vec<Value>>,
}

impl<'a> Invoices<'a> {
    /// All days must be final. An invoice is issued only for days that are over, so that command runs under `faketime`,
    /// which is the environment that loads libfaketime.
    pub async fn issue(
        own: &'a OwnCluster,
        database: &Database,
        faketime: &[(&str, &str)],
    ) -> anyhow::Result<Invoices<'a>> {
        let (cluster, key_file) = (&own.cluster, own.folder().join("proofs.key").display().to_string());
        let key = PublicKey::read(cluster.billing(&["make-key", &key_file, "--name=chaos"]).await?.trim())?;
        let address = json!({ "street": "1 Main Street", "city": "Boston", "postal_code": "02108", "country": "US" });
        let advertiser = json!({ "advertiser_id": ADVERTISER, "name": "Chaos", "address": address });
        cluster.client.post("/v1/advertisers", &advertiser).await?;
        let days = database.archived_days().await?;
        let (first, last) = days.first().zip(days.last()).context("the archive has no day")?;
        let seller = [("CLICKTALLY_INVOICES__SELLER_NAME", "Chaos"), ("CLICKTALLY_INVOICES__SELLER_COUNTRY", "US")];
        let environment = [faketime, &[("FAKETIME", "+2d"), (KEY_FILE, key_file.as_str())], &seller].concat();
        // The second time must issue nothing.
        for _ in 0..2 {
            cluster.run_verb("billing", &["issue", &format!("--period={first}..{last}")], &environment).await?;
        }
        cluster.run_verb("billing", &["prove"], &[(KEY_FILE, &key_file)]).await?;
        let mut lines = BTreeMap::new();
        for invoice in database.issued_invoices().await? {
            let mut shown = cluster.client.get(&format!("/v1/invoices/{}", invoice.number)).await?;
            anyhow::ensure!(shown["evidence"]["merkle_root"].is_string(), "`issue` did not prove first: {shown}");
            lines.insert(invoice.number, serde_json::from_value(shown["lines"].take())?);
        }
        Ok(Invoices { own, key_file, key, lines })
    }

    /// CT-30.
    pub async fn check_numbers(&self, database: &Database) -> anyhow::Result<Found> {
        let (documents, rows) = (database.final_documents().await?, database.issued_invoices().await?);
        let mut issued = Vec::new();
        for row in &rows {
            let lines = self.lines.get(&row.number).into_iter().flatten();
            issued.push(Issued {
                sequence: u64::try_from(row.sequence)?,
                issued_on: row.issued_on,
                debtor: (row.advertiser_id, &row.currency),
                micros: lines.map(|line| i128::from(micros_of(line))).sum(),
                documents: &row.documents,
            });
        }
        let amounts = documents.iter().map(|(id, micros)| (id.as_str(), i128::from(*micros))).collect();
        let violations = ct30_invoices_numbered::check(&amounts, &issued).into_iter().map(|violation| violation.detail);
        let left_out = documents.keys().filter(|id| !rows.iter().any(|row| row.documents.contains(id)));
        let details = violations.chain(left_out.map(|id| format!("{id} is on no invoice"))).collect();
        Ok((format!("{} invoices with {} final documents", rows.len(), documents.len()), details))
    }

    /// The first lines that cost something must be proven with their amounts.
    pub async fn check_proofs(&self) -> Found {
        let all = self.lines.iter().flat_map(|(number, lines)| (1..).zip(lines).map(move |line| (number, line)));
        let (mut details, mut proven) = (Vec::new(), 0);
        for (number, (place, line)) in all.filter(|(_, (_, line))| micros_of(line) != 0).take(PROVEN_LINES_MAX) {
            let name = format!("{number}/{place}");
            match self.prove(&name, micros_of(line)).await {
                Ok(clicks) => proven += clicks,
                Err(error) => details.push(format!("line {name}: {error:#}")),
            }
        }
        details.extend((proven == 0).then(|| "no click is proven".to_owned()));
        (format!("{proven} clicks of the first lines with the signed root"), details)
    }

    /// Returns the clicks of the line.
    async fn prove(&self, line: &str, micros: i64) -> anyhow::Result<i64> {
        let file = self.own.folder().join("proof.json").display().to_string();
        self.own
            .cluster
            .run_verb("audit", &["--invoice-line", line, "--proof", &file], &[(KEY_FILE, &self.key_file)])
            .await?;
        let proven = ProofBundle::read(&std::fs::read_to_string(file)?)?.verify(&self.key)?;
        anyhow::ensure!(
            proven.amount_micros == micros,
            "{} micros are proven, and {micros} billed",
            proven.amount_micros
        );
        Ok(proven.clicks)
    }
}

fn micros_of(line: &Value) -> i64 {
    line["amount"]["amount_micros"].as_i64().unwrap_or(0)
}
