//! Finds the rows of a group that are not in the `window_counts` topic yet, and what its leader may report afterwards.
//! Pure.

use std::sync::Arc;

use clicktally_proto::click_log::{OutRecord, WINDOW_COUNTS};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::counts::window_count::WindowCount;
use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_state::group_state::GroupState;
use clicktally_state::id_texts::IdTexts;
use clicktally_state::windows::Window;
use prost::Message;

/// Taken from one reading of a replica. It holds pointers, so that the lock is held only for a moment.
#[derive(Debug)]
pub struct WindowNews {
    cluster: Option<ClusterId>,
    published_revision: u64,
    newest_revision: u64,
    windows: Vec<(Minute, Arc<Window>)>,
    texts: IdTexts,
}

impl WindowNews {
    pub fn of(state: &GroupState) -> WindowNews {
        WindowNews {
            cluster: state.cluster_id(),
            published_revision: state.published_revision(),
            newest_revision: state.newest_revision(),
            windows: state.unpublished_windows(),
            texts: state.id_texts().clone(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.windows.is_empty()
    }

    /// The revision to report as published once every record of [`WindowNews::records`] is durable, and not before.
    pub fn newest_revision(&self) -> u64 {
        self.newest_revision
    }

    /// Makes one record for each changed row, as the caller asks for it.
    pub fn records(&self) -> impl Iterator<Item = OutRecord> {
        let (cluster, published_revision, texts) = (self.cluster, self.published_revision, &self.texts);
        let rows = move |(minute, window): &(Minute, Arc<Window>)| -> Vec<OutRecord> {
            window.rows_after(*minute, published_revision).map(|row| record_of(row, cluster, texts)).collect()
        };
        self.windows.iter().flat_map(rows)
    }
}

/// Compaction keeps the newest value of each (ad, campaign, minute, dimensions).
fn record_of(mut row: WindowCount, cluster: Option<ClusterId>, texts: &IdTexts) -> OutRecord {
    let text_of = |id: u64| texts.get(id).unwrap_or_default().to_owned();
    (row.ad_text, row.campaign_text) = (text_of(row.ad_id), text_of(row.campaign_id));
    row.cluster = cluster.map(|cluster| cluster.0.to_vec()).unwrap_or_default();
    let dimensions = row.dimensions();
    let mut key = Vec::with_capacity(24);
    key.extend_from_slice(&row.ad_id.to_be_bytes());
    key.extend_from_slice(&row.minute.to_be_bytes());
    key.extend_from_slice(&row.campaign_id.to_be_bytes());
    if dimensions != Dimensions::NONE {
        key.extend_from_slice(&dimensions.number().to_be_bytes());
    }
    OutRecord { topic: WINDOW_COUNTS, partition: None, key, value: row.encode_to_vec() }
}
