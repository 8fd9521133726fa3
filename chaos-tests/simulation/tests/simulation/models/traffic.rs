use clicktally_proto::click::record::Click;
use clicktally_proto::click::view::decode_record_owned;
use clicktally_proto::event_time::EventTimeRules;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_simulation::edition::Story;
use clicktally_simulation::traffic::{Produced, Traffic, TrafficPlan};

fn run(seed: u64) -> Vec<Produced> {
    let story = Story::newest(seed);
    let plan = TrafficPlan { garbage: 100, misrouted: 100, repeats: 300, ..TrafficPlan::draw(story.seed, 16) };
    let mut traffic = Traffic::new(story, plan, Partitioner::new(1), EventTimeRules::default());
    (0..100).flat_map(|tick| traffic.tick(1_800_000_000_000 + tick * 500)).collect()
}

#[test]
fn a_seed_says_every_byte() {
    let bytes = |seed| run(seed).into_iter().map(|record| (record.shard, record.value)).collect::<Vec<_>>();
    assert_eq!(bytes(3), bytes(3));
    assert_ne!(bytes(3), bytes(4));
}

#[test]
fn there_are_repeats_garbage_and_records_in_the_wrong_partition() {
    let records = run(5);
    let clicks: Vec<(ShardId, Click)> = records
        .iter()
        .flat_map(|record| {
            decode_record_owned(&record.value).unwrap_or_default().into_iter().map(|c| (record.shard, c))
        })
        .collect();
    let mut ids: Vec<u64> = clicks.iter().map(|(_, click)| click.click_id).collect();
    ids.sort_unstable();
    ids.dedup();
    assert!(ids.len() < clicks.len());
    assert!(records.iter().any(|record| record.ids.is_empty()));
    let own = |click: &Click| Partitioner::new(1).shard(click.campaign_id, click.id());
    assert!(clicks.iter().any(|(shard, click)| own(click) != *shard));
}
