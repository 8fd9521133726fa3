//! What visitors, the advertiser, judges and the nightly run do.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_chaos::checks::Violation;
use clicktally_chaos::checks::ct33_spent_is_billed::check;
use clicktally_proto::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
use clicktally_proto::command::{
    CampaignTerms, Command, FinalBill, ImportedSpend, ShardCheckpoint, StateAuthor, TermsFields,
};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::cell_counts::{CellDelta, CellKey, Counts};
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::judged_clicks::{CREDIT_MS_MAX, JudgedClick, JudgedClicks};
use clicktally_proto::money::Currency;
use clicktally_proto::signed_price::{SignedCell, SignedClicks, SignedPrice};
use clicktally_proto::verdict::VerdictTier;

use super::Difference;
use super::batch::{Billed, Click};
use super::world::{BEGIN_MS, CAMPAIGN, HOUR_MS, SALTS, World};

/// The least signed price.
const CENT: i64 = 10_000;
/// An account merges lines only when it has more than this, counting those that a first daily budget divides.
const LINES_UNMERGED: usize = 7;

impl World {
    pub(super) fn step(&mut self) -> Result<(), Violation> {
        match self.random.below(100) {
            0..40 => self.click(None),
            40..41 => self.click(SignedPrice::of_micros(CENT)),
            41..42 => self.import(),
            42..44 if self.state.follows_flights() && self.differences.is_empty() => return self.import_new(),
            42..58 => {
                let (terms, delivery, _) = self.edited();
                self.commit(&Command::agree(terms, delivery));
            }
            58..64 => self.plan(),
            64..72 => self.pause_or_resume(),
            72..88 => self.judge(),
            _ => return self.night(),
        }
        Ok(())
    }

    fn cents(&mut self, low: u64, high: u64) -> i64 {
        CENT * self.random.between(low, high).cast_signed()
    }

    /// The terms in force with one field changed, and that field.
    fn edited(&mut self) -> (CampaignTerms, Option<Delivery>, TermsFields) {
        let (mut terms, delivery) = self.in_force();
        let mut delivery = delivery.unwrap_or_else(|| Delivery::always(self.zone.clone()));
        let field = match self.random.below(11) {
            0..5 => {
                terms.budget_micros = (self.spent_micros() + self.cents(0, 80) - self.cents(0, 15)).max(0);
                "budget"
            }
            5 => {
                terms.cost_per_click_micros = self.cents(2, 5);
                "cost_per_click"
            }
            6..9 => {
                delivery.daily_budget_micros = Some(self.cents(5, 50)).filter(|_| self.random.permille(600));
                "delivery.daily_budget"
            }
            9 => {
                delivery.begins_ms = (self.now_ms + self.random.below(4 * HOUR_MS)).min(delivery.ends_ms - 1);
                "delivery.begins_at"
            }
            _ => {
                let ends_ms = (self.now_ms - HOUR_MS + self.random.below(9 * HOUR_MS)).max(delivery.begins_ms + 1);
                delivery.ends_ms = if delivery.ends_ms == u64::MAX { ends_ms } else { u64::MAX };
                "delivery.ends_at"
            }
        };
        let fields = TermsFields::of(|name| name == field);
        (terms, fields.has_delivery().then_some(delivery), fields)
    }

    fn plan(&mut self) {
        let (terms, delivery, fields) = self.edited();
        // A planned delivery starts from UTC, and the story keeps to one zone.
        if self.opened_ms.is_some() && (delivery.is_none() || self.in_force().1.is_some()) {
            // Whole hours, so that plans meet.
            let effective_from_ms = (self.now_ms / HOUR_MS + self.random.between(1, 8)) * HOUR_MS;
            self.commit(&Command::plan(CampaignTerms { effective_from_ms, ..terms }, delivery, Some(fields)));
        }
    }

