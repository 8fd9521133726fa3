//! The table of faults: the only place where name, target, description and runbook of a kind are written.

use crate::record::{FaultOutcome, FaultRecord};

/// What a fault disturbs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultTarget {
    OneNode,
    FourthNode,
    AllNodes,
    Links,
    Postgres,
    Kafka,
    RawLog,
    /// The fault needs a second region.
    Regions,
    /// The fault only sends clicks or records.
    Traffic,
}

impl FaultTarget {
    /// For people, before a node is chosen.
    pub fn name(self) -> &'static str {
        match self {
            FaultTarget::OneNode => "a node",
            FaultTarget::FourthNode => "a fourth node",
            FaultTarget::AllNodes => "all nodes",
            FaultTarget::Links => "all links",
            FaultTarget::Postgres => "PostgreSQL",
            FaultTarget::Kafka => "Kafka",
            FaultTarget::Regions => "two regions",
            FaultTarget::RawLog | FaultTarget::Traffic => "the raw log",
        }
    }
}

macro_rules! fault_kinds {
    ($($kind:ident $name:literal $target:ident $runbook:literal does $does:literal shows $symptom:literal asks $question:literal)+) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum FaultKind {
            $(#[doc = $does] $kind,)+
        }

        impl FaultKind {
            pub const ALL: &'static [FaultKind] = &[$(FaultKind::$kind,)+];

            /// As it is typed and recorded.
            pub fn name(self) -> &'static str {
                match self { $(FaultKind::$kind => $name,)+ }
            }

            pub fn target(self) -> FaultTarget {
                match self { $(FaultKind::$kind => FaultTarget::$target,)+ }
            }

            /// A file of `docs/runbooks`.
            pub fn runbook(self) -> &'static str {
                match self { $(FaultKind::$kind => $runbook,)+ }
            }

            /// One sentence.
            pub fn does(self) -> &'static str {
                match self { $(FaultKind::$kind => $does,)+ }
            }

            /// What an operator should see while the fault lasts, and where.
            pub fn expected_symptom(self) -> &'static str {
                match self { $(FaultKind::$kind => $symptom,)+ }
            }

            /// What a game day asks the operator while the fault lasts.
            pub fn question(self) -> &'static str {
                match self { $(FaultKind::$kind => $question,)+ }
            }
        }
    };
}

