//! The caller of a request, once it is known.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use clicktally_capture::json_scalar::text_id;
use clicktally_proto::identity::ids::AdvertiserId;

use super::role::Grant;

/// The name of a caller whose token has no subject.
pub(crate) const UNNAMED: &str = "unnamed";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// For people and records: the name of a key, or the subject of a token.
    pub name: String,
    pub grant: Grant,
    /// The advertisers that a DSP or an ad server is limited to, in order.
    pub advertisers: Option<Arc<[AdvertiserId]>>,
}

impl Principal {
    /// `advertiser_ids`: a DSP needs them, and an ad server may have them.
    ///
    /// # Errors
    /// What is wrong, for people.
    pub fn new(name: String, grant: Grant, advertiser_ids: &[String]) -> Result<Principal, String> {
        match (grant, advertiser_ids.is_empty()) {
            (Grant::Dsp, true) => {
                Err("the role dsp needs advertiser_ids: list each advertiser that it may see".to_owned())
            }
            (_, true) => Ok(Principal { name, grant, advertisers: None }),
            (Grant::Dsp | Grant::AdServer, false) => {
                let ids = advertiser_ids.iter().map(|id| text_id("advertiser_ids", id).map(|named| named.id));
                let mut ids = ids.collect::<Result<Vec<_>, _>>()?;
                ids.sort_unstable();
                Ok(Principal { name, grant, advertisers: Some(ids.into()) })
            }
            (_, false) => {
                Err(format!("only the roles dsp and ad_server have a list of advertisers, not {}", grant.role()))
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

/// The same for routes that ad servers and DSPs call too. The advertisers are in order; `None`: all.
#[derive(Debug, Clone, Default)]
pub struct Advertisers(Option<Arc<[AdvertiserId]>>);

impl Advertisers {
    pub(crate) fn only(advertiser: AdvertiserId) -> Advertisers {
        Advertisers(Some([advertiser].into()))
    }

    pub(crate) fn of(principal: Option<&Principal>) -> Advertisers {
        match principal {
            Some(Principal { grant: Grant::Advertiser(own), .. }) => Advertisers::only(*own),
            _ => Advertisers(principal.and_then(|principal| principal.advertisers.clone())),
        }
    }

    pub(crate) fn are_all(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn has(&self, advertiser: AdvertiserId) -> bool {
        self.0.as_ref().is_none_or(|listed| listed.binary_search(&advertiser).is_ok())
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Advertisers {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Advertisers, Infallible> {
        Ok(Advertisers::of(parts.extensions.get()))
    }
}
