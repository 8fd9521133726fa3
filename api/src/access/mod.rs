//! Who calls, what they may do, and how much of a node they may use at once.
//!
//! *Reads* the headers of a request. *Promises*: with an access file, a request reaches its handler only if the route
//! admits the caller's role, and an advertiser sees nothing of others. Without one, only direct requests from this
//! machine do. Trackers, pixels and probes are open to all. One source cannot use another's event ids.
//! Captures in flight are limited, and so are reads that take long, the clicks of each address, and the
//! requests of each DSP.

pub mod access_file;
pub mod api_key;
mod ended_sessions;
pub mod gate;
mod issuer;
pub(crate) mod own_machine;
pub mod principal;
pub mod request_log;
mod ring_verifier;
pub mod role;
pub(crate) mod session_cookie;
pub mod sign_in_link;
pub mod signed_link;

pub mod address_rates;
pub mod capture_slots;
pub mod client_address;
pub mod connection_places;
pub mod dsp_quotas;
pub mod heavy_reads;
pub mod host_pattern;
pub mod source;
