//! Which row of a window is stored when several clusters have published one.

use clicktally_database::audit::Generation;
use clicktally_database::audit::generation::Owners;
use clicktally_database::reports::write::stream_rows::StoredWindows;
use clicktally_proto::counts::window_count::{WindowCount, WindowState};
use clicktally_proto::identity::cluster_id::ClusterId;

fn window(ad_id: u64, cluster: u8, revision: u64) -> WindowCount {
    WindowCount { ad_id, minute: 5, campaign_id: 1, revision, cluster: vec![cluster; 16], ..WindowCount::default() }
}

#[test]
fn a_row_of_the_present_cluster_wins_over_every_row_of_the_former_one() {
    let owners = Owners(vec![Some(ClusterId([1; 16])), Some(ClusterId([2; 16]))]);
    let (former, present) = (window(7, 1, 90_000), window(7, 2, 3));
    let (stranger, unnamed) = (window(8, 3, 4), WindowCount { cluster: Vec::new(), ..window(9, 0, 5) });
    for [one, other] in [[&former, &present], [&present, &former]] {
        let stored = StoredWindows::of(&owners, &[one, other, &stranger, &unnamed], WindowState::Fired).newest();
        let kept: Vec<(u64, u64)> = stored.rows.iter().map(|row| (row.window.ad_id, row.window.revision)).collect();
        assert_eq!((kept, stored.strays), (vec![(7, 3), (9, 5)], 1));
        assert_eq!(stored.rows[1].generation, Generation::default(), "a build without ids was here first");
    }
}
