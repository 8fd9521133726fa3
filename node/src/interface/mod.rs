//! The interfaces of this node: their ports, their certificates, and who may call.
//!
//! *Reads* the certificate, the access file and the keys of links. *Promises*: all may change while the node runs. *On
//! restart*: a file that cannot be used stops the node before it takes a request.

mod access_watch;
mod executor_interface;
mod issuer_keys;
mod link_keys_watch;

pub use access_watch::AccessWatch;
pub use clicktally_listener::{
    Certificate, CertificateWatch, ClientLimits, FileFollower, FollowedFiles, PeerInterface, serve,
};
pub use executor_interface::ExecutorInterface;
pub use issuer_keys::{AccessPaths, IssuerKeys};
pub use link_keys_watch::{LinkKeysWatch, read_link_keys};
