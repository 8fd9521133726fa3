//! The list files of `[fraud]`, as people save and download them.

use std::net::IpAddr;

use clicktally_fraud::lists::{ActorKey, Lists};
use clicktally_fraud::reason::Reason;
use clicktally_node::config::FraudSection;
use clicktally_node::fraud_lists::{DeniedKeys, ListsWatch, coverage, load};
use clicktally_node::interface::FollowedFiles;

use crate::project::root;

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// Loads one file under the key that `files` selects.
fn loaded(files: fn(&mut FraudSection) -> &mut Vec<String>, content: impl AsRef<[u8]>) -> anyhow::Result<Lists> {
    let (file, mut section) = (tempfile::NamedTempFile::new().unwrap(), FraudSection::default());
    std::fs::write(&file, content).unwrap();
    files(&mut section).push(file.path().display().to_string());
    load(&section)
}

/// The text in each encoding and with each line ending.
fn as_saved(text: &str) -> Vec<Vec<u8>> {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    let (little, big) = (utf16(u16::to_le_bytes), utf16(u16::to_be_bytes));
    vec![text.into(), text.replace('\n', "\r").into(), little, big, windows.into()]
}

#[test]
fn a_list_as_people_save_it_reads_like_a_clean_one() {
    for text in [
        "192.0.2.1\n2001:db8::/32",
        "# bots, mostly\n\n  192.0.2.1  # since May\n; other\n2001:DB8::/32 ; SBL1\n",
        "\"IP address\",\"note\"\n\"192.0.2.1\",\"a, \"\"b\"\"\"\n,\n'2001:db8::/32',it's\n",
        "seen;ip\n2026-01-01;192.0.2.1\n2026-01-02;2001:db8::/32\n",
        "Attacks on 10.0.0.1, by day\n2026-01-03;\n\nseen;ip\n2026-01-01;192.0.2.1\n2026-01-02;2001:db8::/32\n",
        "Blocked hosts\nExported today\n192.0.2.1\n2001:db8::/32\n",
        "note\tip\n\"two\nlines\"\t192.0.2.1\n\t2001:db8::/32\n",
        "ip,note\n# a,\"b\n192.0.2.1,\"\n2001:db8::/32,\"\n",
        "192.0.2.0 - 192.0.2.1\t7\n2001:db8::/32 7\n",
    ] {
        for content in as_saved(text) {
            let lists = loaded(|section| &mut section.denied_address_files, content).unwrap();
            let is_denied = |address| lists.denies("", ip(address)).is_some();
            assert_eq!(["192.0.2.1", "2001:db8::7", "192.0.2.2"].map(is_denied), [true, true, false], "{text}");
        }
    }
    for content in as_saved("Added,User ID\n1,Zoë\n# 2,gone\n3,\"a,\"\"b\"\n4, u#1 # why\n") {
        let lists = loaded(|section| &mut section.denied_user_files, content).unwrap();
        let users = ["Zoë", "a,\"b", "u#1", "gone", "User ID", "1"];
        assert_eq!(users.map(|user| lists.denies(user, None).is_some()), [true, true, true, false, false, false]);
    }
    let lists = loaded(|section| &mut section.reputation_files, "ip,score\n192.0.2.0/24,40\n192.0.2.1\n").unwrap();
    assert_eq!(["192.0.2.1", "192.0.2.2", "192.0.3.1"].map(|address| lists.reputation(ip(address))), [100, 40, 0]);
}

#[test]
fn a_title_is_passed_over_and_an_entry_is_never_taken_for_one() {
    for text in [
        "Blocked users,\ndate,user_id\n1,ann\n2,bob\n",
        "Users\nsep=;\nName, in full;User ID\nLee, A;ann\nB;bob\n",
        "Blocked users\ndate,user\n1,ann\n2,bob\n",
        "Blocked users\nuser_id\nann\nbob\n",
        "ann\nuser_id\nbob\n",
        "date,user_id;note\n1,ann;a\n2,bob;b\n",
        "ann,admin\nbob,user\n",
    ] {
        for content in as_saved(text) {
            let lists = loaded(|section| &mut section.denied_user_files, content).unwrap();
            let denied = ["ann", "bob", "1", "Blocked users"].map(|user| lists.denies(user, None).is_some());
            assert_eq!(denied, [true, true, false, false], "{text}");
        }
    }
}

