//! This node's build, and its view of the members and groups, updated by each scrape.
//!
//! Every node shows them, and they do not wait for a checkpoint. So they keep moving while counting has stalled.

use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::Duration;

use clicktally_metrics::{FIXED, registered};
use clicktally_proto::command::COMMAND_LEVEL;
use clicktally_proto::identity::ids::NodeId;
use clicktally_raft_store::group::Group;
use clicktally_state::liveness::HeartbeatView;
use prometheus::{Gauge, GaugeVec, Opts};

use crate::state::ApiState;

/// A capture node without a replica calls every second.
const CAPTURE_SILENCE_MAX: Duration = Duration::from_secs(10);

struct Gauges {
    node_id: Gauge,
    peer_absent: GaugeVec,
    voters: GaugeVec,
    voters_present: GaugeVec,
    staleness_seconds: GaugeVec,
    watermark_lag_seconds: GaugeVec,
    lag_clicks: GaugeVec,
    state_bytes_max: GaugeVec,
}

static GAUGES: LazyLock<Gauges> = LazyLock::new(|| {
    let by = |labels: &[&str], name: &str, help: &str| {
        registered(GaugeVec::new(Opts::new(name, help), labels).expect(FIXED))
    };
    let by_group = |name: &str, help: &str| by(&["group"], name, help);
    let build =
        by(&["version", "commit", "command_level"], "clicktally_build_info", "Always 1; the labels name the build");
    let commit = clicktally_metrics::COMMIT.get().copied().unwrap_or_default();
    build.with_label_values(&[env!("CARGO_PKG_VERSION"), commit, COMMAND_LEVEL.to_string().as_str()]).set(1.0);
    Gauges {
        node_id: registered(Gauge::new("clicktally_node_id", "This node's id in the cluster").expect(FIXED)),
        peer_absent: by(&["peer"], "clicktally_peer_absent", "1 for each member that is silent beyond its lease"),
        voters: by_group("clicktally_group_voters", "Members that vote in the group"),
        voters_present: by_group("clicktally_group_voters_present", "Voters that this node hears, including itself"),
        staleness_seconds: by_group("clicktally_group_staleness_seconds", "Time since the replica was proven current"),
        watermark_lag_seconds: by_group(
            "clicktally_group_watermark_lag_seconds",
            "Wall time minus the lowest watermark of the group's shards",
        ),
        lag_clicks: by_group("clicktally_group_lag_clicks", "Estimated clicks that wait in Kafka for the group"),
        state_bytes_max: by_group("clicktally_state_bytes_max", "The limit of the group's state"),
    }
});

/// Sets every gauge of this file.
pub(super) fn refresh(state: &ApiState) {
    GAUGES.node_id.set(state.node as f64);
    // The same for every group.
    let heard = state.groups.first().map(|group| group.heartbeats()).unwrap_or_default();
    let present: BTreeSet<NodeId> = heard.live(state.node_lease).map(|(node, _)| node).chain([state.node]).collect();
    // A removed member loses its series.
    GAUGES.peer_absent.reset();
    for (node, silence) in state.groups.first().map(|group| group.capture_silences()).unwrap_or_default() {
        let is_absent = silence > CAPTURE_SILENCE_MAX;
        GAUGES.peer_absent.with_label_values(&[&node.to_string()]).set(f64::from(u8::from(is_absent)));
    }
    for group in &state.groups {
        let reign = group.reign();
        for member in reign.voters.union(&reign.learners) {
            let is_absent = !present.contains(member);
            GAUGES.peer_absent.with_label_values(&[&member.to_string()]).set(f64::from(u8::from(is_absent)));
        }
        show(&GAUGES.voters, group, reign.voters.len() as f64);
        show(&GAUGES.voters_present, group, reign.voters.intersection(&present).count() as f64);
        show_progress(state, group, &heard);
    }
}

fn show_progress(state: &ApiState, group: &Group, heard: &HeartbeatView) {
    let (watermark_ms, settings, lag_clicks) = group.read(|replica| {
        let loads = replica.shards().keys().filter_map(|shard| heard.loads.get(shard));
        (replica.watermark_ms(), replica.settings(), loads.fold(0.0, |sum, load| sum + load.lag_clicks as f64))
    });
    let staleness = group.staleness().unwrap_or_else(|| state.clock.monotonic());
    show(&GAUGES.staleness_seconds, group, staleness.as_secs_f64());
    // A new group has no watermark yet, and has waited for one since this node began to listen.
    let lag_seconds = match watermark_ms {
        0 => heard.listening_for.as_secs(),
        _ => state.clock.now_ms().saturating_sub(watermark_ms) / 1_000,
    };
    show(&GAUGES.watermark_lag_seconds, group, lag_seconds as f64);
    show(&GAUGES.lag_clicks, group, lag_clicks);
    if let Some(settings) = settings {
        show(&GAUGES.state_bytes_max, group, settings.state_bytes_max as f64);
    }
}

fn show(gauge: &GaugeVec, group: &Group, value: f64) {
    gauge.with_label_values(&[&group.id().0.to_string()]).set(value);
}
