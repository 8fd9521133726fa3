//! What a scan finds in the records of a store.

use clicktally_archive_file::touches::{UserCipher, user_key};
use clicktally_billing_privacy::{Findings, ScanTargets};
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;

fn targets() -> ScanTargets {
    ScanTargets::of(&["ann".to_owned(), "a\"b".to_owned()], &["10.0.0.1".to_owned()], &["Fox".to_owned()]).unwrap()
}

#[test]
fn a_subject_is_found_as_a_whole_value_and_a_text_anywhere() {
    let targets = targets();
    let found = [
        ("user_id", "ann"),
        ("ip_address", "::ffff:10.0.0.1"),
        ("ip_address", "10.0.0.1:443, 10.9.9.9"),
        ("event_id", "click-ann-7"),
        ("attributes", r#"{"mail":"a\"b"}"#),
        ("reason", r"by\nann"),
        ("raw", "\x08\x01B\x03annJ"),
        ("user_agent", "FireFox/3"),
    ];
    let others = [("user_id", "ann-b"), ("ip_address", "10.0.0.12"), ("reason", "anna, joann, 110.0.0.1")];
    let is_found = |(field, text): &(&str, &str)| {
        let mut findings = Findings::default();
        findings.see_lines(&targets, field, &mut text.as_bytes()).unwrap();
        findings.found == 1
    };
    assert!(found.iter().all(is_found));
    assert!(!others.iter().any(is_found));
    assert!(ScanTargets::of(&[], &[], &[]).is_err() && ScanTargets::of(&[], &[], &[String::new()]).is_err());
}

#[test]
fn a_spool_and_a_compressed_file_are_decoded() {
    let click = |(click_id, user): (u64, &str)| Click {
        click_id,
        campaign_id: 1,
        ad_id: 1,
        event_time_ms: 1_800_000_000_000,
        user_id: user.to_owned(),
        ..Click::default()
    };
    let value = encode_record(&[(1, "anna"), (2, "ann"), (3, "bo")].map(click));
    let mut findings = Findings::default();
    findings.see_spool(&targets(), "1.clicks", &value, |file| vec![file.to_vec()]);
    let packed = zstd::encode_all("1\tbo\n2\tann\n".as_bytes(), 3).unwrap();
    findings.see_file(&targets(), "table.zst", &mut packed.as_slice()).unwrap();
    assert_eq!((findings.records, findings.found), (5, 2));
    assert_eq!(Vec::from_iter(findings.places), ["table.zst", "user_id"]);
    assert!(Findings::default().see_file(&targets(), "cut", &mut "PAR1 and no footer".as_bytes()).is_err());
}

#[test]
fn a_user_is_found_by_its_hash_in_the_objects_of_the_nightly_run() {
    use clicktally_archive_file::records::Put;

    let mut findings = Findings::default();
    for user_id in ["ann", "bo"] {
        let mut object = vec![7];
        object.hash(user_key(user_id));
        findings.see_work(&targets(), &format!("work/{user_id}"), &object, UserCipher(Default::default()));
    }
    assert_eq!((findings.records, findings.found), (2, 1));
    assert_eq!(Vec::from_iter(findings.places), ["work/ann"]);
}