    fn pause_or_resume(&mut self) {
        let state = if self.random.permille(300) { CampaignState::Paused } else { CampaignState::Active };
        let author = StateAuthor { name: "ann".to_owned(), is_operator: true, at_ms: self.now_ms };
        self.commit(&Command::SetCampaignState { campaign_id: CAMPAIGN, state, author: Some(author) });
    }

    fn click(&mut self, signed_price: Option<SignedPrice>) {
        let (salt, clicks) = (u16::try_from(self.random.below(SALTS.into())).unwrap_or(0), self.random.between(1, 8));
        let (shard, minute) = (ShardId::new(GroupId(0), salt), Minute::of(self.now_ms));
        let from = self.state.shard(shard).map_or(0, |entry| entry.committed_offset);
        let cell =
            CellDelta { key: CellKey::plain(minute, CAMPAIGN, 1), counts: Counts { clicks, ..Counts::default() } };
        let checkpoint = Checkpoint {
            shard,
            epoch: Epoch(1),
            from,
            to: from + clicks,
            watermark_ms: 0,
            complete_to_ms: 0,
            outcomes: OutcomeCounts { read: clicks, counted: clicks, ..OutcomeCounts::default() },
            cells: CellBlock::pack(&mut [cell]),
            seen: Vec::new(),
        };
        let cells = Vec::from_iter(signed_price.map(|price| SignedCell { minute, cell: 0, price, clicks }));
        self.trace
            .line(self.now_ms - BEGIN_MS, format_args!("{clicks} clicks on day {} at {signed_price:?}", self.today()));
        let one = ShardCheckpoint { signed: SignedClicks { cells, ..SignedClicks::default() }, ..checkpoint.into() };
        match self.opened_ms {
            // The second is a retry, which charges nothing.
            Some(_) => self.commit(&Command::Checkpoints(vec![one.into(); 2])),
            None => self.commit(&Command::LoneCheckpoint(Box::new(one))),
        };
        let (at_ms, is_after_stop) = (self.now_ms, self.is_after_stop());
        let click = |offset| Click { at_ms, place: Some((salt, offset)), signed_price, is_valid: true, is_after_stop };
        self.clicks.extend((from..from + clicks).map(click));
        if signed_price.is_some() {
            self.differ(Difference::SignedPrice, at_ms / DAY_MS);
        }
    }

    /// A click like an earlier one is found in an old log.
    fn import(&mut self) {
        if let Some(&earlier) = self.random.pick(&self.clicks) {
            self.clicks.push(Click { place: None, is_valid: true, ..earlier });
            self.differ(Difference::Imported, earlier.at_ms / DAY_MS);
        }
    }

    /// A click of this moment is imported. The budgets get its price, and must end up where the bill does.
    fn import_new(&mut self) -> Result<(), Violation> {
        let (at_ms, is_after_stop) = (self.now_ms, self.is_after_stop());
        let click = Click { at_ms, place: None, signed_price: None, is_valid: true, is_after_stop };
        let before = Billed::of(&self.terms, &self.clicks).before(u64::MAX);
        self.clicks.push(click);
        let open_micros = Billed::of(&self.terms, &self.clicks).before(u64::MAX) - before;
        let spend = ImportedSpend { open_micros, local_days: vec![(self.zone.day(Minute::of(at_ms)), open_micros)] };
        // The import is then replaced by one without that click, so the story goes on without a difference.
        for spend in [spend, ImportedSpend::default()] {
            let expected_revision = self.state.billed_late_revision();
            self.commit(&Command::SetImported { expected_revision, spends: vec![(CAMPAIGN, spend)] });
            self.compare()?;
            self.clicks.pop_if(|last| last.place.is_none() && last.at_ms == at_ms);
        }
        Ok(())
    }

    /// It lasts until the bill of the next UTC day is final too, which shares a local day with this one.
    fn differ(&mut self, difference: Difference, day: u64) {
        self.trace.line(self.now_ms - BEGIN_MS, format_args!("{difference:?} on day {day}"));
        self.differences.push((difference, day + 1));
    }

