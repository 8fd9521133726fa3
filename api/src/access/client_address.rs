//! The address of a client behind proxies. Pure.
//!
//! Each proxy adds the address of its own client at the end of a header, and what precedes that is anyone's claim. So a
//! header is read from its end, and an entry is believed only if one of our proxies has added it. Those are the first
//! `[capture] trusted_proxies` hops, and beyond them every hop with a private address, because no stranger on the
//! internet has one. So a proxy in our own network needs no declaration, and a stranger's claim is never reached.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use axum::http::request::Parts;
use clicktally_fraud_marks::sender::is_private;

use super::own_machine::{has_proxy_header, peer_of, require_direct};

const FORWARDED_FOR: &str = "x-forwarded-for";
const FORWARDED: &str = "forwarded";
const REAL_IP: &str = "x-real-ip";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Client {
    /// The farthest address that is believed. If no proxy names the client, it is that of a proxy.
    pub(crate) address: IpAddr,
    /// A program of this machine has called directly. No header can claim that.
    pub(crate) is_local: bool,
    /// A header names the address, and no proxy is declared. A proxy that only passes headers on looks the same.
    pub(crate) is_unvouched: bool,
    pub(crate) fault: Option<ProxyFault>,
}

/// Why the address may not be the visitor's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProxyFault {
    /// A public address names another before it. It is an undeclared CDN, or a visitor's own claim.
    Undeclared,
    /// A proxy has not added its client to `X-Forwarded-For`, or there are fewer proxies than declared.
    MissingAddress,
    /// Two headers name different visitors, and no declaration says which one the proxy writes. One is forged.
    Conflict,
}

/// How far one header leads.
#[derive(Debug, Clone, Copy)]
struct Trail {
    address: IpAddr,
    /// How many entries are believed.
    hops: usize,
    /// The next entry, which is not believed, is a public address.
    goes_on: bool,
}

impl Client {
    /// `proxies`: how many are declared.
    pub(crate) fn of(request: &Parts, proxies: usize) -> Client {
        let (peer, is_local) = (peer_of(request), require_direct(request).is_ok());
        let client =
            |address, fault| Client { address, is_local, is_unvouched: proxies == 0 && address != peer, fault };
        let follow = |header| Trail::follow(peer, proxies, entries(request, header));
        let listed = follow(FORWARDED_FOR);
        // Declared proxies write this header, and may pass a visitor's other headers on.
        if proxies > 0 && listed.hops > 0 {
            return client(listed.address, listed.fault(proxies));
        }
        let trails = [listed, follow(FORWARDED), follow(REAL_IP)];
        let named = || trails.iter().filter(|trail| trail.hops > 0);
        let public = || named().filter(|trail| !is_private(trail.address));
        match public().chain(named()).next() {
            Some(first) if public().any(|other| other.address != first.address) => {
                client(peer, Some(ProxyFault::Conflict))
            }
            first if proxies > 0 => client(first.map_or(peer, |first| first.address), Some(ProxyFault::MissingAddress)),
            Some(first) => client(first.address, first.fault(0)),
            None => {
                // A proxy on this machine may add nothing that tells it from a program, so loopback names no visitor.
                let is_hidden = is_private(peer) && has_proxy_header(request) || peer.is_loopback();
                let undeclared = trails.iter().find_map(|trail| trail.fault(0));
                client(peer, is_hidden.then_some(ProxyFault::MissingAddress).or(undeclared))
            }
        }
    }

    /// `None` if the address is only that of a proxy, whose visitors must not be judged as one.
    pub(crate) fn visitor(self) -> Option<IpAddr> {
        let is_unnamed = matches!(self.fault, Some(ProxyFault::MissingAddress | ProxyFault::Conflict));
        (!(is_unnamed && is_private(self.address))).then_some(self.address)
    }

    pub(crate) fn has_forged_address(self) -> bool {
        self.fault == Some(ProxyFault::Conflict)
    }
}

