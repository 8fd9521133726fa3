//! The address that a new link begins with.

use clicktally_program::cli::link_address::{Addresses, chosen};

#[test]
fn only_an_address_that_no_visitor_reaches_is_replaced() {
    let public = "https://clicks.example.com";
    for (asked, is_admin_port, told, expected) in [
        ("https://node1.example.com:9443", true, public, public),
        ("http://[::1]:8080", false, public, public),
        ("https://t.brand.example", false, public, "https://t.brand.example"),
        ("http://localhost:9000", false, "http://127.0.0.1:8080", "http://localhost:9000"),
    ] {
        assert_eq!(chosen(asked, Addresses { public_url: Some(told.to_owned()), is_admin_port }), expected);
    }
}