#[test]
fn a_doubtful_list_loads_with_a_warning() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let files = || vec![file.path().display().to_string()];
    let users = FraudSection { denied_user_files: files(), ..FraudSection::default() };
    let scores = FraudSection { reputation_files: files(), ..FraudSection::default() };
    for (section, text, expected) in [
        (&users, "", "0 user ids; warning: the list has no entries"),
        (&users, "user_id\nann\n#N/A\n#REF!\n", "1 user ids; warning: line 3 and 1 more: a spreadsheet's error"),
        (&users, "1.79860E+15\n", "warning: line 1: a user id looks like a number"),
        (&users, "Blocklist\ndate,user\n1,ann\n", "warning: line 2: this row is read as an entry"),
        (&scores, "ip,score\n", "warning: the list has no entries"),
        (&scores, "score,ip\n#N/A,192.0.2.1\n", "1 IPv4 and 0 IPv6 addresses; warning: line 2: a spreadsheet's error"),
        (&scores, "192.0.2.1 #N/A\n", "warning: line 1: a spreadsheet's error"),
        (&scores, "192.0.2.1,0.93\n", "warning: no score is above 1"),
    ] {
        std::fs::write(&file, text).unwrap();
        let shown = coverage(section).remove(0).unwrap().to_string();
        assert!(shown.contains(expected), "{shown}");
    }
}

#[test]
fn a_list_as_it_is_downloaded_covers_its_whole_ranges() {
    for text in [
        "192.0.2.0,192.0.2.255,\"A, Inc.\",http://a.example/\n2001:db8::,2001:db8::ff,B,\n192.0.2.7\n",
        "A;192.0.2.0;192.0.2.255\nB;2001:db8::;2001:db8::ff\n",
        "192.0.2.0 192.0.2.255 A\n2001:db8::\t2001:db8::ff\n",
        "sep=;\nName;End IP;ip_start\nA, Inc.;192.0.2.255;192.0.2.0\n;2001:db8::ff;2001:db8::\n",
        "start,end,gateway,CIDR\n2026-01-01,2026-02-01,10.0.0.1,192.0.2.0/24\n,,,2001:db8::/120\n",
        "prefix,ip\n24,192.0.2.0\nprefix,ip\n120,2001:db8::\n",
        // AWS, Google, Azure, Oracle and Fastly.
        r#"{"prefixes":[{"ip_prefix":"192.0.2.0/24","network_border_group":"a"},{"ip_prefix":"192.0.2.0/25"}],
            "ipv6_prefixes":[{"ipv6_prefix":"2001:db8::/120"}],"createDate":"2026-01-01-00-00-00"}"#,
        r#"{"prefixes":[{"ipv4Prefix":"192.0.2.0/24","scope":"a"},{"ipv6Prefix":"2001:db8::/120"}]}"#,
        r#"{"values":[{"properties":{"addressPrefixes":["192.0.2.0/24","2001:db8::/120"],"networkFeatures":["API"]}}]}"#,
        r#"{"regions":[{"cidrs":[{"cidr":"192.0.2.0/24","tags":["OCI"]},{"cidr":"2001:db8::/120"}]}]}"#,
        &format!(r#"{{"addresses":["192.0.2.0/24"],{}"ipv6_addresses":["2001:db8::/120"]}}"#, " ".repeat(2 << 20)),
    ] {
        for content in as_saved(text) {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, content).unwrap();
            let data_centre_files = vec![file.path().display().to_string()];
            let section = FraudSection { data_centre_files, ..FraudSection::default() };
            let shown = coverage(&section).remove(0).unwrap().to_string();
            assert!(shown.ends_with("cover 256 IPv4 and 256 IPv6 addresses"), "{shown}: {text:.80}");
            assert!(load(&section).unwrap().is_data_centre(ip("192.0.2.77")));
        }
    }
}

#[test]
fn a_score_is_found_by_its_header_or_beside_its_range() {
    let json = r#"[{"ipAddress":"192.0.2.1","abuseConfidenceScore":40}]"#;
    let whole = ["score,ip,name\n40,192.0.2.1,A", "192.0.2.0,192.0.2.9,40", "40,192.0.2.1", json];
    for text in whole.into_iter().chain(["192.0.2.1,40.0", "192.0.2.1 39.2", "ip;score\n192.0.2.1;39,5"]) {
        assert_eq!(loaded(|section| &mut section.reputation_files, text).unwrap().reputation(ip("192.0.2.1")), 40);
    }
}