impl Trail {
    /// `entries`: the last one first.
    fn follow(peer: IpAddr, proxies: usize, entries: impl Iterator<Item = Option<IpAddr>>) -> Trail {
        let mut trail = Trail { address: peer, hops: 0, goes_on: false };
        for address in entries.map_while(|entry| entry) {
            if trail.hops >= proxies && !is_private(trail.address) {
                return Trail { goes_on: !is_private(address) && address != trail.address, ..trail };
            }
            trail = Trail { address, hops: trail.hops + 1, goes_on: false };
        }
        trail
    }

    fn fault(self, proxies: usize) -> Option<ProxyFault> {
        (self.hops < proxies).then_some(ProxyFault::MissingAddress).or(self.goes_on.then_some(ProxyFault::Undeclared))
    }
}

/// The entries of a header from its end. `None` for one that is no address, such as `unknown`.
///
/// A line is read as bytes and from its end, so that nothing a visitor writes can spoil the entry of a proxy.
fn entries<'a>(request: &'a Parts, header: &'static str) -> impl Iterator<Item = Option<IpAddr>> + 'a {
    let lines = request.headers.get_all(header).into_iter().rev();
    lines.flat_map(|line| parts_from_end(line.as_bytes(), b',')).map(move |entry| match header {
        // RFC 7239: for="[2001:db8::1]:443";proto=https
        FORWARDED => parts_from_end(entry, b';').find_map(|pair| {
            let (name, value) = pair.trim_ascii().split_at_checked("for=".len())?;
            address_in(value).filter(|_| name.eq_ignore_ascii_case(b"for="))
        }),
        _ => address_in(entry),
    })
}

/// A separator between quotes separates nothing.
fn parts_from_end(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let mut is_quoted = false;
    text.rsplit(move |byte| {
        is_quoted ^= *byte == b'"';
        *byte == separator && !is_quoted
    })
}

fn address_in(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry).ok()?.trim().trim_matches('"');
    // Azure's gateways and Amazon's load balancers can add the client's port.
    let with_port = || text.parse::<SocketAddr>().ok().map(|address| address.ip());
    text.trim_matches(['[', ']']).parse().ok().or_else(with_port).map(|address: IpAddr| address.to_canonical())
}

