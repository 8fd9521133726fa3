//! `/v1/cluster/upgrade`: what an upgraded node holds back so that it can be rolled back, and the end of that.
//!
//! A node announces only its own level. So no request can make a group use a command that some member does not apply.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use clicktally_database::schema::newest_migration;
use clicktally_proto::command::{COMMAND_LEVEL, Command, Outcome};
use serde::Serialize;
use utoipa::ToSchema;

use crate::cluster::own_writes::commit;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::state::ApiState;

#[derive(Debug, Serialize, ToSchema)]
pub struct UpgradeStatus {
    /// The newest level of commands that this node's build applies.
    pub supported_level: u16,
    /// The level that this node lets the cluster use. It is lower until the upgrade is finalised.
    pub announced_level: u16,
    /// The newest migration of this node's build.
    pub newest_migration: i64,
    /// The migrations of this build that are not finalised. Null if PostgreSQL does not answer.
    pub unfinalized_migrations: Option<Vec<i64>>,
}

/// Get this node's upgrade status
///
/// Returns the command level and the migrations of this node's build, and which of them wait for the upgrade to be
/// finalised.
#[utoipa::path(get, path = "/v1/cluster/upgrade", tag = "operations", responses((status = 200, body = UpgradeStatus)))]
pub async fn show_upgrade(State(state): State<Arc<ApiState>>) -> Json<UpgradeStatus> {
    let announced = state.groups.iter().map(|group| group.read(|replica| replica.command_level(state.node))).min();
    let unfinalized_migrations = match &state.postgres {
        Some(database) => within(state.query_deadline, database.unfinalized_migrations()).await.ok(),
        None => None,
    };
    Json(UpgradeStatus {
        supported_level: COMMAND_LEVEL,
        announced_level: announced.unwrap_or(COMMAND_LEVEL),
        newest_migration: newest_migration(),
        unfinalized_migrations,
    })
}

/// Finalise the upgrade on this node
///
/// Announces the command level of this node's build. Once every node has done so, the cluster uses that level, the
/// migrations are finalised, and the previous release no longer starts. `clicktally cluster upgrade finalize` checks
/// that all nodes run the same release, and sends this request to each.
#[utoipa::path(
    post, path = "/v1/cluster/upgrade/finalize", tag = "cluster",
    responses(
        (status = 204, description = "This node holds nothing back; the request is safe to repeat"),
        (status = 503, description = "The commit timed out, or PostgreSQL does not answer; retry the request", body = Problem),
    )
)]
pub async fn finalize_upgrade(State(state): State<Arc<ApiState>>) -> Result<StatusCode, Problem> {
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    for group in &state.groups {
        match commit(group, &Command::AnnounceLevel { node: state.node, level: COMMAND_LEVEL }).await? {
            Outcome::Done | Outcome::AlreadyApplied => {}
            other => return Err(Problem::new(ProblemKind::Undecided, format!("unexpected outcome {other:?}"))),
        }
    }
    if state.groups.iter().all(|group| group.read(|replica| replica.common_level() >= COMMAND_LEVEL)) {
        within(state.query_deadline, database.finalize_migrations()).await.map_err(unavailable)?;
    }
    Ok(StatusCode::NO_CONTENT)
}
