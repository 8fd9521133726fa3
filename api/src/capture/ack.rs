//! Where clicks must be before they are acknowledged.

use std::sync::Arc;

use clicktally_proto::click::record::Click;
use serde::Serialize;
use tokio::sync::SemaphorePermit;
use utoipa::ToSchema;

use super::packing::store_clicks;
use crate::access::capture_slots::CaptureSlots;
use crate::problem::{Problem, ProblemKind};
use crate::state::ApiState;
use crate::state::packer::Store;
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

    fn slots(self, state: &ApiState) -> &CaptureSlots {
        if self == Ack::Fast { &state.fast_capture_slots } else { &state.capture_slots }
    }

    pub(super) fn require_room(self, state: &ApiState) -> Result<(), Problem> {
        if self.slots(state).are_all_taken() { Err(overloaded()) } else { Ok(()) }
    }

    pub(super) fn take_slots(self, state: &ApiState, body_bytes: usize) -> Result<SemaphorePermit<'_>, Problem> {
        self.slots(state).take_for(body_bytes).ok_or_else(overloaded)
    }

    /// Returns where the clicks are. What the spool does not take goes straight to the log.
    pub(super) async fn store(self, state: &Arc<ApiState>, clicks: Vec<Click>, slots: usize) -> Result<Ack, Problem> {
        let (first, second) = if self == Ack::Fast { (Store::Spool, Some(Store::Log)) } else { (Store::Log, None) };
        match store_clicks(state, clicks, slots, first, second).await {
            Ok(Store::Log) => Ok(Ack::Durable),
            Ok(Store::Spool) => Ok(Ack::Fast),
            Err(reason) => {
                let advice = "no click is acknowledged: repeat the request with the same event ids";
                Err(Problem::new(ProblemKind::LogUnavailable, format!("{reason}; {advice}")))
            }
        }
    }
}

fn overloaded() -> Problem {
    Problem::new(ProblemKind::Overloaded, "this node has reached its limit of captures in flight: try another node")
}
