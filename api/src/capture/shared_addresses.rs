//! Counts the clicks that come from a few private addresses. Those are the addresses of a proxy that hides its clients.
//!
//! An address is *shared* if it is among the last 32 private ones that were new. So nearly all clicks through a few
//! proxies are shared, and few of those from a large intranet. A known address costs no lock and no write.

use std::net::IpAddr;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use clicktally_fraud_marks::sender::is_private;
use clicktally_metrics::{FIXED, registered};
use prometheus::{IntCounter, IntCounterVec, Opts};

const ADDRESSES_MAX: usize = 32;

pub(crate) static CLIENT_CLICKS: LazyLock<ClientClicks> = LazyLock::new(|| {
    let help = "Clicks of links and of senders without a token, by whether they come from a few private addresses";
    let options = Opts::new("clicktally_capture_client_clicks_total", help);
    ClientClicks::new(&registered(IntCounterVec::new(options, &["address"]).expect(FIXED)))
});

pub(crate) struct ClientClicks {
    shared: IntCounter,
    other: IntCounter,
    /// A ring of the last 64 bits of private addresses. A race may lose one, which miscounts one request.
    recent: [AtomicU64; ADDRESSES_MAX],
    next: AtomicUsize,
}

impl ClientClicks {
    fn new(clicks: &IntCounterVec) -> ClientClicks {
        ClientClicks {
            shared: clicks.with_label_values(&["shared"]),
            other: clicks.with_label_values(&["other"]),
            recent: std::array::from_fn(|_| AtomicU64::new(0)),
            next: AtomicUsize::new(0),
        }
    }

    pub(crate) fn count(&self, client: IpAddr, clicks: usize) {
        let counter = if is_private(client) && self.remember(client) { &self.shared } else { &self.other };
        counter.inc_by(u64::try_from(clicks).unwrap_or(u64::MAX));
    }

    /// Returns whether the address was known.
    fn remember(&self, address: IpAddr) -> bool {
        let bits = match address {
            IpAddr::V4(address) => u64::from(address.to_bits()),
            IpAddr::V6(address) => address.to_bits() as u64,
        };
        let is_known = self.recent.iter().any(|known| known.load(Ordering::Relaxed) == bits);
        if !is_known {
            self.recent[self.next.fetch_add(1, Ordering::Relaxed) % ADDRESSES_MAX].store(bits, Ordering::Relaxed);
        }
        is_known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_private_addresses_are_shared_and_an_intranet_or_a_public_address_is_not() {
        let shared_and_other = |network: &str, hosts: usize| {
            let clicks = ClientClicks::new(&IntCounterVec::new(Opts::new("clicks", "help"), &["address"]).unwrap());
            for request in 0..1_000 {
                clicks.count(format!("{network}{}", 1 + request % hosts).parse().unwrap(), 2);
            }
            (clicks.shared.get(), clicks.other.get())
        };
        for network in ["10.80.0.", "100.64.0.", "127.0.0.", "fd00::"] {
            assert_eq!(shared_and_other(network, 6), (1_988, 12), "{network}");
            assert_eq!(shared_and_other(network, 200), (0, 2_000), "{network}");
        }
        assert_eq!(shared_and_other("203.0.113.", 1), (0, 2_000));
    }
}
