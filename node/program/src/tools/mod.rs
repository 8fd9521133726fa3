//! The work behind subcommands that need more than a node's HTTP interface.

pub mod import;
pub mod local_gate;
pub mod quarantine;
pub mod take_backup;

#[cfg(feature = "up")]
pub mod bench;
#[cfg(feature = "up")]
mod key_files;
#[cfg(feature = "up")]
pub mod local_certificates;
#[cfg(feature = "up")]
mod own_program;
#[cfg(feature = "up")]
pub mod sample;
#[cfg(feature = "up")]
mod shown_step;
#[cfg(feature = "up")]
pub mod up;
