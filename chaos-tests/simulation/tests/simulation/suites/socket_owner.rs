use clicktally_chaos::peer_links::socket_owner::inode;

#[test]
fn a_socket_is_found_by_both_of_its_ports() {
    let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n\
                 0: 0100007F:3A98 0100007F:C350 01 00000000:00000000 00:00000000 00000000     0        0 11 1 0 20\n\
                 1: 0100007F:C350 0100007F:3A98 01 00000000:00000000 00:00000000 00000000     0        0 12 1 0 20\n";
    assert_eq!(inode(table, 50_000, 15_000), Some(12));
    assert_eq!(inode(table, 15_000, 50_000), Some(11));
    assert_eq!(inode(table, 50_000, 15_001), None);
}
