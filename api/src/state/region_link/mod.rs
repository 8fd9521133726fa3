//! What connects a secondary region with the primary: the calls of the one, and the settings that both must share.

pub mod fit;

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{HeaderMap, Response};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::region::RegionProgress;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use self::fit::RegionFit;
use crate::access::signed_link::Links;
use crate::state::region_rates::Delivered;

/// The primary region, as a secondary calls it.
pub trait Primary: Send + Sync {
    /// Returns any HTTP answer. The error says why there is none within the deadline.
    fn post<'a>(
        &'a self,
        path: &'a str,
        headers: HeaderMap,
        body: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'a, Result<Response<Bytes>, String>>;
}

/// The default is a cluster without regions.
#[derive(Default)]
pub struct RegionLink {
    /// All that the configuration decides.
    pub configured: RegionFit,
    pub links: Arc<Links>,
    /// Only a secondary has it.
    pub primary: Option<Arc<dyn Primary>>,
    pub copy: Mutex<CopyStatus>,
}

/// How far a node of a secondary is with copying from the primary.
#[derive(Debug, Default)]
pub struct CopyStatus {
    /// As of the last complete copy; `None` before the first.
    pub primary: Option<RegionFit>,
    pub is_stalled: bool,
    /// What the primary had read of this region at the last contact.
    pub delivered: Option<Delivered>,
}

impl RegionLink {
    pub fn is_primary(&self) -> bool {
        self.primary.is_none() && !self.configured.name.is_empty()
    }

    pub fn own(&self) -> RegionFit {
        let mut own = self.configured.clone();
        own.settings.link_keys = fit::fingerprint(self.links.keys().secrets());
        own.settings.is_copy_stalled = self.copy.lock().is_stalled;
        own
    }

    /// What a secondary's heartbeats report.
    pub fn heartbeat_settings(&self) -> String {
        serde_json::to_string(&self.own().settings).unwrap_or_default()
    }

    /// Why a region does not fit this primary, with the remedies. `all`: every region that this cluster knows.
    pub fn misfits_of(&self, region: &RegionProgress, all: &[RegionProgress]) -> Vec<String> {
        if self.is_primary() { self.own().misfits_of_heard(region, all, SystemClock.now_ms()) } else { Vec::new() }
    }

    /// Why this region should get no clicks. A cut is no reason.
    pub(crate) fn reasons_to_avoid(&self) -> Vec<String> {
        match &self.copy.lock().primary {
            Some(primary) => primary.counting_misfits(&self.configured),
            None if self.primary.is_none() => Vec::new(),
            None => {
                vec!["this node has not copied ads, link keys and opt-outs from [region] primary_url yet".to_owned()]
            }
        }
    }
}
