//! How many connections one client address may keep open. Pure, but for the lock around it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use clicktally_fraud_marks::sender::is_private;
use parking_lot::Mutex;

use super::client_address::network_of;

/// Many times what the pools of one ad server need, and far from what the files of a process allow.
const CONNECTIONS_PER_ADDRESS_MAX: usize = 256;

#[derive(Debug, Default)]
pub struct ConnectionPlaces {
    /// An entry is as old as its connections.
    by_network: Mutex<BTreeMap<IpAddr, usize>>,
}

/// Dropping it frees the place.
#[derive(Debug)]
pub struct Place {
    places: Arc<ConnectionPlaces>,
    network: IpAddr,
}

impl ConnectionPlaces {
    /// `None`: the address has as many connections as it may. A private address may have any number, because it may be
    /// a proxy with a connection for each visitor.
    pub fn take(self: &Arc<ConnectionPlaces>, address: IpAddr) -> Option<Place> {
        let network = network_of(address);
        let mut by_network = self.by_network.lock();
        let open = by_network.entry(network).or_default();
        if *open >= CONNECTIONS_PER_ADDRESS_MAX && !is_private(address) {
            return None;
        }
        *open += 1;
        Some(Place { places: Arc::clone(self), network })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut by_network = self.places.by_network.lock();
        if let Some(open) = by_network.get_mut(&self.network) {
            *open -= 1;
            if *open == 0 {
                by_network.remove(&self.network);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_its_places_and_a_closed_connection_frees_one() {
        let places = Arc::new(ConnectionPlaces::default());
        let take = |address: &str| places.take(address.parse().unwrap());
        let mut open: Vec<Place> = (0..CONNECTIONS_PER_ADDRESS_MAX).map(|_| take("2001:db8::1").unwrap()).collect();
        assert!(take("2001:db8::2").is_none(), "the same network");
        assert!(take("203.0.113.7").is_some());
        open.pop();
        open.push(take("2001:db8::2").unwrap());
        assert!(take("2001:db8::1").is_none());
        for proxy in ["127.0.0.1", "10.0.0.9"] {
            open.extend((0..=CONNECTIONS_PER_ADDRESS_MAX).map(|_| take(proxy).unwrap()));
        }
        drop(open);
        assert!(places.by_network.lock().is_empty());
    }
}
