//! A node follows its access file. The watch reads files only, and fetches no keys.

use std::sync::Arc;

use clicktally_node::interface::{AccessPaths, AccessWatch, FollowedFiles};
use clicktally_proto::clock::SystemClock;

fn key(id: &str) -> String {
    let hash = "0".repeat(64);
    format!("[[keys]]\nid = '{id}'\nname = ''\nrole = 'finance'\ncreated_at = ''\nsecret_sha256 = '{hash}'\n")
}

fn issuer(keys: &str) -> String {
    format!("[[issuers]]\nissuer = 'login'\naudience = 'clicktally'\nalgorithm = 'EdDSA'\n{keys}\n")
}

#[test]
fn an_issuer_that_has_never_answered_holds_up_neither_the_start_nor_a_revocation() {
    let folder = tempfile::tempdir().unwrap();
    let paths = AccessPaths { file: folder.path().join("access.toml"), copies: folder.path().to_owned() };
    let silent = issuer("keys_url = 'https://login.example/keys'");
    std::fs::write(&paths.file, key("kept") + &key("stolen") + &silent).unwrap();
    let mut watch = AccessWatch::open(paths.clone(), Arc::new(SystemClock)).unwrap();
    std::fs::write(&paths.file, key("kept") + &silent).unwrap();
    assert!(watch.look().unwrap());
    assert!(!watch.look().unwrap(), "the file with one key is in force");

    // A file that is missing is a mistake of the operator, who can correct it at once.
    std::fs::write(&paths.file, issuer("keys_file = 'absent.json'")).unwrap();
    assert!(watch.look().unwrap_err().to_string().contains("absent.json"));
}

#[test]
fn keys_come_by_tls_or_from_this_machine() {
    let folder = tempfile::tempdir().unwrap();
    let paths = AccessPaths { file: folder.path().join("access.toml"), copies: folder.path().to_owned() };
    let refusal = |url: &str| {
        std::fs::write(&paths.file, issuer(&format!("keys_url = '{url}'"))).unwrap();
        AccessWatch::open(paths.clone(), Arc::new(SystemClock)).err().map(|error| format!("{error:#}"))
    };
    for url in ["https://login.example/keys", "http://127.0.0.1:9/", "http://[::1]/"] {
        assert_eq!(refusal(url), None);
    }
    for url in ["", "http://login.example/", "http://127.0.0.1.example/", "http://127.0.0.1@example/", "file:///k"] {
        assert!(refusal(url).unwrap().contains("a keys_url with https://"), "{url}");
    }
}
