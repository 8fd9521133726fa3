//! One campaign's account: its bills, and the clicks that the stream has charged since. Pure.
//!
//! The clicks are billed again in their order after each change. So a late click takes the place of a later one, and a
//! verdict lets a free click take the place of the invalid one, as on the bill.

use clicktally_proto::account::{Amounts, CampaignBills, Line, LineTerms, RECENT_DAYS, Run, UNMERGED_RUNS, utc_day};
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use super::days::ON_TIME;
use super::history::TermsHistory;
use super::walk::{Earlier, LineEnd, Rank, Source, Walk};

const LINES_MAX: usize = 512;
/// An account with more lines than this keeps only the amounts of days that are not recent. That bounds the work of a
/// walk while no run bills them.
const OLD_LINES_MAX: usize = 32;
/// A verdict or a daily budget can depend on the minutes of so many days before today.
const DETAILED_DAYS: u32 = 2;
const DAY_MINUTES: u32 = 1_440;
/// Runs are merged only within a quarter hour. Every time zone begins its day at a quarter hour, so a first daily budget
/// can tell what its local day has cost.
const QUARTER_MINUTES: u32 = 15;

/// The clicks of one line that the stream has charged in one batch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Charges {
    line: Line,
    batch: u32,
    given_back_micros: Micros,
    given_back_clicks: i64,
}

impl Charges {
    fn is_crowded(&self) -> bool {
        let quarter = |run: Option<&Run>| run.map_or(0, |run| run.minute.0 / QUARTER_MINUTES) as usize;
        self.line.runs.len() > 2 * UNMERGED_RUNS + quarter(self.line.runs.last()) - quarter(self.line.runs.first())
    }

    fn has(&self, click: Run) -> bool {
        self.line.runs.binary_search_by_key(&click.rank(), Run::rank).is_ok()
    }

    /// Takes a click out of the nearest run that may hold it. Returns whether there is one.
    fn take(&mut self, click: Run) -> bool {
        let Line { runs, free_micros, .. } = &mut self.line;
        let after = runs.partition_point(|run| run.rank() <= click.rank());
        let holds = |run: &Run| (run.is_mixed || run.price_micros == click.price_micros) && run.micros >= click.micros;
        match (0..after).rev().chain(after..runs.len()).find(|index| holds(&runs[*index])) {
            Some(index) if runs[index].micros == click.micros => drop(runs.remove(index)),
            Some(index) => runs[index].micros -= click.micros,
            None if *free_micros >= click.micros => *free_micros -= click.micros,
            None => return false,
        }
        true
    }

    /// Joins the line before this one. The larger budgets apply to both, which errs towards pausing.
    fn absorb(&mut self, earlier: Charges) {
        let LineTerms { budget_micros, daily, .. } = earlier.line.terms;
        let is_free = budget_micros == 0 && self.line.terms.budget_micros > 0;
        let free_micros = if is_free { earlier.line.gross_micros() } else { earlier.line.free_micros };
        earlier.line.runs.into_iter().filter(|_| !is_free).for_each(|run| self.line.add(run));
        self.line.free_micros = self.line.free_micros.saturating_add(free_micros);
        self.line.terms.budget_micros = self.line.terms.budget_micros.max(budget_micros);
        if let Some((own, earlier)) = self.line.terms.daily.as_mut().zip(daily) {
            own.budget_micros = own.budget_micros.max(earlier.budget_micros);
        }
        self.batch = self.batch.max(earlier.batch);
        self.given_back_micros = self.given_back_micros.saturating_add(earlier.given_back_micros);
        self.given_back_clicks = self.given_back_clicks.saturating_add(earlier.given_back_clicks);
    }

    fn given_back(&self) -> Amounts {
        let Charges { given_back_micros, given_back_clicks, .. } = *self;
        Amounts { given_back_micros, given_back_clicks, ..Amounts::default() }
    }
}

