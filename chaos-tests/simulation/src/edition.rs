//! Editions of the simulation, so that the story of an old seed stays the same while the simulation grows.
//!
//! A seed that failed once guards a fixed bug only while its story meets the same coincidence. Two rules keep it so:
//!
//! 1. Each concern draws from a stream of its own ([`super::random`]). A new draw never joins an existing stream.
//! 2. A concern that is added later names the edition it came with, and a story of an earlier edition does not contain
//!    it. A new kind of fault or command in tier 0 is a row in `core/happenings.rs`. In tier 1 it is a struct with its
//!    own stream and timetable, as `nodes/builds.rs` is, behind a comparison with [`Story::edition`].
//!
//! A change of the product may still change a story: then a test in `tests/simulation.rs` says which.

use std::fmt;

use clicktally_proto::command::COMMAND_LEVEL;
use serde::{Deserialize, Serialize};

use super::random::Seed;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Edition(u16);

impl Edition {
    /// Everything that was simulated before there were editions.
    pub const FIRST: Edition = Edition(1);
    /// Tier 0: worker ids are leased and command levels announced. Tier 1: an older build has any supported level.
    pub const LEVELS: Edition = Edition(2);
    /// Both tiers: some clicks are dated ahead of their arrival, as far as the rules allow.
    pub const AHEAD: Edition = Edition(3);
    /// Tier 0: campaigns are edited, and a writer reports which terms PostgreSQL holds.
    pub const TERMS: Edition = Edition(4);
    /// Both tiers: other producers' transactions leave markers and aborted records in the raw log.
    pub const TRANSACTIONS: Edition = Edition(5);
    /// Tier 1: some clusters have four groups. Both tiers: some events are reported under two campaigns.
    pub const FOUR_GROUPS: Edition = Edition(6);
    /// Both tiers: groups keep the identity of their log. Tier 0: the raw topic is deleted and made again.
    pub const LOG_IDENTITY: Edition = Edition(7);
    /// What operators do, and what follows from it.
    /// Tier 0: records are damaged, and operators let a halted shard skip them. They adopt a topic that was made again.
    /// Budgets are lowered to almost nothing.
    /// Tier 1: in most clusters of five nodes three vote, and in the end two voters die for good.
    pub const OPERATOR: Edition = Edition(8);
    /// Both tiers: in half of the clusters ads are named by text. Tier 0: in half, clicks name devices and countries.
    pub const CLICK_FIELDS: Edition = Edition(9);
    /// Tiers 0 and 2: terms are planned, cancelled, and come into force when their time has come.
    pub const PLANNED_TERMS: Edition = Edition(10);
    /// Tier 0: ad servers lease parts of budgets.
    pub const LEASES: Edition = Edition(11);
    /// Tier 1: a voter that missed the removal of another one is alone with it for a while.
    pub const TWO_ALONE: Edition = Edition(12);
    /// Tiers 0 and 2: campaigns get a time zone with a budget for the day. Tier 0: hours, flights and pacing, too.
    pub const DELIVERY: Edition = Edition(13);
    /// Tier 0: clicks name the leases that pay for them, and some name leases of others.
    pub const CHARGED_LEASES: Edition = Edition(14);
    /// Tier 2: numbered invoices are issued, by issuers that die and whose clocks differ.
    pub const NUMBERED_INVOICES: Edition = Edition(15);
    /// Tier 2: clicks are judged, also when their day is final, and judged again.
    pub const VERDICTS: Edition = Edition(16);
    /// Tier 0: verdicts give the price of invalid clicks back to budgets.
    pub const CREDITS: Edition = Edition(17);
    /// Tier 0: PostgreSQL refuses some rows.
    pub const REFUSED_ROWS: Edition = Edition(18);
    /// Tier 0: an ad server keeps answers about budgets, and now and then reaches no node.
    pub const AD_SERVERS: Edition = Edition(19);
    /// Both tiers: clicks name all four dimensions, come as JSON with aliases, and name ads of no known campaign.
    /// Tier 0: two texts have one id.
    pub const SENDERS: Edition = Edition(20);
    /// Tier 1: ad servers hold leases, and in the end the raw topic is made again and adopted.
    pub const LEASE_HOLDERS: Edition = Edition(21);
    /// Tiers 0 and 2: clicks have signed prices. Tiers 0 and 1: there is a fourth command level.
    /// Tier 1: snapshots rot more often.
    pub const SIGNED_PRICES: Edition = Edition(22);
    /// Tier 2: different clicks have one click id.
    pub const COLLISIONS: Edition = Edition(23);
    /// Tier 0: two verdicts on a click name copies with different minutes.
    pub const JUDGED_COPIES: Edition = Edition(24);
    /// Tier 0: checkpoints are compact. Tiers 0 and 1: there is a fifth command level.
    pub const COMPACT_CELLS: Edition = Edition(25);
    /// Tier 0: the replication of a partition stalls, and clicks wait in a spool.
    pub const UNSEEN_CLICKS: Edition = Edition(26);
    /// Tier 0: campaigns are paused, resumed and archived, and requests for leases are repeated late.
    /// Tiers 0 and 1: there is a sixth command level.
    pub const CAMPAIGN_STATES: Edition = Edition(27);
    /// Verdicts name their click's campaign and position, are nightly or only observed, and fill their group.
    pub const FRAUD: Edition = Edition(28);
    /// A second region takes clicks, and its mirror stops, repeats and skips records.
    pub const REGIONS: Edition = Edition(29);
    /// Tier 0: operators and advertisers pause campaigns, and budgets count what is billed for late clicks.
    /// Tiers 0 and 1: there is a seventh command level.
    pub const BILLED_LATE: Edition = Edition(30);
    /// A group changes between publishing every revision and publishing final rows in blocks.
    pub const WINDOW_BLOCKS: Edition = Edition(31);
    /// Tier 1: nodes name no form of report rows, as by default. A cluster without older builds publishes blocks.
    pub const NODES_WITH_BLOCKS: Edition = Edition(32);
    /// Tier 0: copies of nightly verdicts are on the topic. Before `HAND_OVERS`, they credit budgets by an amount.
    /// Tiers 0 and 1: there is an eighth command level.
    pub const NIGHTLY_CREDITS: Edition = Edition(33);
    /// Tier 2: final days get late clicks for some weeks, and the nightly run defers them.
    pub const DEFERRAL: Edition = Edition(34);
    /// Tier 0: half of the checkpoints are committed in their joint form.
    pub const JOINT_CHECKPOINTS: Edition = Edition(35);
    /// Tier 0: a daily budget is tiny beside the total budget.
    pub const LONG_FLIGHTS: Edition = Edition(36);
    /// Tier 4: stops follow flights, imports use up budgets, and a second story asks who pays for each click.
    /// Tier 3: floods refuse their consent. Tiers 0 and 1: there is a ninth command level.
    pub const OWNERS: Edition = Edition(37);
    /// Tier 4: clocks that jump years ahead and back.
    pub const CLOCKS: Edition = Edition(38);
    /// Tier 2: advertisers get adjustments and make deposits.
    pub const ACCOUNTS: Edition = Edition(39);
    /// Tiers 0, 1, 2 and 4: there is a tenth command level, at which groups hand days over to their bills. Some stories
    /// reach it only midway, or never.
    pub const HAND_OVERS: Edition = Edition(40);
    /// What fresh seeds are run with.
    pub const NEWEST: Edition = Edition::HAND_OVERS;

