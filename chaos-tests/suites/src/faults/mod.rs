//! The faults, one file each: how each is injected, and how it is undone. [`FaultKind`] has their descriptions.
//!
//! The timeline undoes every fault that has begun, also after an error or after Ctrl-C.

mod bad_disk;
mod bandwidth;
mod broker_down;
mod broker_frozen;
mod clocks_ahead;
mod crash_point;
mod damaged_files;
mod delay;
mod duplicate_storm;
mod fatal_producer;
mod foreign_producer;
mod halts;
mod hot_key;
mod impossible;
mod kill;
mod late_storm;
mod leader_moved;
mod loss;
mod lost_log;
mod members;
mod one_way_partition;
mod overload;
mod partition;
mod pause;
mod poison_records;
mod postgres_down;
mod postgres_frozen;
mod postgres_link;
mod replication_stalled;
mod restart;
mod silent_peers;
mod topic_settings;
mod upgrade;
mod wrong_clock;

use anyhow::Context;
use clicktally_chaos_report::{FaultKind, FaultTarget};

pub use self::impossible::Impossible;
use crate::click_audit::ClickAudit;
use crate::own_cluster::OwnCluster;
use crate::peer_links::LinkQuality;
use crate::schedule::PlannedFault;
use crate::traffic::Traffic;

/// What faults disturb.
pub struct Stage {
    /// `None` if the cluster belongs to others.
    pub own: Option<OwnCluster>,
    pub traffic: Traffic,
    pub audit: ClickAudit,
}

/// A fault that is going on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Injected {
    pub fault: PlannedFault,
    /// The disturbed node, if the fault is one of a node.
    pub node: Option<u64>,
    /// Its id in the cluster.
    pub member: Option<u64>,
}

impl Stage {
    fn own(&mut self) -> anyhow::Result<&mut OwnCluster> {
        self.own.as_mut().context("this fault is not for a cluster of others")
    }
}

/// A fault that only sends clicks or records disturbs nothing that it would have to repair.
pub fn is_safe_on_others(kind: FaultKind) -> bool {
    kind.target() == FaultTarget::Traffic
}

/// Why a fault cannot be injected here; `None` if it can.
pub fn reason_to_skip(kind: FaultKind, is_own: bool) -> Option<&'static str> {
    if !is_own && !is_safe_on_others(kind) {
        return Some("the cluster is not the run's own, and this fault is not safe there");
    }
    let has_fail_points = cfg!(debug_assertions);
    if matches!(kind, FaultKind::CrashPoint | FaultKind::CrashWriters) && !has_fail_points {
        return Some("only a debug build has fail points (make build)");
    }
    None
}

/// Begins a fault. Returns when it is in force. The error is [`Impossible`] if this machine cannot inject it.
pub async fn inject(stage: &mut Stage, fault: PlannedFault) -> anyhow::Result<Injected> {
    use FaultKind::*;
    let node = match fault.kind {
        Upgrade => Some(upgrade::next_node(stage.own()?)?),
        LockHolderFrozen => Some(silent_peers::archiving_node(stage.own()?).await?),
        kind if kind.target() == FaultTarget::OneNode => Some(stage.own()?.choose(fault.target).await?),
        _ => None,
    };
    let target = node.unwrap_or_default();
    let member = stage.own.as_ref().and_then(|own| own.members.get(&node?).copied());
    match fault.kind {
        Kill => kill::inject(stage.own()?, target).await?,
        Pause | ShortPause | LongPause => pause::inject(stage.own()?, target)?,
        Restart => restart::inject(stage.own()?, target).await?,
        Upgrade => upgrade::inject(stage.own()?, target).await?,
        RestartAll => stage.own()?.cluster.kill().await,
        CrashPoint => crash_point::inject(stage.own()?, target, fault.draw).await?,
        Partition => partition::inject(stage.own()?, target),
        OneWayPartition => one_way_partition::inject(stage.own()?, target),
        Delay => delay::inject(stage.own()?),
        Loss => loss::inject(stage.own()?),
        PostgresDown => postgres_down::inject(stage.own()?).await,
        PostgresFrozen => postgres_frozen::inject(stage.own()?),
        BrokerDown => broker_down::inject(stage.own()?).await,
        BrokerFrozen => broker_frozen::inject(stage.own()?),
        PoisonRecords => poison_records::inject(&mut stage.traffic).await?,
        LateStorm => stage.traffic.begin_storm(late_storm::LOAD).await?,
        DuplicateStorm => stage.traffic.begin_storm(duplicate_storm::LOAD).await?,
        HotKey => stage.traffic.begin_storm(hot_key::LOAD).await?,
        Overload => stage.traffic.begin_storm(overload::LOAD).await?,
        TornWrite => damaged_files::tear_write(stage.own()?, target, fault.draw).await?,
        BitRot => damaged_files::flip_bit(stage.own()?, target, fault.draw).await?,
        SlowDisk => bad_disk::inject(stage.own()?, target, bad_disk::SLOW).await?,
        FailingDisk => bad_disk::inject(stage.own()?, target, bad_disk::FAILING).await?,
        FullDisk => bad_disk::inject(stage.own()?, target, bad_disk::FULL).await?,
        ClockJump => wrong_clock::jump(stage.own()?, target).await?,
        ClockDrift => wrong_clock::drift(stage.own()?, target).await?,
        ClocksAhead => stage.traffic.begin_storm(clocks_ahead::LOAD).await?,
        NodeReplaced => members::lose(stage.own()?, target).await?,
        MembershipChurn => members::invite(stage.own()?).await?,
        PostgresSlow => postgres_link::slow_down(stage.own()?),
        UnknownCommit => postgres_link::lose_commits(stage.own()?).await?,
        PostgresOlderCopy => stage.own()?.services.make_standby().await?,
        LeaderMoved => leader_moved::inject(stage.own()?).await?,
        LogTruncated => lost_log::truncate(stage, fault.draw).await?,
        TopicRecreated => lost_log::make_again(stage).await?,
        TopicSettings => topic_settings::inject(stage.own()?).await?,
        FatalProducer => fatal_producer::inject(stage.own()?, target).await?,
        CrashWriters => crash_point::crash_writers(stage.own()?).await?,
        LockHolderFrozen => silent_peers::freeze_holder(stage.own()?, target).await?,
        PostgresSilent => silent_peers::silence_postgres(stage.own()?).await?,
        ReplicationStalled => replication_stalled::inject(stage.own()?).await?,
        Bandwidth => bandwidth::inject(stage.own()?),
        ForeignProducer => foreign_producer::inject(stage.own()?, fault.draw).await?,
        MirrorKilled | RegionCut | PrimaryDown => return Err(Impossible("there is only one region".to_owned()).into()),
    }
    Ok(Injected { fault, node, member })
}