#[test]
fn a_bad_list_is_refused_with_its_line() {
    for (text, expected) in [
        ("192.0.2.300\n", "line 1: expected an IP address"),
        ("ip\n\n192.0.2.1\nhost\n", "line 4: expected an IP address"),
        ("192.0.2\n192.0.2.1\n", "line 1: expected an IP address"),
        ("Not found\nTry again later\n", "line 2: expected an IP address"),
        ("Error: not found\n", "line 1: expected an IP address"),
        ("# all\n0.0.0.0/0\n", "line 2: expected"),
        ("192.0.2.1\n\"192.0.2.2\n", "line 2: a quote is not closed"),
        ("192.0.2.1,101\n", "line 1: the column after"),
        ("192.0.2.0,192.0.2.300\n", "line 1: expected an IP address"),
        ("192.0.2.9,192.0.2.1\n", "line 1: ambiguous: columns 1 and 2"),
        ("192.0.2.0,255.255.255.0\n", "larger than a /8"),
        ("client,server\n192.0.2.1,192.0.2.9\n", "line 2: ambiguous"),
        ("first,last\n192.0.2.9,192.0.2.1\n", "line 2: expected a first address"),
        (r#"{"addresses":["192.0.2.1","#, "download it again"),
        (r#"{"addresses":["192.0.2.1","host"]}"#, "item 2: expected an IP address"),
        (r#"{"message":"not found"}"#, "holds no IP address"),
        ("\u{7f}ELF\u{2}", "line 1: this is not text"),
    ] {
        for content in as_saved(text) {
            let error = format!("{:#}", loaded(|section| &mut section.reputation_files, content).err().unwrap());
            assert!(error.contains("fraud.reputation_files") && error.contains(expected), "{error}");
        }
    }
}

#[test]
fn keys_on_disk_confirm_exactly_what_was_listed() {
    let (folder, key) = (tempfile::tempdir().unwrap(), |n: u32| ActorKey::of_user(&n.to_string()));
    let mut keys = DeniedKeys::new(folder.path(), 700);
    (0..5_000).chain(0..100).for_each(|n| keys.push(key(n)).unwrap());
    let actors = keys.finish().unwrap();
    assert!((0..30_000).all(|n| actors.contains(key(n)) == (n < 5_000)));
}

#[test]
fn a_changed_file_takes_effect_and_a_bad_one_leaves_the_previous_list_in_force() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("denied.txt");
    std::fs::write(&file, "192.0.2.1\n").unwrap();
    let section = FraudSection { denied_address_files: vec![file.display().to_string()], ..FraudSection::default() };
    let mut watch = ListsWatch::open(&section, folder.path().to_owned()).unwrap();
    let lists = watch.lists();
    let denied = || ["192.0.2.1", "192.0.2.22"].map(|address| lists.in_force().denies("", ip(address)));

    std::fs::write(&file, "192.0.2.22\n192.0.2\n").unwrap();
    while watch.look().is_ok() {}
    assert!(watch.look().unwrap_err().to_string().contains("denied.txt, line 2"), "it stays loud");
    assert_eq!(denied(), [Some(Reason::DeniedAddress), None]);

    std::fs::write(&file, "192.0.2.22\n").unwrap();
    while watch.look().is_err() {}
    assert_eq!(denied(), [None, Some(Reason::DeniedAddress)]);
}

#[test]
#[ignore = "needs ../shared/data/datacenter-ranges"]
fn published_lists_load_and_no_exit_of_apples_relay_is_a_data_centre_needing_ranges_data() {
    let folder = root().join("../shared/data/datacenter-ranges");
    let relays = std::fs::read_to_string(folder.join("apple-private-relay.txt")).unwrap();
    let files = |names: &[&str]| names.iter().map(|name| folder.join(name).display().to_string()).collect();
    let data_centre_files = files(&["datacenter-ipv4.txt", "datacenter-ipv6.txt"]);
    let mut section = FraudSection { data_centre_files, ..FraudSection::default() };
    let exits_in = |lists: Lists| {
        assert!(lists.is_data_centre(ip("1.12.0.1")) && lists.is_data_centre(ip("2001:310::1")));
        relays.lines().filter(|range| lists.is_data_centre(ip(range.split('/').next().unwrap()))).count()
    };
    assert_eq!(exits_in(load(&section).unwrap()), 1_106);
    section.relay_files = files(&["apple-private-relay.txt"]);
    assert_eq!(exits_in(load(&section).unwrap()), 0);
}
