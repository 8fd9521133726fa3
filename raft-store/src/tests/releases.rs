//! The Raft folder of every release opens: its snapshot, and the entries behind it, give the state that the release
//! reported. `chaos-tests/releases/record.py` has stored both.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command as Process;
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::clock::SystemClock;
use clicktally_proto::command::COMMAND_LEVEL;
use clicktally_proto::identity::id_text::id_of;
use clicktally_proto::money::Micros;
use clicktally_state::catalogue::Campaign;
use clicktally_state::group_state::GroupState;
use serde_json::{Value, json};

use super::one_node::{GROUP, campaigns};
use crate::disk_storage::DiskStorage;
use crate::peers::transport::HttpTransport;
use crate::store::{RaftStore, owner_of};
use crate::store_config::{RaftTiming, SnapshotRules, StoreConfig};

const STORED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../chaos-tests/releases/stored");

async fn open(folder: &Path) -> RaftStore {
    let storage = DiskStorage::new(folder);
    let (cluster, node) = owner_of(&storage).unwrap().expect("the folder has an owner");
    let transport = Arc::new(HttpTransport::new(&cluster).unwrap());
    let config = StoreConfig {
        cluster,
        node,
        groups: 1,
        founders: BTreeMap::from([(node, "127.0.0.1:1".to_owned())]),
        timing: RaftTiming::FAST,
        snapshots: SnapshotRules::default(),
        heartbeat_gap_max: Duration::from_secs(1),
        command_level: COMMAND_LEVEL,
    };
    RaftStore::open(config, Arc::new(storage), transport, Arc::new(SystemClock)).await.unwrap()
}

fn campaign_answer(state: &GroupState, campaign: &Campaign) -> Value {
    let (terms, id) = (&campaign.terms, campaign.terms.campaign_id);
    let money = |micros: Micros| json!({ "amount_micros": micros, "currency": terms.currency.to_string() });
    let planned: Vec<Value> = state.planned_terms(id).iter().map(|plan| money(plan.cost_per_click_micros)).collect();
    let daily_budget = state.delivered(id).and_then(|delivered| delivered.delivery.daily_budget_micros);
    json!({
        "name": terms.name, "revision": campaign.revision, "cost_per_click": money(terms.cost_per_click_micros),
        "budget": money(terms.budget_micros), "stream_clicks": campaign.clicks,
        "stream_spend": money(campaign.spend_micros), "state": state.campaign_state(id),
        "planned_prices": planned, "daily_budget": daily_budget.map(money),
    })
}

/// The state, in the form of `answers.json`.
fn answers(state: &GroupState) -> [(&'static str, Value); 4] {
    let campaigns =
        state.campaigns().iter().map(|(id, campaign)| (state.written(*id), campaign_answer(state, campaign)));
    let ads = state.some_ads(0, 100).into_iter().map(|(id, ad)| (state.written(id), state.written(ad.campaign_id)));
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    for (id, cell) in state.windows().values().flat_map(|window| window.cells()) {
        *counts.entry(state.written(id.ad_id)).or_default() += cell.clicks();
    }
    let read = state.outcomes();
    let outcomes = json!({
        "read": read.read, "counted": read.counted, "duplicate": read.duplicate, "late": read.late,
        "invalid": read.invalid,
    });
    [("campaigns", campaigns.collect()), ("ads", ads.collect()), ("counts", json!(counts)), ("outcomes", outcomes)]
}

#[tokio::test]
async fn the_raft_folder_of_every_release_replays_to_the_state_that_it_reported() {
    let releases: Vec<_> = std::fs::read_dir(STORED).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!releases.is_empty());
    for stored in releases {
        let (release, folder) = (stored.file_name().unwrap().display(), tempfile::tempdir().unwrap());
        let expected: Value = serde_json::from_slice(&std::fs::read(stored.join("answers.json")).unwrap()).unwrap();
        {
            let _running = super::CHILDREN.read();
            let mut tar = Process::new("tar");
            tar.arg("-xzf").arg(stored.join("files.tar.gz")).arg("-C").arg(folder.path()).arg("node");
            assert!(tar.status().unwrap().success(), "{release}");
        }

        let store = open(&folder.path().join("node/raft")).await;
        let group = store.group(GROUP).unwrap();
        // Its read barrier waits for the whole log.
        campaigns(group).await;
        for (part, found) in group.read(answers) {
            assert_eq!(found, expected[part], "the {part} of {release}");
        }
        assert_eq!(group.read(GroupState::check), Ok(()), "{release}");
        // Campaigns from before the snapshot and from behind it: so the state needs both.
        let snapshot = group.status().snapshot;
        let revision = |campaign: &str| group.read(|state| state.campaign(id_of(campaign).unwrap()).unwrap().revision);
        assert!(Some(revision("17")) < snapshot && snapshot < Some(revision("27")), "{release}: {snapshot:?}");
        store.shutdown().await;
    }
}
