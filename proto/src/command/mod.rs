//! Replicated commands and their outcomes: everything that a group's state machine can be asked to do.
//!
//! New builds replay old logs, so the bytes of a command and its effect never change (`stored.rs`). A command is not
//! proposed while a member runs a build that does not know it ([`Command::level`]; docs/decisions/017-mixed-versions.md).

mod catalogue;
mod checkpoints;
mod outcome;
mod stored;
mod terms_fields;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use self::catalogue::{
    ADS_PER_COMMAND_MAX, AdEntry, AdMove, BILLED_LATE_PER_COMMAND_MAX, CampaignTerms, DeliveredTerms, FinalBill,
    ImportedSpend, KeepTexts, NightlyCredit, PlannedTerms, StateAuthor, TEXTS_PER_COMMAND_MAX,
};
pub use self::checkpoints::ShardCheckpoint;
pub use self::outcome::{Outcome, Rejection};
pub use self::terms_fields::TermsFields;
use crate::account::HandOver;
use crate::checkpoint::Epoch;
use crate::delivery::{CampaignState, Delivery};
use crate::event_time::{EventTimeRules, UnixMillis};
use crate::fault;
use crate::identity::cluster_id::ClusterId;
use crate::identity::ids::{CampaignId, NodeId};
use crate::identity::log_id::LogId;
use crate::identity::shard_key::ShardId;
use crate::judged_clicks::{JudgedCell, JudgedClicks};
use crate::lease::{DrawLease, SettleLease};
use crate::limits::{REASON_BYTES_MAX, WHO_BYTES_MAX};
use crate::money::Micros;
use crate::signed_price::SignedPrice;