    /// A recent click turns invalid, or valid again.
    fn judge(&mut self) {
        let is_recent = |click: &Click| click.place.is_some() && click.at_ms + CREDIT_MS_MAX > self.now_ms;
        let recent = Vec::from_iter((0..self.clicks.len()).filter(|index| is_recent(&self.clicks[*index])));
        let invalid = Vec::from_iter(recent.iter().copied().filter(|index| !self.clicks[*index].is_valid));
        let among = if self.random.permille(300) { &invalid } else { &recent };
        let Some(&index) = self.random.pick(among) else { return };
        self.clicks[index].is_valid ^= true;
        let Click { at_ms, place, signed_price, is_valid, .. } = self.clicks[index];
        let (salt, offset) = place.unwrap_or_default();
        let click = JudgedClick {
            click_id: ClickId(1 + index as u64),
            campaign_id: CAMPAIGN,
            minute: Minute::of(at_ms),
            shard: ShardId::new(GroupId(0), salt),
            offset,
            is_valid,
            tier: VerdictTier::Review,
            decided_at_ms: self.now_ms,
        };
        let from = self.state.verdicts_read_to(None, 0);
        let judged =
            JudgedClicks { topic: None, partition: 0, from, to: from + 1, raw_topic: None, clicks: vec![click] };
        self.commit(&Command::JudgeClicks { judged, prices: vec![signed_price], judged_max: None });
        if at_ms / DAY_MS < self.settled_before_day || self.recent_lines() > LINES_UNMERGED {
            self.differ(Difference::VerdictOnSettled, self.today());
        }
    }

    /// How many pairs of terms and day have had clicks in the days that an account keeps.
    fn recent_lines(&self) -> usize {
        let recent = self.clicks.iter().filter(|click| click.at_ms / DAY_MS + 5 >= self.today());
        let line = |click: &Click| {
            let revision = self.terms.iter().rposition(|terms| terms.effective_from_ms <= click.at_ms);
            (revision, click.at_ms / DAY_MS, self.zone.day(Minute::of(click.at_ms)))
        };
        BTreeSet::from_iter(recent.map(line)).len()
    }

    /// All days before today become final.
    pub(super) fn night(&mut self) -> Result<(), Violation> {
        let (today, Some(opened_ms)) = (self.today(), self.opened_ms) else { return Ok(()) };
        let closed_micros = Billed::of(&self.terms, &self.clicks).before(today);
        let bill = FinalBill { closed_micros, total_micros: closed_micros, ..FinalBill::default() };
        let open_day = u32::try_from(today).unwrap_or(u32::MAX);
        let mut bills = self.state.final_bill_changes(open_day, &BTreeMap::from([((CAMPAIGN, Currency::USD), bill)]));
        let is_spent = |world: &World| {
            let terms = world.in_force().0;
            terms.budget_micros - world.spent_micros() < terms.cost_per_click_micros
        };
        let is_unedited = self.terms.last().is_some_and(|terms| terms.effective_from_ms < opened_ms);
        let was_stuck = is_unedited && is_spent(self) && self.settled_before_day == 0 && !self.differences.is_empty();
        if let Some(bill) = bills.pop() {
            let expected_revision = self.state.billed_late_revision();
            self.commit(&Command::SetFinalBills { expected_revision, open_day, bills: vec![bill], at_ms: self.now_ms });
            if was_stuck && !is_spent(self) && self.differences.iter().any(|(why, _)| *why == Difference::Inherited) {
                let campaign = self.state.campaign(CAMPAIGN).expect("the campaign of the story");
                let is_closed = self.state.delivery_facts(campaign, self.now_ms, self.now_ms).closed.is_some();
                check("whether a campaign waits after the correction of its spend", is_closed, true)?;
            }
            if !self.differences.is_empty() && opened_ms / DAY_MS < today {
                self.settled_before_day = today;
                self.differences.retain(|(_, last_day)| *last_day >= today);
            }
        }
        Ok(())
    }
}
