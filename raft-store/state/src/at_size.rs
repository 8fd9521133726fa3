//! Half a million cells with dimensions: what each takes of memory and of a snapshot.

use clicktally_proto::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
use clicktally_proto::codec;
use clicktally_proto::command::{AssignShard, COMMAND_LEVEL, Command, GroupSettings, NodeRecord, Outcome};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::cell_counts::{CellDelta, CellId, CellKey, Counts};
use clicktally_proto::counts::dimensions::Dimensions;
use clicktally_proto::event_time::{EventTimeRules, Minute};
use clicktally_proto::identity::shard_key::{GroupId, ShardId};

use crate::group_state::GroupState;
use crate::windows::cell_runs::MergeAllowance;

const MINUTES: u64 = 26;
/// Maximum memory charged for a cell with dimensions, once its runs are merged.
const CHARGED_BYTES_MAX: u64 = 44;
const SNAPSHOT_BYTES_MAX: u64 = 4;
const CELLS_PER_DELTA: u64 = 37_000;

/// The two forms of a checkpoint. Replicas merge at other moments after each.
#[derive(Debug, Clone, Copy)]
enum Form {
    Plain,
    Compact,
}

struct Applier {
    state: GroupState,
    form: Form,
    index: u64,
    offset: u64,
}

/// Dimensions for an ad: the country varies with the ad, and the other dimensions are fixed.
fn dimensions_of(ad_id: u64) -> Dimensions {
    let country = [b'A' + (ad_id % 10) as u8, b'A' + (ad_id % 6) as u8];
    Dimensions::of([b"mobile", &country, b"", b"banner"])
}

impl Applier {
    fn apply(&mut self, command: &Command) {
        self.index += 1;
        let frame = codec::encode(command).unwrap();
        let outcome = self.state.apply(self.index, &frame, COMMAND_LEVEL).unwrap();
        assert!(matches!(outcome, Outcome::Done | Outcome::Assigned { .. }), "{outcome:?}");
    }

    /// Applies one checkpoint with at least one click for each of these ads.
    fn count(&mut self, minute: u64, ads: impl Iterator<Item = u64>) {
        let cell = |ad_id: u64| CellDelta {
            key: CellKey {
                minute: Minute(10 + minute as u32),
                id: CellId { campaign_id: ad_id / 100 + 1, ad_id, dimensions: dimensions_of(ad_id) },
            },
            counts: Counts { clicks: 1 + ad_id % 7, ..Counts::default() },
        };
        let mut cells: Vec<CellDelta> = ads.map(cell).collect();
        let clicks = cells.len() as u64;
        let from = self.offset;
        self.offset += clicks;
        let plain = CellBlock::pack(&mut cells);
        let cells = match self.form {
            Form::Plain => plain,
            Form::Compact => CellBlock::pack_compactly(&plain.unpack_windows().unwrap()),
        };
        let checkpoint = Checkpoint {
            shard: ShardId(0),
            epoch: Epoch(1),
            from,
            to: self.offset,
            watermark_ms: 0,
            complete_to_ms: 0,
            outcomes: OutcomeCounts { read: clicks, counted: clicks, ..OutcomeCounts::default() },
            cells,
            seen: Vec::new(),
        };
        self.apply(&Command::lone(checkpoint));
    }
}

/// Builds a state with `cells` cells over all minutes. Each cell is counted `times` times, as if by that many shards.
fn filled(cells: u64, times: u64, form: Form) -> Applier {
    let mut applier = Applier { state: GroupState::new(GroupId(0)), form, index: 0, offset: 0 };
    applier.apply(&Command::Configure(GroupSettings::new(1, EventTimeRules::default())));
    let (http_address, peer_address) = (String::new(), String::new());
    applier.apply(&Command::RegisterNode(NodeRecord { node: 1, http_address, peer_address, can_aggregate: true }));
    applier.apply(&Command::AssignShard(AssignShard { shard: ShardId(0), owner: Some(1), expected_epoch: Epoch(0) }));
    let ads = cells / MINUTES;
    for minute in 0..MINUTES {
        for first in (0..times).flat_map(|_| (0..ads).step_by(CELLS_PER_DELTA as usize)) {
            applier.count(minute, first..(first + CELLS_PER_DELTA).min(ads));
        }
    }
    applier
}

fn cells_in(state: &GroupState) -> u64 {
    state.windows().values().map(|window| window.cells().count() as u64).sum::<u64>()
}

/// Panics if a cell takes more than [`CHARGED_BYTES_MAX`] or [`SNAPSHOT_BYTES_MAX`].
fn assert_small(state: &GroupState) {
    let cells = cells_in(state);
    let charged = state.held().cells.bytes / cells;
    let snapshot = state.freeze().write_to(&mut std::io::sink()).unwrap() / cells;
    assert!(
        charged <= CHARGED_BYTES_MAX && snapshot <= SNAPSHOT_BYTES_MAX,
        "{charged} charged, {snapshot} in a snapshot"
    );
}

#[test]
fn a_cell_with_dimensions_is_small() {
    for form in [Form::Plain, Form::Compact] {
        let Applier { mut state, .. } = filled(500_000, 2, form);
        state.windows.compact(&mut MergeAllowance::unlimited(), |_| false);
        assert_small(&state);
    }
}
