//! What a campaign's account is made of, as the stream charges it and as a bill hands it over.
//!
//! A budget pays for clicks in one order: by UTC day, by terms, by local day of a daily budget, and then by [`Run::rank`].
//! The first click that does not fit closes its [`Line`], so the later clicks of that line are given away too.

use std::cmp::Reverse;
use std::ops::{Add, Sub};

use serde::{Deserialize, Serialize};

use crate::delivery::LocalDay;
use crate::event_time::{DAY_MS, Minute, UnixMillis};
use crate::identity::ids::{AdId, CampaignId};
use crate::identity::shard_key::SALTS;
use crate::money::{Micros, price_of};
use crate::signed_price::SignedPrice;

/// An account has the lines of so many days before today. Capture accepts a click for seven days.
pub const RECENT_DAYS: u32 = 8;
/// The most runs in one [`HandOver`], counting one more for each line and each campaign. They take less than 8 MB.
pub const HAND_OVER_SIZE_MAX: usize = 50_000;
/// The most days in one [`HandOver`].
pub const HAND_OVER_DAYS_MAX: usize = 2_048;
/// The most billed and imported lines of one campaign in a [`HandOver`].
pub const BILL_LINES_MAX: usize = 4_096;
/// [`Line::merge_runs`] leaves so many runs as they are.
pub const UNMERGED_RUNS: usize = 16;

/// The next offset of each shard of a group, in the order of their salts.
pub type Offsets = [u64; SALTS as usize];

/// Numbered from 1970-01-01.
pub fn utc_day(minute: Minute) -> u32 {
    u32::try_from(minute.start_ms() / DAY_MS).unwrap_or(u32::MAX)
}

/// The figures of a campaign for some days. Sums saturate, and no difference is below 0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amounts {
    /// What is billed, or will be. Only this amount uses up a budget.
    pub billed_micros: Micros,
    /// What the valid clicks would cost if none were given away.
    pub gross_micros: Micros,
    /// The part of `billed_micros` that is for late and imported clicks.
    pub late_micros: Micros,
    /// The price of the clicks that verdicts have made invalid, and their number.
    pub given_back_micros: Micros,
    pub given_back_clicks: i64,
}

impl Amounts {
    fn zip(self, other: Amounts, join: fn(i64, i64) -> i64) -> Amounts {
        Amounts {
            billed_micros: join(self.billed_micros, other.billed_micros),
            gross_micros: join(self.gross_micros, other.gross_micros),
            late_micros: join(self.late_micros, other.late_micros),
            given_back_micros: join(self.given_back_micros, other.given_back_micros),
            given_back_clicks: join(self.given_back_clicks, other.given_back_clicks),
        }
    }
}

impl Add for Amounts {
    type Output = Amounts;

    fn add(self, other: Amounts) -> Amounts {
        self.zip(other, i64::saturating_add)
    }
}

impl Sub for Amounts {
    type Output = Amounts;

    fn sub(self, other: Amounts) -> Amounts {
        self.zip(other, |one, other| one.saturating_sub(other).max(0))
    }
}

/// Valid clicks that follow each other in the order of the bill. The first of them is of this minute and ad.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub minute: Minute,
    pub ad_id: AdId,
    pub price_micros: Micros,
    /// The run was merged from several prices, so only its first click is known to cost `price_micros`.
    pub is_mixed: bool,
    pub micros: Micros,
}

impl Run {
    /// So many clicks at one price. The amount saturates, which pauses a budget.
    pub fn of(minute: Minute, ad_id: AdId, price_micros: Micros, clicks: u64) -> Run {
        let micros = price_of(clicks, price_micros).unwrap_or(Micros::MAX);
        Run { minute, ad_id, price_micros, is_mixed: false, micros }
    }

    /// The order in which a budget pays for the clicks of one line.
    pub fn rank(&self) -> (Minute, AdId, Reverse<Micros>) {
        (self.minute, self.ad_id, Reverse(self.price_micros))
    }
}

/// The terms that decide how much of a line is billed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LineTerms {
    /// The `effective_from_ms` of the terms, which orders the lines of a day.
    pub from_ms: UnixMillis,
    /// The total budget; 0 for the terms of a stop, which give their clicks away.
    pub budget_micros: Micros,
    pub daily: Option<DailyBudget>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DailyBudget {
    pub day: LocalDay,
    /// The first minute of the local day. A first daily budget also counts the earlier clicks since then.
    pub midnight: Minute,
    pub budget_micros: Micros,
}

/// A campaign's valid clicks of one UTC day under one revision of its terms and, with a daily budget, of one local day.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    /// Numbered from 1970-01-01.
    pub day: u32,
    pub terms: LineTerms,
    /// The clicks that are billed as far as the budgets last, in the order of [`Run::rank`]. No run is empty.
    pub runs: Vec<Run>,
    /// The price of further clicks that stay free whatever is left, such as those that an invoice has given away.
    pub free_micros: Micros,
}

