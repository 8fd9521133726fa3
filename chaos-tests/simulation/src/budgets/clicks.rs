//! Clicks at any delay and price, their repeats and imports, the shards that count them, and the verdicts on them.

use std::ops::Range;
use std::sync::Arc;

use clicktally_chaos::checks::Violation;
use clicktally_chaos::checks::ct33_spent_is_billed::check;
use clicktally_proto::account::{LateCharge, UNMERGED_RUNS, utc_day};
use clicktally_proto::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
use clicktally_proto::command::{Command, ShardCheckpoint};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::cell_counts::{CellDelta, CellId, CellKey, Counts};
use clicktally_proto::event_time::{DAY_MS, EventTimeRules, Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::identity::ids::{AdId, ClickId};
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::judged_clicks::{CREDIT_MS_MAX, JudgedCell, JudgedClick, JudgedClicks};
use clicktally_proto::signed_price::{SignedCell, SignedPrice};
use clicktally_proto::verdict::VerdictTier;

use super::world::{CAMPAIGN, HOUR_MS, World};

/// Capture accepts a click for so long.
const DELAY_MS_MAX: u64 = 7 * DAY_MS;
const JUDGED_MAX: u64 = 10_000;

/// The verdict in force on a click. A click without one is as valid as a scorer could find it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Judged {
    tier: VerdictTier,
    pub(super) is_valid: bool,
}

impl Judged {
    pub(super) const NEVER: Judged = Judged { tier: VerdictTier::Scoring, is_valid: true };

