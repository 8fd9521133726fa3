//! The interfaces of this node: their ports, their certificates, and who may call.
//!
//! *Reads* the certificate, the access file and the keys of links. *Promises*: all may change while the node runs. *On
//! restart*: a file that cannot be used stops the node before it takes a request.

mod access_watch;
mod certificate;
mod connection;
mod connection_places;
mod executor_interface;
mod followed_files;
mod issuer_keys;
mod link_keys_watch;
mod peer_interface;
mod serve;
mod tls_listener;

#[cfg(test)]
mod tests;

pub use access_watch::AccessWatch;
pub use certificate::{Certificate, CertificateWatch};
pub use executor_interface::ExecutorInterface;
pub use followed_files::{FileFollower, FollowedFiles};
pub use issuer_keys::{AccessPaths, IssuerKeys};
pub use link_keys_watch::{LinkKeysWatch, read_link_keys};
pub use peer_interface::PeerInterface;
pub use serve::{ClientLimits, serve};
