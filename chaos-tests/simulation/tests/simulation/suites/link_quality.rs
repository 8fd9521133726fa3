use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_chaos::peer_links::quality::{LinkQuality, Qualities};

#[test]
fn a_slow_network_that_recovers_leaves_a_partition_as_it_was() {
    let cut = LinkQuality { is_cut: true, ..LinkQuality::default() };
    let slow = LinkQuality { delay: Duration::from_millis(25), ..LinkQuality::default() };
    let mut qualities = Qualities { everywhere: slow, links: BTreeMap::from([((1, 2), cut)]) };
    assert_eq!((qualities.of((1, 2)), qualities.of((2, 1))), (LinkQuality { is_cut: true, ..slow }, slow));
    qualities.everywhere = LinkQuality::default();
    assert_eq!((qualities.of((1, 2)), qualities.of((2, 1))), (cut, LinkQuality::default()));
}
