use std::time::Duration;

use bytes::Bytes;
use clicktally_simulation::nodes::wire::{DATAGRAMS_QUEUED_MAX, LinkWeather, Wire};
use clicktally_simulation::random::Seed;
use tokio::sync::mpsc;

const LATE: Duration = Duration::from_millis(10);

fn received(inbox: &mut mpsc::Receiver<Bytes>) -> usize {
    std::iter::from_fn(|| inbox.try_recv().ok()).count()
}

#[test]
fn a_datagram_takes_its_time_and_comes_once_not_at_all_or_twice() {
    let mut wire = Wire::new(Seed(1).stream("network"));
    let mut inbox = wire.bind(2);
    let datagram = Bytes::from_static(b"x");
    wire.send(Duration::ZERO, 1, 2, &datagram);
    wire.deliver(Duration::ZERO);
    assert_eq!(received(&mut inbox), 0, "nothing is there at once");
    wire.deliver(LATE);
    assert_eq!(received(&mut inbox), 1);
    wire.cut.insert((1, 2));
    wire.send(LATE, 1, 2, &datagram);
    wire.send(LATE, 3, 2, &datagram);
    wire.links.insert((3, 2), LinkWeather { doubled: 1_000, ..LinkWeather::default() });
    wire.send(LATE, 3, 2, &datagram);
    wire.links.insert((3, 2), LinkWeather { lost: 1_000, ..LinkWeather::default() });
    wire.send(LATE, 3, 2, &datagram);
    wire.deliver(2 * LATE);
    assert_eq!(received(&mut inbox), 3, "one as it is and one twice");
}

#[test]
fn what_a_life_has_not_read_dies_with_it() {
    let mut wire = Wire::new(Seed(1).stream("network"));
    let former = wire.bind(2);
    for _ in 0..2 * DATAGRAMS_QUEUED_MAX {
        wire.send(Duration::ZERO, 1, 2, &Bytes::new());
    }
    wire.deliver(LATE);
    assert_eq!(former.len(), DATAGRAMS_QUEUED_MAX, "the rest is lost");
    assert_eq!(received(&mut wire.bind(2)), 0);
}