/// What counts as one client: an IPv4 address, or the /64 network that one IPv6 client gets.
pub fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use proptest::prelude::*;

    use super::super::own_machine::tests::head;
    use super::ProxyFault::{Conflict, MissingAddress, Undeclared};
    use super::*;

    const PROXY: &str = "10.0.0.9";
    const VISITOR: &str = "203.0.113.7";

    /// A client that calls from this address without a proxy.
    pub(crate) fn client_at(address: &str) -> Client {
        Client::of(&head(address, &[]), 0)
    }

    fn found(peer: &str, proxies: usize, lines: &[&str]) -> (String, Option<ProxyFault>) {
        let client = Client::of(&head(peer, lines), proxies);
        (client.address.to_string(), client.fault)
    }

    #[test]
    fn a_proxy_of_our_own_network_names_the_visitor_without_a_declaration() {
        for lines in [
            &["x-forwarded-for: 203.0.113.7"][..],
            &["x-forwarded-for: 203.0.113.7:51234, 10.0.0.1"],
            &["x-forwarded-for: 192.168.1.5, 203.0.113.7", "x-forwarded-for: 10.0.0.1"],
            &["x-real-ip: 203.0.113.7"],
            &["x-real-ip: 203.0.113.7", "x-forwarded-for: 203.0.113.7"],
            &["x-real-ip: 10.0.0.1", "x-forwarded-for: 203.0.113.7, 10.0.0.1"],
            &["forwarded: proto=https;For=\"203.0.113.7:80\", for=10.0.0.1"],
            &["forwarded: for=\", for=203.0.113.7;host=\"a,for=192.0.2.1;\""],
        ] {
            for peer in [PROXY, "127.0.0.1"] {
                assert_eq!(found(peer, 0, lines), (VISITOR.to_owned(), None), "{lines:?}");
            }
        }
        for entry in ["2001:db8::1", "[2001:db8::1]", "[2001:db8::1]:443"] {
            assert_eq!(found(PROXY, 0, &[&format!("x-forwarded-for: {entry}")]).0, "2001:db8::1");
        }
    }

    #[test]
    fn a_wrong_number_of_proxies_gives_the_nearest_address_and_the_reason() {
        const CDN: &str = "198.51.100.1";
        for (peer, proxies, line, address, fault) in [
            (PROXY, 2, "x-forwarded-for: 203.0.113.7, 198.51.100.1", VISITOR, None),
            (CDN, 1, "x-forwarded-for: 203.0.113.7", VISITOR, None),
            (PROXY, 1, "x-forwarded-for: 203.0.113.7, 10.0.0.1", VISITOR, None),
            (PROXY, 1, "x-forwarded-for: 203.0.113.7, 198.51.100.1", CDN, Some(Undeclared)),
            (CDN, 0, "x-forwarded-for: 203.0.113.7", CDN, Some(Undeclared)),
            (PROXY, 3, "x-forwarded-for: 203.0.113.7", VISITOR, Some(MissingAddress)),
            (PROXY, 1, "x-real-ip: 203.0.113.7", VISITOR, Some(MissingAddress)),
            (VISITOR, 1, "accept: */*", VISITOR, Some(MissingAddress)),
            (PROXY, 0, "x-forwarded-for: 203.0.113.7, unknown", PROXY, Some(MissingAddress)),
            (PROXY, 0, "x-forwarded-proto: https", PROXY, Some(MissingAddress)),
            ("127.0.0.1", 0, "host: clicks.example.com", "127.0.0.1", Some(MissingAddress)),
            ("127.0.0.1", 0, "host: 127.0.0.1:8080", "127.0.0.1", Some(MissingAddress)),
            (PROXY, 0, "host: clicks.example.com", PROXY, None),
        ] {
            assert_eq!(found(peer, proxies, &[line]), (address.to_owned(), fault), "{peer} {proxies} {line}");
        }
    }

    #[test]
    fn a_second_header_is_ignored_behind_a_declared_proxy_and_is_a_conflict_behind_another() {
        for forged in ["x-real-ip: 192.0.2.1", "forwarded: for=192.0.2.1"] {
            let lines = ["x-forwarded-for: 203.0.113.7", forged];
            assert_eq!(found(PROXY, 1, &lines), (VISITOR.to_owned(), None));
            assert_eq!(found(PROXY, 0, &lines), (PROXY.to_owned(), Some(Conflict)));
        }
    }

    #[test]
    fn no_header_makes_a_client_a_program_of_this_machine() {
        assert!(client_at("127.0.0.1").is_local);
        for (peer, proxies) in [("127.0.0.1", 0), ("127.0.0.1", 1), (VISITOR, 1)] {
            assert!(!Client::of(&head(peer, &["x-forwarded-for: 127.0.0.1"]), proxies).is_local);
        }
    }

    proptest! {
        #[test]
        fn nothing_that_a_visitor_sends_in_the_header_changes_its_address(
            forged in "([é\",; ]|unknown|127\\.0\\.0\\.1|10\\.0\\.0\\.1|192\\.0\\.2\\.1){0,8}", proxies in 0..=1_usize,
        ) {
            let appended = format!("x-forwarded-for: {forged}, {VISITOR}");
            prop_assert_eq!(found(PROXY, proxies, &[&appended]).0, VISITOR);
            prop_assert_eq!(found(VISITOR, 0, &[&format!("x-forwarded-for: {forged}")]).0, VISITOR);
        }
    }
}
