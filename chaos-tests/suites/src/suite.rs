//! The suites that `clicktally chaos run` offers.

use clicktally_chaos_report::{FaultKind, FaultTarget};

use FaultKind::*;

use crate::cluster::ClusterOptions;

#[derive(Debug, PartialEq, Eq)]
pub struct Suite {
    pub name: &'static str,
    /// One sentence.
    pub does: &'static str,
    /// How long faults are injected. The checks come after that.
    pub length_s: u64,
    /// Each occurs at least once, also if that takes longer.
    pub faults: &'static [FaultKind],
    /// Whether the nightly batch bills all clicks at the end, and the books are checked.
    pub is_billed: bool,
    /// Whether ad servers draw leases on a small budget all the while.
    pub draws_leases: bool,
    /// Whether the nodes begin with the build that `--from` names.
    pub needs_former_build: bool,
}

impl Suite {
    pub const ALL: &'static [Suite] = &[
        Suite {
            name: "smoke",
            does: "The most frequent faults, with all checks. It takes about two minutes.",
            length_s: 80,
            faults: &[Kill, Pause, Partition, PostgresDown, DuplicateStorm, PoisonRecords],
            is_billed: false,
            draws_leases: false,
            needs_former_build: false,
        },
        Suite {
            name: "standard",
            does: "Faults of nodes, services and traffic, overlapping, on a cluster that publishes every revision of a row.",
            length_s: 160,
            faults: &[
                Kill,
                Pause,
                Restart,
                RestartAll,
                Partition,
                Delay,
                PostgresDown,
                BrokerDown,
                PoisonRecords,
                LateStorm,
                DuplicateStorm,
                HotKey,
                Overload,
                ShortPause,
                NodeReplaced,
                MembershipChurn,
                ClockDrift,
                ClocksAhead,
            ],
            is_billed: false,
            draws_leases: false,
            needs_former_build: false,
        },
        Suite {
            name: "network",
            does: "Nodes that do not reach each other, or reach each other badly.",
            length_s: 120,
            faults: &[Partition, OneWayPartition, Delay, Loss, Pause, LongPause],
            is_billed: false,
            draws_leases: false,
            needs_former_build: false,
        },
        Suite {
            name: "boundary",
            does: "Kafka and PostgreSQL stop, move and lose what they had, and nodes crash at the steps between them.",
            length_s: 120,
            faults: &[
                PostgresDown,
                PostgresFrozen,
                BrokerDown,
                BrokerFrozen,
                CrashPoint,
                PoisonRecords,
                PostgresSlow,
                UnknownCommit,
                PostgresOlderCopy,
                LeaderMoved,
                LogTruncated,
                TopicRecreated,
                TopicSettings,
                FatalProducer,
                CrashWriters,
                LockHolderFrozen,
                PostgresSilent,
                ReplicationStalled,
            ],
            is_billed: false,
            draws_leases: false,
            needs_former_build: false,
        },
        Suite {
            name: "money",
            does: "Faults under load, then the nightly batch with kills: books, invoices and proofs must agree with every click.",
            length_s: 120,
            faults: &[
                Kill,
                RestartAll,
                PostgresDown,
                BrokerDown,
                LateStorm,
                DuplicateStorm,
                UnknownCommit,
                PostgresOlderCopy,
            ],
            is_billed: true,
            draws_leases: false,
            needs_former_build: false,
        },
        Suite {
            name: "budget",
            does: "Nodes that cannot know what was spent, while ad servers ask about budgets and draw leases.",
            length_s: 100,
            faults: &[Partition, ClockJump, Kill, Pause, ForeignProducer, ReplicationStalled],
            is_billed: false,
            draws_leases: true,
            needs_former_build: false,
        },
        Suite {
            name: "storage",
            does: "Disks that are slow, full or failing, and files that are torn or have rotted.",
            length_s: 100,
            faults: &[FailingDisk, FullDisk, SlowDisk, TornWrite, BitRot, Bandwidth],
            is_billed: false,
            draws_leases: false,
            needs_former_build: false,
        },
        Suite {
            name: "upgrade",
            does: "Upgrades the nodes of a previous build (--from) one by one, with one rollback, beside other faults. Then the nightly batch.",
            length_s: 140,
            faults: &[Upgrade, Partition, DuplicateStorm],
            is_billed: true,
            draws_leases: true,
            needs_former_build: true,
        },
        Suite {
            name: "regions",
            does: "Two regions, 80 ms apart: a long cut, a killed mirror and a stopped primary. Then the nightly batch.",
            length_s: 100,
            faults: &[RegionCut, MirrorKilled, PrimaryDown],
            is_billed: true,
            draws_leases: true,
            needs_former_build: false,
        },
        Suite {
            name: "soak",
            does: "Every fault of one region but an upgrade, every workload, then the nightly batch. Give it more time with --minutes.",
            length_s: 420,
            faults: FaultKind::ALL,
            is_billed: true,
            draws_leases: true,
            needs_former_build: false,
        },
    ];

    /// Such a suite is run by [`crate::regions`].
    pub fn has_two_regions(&self) -> bool {
        self.faults.iter().all(|kind| kind.target() == FaultTarget::Regions)
    }

    /// Every suite runs the defaults. `standard` keeps the older form of rows under test.
    pub fn cluster(&self) -> ClusterOptions {
        match self.name {
            "standard" => ClusterOptions::every_revision(),
            _ if self.is_billed => ClusterOptions::soon_final(),
            _ => ClusterOptions::default(),
        }
    }

    pub fn of_name(name: &str) -> Option<&'static Suite> {
        Suite::ALL.iter().find(|suite| suite.name == name)
    }
}
