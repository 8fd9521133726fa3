//! The caller of a request, once it is known.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use clicktally_capture::json_scalar::text_id;
use clicktally_proto::identity::ids::AdvertiserId;

use super::role::Grant;

/// The name of a caller whose token has no subject.
pub(super) const UNNAMED: &str = "unnamed";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// For people and records: the name of a key, or the subject of a token.
    pub name: String,
    pub grant: Grant,
    /// The advertisers that a DSP sees, in order. `None` for the other roles.
    pub advertisers: Option<Arc<[AdvertiserId]>>,
}

impl Principal {
    /// `advertiser_ids`: only for a DSP, which needs them.
    ///
    /// # Errors
    /// What is wrong, for people.
    pub fn new(name: String, grant: Grant, advertiser_ids: &[String]) -> Result<Principal, String> {
        match (grant == Grant::Dsp, advertiser_ids.is_empty()) {
            (false, true) => Ok(Principal { name, grant, advertisers: None }),
            (false, false) => Err(format!("only the role dsp has a list of advertisers, not {}", grant.role())),
            (true, true) => Err("the role dsp needs advertiser_ids: list each advertiser that it may see".to_owned()),
            (true, false) => {
                let ids = advertiser_ids.iter().map(|id| text_id("advertiser_ids", id).map(|named| named.id));
                let mut ids = ids.collect::<Result<Vec<_>, _>>()?;
                ids.sort_unstable();
                Ok(Principal { name, grant, advertisers: Some(ids.into()) })
            }
        }
    }
}

/// The advertiser whose data alone a request may see; `None`: all advertisers. A handler of a route for readers takes
/// it, and shows what belongs to others as if it did not exist.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tenant(pub Option<AdvertiserId>);

impl Tenant {
    pub fn sees(self, advertiser: AdvertiserId) -> bool {
        self.0.is_none_or(|own| own == advertiser)
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Tenant {
    type Rejection = Infallible;

    /// A request has no principal if the node has no access file.
    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Tenant, Infallible> {
        Ok(Tenant(match parts.extensions.get::<Principal>().map(|principal| principal.grant) {
            Some(Grant::Advertiser(advertiser)) => Some(advertiser),
            _ => None,
        }))
    }
}