/// This build applies the commands of this level and below. Increment it when adding commands, and give each new
/// command its level in [`Command::level`].
pub const COMMAND_LEVEL: u16 = 10;
/// The level of release 0.4.0, the oldest that this build runs beside and rolls back to. Every member applies the
/// commands of this level, whatever it has announced.
pub const COMMAND_LEVEL_MIN: u16 = 9;
/// The level that brought [`Command::HandOver`].
pub const HAND_OVER_LEVEL: u16 = 10;
/// What replicated state holds for a node that has announced no level. Rules of apply depend on it, so it never changes.
pub const LEVEL_UNANNOUNCED: u16 = 1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Sets what every replica must share. The first settings stay. Later ones that differ are rejected, unless they
    /// only raise the state's memory budget.
    Configure(GroupSettings),
    /// A node registers, or registers again: its addresses and roles are replaced.
    RegisterNode(NodeRecord),
    /// Forgets a node and takes its shards away.
    RemoveNode(NodeId),
    /// Gives a shard to a node, or takes it from its node, under a new epoch.
    AssignShard(AssignShard),
    /// The checkpoints that one node has cut at one moment. Each is applied or refused by itself, in order, and the
    /// answer is [`Outcome::Each`]. The runs of each minute that has fired are then merged.
    /// A shard shares its checkpoint with the command, because it may have to propose it again.
    Checkpoints(Vec<Arc<ShardCheckpoint>>),
    /// One checkpoint, after which no runs are merged. Only logs of earlier releases hold it.
    LoneCheckpoint(Box<ShardCheckpoint>),
    /// Creates or replaces a campaign's terms and budget. Its delivery stays as it is.
    SetCampaign(CampaignTerms),
    /// Reports that every row up to this revision is in the `window_counts` topic. With blocks: every final row.
    SinkProgress {
        published_revision: u64,
    },
    /// Leases a Snowflake worker id to one incarnation of a node.
    LeaseWorker {
        node: NodeId,
        incarnation: u64,
    },
    /// Asks a shard's owner to hand it over in order.
    PlanMove(PlanMove),
    /// A draining node keeps its shards until other nodes take them, and gets no more.
    SetDraining {
        node: NodeId,
        is_draining: bool,
    },
    /// A registered node announces which commands its build applies. The latest announcement counts, so a node may also
    /// be downgraded.
    AnnounceLevel {
        node: NodeId,
        level: u16,
    },
    /// Reports that PostgreSQL holds every campaign's terms up to this revision. From the first report on, the state
    /// keeps replaced terms until they are reported, so that no price that was in force is missing from an invoice.
    TermsExported {
        through_revision: u64,
    },
    /// Names the raw topic whose offsets the group's shards count by. The first name stays, and another one is
    /// rejected: a topic that was deleted and made again has other records under the same offsets.
    IdentifyLog {
        log: LogId,
    },
    /// An operator lets a shard go on at a later offset, because the log does not give what lies before it.
    SkipOffsets(SkipOffsets),
    /// An operator says that the raw topic with another id is the log now.
    AdoptLog(AdoptLog),
    /// Gives a new cluster its id, which its proposer has drawn. The first id stays, and every group gets the same one.
    FoundCluster {
        cluster: ClusterId,
    },
    /// Keeps the texts of ids, so that answers can show them. If one of the ids belongs to another text already,
    /// nothing is kept.
    KeepTexts(KeepTexts),
    /// Says to which campaigns ads belong, for clicks that name no campaign. All or none; clicks already taken stay.
    SetAds {
        ads: Vec<AdEntry>,
        /// The changes of advertiser of these ads.
        handovers: Vec<AdMove>,
        /// The moves of these ads within one advertiser.
        moves: Vec<AdMove>,
    },
    /// Plans terms of a campaign that exists. They come into force at `effective_from_ms`, whatever is edited until
    /// then, and replace a plan for the same time.
    PlanTerms(CampaignTerms),
    CancelTerms(PlannedTerms),
    /// Puts planned terms into force. Their time has come, by the clock of the node that proposes this.
    EnactTerms(PlannedTerms),
    /// Reserves a part of a campaign's budget for an ad server.
    DrawLease(DrawLease),
    /// Gives back what an ad server has not used of a lease.
    SettleLease(SettleLease),
    /// As `SetCampaign`, and replaces the campaign's delivery.
    SetDelivery(Box<DeliveredTerms>),
    /// As `PlanTerms`, with another delivery.
    PlanDelivery(Box<DeliveredTerms>),
    /// Gives the price of invalid clicks back to their budgets. Without verdicts, it begins to note at which price
    /// clicks are charged.
    JudgeClicks {
        judged: JudgedClicks,
        /// The signed price of each click. Empty: no click has one.
        prices: Vec<Option<SignedPrice>>,
        /// The group remembers at most so many judged clicks, and forgets its oldest minutes to make room. `None`, only
        /// in logs of earlier releases: it makes no room.
        judged_max: Option<u64>,
    },
    /// Pauses, resumes or archives a campaign. An archived one stays so. Only a resumption after `EnactStop` makes a
    /// revision of its terms. Only an operator resumes a campaign that an operator has paused.
    SetCampaignState {
        campaign_id: CampaignId,
        state: CampaignState,
        /// `None`, only in logs of earlier releases: the command ends any pause, and takes the time of the state.
        author: Option<StateAuthor>,
    },
    /// As `DrawLease`, but a repeat is rejected once its lease is settled, used up or ended.
    DrawLeaseOnce(DrawLease),
    /// Replaces the secondary regions that a registered node lists. The group waits for those of all its nodes.
    ExpectRegions {
        node: NodeId,
        secondaries: BTreeSet<String>,
    },
    /// From now on the group publishes only final rows, in blocks; or again every revision of each row.
    PublishBlocks {
        is_on: bool,
    },
    /// Only release 0.4.0 proposes it. It replaces what all final bills charge these campaigns for late and imported
    /// clicks, and what nightly verdicts give back to campaigns. All or none.
    SetBilled {
        /// The group's revision of these amounts, read before PostgreSQL was. With any other the command is rejected,
        /// so an older reading never replaces a newer one.
        expected_revision: u64,
        amounts: Vec<(CampaignId, Micros)>,
        credits: Vec<(CampaignId, NightlyCredit)>,
    },
    /// From the first such command on, clicks that the bill gives away use up no budget.
    KeepAccounts {
        /// Wall time of the proposer. The setting applies to no earlier click.
        at_ms: UnixMillis,
        /// For how long the clicks of a stopped campaign are still billed. `None`: for ever.
        free_after_stop_ms: Option<u64>,
    },
    /// Gives a campaign that is stopped for that long a revision of its terms whose clicks are given away.
    /// It also ends a stop whose campaign has waited for its flight.
    EnactStop(PlannedTerms),
    /// Only release 0.4.0 proposes it. It replaces the group's figures of the days before `open_day` with their bills.
    SetFinalBills {
        /// As in `SetBilled`, whose revision it shares.
        expected_revision: u64,
        /// Numbered from 1970-01-01.
        open_day: u32,
        bills: Vec<(CampaignId, FinalBill)>,
        /// The time of a pause that this causes.
        at_ms: UnixMillis,
    },
    /// As `PlanTerms` and `PlanDelivery`, but only for some fields. They join a plan for the same time.
    PlanFields {
        terms: Box<CampaignTerms>,
        delivery: Option<Box<Delivery>>,
        fields: TermsFields,
    },
    /// As `SetCampaign` and `SetDelivery`, for a restore: the revision gives its clicks away exactly if it did before.
    RestoreTerms {
        terms: Box<CampaignTerms>,
        delivery: Option<Box<Delivery>>,
        is_stopped: bool,
    },
    /// As `SetCampaignState`, for a restore: it makes no revision, because the restored ones decide what is billed.
    RestoreState {
        campaign_id: CampaignId,
        state: CampaignState,
        author: Option<StateAuthor>,
    },
    /// From now on a stop begins when its flight says so, also at an end that is dated back and at a postponed start.
    FollowFlights,
    /// Only release 0.4.0 proposes it. It replaces what recent imports will cost these campaigns. All or none.
    SetImported {
        /// As in `SetBilled`, whose revision it shares.
        expected_revision: u64,
        spends: Vec<(CampaignId, ImportedSpend)>,
    },
    /// The log's clock was ahead, and shows this time now. The group forgets every later time that it has stored.
    RewindTime {
        now_ms: UnixMillis,
    },
    /// Hands billed days over to their bills. With the first such command, which may be empty, the group begins to charge
    /// late clicks, and to price each click by the terms of its own time.
    HandOver(Box<HandOver>),
    /// As `JudgeClicks`, for a group that hands days over. It also moves the clicks of open days in reports.
    JudgeCells {
        judged: JudgedClicks,
        /// One for each click.
        cells: Vec<JudgedCell>,
        judged_max: u64,
    },
}

