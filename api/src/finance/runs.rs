//! `GET /v1/billing/runs`: the scheduled nights of billing, and what became of each day.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_database::billing::{Night, NightlyDay, StageReport, newest_nights, sick_executors};
use clicktally_proto::text::time::format_time;
use serde::Serialize;
use utoipa::ToSchema;

use crate::problem::Problem;
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::page::Limit;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::exact_number::ExactNumber;
use crate::text_forms::query_parameters::refuse_unknown;

const LIMIT: Limit = Limit { default: 30, max: 1_000 };

#[derive(Debug, Serialize, ToSchema)]
pub struct BillingRuns {
    /// The newest first.
    pub items: Vec<BillingRun>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct BillingRun {
    /// By the schedule.
    pub due_at: String,
    /// `running`, `done` or `failed`. A run that broke off or left a day open has failed, and is tried again.
    pub state: String,
    pub attempts: i32,
    /// The node of the newest attempt.
    pub node: ExactNumber,
    pub started_at: String,
    pub finished_at: Option<String>,
    pub error: Option<String>,
    pub days: Vec<BilledDay>,
    /// An estimate, while it runs.
    pub expected_end: Option<String>,
    /// In the order in which they first began, summed over the days.
    pub stages: Vec<BillingStage>,
    /// The executors whose tasks ran elsewhere.
    pub sick_executors: Vec<SickExecutor>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct SickExecutor {
    /// As in `[billing] executors`.
    pub address: String,
    pub fault: String,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct BillingStage {
    /// Names may change between releases.
    pub stage: String,
    pub is_running: bool,
    /// As far as they are planned.
    pub tasks: ExactNumber,
    pub done_tasks: ExactNumber,
    /// Those of the done ones that an earlier run had finished.
    pub reused_tasks: ExactNumber,
    pub elapsed_ms: ExactNumber,
    /// Of its tasks. A step of the coordinator has 0.
    pub cpu_ms: ExactNumber,
    pub bytes_read: ExactNumber,
    pub bytes_written: ExactNumber,
}

impl From<StageReport> for BillingStage {
    fn from(stage: StageReport) -> BillingStage {
        BillingStage {
            stage: stage.stage,
            is_running: stage.is_running,
            tasks: stage.tasks.into(),
            done_tasks: stage.done_tasks.into(),
            reused_tasks: stage.reused_tasks.into(),
            elapsed_ms: stage.elapsed_ms.into(),
            cpu_ms: stage.cpu_ms.into(),
            bytes_read: stage.bytes_read.into(),
            bytes_written: stage.bytes_written.into(),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct BilledDay {
    pub day: String,
    /// Distinct valid clicks.
    pub clicks: ExactNumber,
    pub is_final: bool,
    /// Why the day is still open.
    pub reason: Option<String>,
}

impl From<NightlyDay> for BilledDay {
    fn from(NightlyDay { day, clicks, is_final, reason }: NightlyDay) -> BilledDay {
        BilledDay { day: day.to_string(), clicks: clicks.into(), is_final, reason }
    }
}

impl From<Night> for BillingRun {
    fn from(night: Night) -> BillingRun {
        let sick = sick_executors(&night.stages).into_iter();
        BillingRun {
            sick_executors: sick.map(|sick| SickExecutor { address: sick.address, fault: sick.fault }).collect(),
            due_at: format_time(night.due_at_ms),
            state: night.state().as_str().to_owned(),
            attempts: night.attempts,
            node: night.node.into(),
            started_at: format_time(night.started_at_ms),
            finished_at: night.finished_at_ms.map(format_time),
            error: night.error,
            days: night.days.into_iter().map(BilledDay::from).collect(),
            expected_end: night.expected_end_ms.map(format_time),
            stages: night.stages.into_iter().map(BillingStage::from).collect(),
        }
    }
}

/// List nightly billing runs
///
/// Returns the scheduled runs, newest first, with their state, their stages and the result for each day that they billed.
#[utoipa::path(
    get, path = "/v1/billing/runs", tag = "operations",
    params(("limit" = Option<u32>, Query, description = "1 to 1,000, default 30")),
    responses(
        (status = 200, body = BillingRuns),
        (status = 400, body = Problem),
        (status = 503, body = Problem),
    )
)]
pub async fn list_billing_runs(
    State(state): State<Arc<ApiState>>,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<BillingRuns>, Problem> {
    refuse_unknown(&parameters, &["limit"])?;
    let limit = LIMIT.of(&parameters)?;
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let nights = within(state.query_deadline, newest_nights(database, limit)).await.map_err(unavailable)?;
    Ok(Json(BillingRuns { items: nights.into_iter().map(BillingRun::from).collect() }))
}
