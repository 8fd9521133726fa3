//! The address of a client behind proxies.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use axum::http::HeaderMap;

const FORWARDED_FOR: &str = "x-forwarded-for";

/// `peer`: the other end of the connection. `proxies`: how many proxies of ours stand before this node. Each of them
/// adds the address of its own client at the end of the header, so what stands before those is anyone's claim.
pub fn client_address(peer: IpAddr, headers: &HeaderMap, proxies: usize) -> Option<IpAddr> {
    if proxies == 0 {
        return Some(peer.to_canonical());
    }
    let lines = headers.get_all(FORWARDED_FOR).into_iter().filter_map(|line| line.to_str().ok());
    let added: Vec<&str> = lines.flat_map(|line| line.split(',')).collect();
    let client = added.len().checked_sub(proxies).and_then(|place| added.get(place))?;
    // Azure's gateways and Amazon's load balancers can add the client's port.
    let client = client.trim();
    let with_port = || client.parse::<SocketAddr>().ok().map(|address| address.ip());
    client.trim_matches(['[', ']']).parse().ok().or_else(with_port).map(|address: IpAddr| address.to_canonical())
}

/// What counts as one client: an IPv4 address, or the /64 network that one IPv6 client gets.
pub fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 9));

    #[test]
    fn only_what_our_own_proxies_added_is_believed() {
        let address = |lines: &[&str], proxies| {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(FORWARDED_FOR, line.parse().unwrap());
            }
            client_address(PEER, &headers, proxies).map(|address| address.to_string())
        };
        let [client, proxy] = ["203.0.113.7", "10.0.0.1"];
        assert_eq!(address(&["1.2.3.4"], 0).as_deref(), Some("10.0.0.9"));
        assert_eq!(address(&[client], 1).as_deref(), Some(client));
        assert_eq!(address(&["1.2.3.4", &format!("{client}, {proxy}")], 2).as_deref(), Some(client));
        assert_eq!(address(&[client], 2), None, "a request that came past a proxy");
        assert_eq!(address(&["unknown"], 1), None);
        assert_eq!(address(&["203.0.113.7:51234"], 1).as_deref(), Some(client));
        for line in ["2001:db8::1", "[2001:db8::1]", "[2001:db8::1]:443"] {
            assert_eq!(address(&[line], 1).as_deref(), Some("2001:db8::1"));
        }
    }
}
