//! The ports of a node without groups, for the tests of routes.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_budget::{BudgetAnswer, LastDecision};
use clicktally_ports::books::{AccountChange, Books, BooksError, IssuedMonth, NewPayment, PreviewPage, PreviewQuery};
use clicktally_ports::invalid_clicks::{ListPage, ListQuery};
use clicktally_ports::privacy::{Export, PrivacyExport, Unexported};
use clicktally_ports::{
    AtRisk, BudgetLane, ClickSpool, HaltedPart, HaltedParts, InvalidClicks, LineProofs, OwnShard, OwnShards, RawClicks,
    RawCounts, Unlisted, Unproven,
};
use clicktally_ports::{ErasureCount, IntakeError, PrivacyIntake};
use clicktally_privacy::Subject;
use clicktally_privacy::request::{Request as Recorded, RequestKind};
use clicktally_proto::click::click_rule::RawQuestion;
use clicktally_proto::click_log::{ClickLog, LogError, OutRecord, ShardReader};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::log_time::LogMillis;

/// A node that owns nothing, with a log that is not there.
pub(super) struct Nothing;

#[async_trait]
impl ClickLog for Nothing {
    fn open(&self, _: ShardId, _: u64, _: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError> {
        Err(LogError::Unavailable("no log".to_owned()))
    }
    async fn log_id(&self) -> Result<Option<LogId>, LogError> {
        Ok(None)
    }
    async fn end_offset(&self, _: ShardId) -> Result<u64, LogError> {
        Ok(0)
    }
    async fn time_ms(&self) -> Result<UnixMillis, LogError> {
        Ok(0)
    }
    async fn publish(&self, _: Vec<OutRecord>) -> Result<(), LogError> {
        Ok(())
    }
}

impl BudgetLane for Nothing {
    fn check(&self, _: &[CampaignId]) -> Vec<BudgetAnswer> {
        Vec::new()
    }

    fn note_unwritten(&self, _: &[i32], _: Duration) {}

    fn log_now_ms(&self) -> Option<LogMillis> {
        Some(LogMillis(0))
    }

    fn last_decisions(&self, _: CampaignId) -> Vec<LastDecision> {
        Vec::new()
    }

    fn most_at_risk(&self, _: usize) -> Vec<AtRisk> {
        Vec::new()
    }
}

#[async_trait]
impl ClickSpool for Nothing {
    async fn keep(&self, _: &[OutRecord]) -> Result<(), String> {
        Err("there is no disk".to_owned())
    }
    async fn has_room(&self) -> bool {
        false
    }
}

impl OwnShards for Nothing {
    fn shards(&self) -> BTreeMap<ShardId, OwnShard> {
        BTreeMap::new()
    }
    fn recent_cells(&self, _: ShardId, _: Duration) -> Option<Vec<clicktally_proto::counts::cell_block::CellBlock>> {
        None
    }
}

#[async_trait]
impl RawClicks for Nothing {
    async fn count(&self, _: RawQuestion) -> Result<RawCounts, String> {
        Err("there is no archive".to_owned())
    }
}

#[async_trait]
impl InvalidClicks for Nothing {
    async fn page(&self, _: ListQuery) -> Result<ListPage, Unlisted> {
        Err(Unlisted::TooLarge { fitting_to_ms: Some(60_000) })
    }
}

#[async_trait]
impl PrivacyExport for Nothing {
    async fn export(&self, _: &Subject) -> Result<Export, Unexported> {
        Err(Unexported::Unavailable("there is no archive".into()))
    }
}

#[async_trait]
impl LineProofs for Nothing {
    async fn public_key(&self) -> Option<String> {
        None
    }
    async fn proof(&self, _: &str, _: usize) -> Result<String, Unproven> {
        Err(Unproven::Unavailable("there is no archive".into()))
    }
}

#[async_trait]
impl Books for Nothing {
    async fn record_payment(&self, _: NewPayment) -> Result<(), BooksError> {
        Err(BooksError::Unavailable("there is no database".into()))
    }
    async fn undo_payment(&self, _: &str, _: &str, _: &str) -> Result<(), BooksError> {
        Err(BooksError::Unavailable("there is no database".into()))
    }
    async fn change_account(&self, _: AccountChange) -> Result<String, BooksError> {
        Err(BooksError::Unavailable("there is no database".into()))
    }
    async fn tax_basis_points(&self, _: u64) -> Result<u32, BooksError> {
        Err(BooksError::Unavailable("there is no database".into()))
    }
    async fn issue(&self, _: &str) -> Result<IssuedMonth, BooksError> {
        Err(BooksError::Unavailable("there is no database".into()))
    }
    async fn preview(&self, _: PreviewQuery) -> Result<PreviewPage, String> {
        Err("there is no database".to_owned())
    }
}

#[async_trait]
impl PrivacyIntake for Nothing {
    async fn count(&self, subjects: &[Subject]) -> Result<ErasureCount, IntakeError> {
        Err(IntakeError::Refused(format!("counted {subjects:?}")))
    }
    async fn submit(&self, kind: RequestKind, subjects: &[Subject], is_forced: bool) -> Result<Recorded, IntakeError> {
        Err(IntakeError::Refused(format!("{kind:?} {subjects:?} {is_forced}")))
    }
}

impl HaltedParts for Nothing {
    fn halted(&self) -> Vec<HaltedPart> {
        Vec::new()
    }
}
