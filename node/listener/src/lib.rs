//! The connections of clients and peers, with their certificates. Every request passes here, so unlike the rest of the
//! server this crate is fully optimised.

mod certificate;
mod expiry;
mod followed_files;

mod connection;
mod tls_listener;

mod peer_interface;
mod serve;

pub use certificate::{Certificate, CertificateWatch};
pub use followed_files::{FileFollower, FollowedFiles, LOOK, text_of};
pub use peer_interface::PeerInterface;
pub use serve::{ClientLimits, bind, serve};
pub use tls_listener::TlsListener;