/// What the stream has charged on days of which the account has no lines: those that did not fit, and those from before
/// the first hand-over.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unitemised {
    pub(crate) last_day: u32,
    pub(crate) amounts: Amounts,
    /// It may include overdelivery from a release whose budgets still counted that.
    pub(crate) is_inherited: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) history: TermsHistory,
    /// In the order of their lines, and then of their batches.
    charges: Vec<Charges>,
    pub(crate) unitemised: Option<Unitemised>,
    bills: CampaignBills,
    /// The day of the clicks that were last charged on time. Other lines may be dated ahead by a wrong clock.
    today: u32,
    /// The bills have lines from this day on.
    first_day: u32,
    /// What the newest day that was handed over has cost by minute, under terms without a daily budget. A local day may
    /// have begun on it.
    undated: Vec<(Minute, Micros)>,
    /// Whether a click has ever had a lower signed price. Only then does the order of ads within a minute matter.
    pub(crate) has_signed_prices: bool,
    amounts: Amounts,
    /// The end of the last line. Most clicks are added to it, and need no walk.
    last_end: Option<LineEnd>,
}

impl Account {
    pub(crate) fn amounts(&self) -> Amounts {
        self.amounts
    }

    fn charges_of(&mut self, line: Line, batch: u32) -> &mut Charges {
        let found = self.charges.binary_search_by_key(&(line.rank(), batch), |own| (own.line.rank(), own.batch));
        if let Err(index) = found {
            self.charges.insert(index, Charges { line, batch, given_back_micros: 0, given_back_clicks: 0 });
        }
        &mut self.charges[found.unwrap_or_else(|index| index)]
    }

    /// Adds a line that an earlier rule has charged. [`Account::bill_again`] must follow.
    pub(crate) fn carry(&mut self, line: Line) {
        let own = &mut self.charges_of(Line { runs: Vec::new(), free_micros: 0, ..line }, ON_TIME).line;
        own.free_micros = own.free_micros.saturating_add(line.free_micros);
        line.runs.into_iter().for_each(|run| own.add(run));
    }

    /// Adds what an earlier rule has charged for imports. The next hand-over brings their own lines instead.
    pub(crate) fn carry_imports(&mut self, line: Line) {
        self.bills.imported.push(line);
    }

    /// Charges clicks of one minute, and returns what is billed of them. `None`: [`Account::bill_again`] must follow.
    pub(crate) fn charge(&mut self, minute: Minute, terms: LineTerms, batch: u32, runs: &[Run]) -> Option<Micros> {
        let last_end = self.last_end.take();
        self.today = if batch == ON_TIME { utc_day(minute) } else { self.today };
        let own = self.charges_of(Line { day: utc_day(minute), terms, ..Line::default() }, batch);
        runs.iter().for_each(|run| own.line.add(*run));
        // Terms that begin at the same moment replace the earlier ones.
        let has_same_terms = std::mem::replace(&mut own.line.terms, terms) == terms;
        let (rank, is_plain) = (own.line.rank(), has_same_terms && batch == ON_TIME && !own.is_crowded());
        let mut end = last_end.filter(|end| is_plain && end.rank == rank && self.charges.len() <= LINES_MAX)?;
        let gross_micros = runs.iter().map(|run| run.micros).fold(0, Micros::saturating_add);
        let billed_micros = match end.closed_at {
            None if gross_micros <= end.left_micros => gross_micros,
            Some(closed_at) if minute > closed_at.minute => 0,
            _ => return None,
        };
        end.left_micros -= billed_micros;
        self.amounts = self.amounts + Amounts { billed_micros, gross_micros, ..Amounts::default() };
        self.last_end = Some(end);
        Some(billed_micros)
    }

