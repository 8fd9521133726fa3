//! `clicktally access` edits the access file.

use std::fs::read_to_string;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use clicktally_api::access::access_file::AccessFile;

use super::program;

fn run_on(file: &Path, action: &str) -> Result<(), String> {
    let output = program(&format!("access {action} --file")).arg(file).output().unwrap();
    if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
}

#[test]
fn keys_come_and_go_and_the_rest_of_the_file_stays() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("access.toml");
    run_on(&file, "create x --role operator").unwrap();
    assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    std::fs::write(&file, format!("# Ours.\n{}", read_to_string(&file).unwrap())).unwrap();
    run_on(&file, "create x --role advertiser --advertiser acme").unwrap();
    let keys = || toml::from_str::<AccessFile>(&read_to_string(&file).unwrap()).unwrap().keys;
    let found = keys();
    assert_eq!(found.iter().map(|key| key.role.as_str()).collect::<Vec<_>>(), ["operator", "advertiser"]);
    run_on(&file, "list").unwrap();
    run_on(&file, &format!("revoke {}", found[1].id)).unwrap();
    assert_eq!((keys().len(), keys()[0].id.as_str()), (1, found[0].id.as_str()));
    assert!(read_to_string(&file).unwrap().starts_with("# Ours."));
    for refused in ["create x --role advertiser", "create x --role dsp", "revoke 7"] {
        assert!(run_on(&file, refused).is_err());
    }
}

#[test]
#[ignore = "needs the right to give a file to another user"]
fn a_change_by_root_leaves_the_file_readable_for_the_node_needing_chown() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("access.toml");
    run_on(&file, "create x --role operator").unwrap();
    std::os::unix::fs::chown(&file, Some(901), Some(902)).unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o644)).unwrap();
    run_on(&file, "create x --role finance").unwrap();
    let changed = std::fs::metadata(&file).unwrap();
    assert_eq!((changed.uid(), changed.gid(), changed.mode() & 0o777), (901, 902, 0o640));
}
