//! What apply answers to a command. Variants are appended, never reordered or reused, because other builds decode them.

use serde::{Deserialize, Serialize};

use super::catalogue::PlannedTerms;
use crate::checkpoint::Epoch;
use crate::delivery::Closed;
use crate::identity::cluster_id::ClusterId;
use crate::identity::id_text::TextId;
use crate::identity::ids::{AdId, CampaignId, NodeId};
use crate::identity::log_id::LogId;
use crate::identity::shard_key::ShardId;
use crate::lease::LeaseId;
use crate::limits::{REASON_BYTES_MAX, WHO_BYTES_MAX};
use crate::money::Micros;

/// The answer of apply, the same on every replica. A rejection changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Done,
    /// The shard has another owner now. The proposer must stop counting it.
    Fenced {
        current: Epoch,
    },
    /// The same checkpoint was applied before: this is a retry.
    AlreadyApplied,
    /// The proposer's offsets do not continue the committed ones. It must start again from `expected`.
    OffsetGap {
        expected: u64,
    },
    Assigned {
        epoch: Epoch,
    },
    WorkerLeased {
        worker: u16,
    },
    CampaignSet {
        revision: u64,
    },
    Rejected(Rejection),
    AdsSet {
        revision: u64,
    },
    LeaseDrawn {
        lease: LeaseId,
        /// That of the request that got the lease, if this one repeats it.
        secret: u64,
    },
    /// One for each part of the command, in order.
    Each(Vec<Outcome>),
}

impl Outcome {
    /// For a command with one part: the outcome of that part, unless the command was rejected as a whole.
    #[must_use]
    pub fn of_only_part(self) -> Outcome {
        match self {
            Outcome::Each(mut parts) if parts.len() == 1 => parts.swap_remove(0),
            whole => whole,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    #[error("undecodable command: {0}")]
    Undecodable(String),
    #[error("the group has other settings already: give every node the same [cluster] section")]
    SettingsDiffer,
    #[error("shard {} does not belong to this group", .0.0)]
    ForeignShard(ShardId),
    #[error("node {0} is not registered")]
    UnknownNode(NodeId),
    #[error("the shard's epoch moved on to {}", .0.0)]
    EpochMoved(Epoch),
    #[error("the offsets go backwards")]
    OffsetsBackwards,
    #[error("the click outcomes do not add up")]
    NotConserved,
    #[error("the checkpoint has a cell of a final window")]
    FinalWindow,
    #[error("the campaign changed meanwhile; its revision is {0}")]
    RevisionMoved(u64),
    #[error("amounts must not be negative")]
    NegativeAmount,
    #[error("campaign id must not be 0")]
    ZeroId,
    #[error("campaign {0} belongs to another group")]
    ForeignCampaign(CampaignId),
    #[error("all Snowflake worker ids are leased: remove nodes that are gone")]
    NoWorkerLeft,
    #[error("limit reached: {0}")]
    Limit(String),
    /// Propose it again: windows become final and leave, which makes room.
    #[error("the group's state would take {needed_bytes} bytes, above its present limit of {limit_bytes}")]
    StateFull { needed_bytes: u64, limit_bytes: u64 },
    /// The command was not proposed.
    #[error(
        "node {node} does not apply this command yet: start, upgrade or remove it, and then run `clicktally cluster \
         upgrade finalize`"
    )]
    NeedsUpgrade { node: NodeId },
    #[error("the group counts the raw topic with the id {0}")]
    OtherLog(LogId),
    #[error("the shard's committed offset is now {0}")]
    OffsetMoved(u64),
    #[error("say who decides (at most {WHO_BYTES_MAX} bytes), and why (at most {REASON_BYTES_MAX} bytes)")]
    Unsigned,
    #[error("the group has not recorded its topic id yet: the owner of its first shard does that")]
    UnnamedLog,
    #[error("the group belongs to the cluster with the id {0}")]
    OtherCluster(ClusterId),
    #[error("'{text}' has the same 64-bit id, {id}: choose another id", text = .0.text, id = .0.id)]
    TextTaken(TextId),
    #[error("the id {0} is not that of its text")]
    WrongText(u64),
    #[error("the ad changed meanwhile; its revision is {0}")]
    AdMoved(u64),
    #[error("ad {0} belongs to another group")]
    ForeignAd(AdId),
    #[error("campaign {0} does not exist")]
    UnknownCampaign(CampaignId),
    /// Enact them first. They would come into force later than terms that begin after them.
    #[error("terms that were planned for {from_ms} ms since 1970 are not in force yet", from_ms = .0.effective_from_ms)]
    TermsDue(PlannedTerms),
    #[error("{available_micros} micros of the budget are neither spent nor leased")]
    BudgetShort { available_micros: Micros },
    #[error("the counts are {behind_ms} ms behind the log, so the budget cannot be divided now")]
    CountingBehind { behind_ms: u64 },
    #[error("the key belongs to a lease of {asked_micros} micros")]
    KeyReused { asked_micros: Micros },
    #[error("a lease must be of more than 0 micros, for 1 to 120 s")]
    BadLease,
    #[error("the flight, the hours, the offsets of local time or the daily budget are not valid")]
    BadDelivery,
    #[error("the campaign is not shown at this time: {0}")]
    NotShown(Closed),
    #[error("{available_micros} micros of the day's budget are neither spent nor leased")]
    DailyBudgetShort { available_micros: Micros },
    /// Propose it again once the shard has counted the click.
    #[error("shard {} has not counted a judged click yet", .0.0)]
    UncountedClick(ShardId),
    #[error("the campaign is archived, and stays so: create another campaign")]
    Archived,
    #[error("the lease of this key is settled, used up or expired: ask for a new lease with a new key")]
    LeaseOver,
    #[error("an operator has paused the campaign: ask an operator to resume it")]
    PausedByOperator,
}
