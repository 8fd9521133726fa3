//! Loads the sample, with the steps of an operator who invoices a past month (docs/guides/past-month.md).

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use reqwest::Method;
use serde_json::{Value, json};

use super::cast::{Calendar, Life};
use super::clicks::{SOURCE, history};
use super::conversions::conversions;
use super::folder::Sample;
use super::impressions::impressions_behind;
use crate::tools::own_program::run;
use crate::tools::shown_step::shown_step;

const HISTORY_FILE: &str = "history.csv";
const CONVERSIONS_PER_REQUEST: usize = 1_000;

/// Each step is safe to repeat. `sample.toml` lists those that are done by their names.
#[derive(Debug, Clone, Copy)]
enum Step {
    Catalogue,
    Import,
    Impress,
    Convert,
    Bill,
    Finalise,
    Issue,
    Pay,
    Attribute,
}

const STEPS: [(Step, &str); 9] = [
    (Step::Catalogue, "creating advertisers, campaigns and ads"),
    (Step::Import, "importing the history"),
    (Step::Impress, "importing impressions"),
    (Step::Convert, "sending conversions"),
    (Step::Bill, "finding fraud and billing each day"),
    (Step::Finalise, "reconciling each day, filling its reports, and finalising it"),
    (Step::Issue, "issuing invoices with proofs"),
    (Step::Pay, "recording payments"),
    (Step::Attribute, "attributing conversions to clicks"),
];

/// Does the steps that are not done yet. `url` is that of the first node.
///
/// # Errors
/// Names the step that failed. The next start resumes with it.
pub async fn load(sample: &mut Sample, url: &str) -> anyhow::Result<()> {
    let calendar = Calendar::at(sample.record.created_at_ms)?;
    for (number, (step, doing)) in (1..).zip(STEPS) {
        let name = format!("{step:?}");
        if sample.record.done.contains(&name) {
            continue;
        }
        let _shown = shown_step(format!("sample, step {number} of {}: {doing}", STEPS.len()));
        let done = Loader { sample, url, calendar }.take(step).await;
        done.with_context(|| format!("the sample failed while {doing}; the same command resumes there"))?;
        sample.record.done.insert(name);
        sample.save()?;
    }
    Ok(())
}

struct Loader<'a> {
    sample: &'a Sample,
    url: &'a str,
    calendar: Calendar,
}

