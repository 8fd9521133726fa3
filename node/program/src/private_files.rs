//! Keeps what this program writes from the other users of the machine.
//!
//! Nearly every file holds secrets or personal data, so the process's umask decides, and no writer has to. Kafka,
//! PostgreSQL and the nodes of `up` inherit it.

use std::fs::{File, Permissions};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;

use clicktally_node::backup::{archive_copy_in, local};
use clicktally_node::config::Config;
use clicktally_runtime::private::close_to_others;
use nix::sys::stat::{Mode, umask};

/// The subcommands that print keys, passwords or personal data.
const PRINT_PRIVATE_DATA: [&str; 6] = ["access", "privacy", "quarantine", "query", "trace", "up"];

/// Call it before any file is written.
pub(crate) fn start(subcommand: &str) {
    let owner_only = Mode::S_IRWXG | Mode::S_IRWXO;
    let inherited = umask(owner_only);
    // A mask such as 027 is no default. Its operator shares the files with a group.
    let mask = if inherited.contains(Mode::S_IRWXO) { inherited } else { owner_only };
    umask(mask);
    if PRINT_PRIVATE_DATA.contains(&subcommand) {
        // An output that cannot be changed is not this user's file.
        let _ = mask_new_output(mask);
    }
}

/// The shell has made the file of `> export.json` with its own mask.
fn mask_new_output(mask: Mode) -> std::io::Result<()> {
    let output = File::from(std::io::stdout().as_fd().try_clone_to_owned()?);
    let found = output.metadata()?;
    if found.is_file() && found.len() == 0 {
        output.set_permissions(Permissions::from_mode(found.permissions().mode() & !mask.bits()))?;
    }
    Ok(())
}

/// Closes the folders of a node that another program has made, or an earlier release.
pub(crate) fn close_folders_of(config: &Config) {
    let copy = (!config.archive.backups.is_empty()).then(|| archive_copy_in(&config.archive.backups));
    for location in copy.into_iter().chain([config.archive_location()]) {
        local(&location).into_iter().for_each(close_to_others);
    }
    close_to_others(&config.raft_folder());
    close_to_others(&config.spool_folder());
}
