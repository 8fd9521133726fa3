//! `/v1/cluster/shards/{shard}/skip` and `/v1/cluster/log`: an operator lets counting go on where the log itself does
//! not.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use clicktally_proto::checkpoint::Epoch;
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::command::{AdoptLog, Command, Decision, Outcome, Rejection, SkipOffsets};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::cluster::own_writes::commit;
use crate::problem::{Problem, ProblemKind};
use crate::request::body_bytes::BodyBytes;
use crate::request::path_text::PathText;
use crate::state::ApiState;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSkip {
    /// The next offset to read. What lies between the committed offset and this one is never counted.
    pub offset: u64,
    /// The shard's epoch and committed offset as GET /v1/cluster showed them.
    pub expected_epoch: u64,
    pub expected_offset: u64,
    /// Who decides.
    pub by: String,
    pub reason: String,
}

/// Skip offsets of a shard
///
/// Resumes a shard at a later offset after Kafka has lost or corrupted records. The stream never counts the skipped
/// clicks. The cluster records who decided and why.
#[utoipa::path(
    post, path = "/v1/cluster/shards/{shard}/skip", tag = "cluster", params(("shard" = u16, Path)), request_body = NewSkip,
    responses(
        (status = 204, description = "The shard resumes at the offset, and a halted owner restarts"),
        (status = 400, description = "Nothing is skipped", body = Problem),
        (status = 404, description = "The shard does not exist", body = Problem),
        (status = 412, description = "The shard's epoch or committed offset has changed", body = Problem),
        (status = 503, description = "The commit timed out; check the shard's offset, then retry", body = Problem),
    )
)]
pub async fn skip_offsets(
    State(state): State<Arc<ApiState>>,
    PathText(shard): PathText,
    body: BodyBytes,
) -> Result<StatusCode, Problem> {
    let shard =
        ShardId(shard.parse().map_err(|_| Problem::invalid(format!("'{shard}' is not the number of a shard")))?);
    let NewSkip { offset, expected_epoch, expected_offset, by, reason } = body.json()?;
    let group = state.groups.get(usize::from(shard.group().0));
    let group = group.ok_or_else(|| Problem::new(ProblemKind::NotFound, format!("there is no shard {}", shard.0)))?;
    let entry = group.read(|replica| replica.shard(shard).cloned()).unwrap_or_default();
    let decision = Decision { by: by.clone(), reason: reason.clone(), at_ms: state.clock.now_ms() };
    if decision.is_complete() && (entry.epoch.0, entry.committed_offset) == (expected_epoch, expected_offset) {
        let refilled = state.log.refill(RAW_CLICKS, shard, entry.committed_offset, entry.complete_to_ms).await;
        let records = refilled.map_err(|error| Problem::new(ProblemKind::LogUnavailable, error.to_string()))?;
        if records > 0 {
            tracing::warn!(
                shard = shard.0,
                records,
                "records that had taken the offsets of lost ones are written again"
            );
        }
    }
    // A shard never goes back. Beyond the end of the log it would halt until the log is as long, and then have passed
    // clicks that were never seen.
    let end = state.log_end(shard).await.map_err(|error| Problem::new(ProblemKind::LogUnavailable, error))?;
    if offset > end {
        return Err(Problem::invalid(format!("the shard's log ends at offset {end}, before {offset}")));
    }
    tracing::warn!(
        shard = shard.0,
        from = expected_offset,
        to = offset,
        by,
        reason,
        "an operator asks to skip offsets"
    );
    let command = Command::SkipOffsets(SkipOffsets {
        shard,
        to: offset,
        expected_epoch: Epoch(expected_epoch),
        expected_offset,
        decision,
    });
    match commit(group, &command).await? {
        Outcome::Done => Ok(StatusCode::NO_CONTENT),
        other => Err(refused(other)),
    }
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewLog {
    /// The id of the topic that is to be replaced, as GET /v1/cluster shows it. Groups that count another one keep it.
    pub expected_log: String,
    /// Who decides.
    pub by: String,
    pub reason: String,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct AdoptedLog {
    /// The id of the raw topic that the brokers have.
    pub log: String,
    /// The groups that count it from now on, from its beginning.
    pub groups: Vec<u16>,
    /// The groups that count a topic which is neither this one nor the expected one.
    pub others: Vec<u16>,
}

/// Adopt a recreated Kafka topic
///
/// Use this after the raw topic was deleted and recreated. Groups that counted `expected_log` count the new topic from
/// its beginning. The cluster records who decided and why.
#[utoipa::path(
    post, path = "/v1/cluster/log", tag = "cluster", request_body = NewLog,
    responses(
        (status = 200, description = "Groups that counted the expected topic count the one that the brokers have",
            body = AdoptedLog),
        (status = 400, description = "No group has changed its topic", body = Problem),
        (status = 412, description = "No group counts the expected topic any more", body = Problem),
        (status = 503, description = "The commit timed out; retry the request", body = Problem),
    )
)]
pub async fn adopt_log(State(state): State<Arc<ApiState>>, body: BodyBytes) -> Result<Json<AdoptedLog>, Problem> {
    let NewLog { expected_log, by, reason } = body.json()?;
    let expected = expected_log.parse::<LogId>().map_err(|error| Problem::invalid(error.to_string()))?;
    let found = state.log_id().await.map_err(|error| Problem::new(ProblemKind::LogUnavailable, error))?;
    let log =
        found.ok_or_else(|| Problem::invalid("the brokers do not support topic ids, so no group has recorded one"))?;
    tracing::warn!(%expected, %log, by, reason, "an operator asks to adopt another raw topic");
    let decision = Decision { by, reason, at_ms: state.clock.now_ms() };
    let (mut groups, mut others) = (Vec::new(), Vec::new());
    for group in &state.groups {
        let command = Command::AdoptLog(AdoptLog { log, expected, decision: decision.clone() });
        match commit(group, &command).await? {
            Outcome::Done => groups.push(group.id().0),
            // A group without a log gets the one that its first owner finds.
            Outcome::AlreadyApplied | Outcome::Rejected(Rejection::UnnamedLog) => {}
            Outcome::Rejected(Rejection::OtherLog(_)) => others.push(group.id().0),
            other => return Err(refused(other)),
        }
    }
    if others.len() == state.groups.len() {
        return Err(Problem::new(ProblemKind::RevisionMoved, format!("no group counts the topic {expected} any more")));
    }
    Ok(Json(AdoptedLog { log: log.to_string(), groups, others }))
}

fn refused(outcome: Outcome) -> Problem {
    let Outcome::Rejected(rejection) = outcome else {
        return Problem::new(ProblemKind::Undecided, format!("unexpected outcome {outcome:?}"));
    };
    let kind = match rejection {
        Rejection::EpochMoved(_) | Rejection::OffsetMoved(_) => ProblemKind::RevisionMoved,
        Rejection::NeedsUpgrade { .. } => ProblemKind::NotReady,
        _ => ProblemKind::InvalidRequest,
    };
    Problem::new(kind, rejection.to_string())
}
