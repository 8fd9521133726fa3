use std::collections::BTreeSet;

use clicktally_proto::command::COMMAND_LEVEL_MIN;
use clicktally_simulation::edition::Story;
use clicktally_simulation::nodes::builds::OlderLevels;

/// Every level of a future build that supports five of them, and never its newest.
#[test]
fn every_older_level_is_drawn() {
    let random = Story::newest(1).seed.stream("build levels");
    let mut levels = OlderLevels { random, end: COMMAND_LEVEL_MIN + 4 };
    let drawn: BTreeSet<u16> = (0..200).map(|_| levels.draw()).collect();
    assert_eq!(drawn, (COMMAND_LEVEL_MIN..COMMAND_LEVEL_MIN + 4).collect());
}