impl Command {
    /// Plans terms. `fields`: the only ones that change. `None`: the plan replaces all terms.
    pub fn plan(terms: CampaignTerms, delivery: Option<Delivery>, fields: Option<TermsFields>) -> Command {
        match (delivery, fields) {
            (delivery, Some(fields)) => {
                Command::PlanFields { terms: Box::new(terms), delivery: delivery.map(Box::new), fields }
            }
            (Some(delivery), None) => Command::PlanDelivery(Box::new(DeliveredTerms { terms, delivery })),
            (None, None) => Command::PlanTerms(terms),
        }
    }

    /// Sets terms now. Without a `delivery`, the campaign keeps its own.
    pub fn agree(terms: CampaignTerms, delivery: Option<Delivery>) -> Command {
        match delivery {
            Some(delivery) => Command::SetDelivery(Box::new(DeliveredTerms { terms, delivery })),
            None => Command::SetCampaign(terms),
        }
    }

    pub fn judged(&self) -> Option<&JudgedClicks> {
        match self {
            Command::JudgeClicks { judged, .. } | Command::JudgeCells { judged, .. } => Some(judged),
            _ => None,
        }
    }

    /// Builds of this level and above apply the command.
    pub fn level(&self) -> u16 {
        match self {
            Command::PlanMove(_) | Command::SetDraining { .. } if fault::is_next_level_planted() => COMMAND_LEVEL + 1,
            Command::HandOver(_) | Command::JudgeCells { .. } => HAND_OVER_LEVEL,
            Command::Checkpoints(all) if ShardCheckpoint::charge_late_clicks(all) => HAND_OVER_LEVEL,
            Command::Configure { .. }
            | Command::RegisterNode { .. }
            | Command::RemoveNode { .. }
            | Command::AssignShard { .. }
            | Command::Checkpoints { .. }
            | Command::LoneCheckpoint { .. }
            | Command::SetCampaign { .. }
            | Command::SinkProgress { .. }
            | Command::LeaseWorker { .. }
            | Command::PlanMove { .. }
            | Command::SetDraining { .. }
            | Command::AnnounceLevel { .. }
            | Command::TermsExported { .. }
            | Command::IdentifyLog { .. }
            | Command::SkipOffsets { .. }
            | Command::AdoptLog { .. }
            | Command::FoundCluster { .. }
            | Command::KeepTexts { .. }
            | Command::SetAds { .. }
            | Command::PlanTerms { .. }
            | Command::CancelTerms { .. }
            | Command::EnactTerms { .. }
            | Command::DrawLease { .. }
            | Command::SettleLease { .. }
            | Command::SetDelivery { .. }
            | Command::PlanDelivery { .. }
            | Command::JudgeClicks { .. }
            | Command::SetCampaignState { .. }
            | Command::DrawLeaseOnce { .. }
            | Command::ExpectRegions { .. }
            | Command::PublishBlocks { .. }
            | Command::SetBilled { .. }
            | Command::KeepAccounts { .. }
            | Command::EnactStop { .. }
            | Command::SetFinalBills { .. }
            | Command::PlanFields { .. }
            | Command::RestoreTerms { .. }
            | Command::RestoreState { .. }
            | Command::FollowFlights
            | Command::SetImported { .. }
            | Command::RewindTime { .. } => COMMAND_LEVEL_MIN,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSettings {
    pub groups: u16,
    pub event_time: EventTimeRules,
    /// What one group's cells and seen ids may take in each replica's memory. Shards wait while it is reached. It may
    /// be raised later, never lowered.
    pub state_bytes_max: u64,
}

/// Enough for some ten million cells with their seen ids.
pub const STATE_BYTES_MAX_DEFAULT: u64 = 2 * 1024 * 1024 * 1024;

impl GroupSettings {
    /// With the default budget.
    pub fn new(groups: u16, event_time: EventTimeRules) -> GroupSettings {
        GroupSettings { groups, event_time, state_bytes_max: STATE_BYTES_MAX_DEFAULT }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    pub node: NodeId,
    /// `host:port` of the public HTTP interface.
    pub http_address: String,
    /// `host:port` of the peer interface.
    pub peer_address: String,
    pub can_aggregate: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignShard {
    pub shard: ShardId,
    pub owner: Option<NodeId>,
    /// The epoch that the proposer saw. If the shard has another epoch, the assignment is rejected, so two placements
    /// cannot cross.
    pub expected_epoch: Epoch,
}

/// The owner continues to count until it has committed what it has read. Then it assigns the shard to its heir itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanMove {
    pub shard: ShardId,
    /// `None` takes the plan back.
    pub heir: Option<NodeId>,
    /// As in [`AssignShard`].
    pub expected_epoch: Epoch,
}

/// A person's decision that no rule of the cluster makes. The state keeps the newest ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// Who decides.
    pub by: String,
    pub reason: String,
    /// Wall time of the node that took the request.
    pub at_ms: UnixMillis,
}

impl Decision {
    /// Apply rejects a decision that says nothing, or that is too long to be kept.
    pub fn is_complete(&self) -> bool {
        let says = |text: &str, bytes_max: usize| !text.trim().is_empty() && text.len() <= bytes_max;
        says(&self.by, WHO_BYTES_MAX) && says(&self.reason, REASON_BYTES_MAX)
    }
}

/// The shard goes on at `to`, and never counts what lies between its committed offset and there. It gets a new epoch,
/// so that a halted owner begins a new life.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkipOffsets {
    pub shard: ShardId,
    /// The next offset to read. Never below the committed one.
    pub to: u64,
    /// The epoch and the committed offset that the operator saw. If the shard has others, the skip is rejected, so a
    /// late or repeated request cannot pass clicks that the shard has come to by then.
    pub expected_epoch: Epoch,
    pub expected_offset: u64,
    pub decision: Decision,
}

/// Every shard of the group begins at the new topic's first offset, under a new epoch. What the group has counted
/// stays.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdoptLog {
    pub log: LogId,
    /// The topic that the operator saw the group count. If the group counts another one, nothing changes.
    pub expected: LogId,
    pub decision: Decision,
}
