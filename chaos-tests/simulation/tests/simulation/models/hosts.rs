use std::sync::Arc;

use clicktally_proto::identity::ids::NodeId;
use clicktally_simulation::edition::Story;
use clicktally_simulation::nodes::hosts::{Hosts, TICK};
use clicktally_simulation::nodes::world::World;
use clicktally_simulation::random::Seed;
use parking_lot::Mutex;
use tokio::time::sleep;

#[test]
fn a_frozen_host_does_nothing_and_its_time_passes() {
    let world = Arc::new(World::new(Story::newest(1)));
    let mut hosts = Hosts::new(Arc::clone(&world), Seed(1).stream("hosts"));
    let woken: Arc<Mutex<Vec<(NodeId, u128)>>> = Arc::default();
    for node in [1, 2] {
        let (world, woken) = (Arc::clone(&world), Arc::clone(&woken));
        hosts.start(node, async move {
            loop {
                sleep(10 * TICK).await;
                // Also outside the set, as openraft's tasks are.
                let (world, woken) = (Arc::clone(&world), Arc::clone(&woken));
                tokio::spawn(async move { woken.lock().push((node, world.elapsed().as_millis())) });
            }
        });
    }
    (0..25).for_each(|_| hosts.tick());
    hosts.freeze(1);
    (0..100).for_each(|_| hosts.tick());
    hosts.thaw(1);
    (0..20).for_each(|_| hosts.tick());
    let of = |node| woken.lock().iter().filter(|(at, _)| *at == node).map(|(_, ms)| *ms).collect::<Vec<_>>();
    assert_eq!(of(2), (1..=14).map(|n| 10 * n).collect::<Vec<_>>());
    let [before @ .., late, next] = &of(1)[..] else { panic!("{:?}", of(1)) };
    assert_eq!(before, [10, 20]);
    assert!((125..=126).contains(late) && (135..=136).contains(next), "{late} {next}");
}