    /// `None` for an edition that this build does not know.
    pub fn of(number: u16) -> Option<Edition> {
        (Edition::FIRST.0..=Edition::NEWEST.0).contains(&number).then_some(Edition(number))
    }

    /// The newest command level that its stories of tier 0 draw from, so that a level which is added later shifts no draw.
    pub fn command_level(self) -> u16 {
        if self >= Edition::HAND_OVERS {
            return COMMAND_LEVEL;
        }
        if self >= Edition::OWNERS {
            return 9;
        }
        if self >= Edition::NIGHTLY_CREDITS {
            return 8;
        }
        if self >= Edition::BILLED_LATE {
            return 7;
        }
        if self >= Edition::CAMPAIGN_STATES {
            return 6;
        }
        if self >= Edition::COMPACT_CELLS {
            return 5;
        }
        if self >= Edition::SIGNED_PRICES { 4 } else { 3 }
    }

    pub fn number(self) -> u16 {
        self.0
    }
}

impl Default for Edition {
    fn default() -> Edition {
        Edition::NEWEST
    }
}

impl fmt::Display for Edition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// What a whole run follows from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Story {
    pub seed: Seed,
    pub edition: Edition,
}

impl Story {
    pub fn newest(seed: u64) -> Story {
        Story { seed: Seed(seed), edition: Edition::NEWEST }
    }

    /// Whether the groups of tiers 0 and 2 hand days over before they have a campaign.
    pub(crate) fn begins_with_hand_over(self) -> bool {
        self.edition >= Edition::HAND_OVERS && self.seed.stream("first hand-over").permille(500)
    }
}
