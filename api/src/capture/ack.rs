//! Where clicks must be before they are acknowledged.

use clicktally_proto::click_log::OutRecord;
use serde::Serialize;
use tokio::sync::SemaphorePermit;
use utoipa::ToSchema;

use crate::problem::{Problem, ProblemKind};
use crate::state::ApiState;
use crate::text_forms::query_parameters::Parameters;

/// `durable`: in the log. `fast`: on the disk of one node, which writes them to the log as soon as it can.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Ack {
    Durable,
    Fast,
}

impl Ack {
    pub(super) fn of(parameters: &Parameters) -> Result<Ack, Problem> {
        match parameters.get("ack").map(String::as_str) {
            None | Some("durable") => Ok(Ack::Durable),
            Some("fast") => Ok(Ack::Fast),
            Some(_) => Err(Problem::invalid("ack must be durable or fast")),
        }
    }

    pub(super) fn free_slot(self, state: &ApiState) -> Result<SemaphorePermit<'_>, Problem> {
        let slots = if self == Ack::Fast { &state.fast_capture_slots } else { &state.capture_slots };
        let detail = "this node has reached its limit of captures in flight: try another node";
        slots.take().ok_or_else(|| Problem::new(ProblemKind::Overloaded, detail))
    }

    /// Returns where the records are. What the spool does not take goes straight to the log.
    pub(super) async fn store(self, state: &ApiState, records: Vec<OutRecord>) -> Result<Ack, Problem> {
        let mut of_spool = String::new();
        if self == Ack::Fast {
            match state.spool.keep(&records).await {
                Ok(()) => return Ok(Ack::Fast),
                Err(reason) => of_spool = format!("{reason}; "),
            }
        }
        state.publish_clicks(records).await.map(|()| Ack::Durable).map_err(|of_log| {
            let advice = "no click is acknowledged: repeat the request with the same event ids";
            Problem::new(ProblemKind::LogUnavailable, format!("{of_spool}{of_log}; {advice}"))
        })
    }
}