fault_kinds! {
    Kill "kill" OneNode "node-down.md"
        does "Kills a node with SIGKILL."
        shows "clicktally cluster status says that the node does not answer. The other nodes own its shards within seconds."
        asks "Which nodes have the shards of the killed one now, and how long did it take?"
    Pause "pause" OneNode "node-down.md"
        does "Freezes a node with SIGSTOP, and resumes it later."
        shows "The node does not answer, though its process exists. The other nodes own its shards within seconds."
        asks "How can you tell a frozen node from a killed one?"
    Restart "restart" OneNode "rolling-restart.md"
        does "Stops a node gracefully, and starts it again."
        shows "The node hands its shards over before it exits. clicktally_shard_moves_total grows with cause planned."
        asks "Did counting pause, and for how long?"
    Upgrade "upgrade" OneNode "rolling-restart.md"
        does "Stops a node of the previous build gracefully, and starts it with this one. The first node is rolled back once."
        shows "The node hands its shards over before it exits. Nodes of both builds count side by side."
        asks "Which nodes run the previous build, and where do you see it?"
    RestartAll "restart-all" AllNodes "node-down.md"
        does "Kills all nodes at once, and starts them again."
        shows "No node answers. After the start, every shard resumes at its committed offset."
        asks "What do ad servers do while no node answers?"
    CrashPoint "crash-point" OneNode "node-down.md"
        does "Crashes a node at a named step of its durable work."
        shows "The node exits in the middle of a write. The other nodes own its shards within seconds."
        asks "Is a click lost or counted twice, and where would you see it?"
    Partition "partition" OneNode "network.md"
        does "Cuts all links between a node and the others."
        shows "The node answers budget checks with pause and the reason replica_stale. The others own its shards."
        asks "What does clicktally cluster status say on the node that is cut off, and what on the others?"
    OneWayPartition "one-way-partition" OneNode "network.md"
        does "Cuts one direction of the links of a node."
        shows "The groups may elect other leaders: clicktally_raft_leader_changes_total grows. Counting continues."
        asks "Does the leader change once, or again and again?"
    Delay "delay" Links "network.md"
        does "Delays all traffic between nodes."
        shows "clicktally_checkpoint_seconds and clicktally_freshness_seconds grow. Counts come later, and stay exact."
        asks "How old are the newest counts?"
    Loss "loss" Links "network.md"
        does "Breaks connections between nodes again and again."
        shows "clicktally_checkpoint_failures_total may grow. Counts come later, and stay exact."
        asks "Which metric shows the fault first?"
    PostgresDown "postgres-down" Postgres "postgres.md"
        does "Stops PostgreSQL, and starts it again."
        shows "Reports answer 503, and clicktally_archive_lag_offsets grows. Counting and budget answers continue."
        asks "What still works, and what does not?"
    PostgresFrozen "postgres-frozen" Postgres "postgres.md"
        does "Freezes PostgreSQL, and resumes it later."
        shows "Reports answer late or with 503. Counting and budget answers continue."
        asks "How can you tell a frozen database from a stopped one?"
    BrokerDown "broker-down" Kafka "kafka.md"
        does "Stops the Kafka broker, and starts it again."
        shows "Clicks are not acknowledged, /readyz answers 503, and campaigns are paused after about ten seconds."
        asks "Which clicks are lost, and why?"
    BrokerFrozen "broker-frozen" Kafka "kafka.md"
        does "Freezes the Kafka broker, and resumes it later."
        shows "Clicks are not acknowledged, /readyz answers 503, and campaigns are paused after about ten seconds."
        asks "Why are campaigns paused although all nodes run?"
    PoisonRecords "poison-records" Traffic "data-quality.md"
        does "Writes records to the raw log that are not clicks."
        shows "clicktally_shard_events_total grows with the outcome quarantined. The shards keep counting."
        asks "What does clicktally quarantine list say about the records?"
    LateStorm "late-storm" Traffic "data-quality.md"
        does "Sends many clicks long after they happened."
        shows "clicktally_corrections_total grows, because published minutes are corrected."
        asks "Which minutes have changed?"
    DuplicateStorm "duplicate-storm" Traffic "data-quality.md"
        does "Sends the same clicks many times."
        shows "clicktally_shard_events_total grows with the outcome duplicate. Counts and budgets do not change."
        asks "What share of the clicks are duplicates?"
    HotKey "hot-key" Traffic "overload.md"
        does "Sends most clicks to a single ad."
        shows "clicktally cluster hot-keys names the ad. All shards of its group get a part of its clicks."
        asks "Which ad is it, and does a shard fall behind?"
    Overload "overload" Traffic "overload.md"
        does "Sends more clicks than the cluster can take."
        shows "clicktally_shard_lag_records grows, or clicks are refused before they are acknowledged."
        asks "Does the cluster fall behind, or does it refuse clicks?"
    TornWrite "torn-write" OneNode "disk.md"
        does "Kills a node, and leaves half a record at the end of its Raft log."
        shows "The other nodes own its shards within seconds. The node starts again by itself, and is ready."
        asks "Does the node need anything from you?"
    BitRot "bit-rot" OneNode "disk.md"
        does "Kills a node, and flips a bit in its Raft log, its snapshot or its vote."
        shows "At its start the node logs what is damaged, and gets it from its peers."
        asks "Which file was damaged, and what became of it?"
    SlowDisk "slow-disk" OneNode "disk.md"
        does "Delays each fsync of a node."
        shows "clicktally_checkpoint_seconds grows. Counting continues."
        asks "Can you tell which node has the slow disk?"
    FailingDisk "failing-disk" OneNode "disk.md"
        does "Makes each fsync of a node fail."
        shows "The node exits with code 70, and logs why. The other nodes own its shards within seconds."
        asks "What does the node log before it exits?"
    FullDisk "full-disk" OneNode "disk.md"
        does "Makes each write to the Raft log of a node fail with a full disk."
        shows "The node exits with code 70, and logs why. The other nodes own its shards within seconds."
        asks "Does the log of the node tell you what to do?"
    ClockJump "clock-jump" OneNode "clocks-differ.md"
        does "Sets the wall clock of a running node a minute ahead, and later back."
        shows "clicktally cluster status shows log clock as halted. The node pauses every campaign, and keeps counting."
        asks "Which reason do the budget checks of that node give?"
    Bandwidth "bandwidth" Links "network.md"
        does "Limits each connection between nodes to 4 Mbit/s."
        shows "clicktally_checkpoint_seconds grows while a node catches up. Counting continues."
        asks "Does a shard fall behind?"
    ForeignProducer "foreign-producer" RawLog "data-quality.md"
        does "Writes clicks in a transaction with another codec, holds it open, and aborts it."
        shows "Counting waits behind the open transaction, and then resumes. None of its clicks is counted."
        asks "Which shards wait, and for how long?"
    ShortPause "short-pause" OneNode "node-down.md"
        does "Freezes a node for less than a second."
        shows "Its counts come a moment later. A group that it leads may elect another leader."
        asks "Did any shard move?"
    LongPause "long-pause" OneNode "node-down.md"
        does "Freezes a node for up to a minute."
        shows "The other nodes own its shards within seconds. The node wakes up, changes nothing, and catches up."
        asks "What does the node answer right after it wakes up?"
    NodeReplaced "node-replaced" OneNode "node-down.md"
        does "Kills a node and deletes its disk. An empty node with a new id takes its place."
        shows "The other nodes own its shards within seconds. clicktally cluster status names the new node after it is added."
        asks "Which commands bring the cluster back to three voters?"
    MembershipChurn "membership-churn" FourthNode "node-down.md"
        does "Adds a fourth node, and removes it again as soon as it has shards."
        shows "clicktally_shard_moves_total grows. Counting continues."
        asks "Which shards has the new node got?"
    ClockDrift "clock-drift" OneNode "clocks-differ.md"
        does "Lets the wall clock of a node run twice as fast, and later sets it back."
        shows "Five seconds ahead, the node shows log clock as halted. It pauses every campaign, and keeps counting."
        asks "How far ahead was the clock when the node noticed?"
    ClocksAhead "clocks-ahead" Traffic "clocks-differ.md"
        does "Sends clicks of devices whose clocks are ahead."
        shows "The watermark keeps its pace. No other click becomes late."
        asks "When do these clicks appear in reports?"
    PostgresSlow "postgres-slow" Postgres "postgres.md"
        does "Delays every answer of PostgreSQL."
        shows "Reports answer late, and clicktally_archive_lag_offsets grows. Counting and budget answers continue."
        asks "How old are the newest rows in PostgreSQL?"
    UnknownCommit "unknown-commit" Postgres "postgres.md"
        does "Breaks connections to PostgreSQL after it has committed, and before it has acknowledged the commit."
        shows "The logs say that the archive and the window writer were interrupted. Nothing is written twice."
        asks "How does a writer learn whether its rows were committed?"
    PostgresOlderCopy "postgres-older-copy" Postgres "postgres-older-copy.md"
        does "Replaces PostgreSQL by a copy that lacks its newest commits, as a failover does."
        shows "clicktally_postgres_older_copies_total rises, and the logs say where the copy ends. Windows, terms and the archive are written again."
        asks "What has to be done again by hand?"
    LeaderMoved "leader-moved" Kafka "kafka.md"
        does "Moves all partitions of the raw log to a second broker, and back."
        shows "The shards find the new leaders within seconds. Counting continues."
        asks "Did a shard fall behind?"
    LogTruncated "log-truncated" RawLog "log-lost-records.md"
        does "Deletes a record of the raw log before any node has read it."
        shows "clicktally cluster status names the halted shard and the fix. Campaigns are paused."
        asks "Which offsets are lost?"
    TopicRecreated "topic-recreated" RawLog "log-lost-records.md"
        does "Deletes the topic of the clicks, and makes it again."
        shows "clicktally cluster status names every shard as halted, and the fix. Campaigns are paused."
        asks "Why do the shards stop reading?"
    TopicSettings "topic-settings" RawLog "topic-settings.md"
        does "Limits the size of the raw log."
        shows "clicktally cluster status names the halted part log topics, and the fix. Counting continues."
        asks "What would happen if the setting stayed?"
    FatalProducer "fatal-producer" OneNode "kafka.md"
        does "Tells the Kafka producer of a node that a write is out of order, although Kafka has taken it."
        shows "The node logs that its producer had a fatal error, and replaces it. Repeated clicks are duplicates."
        asks "What does a sender see, and what must it do?"
    CrashWriters "crash-writers" AllNodes "node-down.md"
        does "Crashes nodes at each step of publishing windows, writing them, archiving and saving a snapshot, in turn."
        shows "Nodes exit in the middle of a write. After each start, that work resumes from its recorded position."
        asks "Is a row in PostgreSQL or in the archive twice, and where would you see it?"
    LockHolderFrozen "lock-holder-frozen" OneNode "lock-holder-frozen.md"
        does "Freezes the node that holds the archiver's lock, until another node holds it."
        shows "clicktally_archive_lag_offsets grows for up to 30 seconds. Then another node logs that it acquired the lock."
        asks "Which node archives now, and what does the frozen one log when it wakes up?"
    PostgresSilent "postgres-silent" Postgres "postgres.md"
        does "Silences the open connections to PostgreSQL without closing them, as a failover can."
        shows "Every node logs that it lost the heartbeat of PostgreSQL. Reports and the archive resume within 30 seconds."
        asks "Did any node need a restart?"
    ReplicationStalled "replication-stalled" Kafka "kafka.md"
        does "Gives the raw log a second in-sync replica, and freezes its broker."
        shows "Clicks are not acknowledged, and clicktally_unwritten_clicks_age_seconds grows. The watermark stalls."
        asks "Why do budgets count these clicks as at risk?"
    MirrorKilled "mirror-killed" Regions "region-cut.md"
        does "Kills MirrorMaker with SIGKILL, and starts it again."
        shows "clicktally region status shows a growing lag. After 10 seconds, both regions pause every campaign."
        asks "Why do the repeated records count only once?"
    RegionCut "region-cut" Regions "region-cut.md"
        does "Cuts all links between two regions for longer than the allowed lateness."
        shows "The secondary takes clicks, and pauses every campaign. Its clicks reach the primary late, and are billed."
        asks "How many clicks are at risk?"
    PrimaryDown "primary-down" Regions "region-cut.md"
        does "Stops the nodes and the Kafka broker of the primary region, and starts them again."
        shows "The secondary takes clicks, and pauses every campaign. The mirror resumes by itself."
        asks "Where must the load balancer send the clicks?"
}

impl FaultKind {
    /// A fault of this kind for the record of a run.
    pub fn record(self, target: impl Into<String>, outcome: FaultOutcome) -> FaultRecord {
        FaultRecord {
            kind: self.name().to_owned(),
            target: target.into(),
            does: self.does().to_owned(),
            expected_symptom: self.expected_symptom().to_owned(),
            runbook: self.runbook().to_owned(),
            outcome,
        }
    }
}