/// Ends a fault. Returns when everything runs that the fault had stopped, though it may not be ready yet.
pub async fn undo(stage: &mut Stage, injected: Injected) -> anyhow::Result<()> {
    use FaultKind::*;
    let target = injected.node.unwrap_or_default();
    match injected.fault.kind {
        Kill | Restart => stage.own()?.cluster.node(target)?.start(&[]).await,
        Upgrade => stage.own()?.start_again(target, &[]).await,
        Pause | ShortPause | LongPause | LockHolderFrozen => pause::undo(stage.own()?, target),
        RestartAll | CrashWriters => stage.own()?.cluster.start_nodes(&[]).await,
        FatalProducer => fatal_producer::undo(stage.own()?, target).await,
        CrashPoint => crash_point::undo(stage.own()?, target).await,
        Partition | OneWayPartition => {
            stage.own()?.links.set_around(target, LinkQuality::default());
            Ok(())
        }
        Delay | Loss | Bandwidth => {
            stage.own()?.links.set_everywhere(LinkQuality::default());
            Ok(())
        }
        PostgresDown => Ok(stage.own()?.services.postgres.restart().await?),
        PostgresFrozen => postgres_frozen::undo(stage.own()?),
        BrokerDown => Ok(stage.own()?.services.kafka.restart().await?),
        BrokerFrozen => broker_frozen::undo(stage.own()?),
        PoisonRecords | MirrorKilled | RegionCut | PrimaryDown => Ok(()),
        TornWrite | BitRot => stage.own()?.start_again(target, &[]).await,
        SlowDisk => bad_disk::undo(stage.own()?).await,
        FailingDisk | FullDisk => bad_disk::undo_after_stop(stage.own()?, target).await,
        ClockJump | ClockDrift => wrong_clock::undo(stage.own()?, target).await,
        NodeReplaced => members::replace(stage.own()?, target).await,
        MembershipChurn => members::dismiss(stage.own()?).await,
        PostgresSlow | UnknownCommit | PostgresSilent => {
            postgres_link::undo(stage.own()?);
            Ok(())
        }
        PostgresOlderCopy => stage.own()?.services.fail_over_to_standby().await,
        LeaderMoved => leader_moved::undo(stage.own()?).await,
        ReplicationStalled => replication_stalled::undo(stage.own()?).await,
        LogTruncated => lost_log::skip(stage, injected.fault.draw).await,
        TopicRecreated => lost_log::adopt(stage).await,
        TopicSettings => topic_settings::undo(stage.own()?).await,
        ForeignProducer => foreign_producer::undo(stage.own()?).await,
        LateStorm | DuplicateStorm | HotKey | Overload | ClocksAhead => stage.traffic.end_storm().await,
    }
}
