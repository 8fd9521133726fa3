//! The file with the key that signs proofs.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use clicktally_billing::proofs::{make_key, read_key};

#[test]
fn a_key_is_secret_and_never_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("key");
    let public = make_key(&path, "clicktally.example").unwrap();
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(read_key(&path).unwrap().public(), public);
    assert!(make_key(&path, "clicktally.example").is_err() && make_key(&path.join("x"), "a b").is_err());
    fs::write(&path, "hunter2").unwrap();
    assert!(!read_key(&path).unwrap_err().to_string().contains("hunter2"));
}
