use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};

use clicktally_embedded::port::{below_ephemeral, choose, choose_free, nth};

#[test]
fn ports_lie_below_the_ephemeral_range_of_the_kernel() {
    assert_eq!(below_ephemeral(Some("32768\t60999\n")), Some(15_000..30_000));
    assert_eq!(below_ephemeral(Some("20000 65535")), Some(15_000..20_000));
    assert_eq!(below_ephemeral(None), Some(15_000..30_000), "another kernel than Linux");
    assert_eq!(below_ephemeral(Some("1024 65535")), None, "the kernel leaves no room");
}

#[test]
fn one_process_tries_every_port_once_and_two_begin_apart() {
    let ports = 15_000..30_000;
    let tried: BTreeSet<u16> = (0..u32::from(ports.end - ports.start)).map(|step| nth(&ports, 4_711, step)).collect();
    assert_eq!(tried.len(), ports.len());
    assert!(tried.iter().all(|port| ports.contains(port)));
    let begins = |process| nth(&ports, process, 0);
    assert!((4_711..4_800).all(|process| begins(process).abs_diff(begins(process + 1)) > 100));
}

#[test]
fn a_port_is_not_chosen_twice_although_nothing_has_bound_it_yet() {
    let chosen: BTreeSet<u16> = (0..20).map(|_| choose_free().unwrap()).collect();
    assert_eq!(chosen.len(), 20);
}

#[test]
fn a_service_keeps_its_port_while_that_is_free() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("port");
    let first = choose(None, &file).unwrap();
    assert_eq!(choose(None, &file).unwrap(), first);
    let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, first)).unwrap();
    assert_ne!(choose(None, &file).unwrap(), first);
}

#[test]
fn a_port_file_that_was_cut_is_ignored() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("port");
    std::fs::write(&file, "1532").unwrap();
    assert_ne!(choose(None, &file).unwrap(), 1532);
}
