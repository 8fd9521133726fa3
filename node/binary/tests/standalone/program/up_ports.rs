//! The ports of `clicktally up`.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};

use clap::{Args, FromArgMatches};
use clicktally_embedded::port;
use clicktally_node::config::Config;
use clicktally_program::tools::up::UpOptions;
use clicktally_program::tools::up::layout::Layout;
use clicktally_program::tools::up::public_port::{listen_address, public_url_of};

/// The default of `--http-port`.
const HTTP_PORT: u16 = 8080;

fn options(nodes: u64) -> UpOptions {
    let command = UpOptions::augment_args(clap::Command::new("up"));
    let matches = command.get_matches_from(["up", "--http-port=0", &format!("--nodes={nodes}")]);
    UpOptions::from_arg_matches(&matches).unwrap()
}

#[test]
fn a_wished_port_that_is_taken_is_replaced_and_all_ports_differ() {
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, port::choose_free().unwrap())).unwrap();
    let wished = taken.local_addr().unwrap().port();
    let folder = tempfile::tempdir().unwrap();
    let layout = Layout::of(folder.path(), &UpOptions { http_port: wished, ..options(3) }).unwrap();
    assert_ne!(layout.nodes[0].http, wished);
    let of_nodes = layout.nodes.iter().flat_map(|node| [node.http, node.peer]);
    let ports: BTreeSet<u16> = of_nodes.chain([layout.kafka_port, layout.postgres_port]).collect();
    assert_eq!(ports.len(), 8);
}

#[test]
fn ports_are_chosen_once_and_kept() {
    let folder = tempfile::tempdir().unwrap();
    let first = Layout::of(folder.path(), &options(3)).unwrap();
    assert_eq!(Layout::of(folder.path(), &options(3)).unwrap(), first);
    let error = Layout::of(folder.path(), &options(5)).unwrap_err().to_string();
    assert!(error.contains("--nodes 3"), "{error}");
}

#[test]
fn a_port_taken_by_somebody_else_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let layout = Layout::of(folder.path(), &options(1)).unwrap();
    let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, layout.kafka_port)).unwrap();
    let error = layout.check_free(folder.path()).unwrap_err().to_string();
    assert!(error.contains(&layout.kafka_port.to_string()), "{error}");
}

#[test]
fn the_public_address_is_the_root_of_a_host() {
    for text in ["https://clicks.example.com", "HTTPS://Clicks.example.com:8443/", "http://127.0.0.1:8080"] {
        assert!(public_url_of(text).is_ok(), "{text}");
    }
    for text in ["", "clicks.example.com", "localhost:8080", "https://example.com/clicks", "https://me:hunter2@a.b"] {
        let refusal = public_url_of(text).unwrap_err().to_string();
        assert!(refusal.contains("address") && !refusal.contains("hunter2"), "{refusal}");
    }
}

#[test]
fn other_hosts_reach_the_port_only_with_a_certificate_or_by_a_setting() {
    let public_url = public_url_of("https://clicks.example.com").unwrap();
    let certificate = "tls_certificate = 'a'\ntls_key = 'b'";
    for (settings, http_port, expected) in [
        ("", HTTP_PORT, Some("127.0.0.1:8080")),
        ("", 0, None),
        (certificate, HTTP_PORT, Some("0.0.0.0:443")),
        (certificate, 8443, Some("0.0.0.0:8443")),
        ("insecure = true\nhttp_listen = '10.0.0.1:80'", HTTP_PORT, Some("10.0.0.1:80")),
    ] {
        let settings = Config::from_toml(&format!("access.file = 'f'\n[node]\n{settings}")).unwrap();
        assert_eq!(listen_address(&settings, &public_url, http_port).as_deref(), expected);
    }
}