    fn after(self, newer: Judged) -> Judged {
        if newer.tier >= self.tier { newer } else { self }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Click {
    pub(super) at_ms: UnixMillis,
    pub(super) arrival_ms: UnixMillis,
    pub(super) ad_id: AdId,
    pub(super) signed_price: Option<SignedPrice>,
    /// Its shard's salt and its offset. `None`: it is imported.
    pub(super) place: Option<(u16, u64)>,
    pub(super) is_repeat: bool,
    pub(super) judged: Judged,
    /// By the verdicts that could change the budget.
    pub(super) credited: Judged,
    /// The terms by which the stream has charged it, as a place in the list of terms.
    pub(super) charged_terms: Option<usize>,
}

/// Whether the minute's window is final for a shard that has read up to this time.
pub(super) fn is_final(minute: Minute, read_to_ms: UnixMillis) -> bool {
    let rules = EventTimeRules::default();
    rules.is_final(minute, read_to_ms - rules.out_of_orderness_ms)
}

impl Click {
    pub(super) fn minute(&self) -> Minute {
        Minute::of(self.at_ms)
    }

    pub(super) fn day(&self) -> u32 {
        utc_day(self.minute())
    }

    pub(super) fn is_late(&self) -> bool {
        self.place.is_some() && is_final(self.minute(), self.arrival_ms)
    }

    pub(super) fn is_in_window(&self) -> bool {
        self.place.is_some() && !self.is_late()
    }

    pub(super) fn is_billable(&self) -> bool {
        self.judged.is_valid && !self.is_repeat
    }
}

/// A checkpoint without records, at the shard's offset `at`.
fn idle(shard: ShardId, at: u64, complete_to_ms: UnixMillis) -> Checkpoint {
    Checkpoint {
        shard,
        epoch: Epoch(1),
        from: at,
        to: at,
        watermark_ms: complete_to_ms - EventTimeRules::default().out_of_orderness_ms,
        complete_to_ms,
        outcomes: OutcomeCounts::default(),
        cells: CellBlock::pack(&mut []),
        seen: Vec::new(),
    }
}

impl World {
    fn draw_click(&mut self, delays_ms: &[u64]) -> Click {
        let delay_ms = *self.random.pick(delays_ms).expect("some delays");
        let signed_micros = self.cents(1, 4);
        Click {
            at_ms: self.now_ms - self.random.below(delay_ms),
            arrival_ms: self.now_ms,
            ad_id: self.random.between(1, 3),
            signed_price: SignedPrice::of_micros(signed_micros).filter(|_| self.random.permille(400)),
            place: None,
            is_repeat: false,
            judged: Judged::NEVER,
            credited: Judged::NEVER,
            charged_terms: None,
        }
    }

    /// Appends some clicks like this one. Returns `None` for a day that has as many runs as a bill keeps unmerged.
    fn arrive(&mut self, click: Click, is_posted: bool) -> Option<Range<usize>> {
        let mut of_day = Vec::from_iter(self.clicks.iter().filter(|own| own.day() == click.day()));
        of_day.dedup_by_key(|own| own.arrival_ms);
        if of_day.len() >= UNMERGED_RUNS {
            return None;
        }
        let (first, salt) = (self.clicks.len(), u16::from(self.random.permille(500)));
        for _ in 0..self.random.between(1, if click.is_repeat { 1 } else { 6 }) {
            let end = &mut self.ends[usize::from(salt)];
            self.clicks.push(Click { place: is_posted.then_some((salt, *end)), ..click });
            *end += u64::from(is_posted);
        }
        let (arrived, click) = (first..self.clicks.len(), self.clicks[first]);
        self.note(format_args!("clicks {arrived:?} of day {}, late {}: {click:?}", click.day(), click.is_late()));
        self.unread.extend(is_posted.then(|| arrived.clone()));
        Some(arrived)
    }

    pub(super) fn post(&mut self) {
        let click = self.draw_click(&[0, 0, 0, 0, WINDOW_MS, HOUR_MS / 4, 3 * HOUR_MS, DAY_MS, DELAY_MS_MAX]);
        self.arrive(click, true);
    }

    /// A click is posted again after its shard has forgotten it.
    pub(super) fn repeat(&mut self) {
        let Some(&first) = self.random.pick(&self.clicks) else { return };
        if is_final(first.minute(), self.now_ms) && first.at_ms + DELAY_MS_MAX > self.now_ms {
            let (judged, credited) = (Judged::NEVER, Judged::NEVER);
            self.arrive(Click { arrival_ms: self.now_ms, is_repeat: true, judged, credited, ..first }, true);
        }
    }

    pub(super) fn import(&mut self) {
        let click = self.draw_click(&[HOUR_MS, DAY_MS, DELAY_MS_MAX]);
        if let Some(arrived) = self.arrive(click, false) {
            self.price_import(arrived);
        }
    }

    /// The shards read the log to its end, and prove that.
    pub(super) fn count(&mut self) {
        while let Some(arrived) = self.unread.pop_front() {
            // The second is a retry, which charges nothing.
            let checkpoint = Arc::new(self.checkpoint_of(&arrived));
            self.commit(&Command::Checkpoints(vec![checkpoint; 2]));
            let end_ms = self.clicks[arrived.start].minute().end_ms();
            let terms = self.terms_at(end_ms - 1).max(self.first_known_terms);
            self.clicks[arrived].iter_mut().for_each(|click| click.charged_terms = Some(terms));
        }
        let shards = ShardId::of_group(GroupId(0)).zip(self.ends);
        let proofs = shards.map(|(shard, end)| Arc::new(idle(shard, end, self.now_ms).into())).collect();
        self.commit(&Command::Checkpoints(proofs));
    }

    fn checkpoint_of(&self, arrived: &Range<usize>) -> ShardCheckpoint {
        let click @ Click { ad_id, signed_price, .. } = self.clicks[arrived.start];
        let (salt, from) = click.place.expect("a posted click");
        let (shard, minute, clicks) = (ShardId::new(GroupId(0), salt), click.minute(), arrived.len() as u64);
        let to = from + clicks;
        let mut one = ShardCheckpoint::from(Checkpoint { to, ..idle(shard, from, click.arrival_ms) });
        if click.is_late() {
            one.checkpoint.outcomes = OutcomeCounts { read: clicks, late: clicks, ..OutcomeCounts::default() };
            let late = LateCharge { campaign_id: CAMPAIGN, minute, ad_id, signed_price, clicks, offset: to - 1 };
            (one.late, one.late_charges) = self.state.late_clicks(shard, vec![late]);
        } else {
            one.checkpoint.outcomes = OutcomeCounts { read: clicks, counted: clicks, ..OutcomeCounts::default() };
            let (key, counts) = (CellKey::plain(minute, CAMPAIGN, ad_id), Counts { clicks, ..Counts::default() });
            one.checkpoint.cells = CellBlock::pack(&mut [CellDelta { key, counts }]);
            one.signed.cells.extend(signed_price.map(|price| SignedCell { minute, cell: 0, price, clicks }));
        }
        one
    }

    /// A scorer, a nightly run or a person judges a click, mostly a recent one.
    pub(super) fn judge(&mut self) -> Result<(), Violation> {
        let (among, now_ms) = (self.random.below(10), self.now_ms);
        let is_candidate = |click: &Click| match among {
            0 => true,
            1..4 => !click.judged.is_valid && click.at_ms + DAY_MS > now_ms,
            4..6 => click.arrival_ms + HOUR_MS > now_ms,
            _ => click.at_ms + DAY_MS / 2 > now_ms,
        };
        let candidates = self.clicks.iter().enumerate().filter(|(_, click)| !click.is_repeat && is_candidate(click));
        let candidates = Vec::from_iter(candidates.map(|(index, _)| index));
        let Some(&index) = self.random.pick(&candidates) else { return Ok(()) };
        let tier = *self.random.pick(&VerdictTier::ALL).expect("some tiers");
        let click = self.clicks[index];
        let verdict = Judged { tier, is_valid: !click.judged.is_valid };
        self.count();
        self.clicks[index].judged = click.judged.after(verdict);
        self.note(format_args!("click {index} of day {} gets {verdict:?}", click.day()));
        // The review of a day that has ended is part of its run, and only a run finds an imported click.
        let has_ended = is_final(Minute::of(u64::from(click.day() + 1) * DAY_MS - 1), now_ms);
        if tier == VerdictTier::Nightly && has_ended && self.state.hands_over_days() {
            return self.run_day(click.day());
        }
        let Some(command) = self.verdict_command(index, verdict) else { return Ok(()) };
        let before = self.amounts();
        self.commit(&command);
        if self.state.is_handed_over(click.minute()) || click.minute() < Minute::of(now_ms - CREDIT_MS_MAX) {
            return check("the amounts after a verdict that waits for a run", self.amounts(), before);
        }
        self.clicks[index].credited = click.credited.after(verdict);
        Ok(())
    }

    /// `None`: the leader does not find the click.
    fn verdict_command(&self, index: usize, Judged { tier, is_valid }: Judged) -> Option<Command> {
        let own @ Click { ad_id, signed_price, .. } = self.clicks[index];
        let (salt, offset) = own.place?;
        let click = JudgedClick {
            click_id: ClickId(1 + index as u64),
            campaign_id: CAMPAIGN,
            minute: own.minute(),
            shard: ShardId::new(GroupId(0), salt),
            offset,
            is_valid,
            tier,
            decided_at_ms: self.now_ms,
        };
        let from = self.state.verdicts_read_to(None, 0);
        let judged =
            JudgedClicks { topic: None, partition: 0, from, to: from + 1, raw_topic: None, clicks: vec![click] };
        if !self.state.hands_over_days() {
            let command = Command::JudgeClicks { judged, prices: vec![signed_price], judged_max: Some(JUDGED_MAX) };
            return own.is_in_window().then_some(command);
        }
        let dimensions = CellId::plain(CAMPAIGN, ad_id).dimensions;
        let cells = vec![JudgedCell { ad_id, dimensions, signed_price, is_late: own.is_late() }];
        Some(Command::JudgeCells { judged, cells, judged_max: JUDGED_MAX })
    }
}