    /// Gives the price of one click back, or charges it again if it `is_valid`. [`Account::bill_again`] must follow.
    pub(crate) fn judge(&mut self, terms: LineTerms, click: Run, is_late: bool, is_valid: bool) {
        let line = Line { day: utc_day(click.minute), terms, ..Line::default() };
        let (rank, clicks) = (line.rank(), if is_valid { -1 } else { 1 });
        let own = self.charges_of(line, ON_TIME);
        own.given_back_clicks = own.given_back_clicks.saturating_add(clicks);
        own.given_back_micros = own.given_back_micros.saturating_add(clicks * click.micros);
        if is_valid {
            return own.line.add(click);
        }
        // A later line of the day may have absorbed the click's own.
        let is_candidate = |own: &&mut Charges| own.line.rank() >= rank && own.line.day == rank.0;
        let mut candidates = Vec::from_iter(self.charges.iter_mut().filter(is_candidate));
        candidates.sort_by_key(|own| (own.line.rank(), (own.batch != ON_TIME) != is_late, !own.has(click)));
        candidates.into_iter().any(|own| own.take(click));
    }

    /// `budget_micros`: the total budget in force.
    pub(crate) fn walk(&self, budget_micros: Micros) -> Walk {
        let CampaignBills { total, billed, imported } = &self.bills;
        let source = |own: &Charges| if own.batch == ON_TIME { Source::OnTime } else { Source::Late };
        let mut parts = Vec::from_iter(billed.iter().map(|(line, micros)| (line, Source::Bill(*micros))));
        parts.extend(self.charges.iter().map(|own| (&own.line, source(own))));
        parts.extend(imported.iter().filter(|_| !is_broken("imports-spend-nothing")).map(|line| (line, Source::Late)));
        parts.sort_by_key(|(line, _)| line.rank());
        let without_lines = billed.iter().fold(total.billed_micros, |rest, (_, micros)| rest.saturating_sub(*micros));
        let billed_micros = without_lines.max(0).saturating_add(self.unitemised_amounts().billed_micros);
        Walk::of(&parts, Earlier { billed_micros, first_day: self.first_day, budget_micros }, &self.undated)
    }

    fn unitemised_amounts(&self) -> Amounts {
        self.unitemised.map_or_else(Amounts::default, |unitemised| unitemised.amounts)
    }

    /// What these days add to their bills.
    fn added(&self, walk: &Walk, is_wanted: impl Fn(u32) -> bool) -> Amounts {
        let given_back = self.charges.iter().map(|own| (own.line.day, own.given_back()));
        let days = walk.days.iter().copied().chain(given_back).filter(|(day, _)| is_wanted(*day));
        days.fold(Amounts::default(), |sum, (_, amounts)| sum + amounts)
    }

    /// Brings the amounts up to date, and the account within its bounds.
    pub(crate) fn bill_again(&mut self, budget_micros: Micros) -> Walk {
        self.make_room(budget_micros);
        let walk = self.walk(budget_micros);
        for own in self.charges.iter_mut().filter(|own| own.is_crowded()) {
            let end = walk.ends.iter().find(|end| end.rank == own.line.rank());
            own.line.merge_runs(QUARTER_MINUTES, end.and_then(|end| end.closed_at));
        }
        self.amounts = self.bills.total + self.unitemised_amounts() + self.added(&walk, |_| true) - Amounts::default();
        self.last_end = walk.ends.last().copied().filter(|_| walk.is_open_ended);
        walk
    }

