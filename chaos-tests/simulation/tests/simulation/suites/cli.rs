use std::path::Path;

use clicktally_chaos::cli::{RunOptions, replay_command};
use clicktally_chaos::other_cluster::OtherCluster;
use clicktally_chaos::suite::Suite;

#[test]
fn a_recorded_command_gives_the_same_run() {
    let suite = &Suite::ALL[0];
    let former = Path::new("/opt/last year's/clicktally");
    let command = replay_command(suite, 77, Some(3), 9, Some(former), &OtherCluster::default()).unwrap();
    let options = RunOptions::parse_command(&command).unwrap();
    assert_eq!((options.suite.as_str(), options.seed, options.minutes), (suite.name, Some(77), Some(3)));
    assert_eq!((options.from.as_deref(), options.rate), (Some(former), 9));
}