impl Line {
    /// The order in which a budget pays for lines.
    pub fn rank(&self) -> (u32, UnixMillis, Option<LocalDay>) {
        (self.day, self.terms.from_ms, self.terms.daily.map(|daily| daily.day))
    }

    pub fn gross_micros(&self) -> Micros {
        self.runs.iter().map(|run| run.micros).fold(self.free_micros, Micros::saturating_add)
    }

    pub fn add(&mut self, run: Run) {
        match self.runs.binary_search_by_key(&run.rank(), Run::rank) {
            Ok(index) => {
                let known = &mut self.runs[index];
                known.micros = known.micros.saturating_add(run.micros);
                known.is_mixed |= run.is_mixed;
            }
            Err(index) if run.micros > 0 => self.runs.insert(index, run),
            Err(_) => {}
        }
    }

    /// Merges the runs of each period of so many minutes, except the newest [`UNMERGED_RUNS`] and `kept`.
    ///
    /// The bill of the line stays the same unless its budget ends within a run of several prices. It is then too high by
    /// less than the price of one click.
    pub fn merge_runs(&mut self, period_minutes: u32, kept: Option<Run>) {
        let newest = self.runs.split_off(self.runs.len().saturating_sub(UNMERGED_RUNS));
        let is_kept = |run: &Run| kept.is_some_and(|kept| kept.rank() == run.rank());
        self.runs.dedup_by(|next, run| {
            let is_merged = next.minute.0 / period_minutes == run.minute.0 / period_minutes;
            let is_merged = is_merged && !is_kept(next) && !is_kept(run);
            if is_merged {
                run.micros = run.micros.saturating_add(next.micros);
                run.is_mixed |= next.is_mixed || run.price_micros != next.price_micros;
            }
            is_merged
        });
        self.runs.extend(newest);
    }

    pub fn is_sound(&self) -> bool {
        let daily_micros = self.terms.daily.map_or(0, |daily| daily.budget_micros);
        self.free_micros.min(self.terms.budget_micros).min(daily_micros) >= 0
            && self.runs.is_sorted_by_key(Run::rank)
            && self.runs.iter().all(|run| run.micros > 0 && run.price_micros > 0)
    }
}

/// Valid clicks whose window was final when they arrived. They may repeat clicks that the shard has forgotten.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LateCharge {
    pub campaign_id: CampaignId,
    pub minute: Minute,
    pub ad_id: AdId,
    pub signed_price: Option<SignedPrice>,
    pub clicks: u64,
    /// The offset of the last of these clicks.
    pub offset: u64,
}

/// What PostgreSQL has of one campaign, in its currency. It replaces all that the group had from there.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CampaignBills {
    /// The sum of all days that are handed over, however old they are.
    pub total: Amounts,
    /// The lines of the recent days among them, each with what it bills, in the order of [`Line::rank`].
    pub billed: Vec<(Line, Micros)>,
    /// The imported clicks that the bills in `total` lack, in the same order. A line before [`BilledDays::first_day`]
    /// may stand for many days; what their daily budgets give away is then in its `free_micros`.
    pub imported: Vec<Line>,
}

impl CampaignBills {
    pub fn lines(&self) -> impl Iterator<Item = &Line> {
        self.billed.iter().map(|(line, _)| line).chain(&self.imported)
    }

    /// Its share of [`HAND_OVER_SIZE_MAX`].
    pub fn size(&self) -> usize {
        1 + self.lines().map(|line| 1 + line.runs.len()).sum::<usize>()
    }

    pub fn is_sound(&self) -> bool {
        self.total - Amounts::default() == self.total
            && self.billed.len() + self.imported.len() <= BILL_LINES_MAX
            && self.lines().all(Line::is_sound)
            && self.billed.iter().all(|(line, micros)| (0..=line.gross_micros()).contains(micros))
            && self.billed.is_sorted_by_key(|(line, _)| line.rank())
            && self.imported.is_sorted_by_key(Line::rank)
    }
}

/// A day that a run has billed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BilledDay {
    pub day: u32,
    /// The run has read every click of the day below these offsets of the group's topic. `None`: it has not recorded
    /// them, or has read another topic.
    pub read_to: Option<Offsets>,
}

/// Which days belong to their bills.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BilledDays {
    /// Every earlier day with archived clicks of a topic is handed over.
    pub open_day: u32,
    /// The first of the recent days, whose lines [`CampaignBills::billed`] has.
    pub first_day: u32,
    /// The days that are handed over, among the recent days and those that the group has charged, in order.
    pub days: Vec<BilledDay>,
}

/// Replaces the stream's account of billed days with their bills. All amounts are absolute, so a repeat changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOver {
    /// The group's revision of its bills, read before PostgreSQL was. With any other the command is rejected, so an older
    /// reading never replaces a newer one.
    pub expected_revision: u64,
    pub days: BilledDays,
    /// Empty only once every campaign has its bills: the group then forgets the offsets of days that are not recent.
    pub bills: Vec<(CampaignId, CampaignBills)>,
}