impl Loader<'_> {
    async fn take(&self, step: Step) -> anyhow::Result<()> {
        match step {
            Step::Catalogue => self.create_catalogue().await,
            Step::Import => self.import().await,
            Step::Impress => self.import_impressions().await,
            Step::Convert => self.convert().await,
            Step::Bill => self.command("billing run --day=all").await.map(drop),
            Step::Finalise => self.finalise().await,
            Step::Issue => self.issue().await,
            Step::Pay => self.pay().await,
            Step::Attribute => self.command("attribution run").await.map(drop),
        }
    }

    /// Returns the results that the subcommand prints.
    async fn command(&self, line: &str) -> anyhow::Result<Vec<Value>> {
        let printed = run(&self.sample.folder, &format!("{line} --config=$DATA/node-1.toml")).await?;
        Ok(printed.lines().map(serde_json::from_str::<Value>).collect::<Result<Vec<Value>, _>>()?)
    }

    async fn create_catalogue(&self) -> anyhow::Result<()> {
        let (cast, operator) = (&self.sample.cast, self.sample.caller(self.url, "operator")?);
        for advertiser in &cast.advertisers {
            let limit =
                json!({ "amount_micros": advertiser.credit_limit * 1_000_000, "currency": advertiser.currency });
            let body = json!({ "name": advertiser.name, "address": advertiser.address, "credit_limit": limit });
            operator.call(Method::PUT, &format!("/v1/advertisers/{}", advertiser.id), &body).await?;
        }
        let mut ads = Vec::new();
        for (owner, campaign) in cast.campaigns() {
            let path = format!("/v1/campaigns/{}", campaign.id);
            operator.call(Method::PUT, &path, &campaign.terms(owner, self.calendar)).await?;
            if campaign.life == Life::Paused {
                operator.call(Method::POST, &format!("{path}/pause"), &json!({})).await?;
            }
            ads.extend(campaign.ads.iter().map(|(id, ..)| json!({ "ad_id": id, "campaign_id": campaign.id })));
        }
        operator.call(Method::POST, "/v1/ads", &Value::Array(ads)).await.map(drop)
    }

    async fn import(&self) -> anyhow::Result<()> {
        let mut file = csv::Writer::from_path(self.sample.folder.join(HISTORY_FILE))?;
        for click in history(&self.sample.cast, self.calendar)? {
            file.serialize(click)?;
        }
        file.flush()?;
        self.command(&format!("import $DATA/{HISTORY_FILE} --format=csv --source={SOURCE}")).await.map(drop)
    }

    /// One request for each day has all publishers of its hours.
    async fn import_impressions(&self) -> anyhow::Result<()> {
        let (operator, mut random) = (self.sample.caller(self.url, "operator")?, ChaCha8Rng::seed_from_u64(0));
        let mut by_day = BTreeMap::<String, Vec<_>>::new();
        for click in history(&self.sample.cast, self.calendar)? {
            let day = click.timestamp[.."YYYY-MM-DD".len()].to_owned();
            by_day.entry(day).or_default().push(impressions_behind(&click, &mut random));
        }
        for items in by_day.values() {
            let answer =
                operator.call(Method::PUT, &format!("/v1/impressions/imports/{SOURCE}"), &json!(items)).await?;
            ensure!(answer["errors"] == json!([]), "impressions were refused: {answer}");
        }
        Ok(())
    }

    async fn issue(&self) -> anyhow::Result<()> {
        for period in self.calendar.earlier().into_iter().chain([self.calendar.last_month]) {
            self.command(&format!("billing issue --period={period}")).await?;
        }
        Ok(())
    }

    async fn convert(&self) -> anyhow::Result<()> {
        let operator = self.sample.caller(self.url, "operator")?;
        for items in conversions(&self.sample.cast, self.calendar)?.chunks(CONVERSIONS_PER_REQUEST) {
            let answer = operator.call(Method::POST, "/v1/conversions", &json!(items)).await?;
            ensure!(answer["errors"] == json!([]), "conversions were refused: {answer}");
        }
        Ok(())
    }

    async fn finalise(&self) -> anyhow::Result<()> {
        self.command("billing reconcile --day=all").await?;
        // Finalising spreads the billed amounts over the rows of reports. With the rows in place, that happens once.
        let (first, last) = (self.calendar.history.first(), self.calendar.history.last());
        self.command(&format!("recalc --from={first} --to={last} --by=sample --reason=import")).await?;
        for day in self.command("billing finalize --day=all").await? {
            ensure!(day["not_ready"] == json!([]), "a day was not finalised: {day}");
        }
        Ok(())
    }

    async fn pay(&self) -> anyhow::Result<()> {
        let finance = self.sample.caller(self.url, "finance")?;
        for advertiser in &self.sample.cast.advertisers {
            let path = format!("/v1/invoices?state=open&advertiser_id={}", advertiser.id);
            let open = finance.call(Method::GET, &path, &Value::Null).await?;
            let is_paid =
                |invoice: &&Value| advertiser.has_paid || invoice["to"] != self.calendar.last_month.last().to_string();
            for invoice in open["items"].as_array().into_iter().flatten().filter(is_paid) {
                let number = invoice["number"].as_str().context("an invoice has no number")?;
                let payment =
                    json!({ "amount": invoice["open"], "paid_on": invoice["issued_on"], "reference": "transfer" });
                finance.call(Method::POST, &format!("/v1/invoices/{number}/payments"), &payment).await?;
            }
        }
        Ok(())
    }
}
