//! An ad server on each host. All of them lease parts of one budget in each group, each through its own node.
//!
//! Tier 0 follows every entry of the log. Here leases pass through elections, retries and snapshots, and are judged by
//! the answers and the true time. The campaign has no clicks.

use std::sync::Arc;
use std::time::Duration;

use clicktally_budget::BudgetDecision;
use clicktally_chaos::checks::Invariant;
use clicktally_ports::BudgetLane;
use clicktally_proto::command::{CampaignTerms, Command, Outcome};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::lease::{DrawLease, LeaseToken, SettleLease};
use clicktally_proto::money::Micros;
use clicktally_raft_store::group::Group;
use clicktally_stream::budget::BudgetDesk;
use parking_lot::Mutex;

use super::lease_book::{LeaseBook, lives};
use super::watch::breach;
use super::world::World;

const PAUSE: Duration = Duration::from_millis(700);
const FIRST_CAMPAIGN: CampaignId = 8_000;
/// A few leases use it up.
const BUDGET_MICROS: Micros = 100;
/// This many of a thousand leases are settled. The others end by themselves.
const SETTLED: u64 = 400;

pub(super) struct LeaseHolder {
    pub(super) world: Arc<World>,
    pub(super) book: Arc<Mutex<LeaseBook>>,
    pub(super) group: Group,
    pub(super) desk: BudgetDesk,
}

impl LeaseHolder {
    /// Runs as long as the node lives. A request that fails is given up.
    pub(super) async fn run(self) {
        let campaign_id = self.world.shape.campaign_of(self.group.id(), FIRST_CAMPAIGN);
        loop {
            tokio::time::sleep(PAUSE).await;
            if self.group.read(|state| state.campaign(campaign_id).is_none()) {
                let terms = CampaignTerms::plain(campaign_id, 1, BUDGET_MICROS);
                let _ = self.group.propose(&Command::SetCampaign(terms)).await;
            } else if let Some(draw) = self.wish(campaign_id)
                && let Some(lease) = self.draw(draw).await
            {
                self.hold(lease, draw).await;
            }
        }
    }

    /// `None`: the node does not know the time of the log.
    fn wish(&self, campaign_id: CampaignId) -> Option<DrawLease> {
        let log_now_ms = self.desk.log_now_ms()?.0;
        let random = &mut self.book.lock().random;
        let (amount_micros, life_ms) = (random.between(10, 45).cast_signed(), random.between(1_000, 6_000));
        let secret = random.between(1, u64::MAX);
        Some(DrawLease { campaign_id, amount_micros, life_ms, key: secret.into(), secret, log_now_ms })
    }

    /// CT-28: what all ad servers hold fits into the budget.
    async fn draw(&self, draw: DrawLease) -> Option<LeaseToken> {
        let Ok(Outcome::LeaseDrawn { lease: id, secret }) = self.group.propose(&Command::DrawLease(draw)).await else {
            return None;
        };
        self.world.line(format_args!("{id:?} holds {} of campaign {}", draw.amount_micros, draw.campaign_id));
        let lease = LeaseToken { campaign_id: draw.campaign_id, id, secret };
        let mut book = self.book.lock();
        book.hold(lease, draw.amount_micros);
        let held_micros = book.held_micros(draw.campaign_id, self.world.now_ms());
        if held_micros > BUDGET_MICROS {
            let detail = format!("with {id:?}, ad servers hold {held_micros} of a budget of {BUDGET_MICROS}");
            self.world.violate(breach(Invariant::LeasesFit, detail));
        }
        Some(lease)
    }

    /// Asks for the same lease again, asks about the budget, and may settle.
    async fn hold(&self, lease: LeaseToken, draw: DrawLease) {
        tokio::time::sleep(PAUSE).await;
        let repeated = self.draw(draw).await;
        if repeated.is_some_and(|repeated| repeated != lease) && lives(&lease, self.world.now_ms()) {
            self.world.violate(breach(Invariant::LeasesFit, format!("{lease:?} was granted again as {repeated:?}")));
        }
        if self.group.read_barrier().await.is_ok() && lives(&lease, self.world.now_ms()) {
            self.ask_for_money(draw);
        }
        let settles = self.book.lock().random.permille(SETTLED);
        if settles && let Some(log_now_ms) = self.desk.log_now_ms() {
            self.book.lock().give_up(&lease);
            let settlement = SettleLease { lease, used_micros: 0, log_now_ms: log_now_ms.0 };
            let _ = self.group.propose(&Command::SettleLease(settlement)).await;
        }
    }

    /// CT-5: a positive answer of a current replica counts a living lease as money at risk.
    fn ask_for_money(&self, held: DrawLease) {
        for answer in self.desk.check(&[held.campaign_id]) {
            let at_risk_micros = answer.at_risk.map_or(0, |at_risk| at_risk.amount_micros);
            if answer.decision != BudgetDecision::Pause && at_risk_micros < held.amount_micros {
                let detail = format!("a yes with {at_risk_micros} at risk, while {} are leased", held.amount_micros);
                self.world.violate(breach(Invariant::Budget, detail));
            }
        }
    }
}