    /// Joins batches of one line if it can, which loses nothing. Otherwise it joins lines of a recent day, or keeps only
    /// the amounts of the oldest day.
    fn make_room(&mut self, budget_micros: Micros) {
        for own in self.charges.iter_mut().take_while(|own| own.line.day.saturating_add(DETAILED_DAYS) < self.today) {
            own.line.merge_runs(DAY_MINUTES, None);
        }
        while let Some(oldest) = self.charges.first().map(|own| own.line.day) {
            let is_recent = oldest.saturating_add(RECENT_DAYS) >= self.today;
            if self.charges.len() <= if is_recent { LINES_MAX } else { OLD_LINES_MAX } {
                break;
            }
            let pair = |is_alike: fn(Rank, Rank) -> bool| {
                let is_same_kind = |pair: &[Charges]| (pair[0].batch == ON_TIME) == (pair[1].batch == ON_TIME);
                let is_pair =
                    |pair: &[Charges]| is_same_kind(pair) && is_alike(pair[0].line.rank(), pair[1].line.rank());
                self.charges.windows(2).position(is_pair)
            };
            let of_one_day = || pair(|one, next| (one.0, one.2) == (next.0, next.2));
            if let Some(index) = pair(|one, next| one == next).or_else(|| of_one_day().filter(|_| is_recent)) {
                let earlier = self.charges.remove(index);
                self.charges[index].absorb(earlier);
                self.charges.sort_by_key(|own| (own.line.rank(), own.batch));
            } else {
                let amounts = self.added(&self.walk(budget_micros), |day| day == oldest);
                let unitemised = self.unitemised.get_or_insert_default();
                (unitemised.last_day, unitemised.amounts) =
                    (unitemised.last_day.max(oldest), unitemised.amounts + amounts);
                self.charges.retain(|own| own.line.day != oldest);
            }
        }
    }

    /// Whether [`Account::hand_over`] would change the account.
    pub(crate) fn lacks(&self, bills: &CampaignBills, open_day: u32, covers: impl Fn(u32, u32) -> bool) -> bool {
        self.bills != *bills
            || self.charges.iter().any(|own| covers(own.line.day, own.batch))
            || self.unitemised.is_some_and(|unitemised| unitemised.last_day < open_day)
    }

    /// Replaces the bills, and drops the charges of each day and batch that they cover. They cover all days before
    /// `open_day`. [`Account::bill_again`] must follow.
    pub(crate) fn hand_over(
        &mut self,
        bills: CampaignBills,
        (first_day, open_day): (u32, u32),
        covers: impl Fn(u32, u32) -> bool,
        budget_micros: Micros,
    ) {
        let walk = self.walk(budget_micros);
        let is_handed = |own: &&Charges| own.batch == ON_TIME && covers(own.line.day, ON_TIME);
        let handed = Vec::from_iter(self.charges.iter().filter(is_handed).map(|own| own.line.day));
        // Bills of days without lines have been in the unitemised amounts so far.
        let itemised = bills.total - self.bills.total - self.added(&walk, |day| handed.contains(&day));
        self.unitemised = (self.unitemised.filter(|unitemised| unitemised.last_day >= open_day))
            .map(|unitemised| Unitemised { amounts: unitemised.amounts - itemised, ..unitemised });
        let known_day = self.undated.first().map(|(minute, _)| utc_day(*minute));
        if let Some(&day) = handed.last().filter(|day| Some(**day) > known_day) {
            let undated =
                walk.undated.iter().filter(|(minute, _, source)| *source == Source::OnTime && utc_day(*minute) == day);
            self.undated = undated.map(|&(minute, micros, _)| (minute, micros)).collect();
        }
        self.undated.retain(|(minute, _)| utc_day(*minute) >= first_day);
        self.charges.retain(|own| !covers(own.line.day, own.batch) || is_broken("hand-over-adds"));
        (self.bills, self.first_day) = (bills, first_day);
    }

    /// Roughly the most bytes that it takes in a snapshot.
    pub(crate) fn bytes_max(&self) -> usize {
        let lines = self.charges.iter().map(|own| &own.line).chain(self.bills.lines());
        let lines_bytes = lines.map(|line| size_of::<Charges>() + size_of_val(line.runs.as_slice()));
        size_of::<Account>() + size_of_val(self.undated.as_slice()) + self.history.bytes() + lines_bytes.sum::<usize>()
    }

    pub(super) fn is_sound(&self) -> bool {
        self.charges.len() <= LINES_MAX
            && self.charges.is_sorted_by_key(|own| (own.line.rank(), own.batch))
            && self.charges.iter().all(|own| own.line.is_sound() && !own.is_crowded())
            && self.bills.is_sound()
    }
}
