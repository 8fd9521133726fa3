//! Replicated commands and their outcomes: everything that a group's state machine can be asked to do.
//!
//! Variants are appended, never reordered or reused, because new builds replay old logs. A command is not proposed
//! while a member runs an older build that does not know it ([`Command::level`]; docs/decisions/017-mixed-versions.md).

mod catalogue;
mod checkpoints;
mod outcome;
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
use crate::checkpoint::{Checkpoint, Epoch};
use crate::delivery::{CampaignState, Delivery};
use crate::event_time::{EventTimeRules, UnixMillis};
use crate::identity::cluster_id::ClusterId;
use crate::identity::ids::{CampaignId, NodeId};
use crate::identity::log_id::LogId;
use crate::identity::shard_key::ShardId;
use crate::judged_clicks::{JudgedClick, JudgedClicks};
use crate::lease::{DrawLease, LeaseCharge, SettleLease};
use crate::limits::{REASON_BYTES_MAX, WHO_BYTES_MAX};
use crate::money::Micros;
use crate::region::{HeartbeatRun, LateClicks};
use crate::signed_price::{SignedClicks, SignedPrice};
use crate::verdict::VerdictTier;

/// This build applies the commands of this level and below. Increment it when adding commands, and give each new
/// command its level in [`Command::level`].
pub const COMMAND_LEVEL: u16 = 9;
/// The level that every build applies, and that is assumed of a node which has announced none.
pub const COMMAND_LEVEL_MIN: u16 = 1;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
    Checkpoint(Checkpoint),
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
    SetAds(Vec<AdEntry>),
    /// A checkpoint with cells that have dimensions.
    DetailedCheckpoint(Checkpoint),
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
    /// A checkpoint with clicks that leases pay for.
    ChargedCheckpoint {
        checkpoint: Checkpoint,
        charges: Vec<LeaseCharge>,
    },
    /// Gives the price of invalid clicks back to their budgets. Without verdicts, it begins to note at which price
    /// clicks are charged.
    JudgeClicks(JudgedClicks),
    /// A checkpoint with clicks that have signed prices.
    PricedCheckpoint {
        checkpoint: Checkpoint,
        /// What leases pay for the other clicks.
        charges: Vec<LeaseCharge>,
        signed: SignedClicks,
    },
    /// As `JudgeClicks`, with the signed price of each click.
    JudgePricedClicks {
        judged: JudgedClicks,
        prices: Vec<Option<SignedPrice>>,
    },
    /// As `PricedCheckpoint`, with cells in the compact form.
    CompactCheckpoint {
        checkpoint: Checkpoint,
        charges: Vec<LeaseCharge>,
        signed: SignedClicks,
    },
    /// Pauses, resumes or archives a campaign. An archived one stays so. Only a resumption after `EnactStop` makes a
    /// revision of its terms.
    SetCampaignState {
        campaign_id: CampaignId,
        state: CampaignState,
    },
    /// As `DrawLease`, but a repeat is rejected once its lease is settled, used up or ended.
    DrawLeaseOnce(DrawLease),
    /// As `JudgePricedClicks`, with the tier `Nightly`. The group remembers at most `judged_max` judged clicks, and
    /// forgets its oldest minutes to make room.
    JudgeManyClicks {
        judged: JudgedClicks,
        prices: Vec<Option<SignedPrice>>,
        judged_max: u64,
    },
    /// Replaces the secondary regions that a registered node lists. The group waits for those of all its nodes.
    ExpectRegions {
        node: NodeId,
        secondaries: BTreeSet<String>,
    },
    /// As `CompactCheckpoint`, with cells in either form, and with the heartbeats of regions that the shard has read.
    RegionalCheckpoint {
        checkpoint: Checkpoint,
        charges: Vec<LeaseCharge>,
        signed: SignedClicks,
        heartbeats: Vec<HeartbeatRun>,
        /// Budgets pay for them, and no window counts them.
        late: Vec<LateClicks>,
    },
    /// As `SetCampaignState`, and records the author. Only an operator resumes a campaign that an operator has paused.
    SetCampaignStateBy {
        campaign_id: CampaignId,
        state: CampaignState,
        author: StateAuthor,
    },
    /// Replaces what all final bills charge these campaigns for late and imported clicks. All or none.
    SetBilledLate {
        /// The group's revision of these amounts, read before PostgreSQL was. With any other the command is rejected,
        /// so an older reading never replaces a newer one.
        expected_revision: u64,
        amounts: Vec<(CampaignId, Micros)>,
    },
    /// From now on the group publishes only final rows, in blocks; or again every revision of each row.
    PublishBlocks {
        is_on: bool,
    },
    /// As `SetBilledLate`, and also replaces what nightly verdicts give back to campaigns.
    SetBilled {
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
    /// Replaces what a group expects the bills of the days before `open_day` to be with what they are.
    SetFinalBills {
        /// As in `SetBilledLate`, whose revision it shares.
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
    /// As `SetCampaignStateBy`, for a restore: it makes no revision, because the restored ones decide what is billed.
    RestoreState {
        campaign_id: CampaignId,
        state: CampaignState,
        author: Option<StateAuthor>,
    },
    /// As `SetAds`, and keeps the handovers, which are of these ads.
    HandOverAds {
        ads: Vec<AdEntry>,
        handovers: Vec<AdMove>,
    },
    /// The checkpoints that one node has cut at one moment. Each is applied or refused by itself, in order, and the
    /// answer is [`Outcome::Each`]. The runs of each minute that has fired are then merged.
    /// A shard shares its checkpoint with the command, because it may have to propose it again.
    Checkpoints(Vec<Arc<ShardCheckpoint>>),
    /// As `HandOverAds`, and keeps the moves of these ads within one advertiser.
    MoveAds {
        ads: Vec<AdEntry>,
        handovers: Vec<AdMove>,
        moves: Vec<AdMove>,
    },
    /// From now on a stop begins when its flight says so, also at an end that is dated back and at a postponed start.
    FollowFlights,
    /// Replaces what recent imports will cost these campaigns. All or none.
    SetImported {
        /// As in `SetBilledLate`, whose revision it shares.
        expected_revision: u64,
        spends: Vec<(CampaignId, ImportedSpend)>,
    },
    /// The log's clock was ahead, and shows this time now. The group forgets every later time that it has stored.
    RewindTime {
        now_ms: UnixMillis,
    },
}

impl Command {
    /// The oldest command that says all of it.
    pub fn set_ads(ads: Vec<AdEntry>, handovers: Vec<AdMove>, moves: Vec<AdMove>) -> Command {
        match (handovers.is_empty(), moves.is_empty()) {
            (_, false) => Command::MoveAds { ads, handovers, moves },
            (false, true) => Command::HandOverAds { ads, handovers },
            (true, true) => Command::SetAds(ads),
        }
    }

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

    /// The oldest command that says all of it. `prices`: one for each click.
    pub fn judge(judged: JudgedClicks, prices: Vec<Option<SignedPrice>>) -> Command {
        assert_eq!(judged.clicks.len(), prices.len(), "each judged click has a signed price, or none");
        let has_prices = prices.iter().any(Option::is_some);
        if has_prices { Command::JudgePricedClicks { judged, prices } } else { Command::JudgeClicks(judged) }
    }

    pub fn judged(&self) -> Option<&JudgedClicks> {
        match self {
            Command::JudgeClicks(judged)
            | Command::JudgePricedClicks { judged, .. }
            | Command::JudgeManyClicks { judged, .. } => Some(judged),
            _ => None,
        }
    }

    /// What to propose instead while a member runs a build that does not know this command. `None`: nothing.
    ///
    /// Without signed prices a budget errs on the safe side: it pays the campaign's price, and gets nothing back.
    pub fn for_older_builds(&self) -> Option<Command> {
        match self {
            Command::JudgePricedClicks { judged, prices } => {
                let unsigned = judged.clicks.iter().zip(prices).filter(|(_, price)| price.is_none());
                let clicks = unsigned.map(|(click, _)| *click).collect();
                Some(Command::JudgeClicks(JudgedClicks { clicks, ..*judged }))
            }
            Command::PlanFields { terms, delivery, .. } => {
                Some(Command::plan((**terms).clone(), delivery.as_deref().cloned(), None))
            }
            Command::MoveAds { ads, handovers, .. } => {
                Some(Command::set_ads(ads.clone(), handovers.clone(), Vec::new()))
            }
            Command::DrawLeaseOnce(draw) => Some(Command::DrawLease(*draw)),
            Command::SetCampaignStateBy { campaign_id, state, .. } => {
                Some(Command::SetCampaignState { campaign_id: *campaign_id, state: *state })
            }
            Command::JudgeManyClicks { judged, prices, .. } => {
                // A nightly verdict is newer than the scores of its click, and a person still overrules it.
                let lowered = |click: &JudgedClick| match click.tier {
                    VerdictTier::Nightly => JudgedClick { tier: VerdictTier::Scoring, ..*click },
                    _ => *click,
                };
                let clicks = judged.clicks.iter().map(lowered).collect();
                Some(Command::judge(JudgedClicks { clicks, ..*judged }, prices.clone()))
            }
            _ => self.older_checkpoint(),
        }
    }

    /// Builds of this level and above apply the command.
    pub fn level(&self) -> u16 {
        match self {
            Command::Configure(_)
            | Command::RegisterNode(_)
            | Command::RemoveNode(_)
            | Command::AssignShard(_)
            | Command::Checkpoint(_)
            | Command::SetCampaign(_)
            | Command::SinkProgress { .. }
            | Command::LeaseWorker { .. }
            | Command::AnnounceLevel { .. } => COMMAND_LEVEL_MIN,
            Command::PlanMove(_) | Command::SetDraining { .. } => 2,
            Command::TermsExported { .. }
            | Command::IdentifyLog { .. }
            | Command::SkipOffsets(_)
            | Command::AdoptLog(_)
            | Command::FoundCluster { .. }
            | Command::KeepTexts(_)
            | Command::SetAds(_)
            | Command::DetailedCheckpoint(_)
            | Command::PlanTerms(_)
            | Command::CancelTerms(_)
            | Command::EnactTerms(_)
            | Command::DrawLease(_)
            | Command::SettleLease(_)
            | Command::SetDelivery(_)
            | Command::PlanDelivery(_)
            | Command::ChargedCheckpoint { .. }
            | Command::JudgeClicks(_) => 3,
            Command::PricedCheckpoint { .. } | Command::JudgePricedClicks { .. } => 4,
            Command::CompactCheckpoint { .. } => 5,
            Command::SetCampaignState { .. }
            | Command::DrawLeaseOnce(_)
            | Command::JudgeManyClicks { .. }
            | Command::ExpectRegions { .. }
            | Command::RegionalCheckpoint { .. } => 6,
            Command::SetCampaignStateBy { .. } | Command::SetBilledLate { .. } | Command::PublishBlocks { .. } => 7,
            Command::SetBilled { .. }
            | Command::KeepAccounts { .. }
            | Command::EnactStop(_)
            | Command::SetFinalBills { .. }
            | Command::PlanFields { .. }
            | Command::RestoreTerms { .. }
            | Command::RestoreState { .. }
            | Command::HandOverAds { .. }
            | Command::Checkpoints(_) => 8,
            Command::MoveAds { .. }
            | Command::FollowFlights
            | Command::SetImported { .. }
            | Command::RewindTime { .. } => 9,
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
