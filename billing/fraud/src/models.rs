//! The trained models: files of the archive under their hash, named by PostgreSQL.
//!
//! No model is in force until an operator promotes one. The newest model only observes, unless it is the model in
//! force.

use std::sync::Arc;

use clicktally_archive::{ArchiveStore, sha256_of};
use clicktally_database::Database;
use clicktally_database::fraud::models::{
    Promotion, StoredModel, add_model, add_promotion, all_models, all_promotions,
};
use clicktally_fraud::model::Model;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::next_move::{Failure, NextMove};
use serde::{Deserialize, Serialize};

use crate::error::FraudError;

/// The hashes of the models that judge. It is cheap to ask for, so that a caller loads files only after a change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChosenModels {
    pub in_force: Option<String>,
    pub observing: Option<String>,
}

#[derive(Debug, Clone, Default)]
pub struct Models {
    /// The model in force. The fraud mode decides whether its findings are enforced.
    pub in_force: Option<Arc<Model>>,
    /// The candidate model. Its findings are only observed marks, in every mode.
    pub observing: Option<Arc<Model>>,
}

/// # Errors
/// `Database`.
#[clicktally_proto::boxed]
pub async fn chosen(database: &Database) -> Result<ChosenModels, FraudError> {
    let in_force = all_promotions(database).await?.into_iter().next().and_then(|promotion| promotion.model);
    let newest = all_models(database).await?.into_iter().next().map(|model| model.hash);
    let observing = newest.filter(|newest| Some(newest) != in_force.as_ref());
    Ok(ChosenModels { in_force, observing })
}

/// Reads the files of the chosen models. A bad observing model is reported and left out, because it decides nothing.
///
/// # Errors
/// `BadModel` for the model in force; `Store`.
#[clicktally_proto::boxed]
pub async fn load(store: &ArchiveStore, chosen: &ChosenModels) -> Result<Models, FraudError> {
    let mut models = Models::default();
    if let Some(hash) = &chosen.in_force {
        models.in_force = Some(Arc::new(read(store, hash).await?));
    }
    if let Some(hash) = &chosen.observing {
        match read(store, hash).await {
            Err(error) if error.next_move() != NextMove::Retry => {
                tracing::error!(%error, "the newest model does not observe")
            }
            model => models.observing = Some(Arc::new(model?)),
        }
    }
    Ok(models)
}

/// Writes the file, then its row. `rows` counts the training rows, and `reviewed_rows` counts those that people
/// labelled.
///
/// # Errors
/// `Store`; `Folder`; `Database`.
#[clicktally_proto::boxed]
pub async fn store(
    database: &Database,
    store: &ArchiveStore,
    model: &Model,
    (rows, reviewed_rows): (u64, u64),
    now_ms: UnixMillis,
) -> Result<StoredModel, FraudError> {
    let content = model.to_bytes();
    let stored = StoredModel { hash: sha256_of(&content), trained_at_ms: now_ms, rows, reviewed_rows };
    store.put(&file_of(&stored.hash), content).await?;
    add_model(database, &stored).await?;
    Ok(stored)
}

/// Puts a model in force, or none, and records who did so. The beginning of a hash suffices if only one model has it.
///
/// # Errors
/// `UnknownModel`; `BadModel`. An error leaves the model in force unchanged.
#[clicktally_proto::boxed]
pub async fn promote(
    database: &Database,
    store: &ArchiveStore,
    mut promotion: Promotion,
) -> Result<Promotion, FraudError> {
    if let Some(named) = &mut promotion.model {
        let mut found = all_models(database).await?;
        found.retain(|model| !named.is_empty() && model.hash.starts_with(named.as_str()));
        let [model] = &found[..] else {
            return Err(FraudError::UnknownModel { named: named.clone(), found: found.len() });
        };
        read(store, &model.hash).await?;
        named.clone_from(&model.hash);
    }
    add_promotion(database, &promotion).await?;
    Ok(promotion)
}

async fn read(store: &ArchiveStore, hash: &str) -> Result<Model, FraudError> {
    let bad = |detail: String| FraudError::BadModel { file: file_of(hash), detail };
    let content = store.read_if_present(&file_of(hash)).await?.ok_or_else(|| bad("it is missing".to_owned()))?;
    let found = sha256_of(&content);
    if found != hash {
        return Err(bad(format!("its content has the SHA-256 {found}")));
    }
    Model::from_bytes(&content).map_err(|error| bad(error.to_string()))
}

fn file_of(hash: &str) -> String {
    format!("fraud-models/{hash}.model")
}
