//! The replicated commands by name, so that a run can report which of them it committed.

use clicktally_proto::command::Command;

macro_rules! commands {
    ($($name:ident)+) => {
        /// Every command. A new one does not compile until it is listed here, and is then expected of the seeds of
        /// `make test`.
        pub const COMMANDS: &[&str] = &[$(stringify!($name),)+];

        pub fn name(command: &Command) -> &'static str {
            match command {
                $(Command::$name { .. } => stringify!($name),)+
            }
        }
    };
}

commands! {
    Configure
    RegisterNode
    RemoveNode
    AssignShard
    Checkpoint
    SetCampaign
    SinkProgress
    LeaseWorker
    PlanMove
    SetDraining
    AnnounceLevel
    TermsExported
    IdentifyLog
    SkipOffsets
    AdoptLog
    FoundCluster
    KeepTexts
    SetAds
    DetailedCheckpoint
    PlanTerms
    CancelTerms
    EnactTerms
    DrawLease
    SettleLease
    SetDelivery
    PlanDelivery
    ChargedCheckpoint
    JudgeClicks
    PricedCheckpoint
    JudgePricedClicks
    CompactCheckpoint
    SetCampaignState
    DrawLeaseOnce
    JudgeManyClicks
    ExpectRegions
    RegionalCheckpoint
    SetCampaignStateBy
    SetBilledLate
    PublishBlocks
    SetBilled
    KeepAccounts
    EnactStop
    SetFinalBills
    PlanFields
    RestoreTerms
    RestoreState
    HandOverAds
    Checkpoints
    MoveAds
    FollowFlights
    SetImported
    RewindTime
}
