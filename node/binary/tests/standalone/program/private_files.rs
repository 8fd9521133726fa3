//! What the program writes is closed to other users, whatever the shell's umask is.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use clicktally_runtime::private::close_to_others;

use crate::project::PROGRAM;

fn mode_of(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o7777
}

#[test]
fn a_printed_key_is_for_its_owner_and_for_the_group_only_by_a_mask_that_excludes_others() {
    for (mask, mode) in [("000", 0o600), ("022", 0o600), ("027", 0o640)] {
        let folder = tempfile::tempdir().unwrap();
        let line = format!("umask {mask} && \"$0\" access create x --role operator --file access.toml > key");
        let shell = Command::new("/bin/sh").args(["-c", &line, PROGRAM]).current_dir(&folder).env_clear().output();
        assert!(shell.unwrap().status.success());
        assert_eq!(mode_of(&folder.path().join("key")), mode, "{mask}");
    }
}

#[test]
fn an_existing_folder_is_closed_to_others_unless_all_users_share_it() {
    let folder = tempfile::tempdir().unwrap();
    for (before, after) in [(0o755, 0o750), (0o1777, 0o1777)] {
        std::fs::set_permissions(&folder, Permissions::from_mode(before)).unwrap();
        close_to_others(folder.path());
        assert_eq!(mode_of(folder.path()), after);
    }
}
