//! `clicktally fraud models` and `fraud promote`: the models and their promotions, as people read them.

use clicktally_archive::ArchiveStore;
use clicktally_billing_fraud::models::{self, ChosenModels};
use clicktally_database::Database;
use clicktally_database::fraud::models::{Promotion, StoredModel, all_models, all_promotions};
use clicktally_fraud::evaluation::history::ModelTest;
use clicktally_proto::text::time::format_time;
use serde_json::{Value, json};

use crate::cli::result::show;
use crate::cli::{Output, say};

pub(super) async fn list(database: &Database, output: Output) -> anyhow::Result<()> {
    let chosen = models::chosen(database).await?;
    let models: Vec<Value> = all_models(database).await?.iter().map(|model| shown_model(model, &chosen)).collect();
    if models.is_empty() && output == Output::Table {
        say("no model is trained yet; the nightly run trains one, and so does `clicktally fraud train`");
        return Ok(());
    }
    let promotions: Vec<Value> = all_promotions(database).await?.iter().map(shown_promotion).collect();
    show(&json!({ "models": models, "promotions": promotions }), output)
}

pub(super) async fn show_trained(
    database: &Database,
    model: &StoredModel,
    test: &ModelTest,
    tested_on: &str,
    output: Output,
) -> anyhow::Result<()> {
    let mut shown = shown_model(model, &models::chosen(database).await?);
    let outcome = test.alone.outcome.clone().unwrap_or_default();
    let rounded = |share: f64| (share * 1e4).round() / 1e4;
    let of_fraud = |share: f64| (test.invalid_clicks > 0).then(|| rounded(share));
    shown["tested_on"] = json!(tested_on);
    shown["tested_clicks"] = json!(test.labelled_clicks);
    shown["precision"] = json!(outcome.precision.map(rounded));
    shown["recall"] = json!(of_fraud(outcome.recall));
    shown["average_precision"] = json!(of_fraud(test.average_precision));
    show(&shown, output)
}

pub(super) async fn promote(
    database: &Database,
    store: &ArchiveStore,
    promotion: Promotion,
    output: Output,
) -> anyhow::Result<()> {
    show(&shown_promotion(&models::promote(database, store, promotion).await?), output)
}

fn shown_model(model: &StoredModel, chosen: &ChosenModels) -> Value {
    let state = match Some(&model.hash) {
        hash if hash == chosen.in_force.as_ref() => "in_force",
        hash if hash == chosen.observing.as_ref() => "observing",
        _ => "unused",
    };
    let (hash, trained_at) = (&model.hash, format_time(model.trained_at_ms));
    json!({
        "hash": hash, "state": state, "trained_at": trained_at, "rows": model.rows, "reviewed_rows": model.reviewed_rows
    })
}

fn shown_promotion(promotion: &Promotion) -> Value {
    let (model, at) = (promotion.model.as_deref().unwrap_or("none"), format_time(promotion.promoted_at_ms));
    json!({ "model": model, "promoted_at": at, "by": promotion.by, "reason": promotion.reason })
}
