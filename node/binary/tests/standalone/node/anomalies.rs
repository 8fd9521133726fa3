//! Which spikes and drops raise an alarm.

use std::collections::BTreeSet;

use clicktally_anomaly::{Episode, HOUR_S, Kind};
use clicktally_database::anomalies::Series;
use clicktally_database::anomalies::counts::Counts;
use clicktally_node::jobs::anomalies::watchlist::{STEP_S, Watchlist};
use clicktally_proto::identity::ids::CampaignId;

const NOW_S: i64 = 500_000 * HOUR_S;
const LARGE: Series = Series::Campaign(1);
const SMALL: Series = Series::Campaign(2);

/// Five days of 900 and 100 clicks in each interval.
fn learned(mut list: Watchlist) -> Watchlist {
    for (series, clicks) in [(LARGE, 900), (SMALL, 100), (Series::Cluster, 1_000)] {
        let hours: Vec<(i64, u64)> = (-120..0).map(|hour| (NOW_S + hour * HOUR_S, 12 * clicks)).collect();
        list.add(series, &hours, NOW_S, &BTreeSet::new());
    }
    list
}

/// The episodes of the next three hours, in which the large campaign has these clicks.
fn episodes(mut list: Watchlist, large: u64, outages: &BTreeSet<i64>) -> BTreeSet<(Series, Kind, i64)> {
    let counts = Counts::from([(LARGE, large), (SMALL, 100), (Series::Cluster, large + 100)]);
    let changed = (0..36).flat_map(|step| list.judge(NOW_S + step * STEP_S, &counts, outages));
    changed.map(|(series, episode)| (series, episode.kind, episode.start_s)).collect()
}

fn kinds(list: Watchlist, large: u64, outages: &BTreeSet<i64>) -> Vec<(Series, Kind)> {
    episodes(list, large, outages).into_iter().map(|(series, kind, _)| (series, kind)).collect()
}

fn held(campaign: CampaignId) -> Watchlist {
    let mut list = learned(Watchlist::default());
    list.note_held(vec![campaign], NOW_S + 3 * HOUR_S);
    list
}

#[test]
fn a_stop_is_one_drop_unless_we_have_caused_it() {
    let (none, dropped) = (BTreeSet::new(), vec![(Series::Cluster, Kind::Drop), (LARGE, Kind::Drop)]);
    assert_eq!(kinds(learned(Watchlist::default()), 900, &none), []);
    assert_eq!(kinds(learned(Watchlist::default()), 0, &none), dropped);
    assert_eq!(kinds(held(2), 0, &none), dropped, "another campaign's hold is no excuse");
    assert_eq!(kinds(held(1), 0, &none), []);
    let outage = (0..180).map(|minute| NOW_S + minute * 60).collect();
    assert_eq!(kinds(learned(Watchlist::default()), 0, &outage), []);
}

#[test]
fn a_held_campaign_has_spikes_and_a_new_one_has_none() {
    assert_eq!(kinds(held(1), 9_000, &BTreeSet::new()), [(Series::Cluster, Kind::Spike), (LARGE, Kind::Spike)]);
    let mut list = Watchlist::default();
    list.add(LARGE, &[(NOW_S - HOUR_S, 12)], NOW_S, &BTreeSet::new());
    assert_eq!(kinds(list, 9_000, &BTreeSet::new()), []);
}

#[test]
fn the_end_of_a_long_pause_is_no_spike() {
    let (mut list, pause_s) = (learned(Watchlist::default()), 12 * 24 * HOUR_S);
    list.note_held(vec![2], NOW_S + pause_s);
    for step in 0..(pause_s + 2 * HOUR_S) / STEP_S {
        let small = if step * STEP_S < pause_s { 0 } else { 100 };
        let counts = Counts::from([(LARGE, 900), (SMALL, small), (Series::Cluster, 900 + small)]);
        assert_eq!(list.judge(NOW_S + step * STEP_S, &counts, &BTreeSet::new()), [], "step {step}");
    }
}

#[test]
fn the_next_owner_continues_an_open_episode() {
    let counts = Counts::from([(LARGE, 9_000), (SMALL, 100), (Series::Cluster, 1_000)]);
    let (_, spike) = learned(Watchlist::default()).judge(NOW_S, &counts, &BTreeSet::new()).remove(0);
    let drop = Episode { kind: Kind::Drop, start_s: NOW_S - 1_800, last_s: NOW_S - 900, ..spike };
    let open = vec![(LARGE, Episode { start_s: NOW_S - HOUR_S, last_s: NOW_S, ..spike }), (LARGE, drop)];
    let found = episodes(learned(Watchlist::resuming(open, NOW_S)), 9_000, &BTreeSet::new());
    let starts: Vec<i64> = found.iter().filter(|found| found.0 == LARGE).map(|found| found.2).collect();
    assert_eq!(starts, [NOW_S - HOUR_S]);
}
