//! When a part of a node counts as halted.

use std::sync::Arc;

use clicktally_ports::HaltedParts;
use clicktally_proto::clock::{ManualClock, SystemClock};
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::retry::HALT_PAUSE;

use crate::metrics::metric;

fn shown(halts: &Halts) -> Vec<(String, Option<u64>, String)> {
    HaltedParts::halted(halts).into_iter().map(|part| (part.part, part.number, part.reason)).collect()
}

#[test]
fn a_part_is_shown_with_its_newest_reason_until_it_works() {
    let halts = Halts::new(Arc::new(SystemClock));
    let (shard, archive) = (Part::Shard(ShardId(9_003)), Part::Archive);
    let gauge = || metric(r#"clicktally_halted{number="9003",part="shard"}"#);
    halts.works(archive);
    halts.halted(shard, &"offset 7 is lost");
    halts.halted(shard, &"offset 8 is lost");
    halts.halted(archive, &"no bucket");
    let lost = ("shard".to_owned(), Some(9_003), "offset 8 is lost".to_owned());
    assert_eq!(shown(&halts), [lost.clone(), ("archive".to_owned(), None, "no bucket".to_owned())]);
    assert_eq!(gauge(), 1, "twice noted, halted once");
    halts.works(archive);
    assert_eq!(shown(&halts), [lost]);
    halts.works(shard);
    assert_eq!((shown(&halts), gauge()), (vec![], 0));
}

#[test]
fn idle_rounds_between_two_errors_do_not_end_a_halt() {
    let clock = Arc::new(ManualClock::default());
    let halts = Halts::new(clock.clone());
    let is_halted_after_a_pause = || {
        clock.advance(HALT_PAUSE);
        halts.seems_to_work(Part::Credits);
        !shown(&halts).is_empty()
    };
    for _ in 0..3 {
        halts.halted(Part::Credits, &"a batch is damaged");
        assert!(is_halted_after_a_pause());
    }
    assert!(!is_halted_after_a_pause());
}

#[tokio::test]
async fn a_task_that_panics_halts_its_part_and_one_that_ends_does_not() {
    let halts = Arc::new(Halts::new(Arc::new(SystemClock)));
    assert_eq!(halts.supervise(Part::Presence, async { 7 }).await, 7);
    assert_eq!(shown(&halts), []);
    let held = Arc::clone(&halts);
    let ended = tokio::spawn(async move { held.supervise(Part::Presence, async { panic!("a mistake") }).await });
    assert!(ended.await.unwrap_err().is_panic());
    assert_eq!(shown(&halts)[0].0, "presence");
}
