//! What past days would be billed at other terms, or with the verdicts of a rescore. The bill's own rules price them.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive::ArchiveError;
use clicktally_archive::work::Work;
use clicktally_billing_fraud::{CampaignChange, ReviewedDay, Reviewer};
use clicktally_database::billing::expired_files::{expired_days, require_unexpired};
use clicktally_database::billing::unknown_campaigns::assignments_of_run;
use clicktally_database::billing::{ClickOrder, DayBudgets, LocalDaySpan, PastUsage, files_of_newest_run, past_usage};
use clicktally_database::catalog::{all_terms, written_all};
use clicktally_database::{Database, Day};
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::money::{Currency, Micros, Money};
use futures::future::BoxFuture;
use serde::Serialize;

use crate::batch::{CountedDay, DayClicks, RunFiles};
use crate::bill::{Bill, BilledByCampaign, BilledElsewhere, Terms, TermsTimeline, bill_by};
use crate::error::{BillingError, bigint};
use crate::period::Period;

/// Other terms for a campaign, from the period's first day on. What is absent stays as it was.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OtherTerms {
    /// The campaign's id as users write it.
    pub campaign_id: String,
    pub cost_per_click_micros: Option<Micros>,
    pub budget_micros: Option<Micros>,
}

impl OtherTerms {
    fn applied_to(&self, terms: &Terms) -> Terms {
        Terms {
            cost_per_click_micros: self.cost_per_click_micros.unwrap_or(terms.cost_per_click_micros),
            budget_micros: self.budget_micros.unwrap_or(terms.budget_micros),
            ..terms.clone()
        }
    }
}

/// The actual and the simulated bill of one campaign in one currency.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RepricedCampaign {
    pub campaign_id: String,
    /// Distinct valid clicks of the period.
    pub clicks: u64,
    pub billed_clicks: u64,
    pub billed: String,
    pub would_bill_clicks: u64,
    pub would_bill: String,
    pub difference: String,
}

/// Billed clicks, and their amount.
type Billed = (u64, Micros);

/// Bills the days of the period again, one after the other, and stores nothing. It awaits `open_work` only if it
/// must count a day again, so other periods need no archive.
///
/// # Errors
/// `OtherTerms` for a campaign that is named twice, has no such id, or an amount below zero; `DayExpired`; any error of a
/// batch run.
#[clicktally_proto::boxed]
pub async fn reprice(
    database: &Database,
    open_work: BoxFuture<'_, Result<Work, ArchiveError>>,
    period: Period,
    terms: &[OtherTerms],
) -> Result<Vec<RepricedCampaign>, BillingError> {
    let others = by_campaign(terms)?;
    let campaigns = Vec::from_iter(others.keys().copied());
    let past = past_usage(database, period.first(), period.last(), &campaigns).await?;
    let mut simulation = Simulation::new(all_terms(database).await?, &others, &past);
    let expired = expired_days(database).await?;
    let (mut open_work, mut work) = (Some(open_work), None);
    let mut sums = BTreeMap::<(i64, Currency), (u64, Billed, Billed)>::new();
    for of_day in past.chunk_by(|one, next| one.day == next.day) {
        for past in of_day {
            let (clicks, actual, _) = sums.entry((past.usage.campaign_id, past.currency)).or_default();
            *clicks += past.usage.clicks;
            *actual = (actual.0 + past.billed_clicks, actual.1 + past.amount_micros);
        }
        let day = of_day[0].day;
        let mut budgets = DayBudgets::read(database, day, &campaigns, &simulation.terms).await?;
        simulation.replace_budgets(&mut budgets.elsewhere, of_day);
        let bill = if simulation.needs_clicks(of_day, budgets.order, expired.contains(&day)) {
            require_unexpired(database, day).await?;
            if let Some(open_work) = open_work.take() {
                work = Some(open_work.await?);
            }
            count_again(work.as_ref().expect("the work is open"), day, &simulation.terms, &budgets).await?
        } else {
            let sums = Vec::from_iter(of_day.iter().map(|past| past.usage));
            bill_by(budgets.order, &sums, &simulation.terms, &budgets.elsewhere)?
        };
        simulation.add(&bill);
        for billed in bill.billed {
            let agreed = simulation.terms.get(billed.usage.campaign_id, billed.usage.terms_revision);
            if let Some((.., would)) = agreed.and_then(|agreed| sums.get_mut(&(agreed.campaign_id, agreed.currency))) {
                *would = (would.0 + billed.billed_clicks, would.1 + billed.amount_micros);
            }
        }
    }
    if let Some(work) = work {
        work.close_part().await;
    }
    let mut repriced = Vec::new();
    for ((campaign_id, currency), (clicks, actual, would)) in sums {
        let money = |amount_micros| Money { amount_micros, currency }.to_string();
        repriced.push(RepricedCampaign {
            campaign_id: others[&campaign_id].campaign_id.clone(),
            clicks,
            billed_clicks: actual.0,
            billed: money(actual.1),
            would_bill_clicks: would.0,
            would_bill: money(would.1),
            difference: money(would.1 - actual.1),
        });
    }
    Ok(repriced)
}

fn by_campaign(terms: &[OtherTerms]) -> Result<BTreeMap<i64, &OtherTerms>, BillingError> {
    let mut by_id = BTreeMap::new();
    for other in terms {
        let wrong = |detail: &str| BillingError::OtherTerms(other.campaign_id.clone(), detail.to_owned());
        let id = TextId::of(&other.campaign_id).map_err(|error| wrong(&error.to_string()))?.id;
        if [other.cost_per_click_micros, other.budget_micros].into_iter().flatten().any(|micros| micros < 0) {
            return Err(wrong("an amount is below zero"));
        }
        if by_id.insert(bigint(id, "campaign id")?, other).is_some() {
            return Err(wrong("it is named twice"));
        }
    }
    Ok(by_id)
}

/// The bill of the clicks that the day's newest run has read.
async fn count_again(work: &Work, day: Day, terms: &TermsTimeline, budgets: &DayBudgets) -> Result<Bill, BillingError> {
    let mut files = RunFiles::of(files_of_newest_run(&work.database, day).await?.unwrap_or_default());
    files.assignments = assignments_of_run(&work.database, day, None).await?;
    let clicks = DayClicks::of(work, day, &files, false).await?;
    CountedDay::of(work, day, &clicks, terms).await?.bill(work, day, terms, budgets).await
}

/// A campaign whose terms stay gets the budgets that a rerun of each day would find. Other terms would also have changed
/// the later days and the invoices, so such a campaign is billed afresh from its first day in the period.
struct Simulation {
    /// The simulated terms of the named campaigns.
    terms: TermsTimeline,
    changed: BTreeSet<i64>,
    /// The campaigns whose price rises. Their bills lack the signed prices between the two.
    raised: BTreeSet<i64>,
    /// What the changed campaigns are billed before the next day.
    so_far: BilledByCampaign,
}

impl Simulation {
    fn new(mut actual: Vec<Terms>, others: &BTreeMap<i64, &OtherTerms>, past: &[PastUsage]) -> Simulation {
        actual.retain(|terms| others.contains_key(&terms.campaign_id));
        let used = BTreeSet::from_iter(past.iter().map(|past| (past.usage.campaign_id, past.usage.terms_revision)));
        let (mut changed, mut raised) = (BTreeSet::new(), BTreeSet::new());
        for terms in actual.iter().filter(|terms| used.contains(&(terms.campaign_id, terms.revision))) {
            let other = others[&terms.campaign_id].applied_to(terms);
            changed.extend((other != *terms).then_some(terms.campaign_id));
            raised.extend((other.cost_per_click_micros > terms.cost_per_click_micros).then_some(terms.campaign_id));
        }
        for terms in actual.iter_mut().filter(|terms| changed.contains(&terms.campaign_id)) {
            *terms = others[&terms.campaign_id].applied_to(terms);
        }
        Simulation { terms: TermsTimeline::new(actual), changed, raised, so_far: BilledByCampaign::new() }
    }

    /// Gives the changed campaigns their simulated amounts. `past` is the usage of the next day.
    fn replace_budgets(&mut self, elsewhere: &mut BilledByCampaign, past: &[PastUsage]) {
        let spans = self.terms.local_days(past[0].day);
        for past in past.iter().filter(|past| self.changed.contains(&past.usage.campaign_id)) {
            let budget @ (campaign_id, _) = (past.usage.campaign_id, past.currency);
            let first_span = || spans.iter().find(|span| span.campaign_id == campaign_id);
            let actual = elsewhere.entry(budget).or_default();
            *actual = self.so_far.entry(budget).or_insert_with(|| billed_before(actual, first_span())).clone();
        }
    }

    /// The stored sums have neither the order of the clicks nor their local days.
    fn needs_clicks(&self, past: &[PastUsage], order: ClickOrder, is_expired: bool) -> bool {
        let has_daily_budget = |terms: &&Terms| terms.daily_budget_micros().is_some();
        let daily = BTreeSet::from_iter(self.terms.all().iter().filter(has_daily_budget).map(|of| of.campaign_id));
        // A first daily budget also counts the earlier clicks of its local day.
        let mut with_local_days =
            BTreeSet::from_iter(self.terms.local_days(past[0].day).iter().map(|of| of.campaign_id));
        with_local_days.retain(|campaign_id| daily.contains(campaign_id));
        past.iter().any(|PastUsage { usage, .. }| {
            self.terms.get(usage.campaign_id, usage.terms_revision).filter(has_daily_budget).is_some()
                || with_local_days.contains(&usage.campaign_id)
                || usage.signed_price.is_some() && order == ClickOrder::ByTime
                || self.raised.contains(&usage.campaign_id) && !is_expired
        })
    }

    fn add(&mut self, bill: &Bill) {
        for account in &bill.accounts {
            if let Some(so_far) = self.so_far.get_mut(&(account.campaign_id, account.currency)) {
                so_far.earlier_micros += account.amounts.billed_micros;
            }
        }
        for part in &bill.local_days {
            if let Some(so_far) = self.so_far.get_mut(&(part.campaign_id, part.currency)) {
                *so_far.local_days.entry(part.local_day).or_default() += part.amount_micros;
            }
        }
    }
}

/// What the earlier days bill. Only the day's first local day can have begun on one of them.
fn billed_before(actual: &BilledElsewhere, first_span: Option<&LocalDaySpan>) -> BilledElsewhere {
    let mut local_days = actual.local_days.clone();
    actual.later_local_days.iter().for_each(|(local_day, micros)| *local_days.entry(*local_day).or_default() -= micros);
    local_days.retain(|local_day, _| first_span.is_some_and(|span| span.local_day == *local_day));
    BilledElsewhere { earlier_micros: actual.earlier_micros, local_days, ..BilledElsewhere::default() }
}

/// As [`Reviewer::rescore`], and each change has its amount: the day's bill with the new verdicts, less its bill without
/// them.
///
/// # Errors
/// As [`Reviewer::rescore`]; any error of a batch run.
#[clicktally_proto::boxed]
pub async fn rescore(
    work: &Work,
    reviewer: &Reviewer,
    day: Day,
    is_dry_run: bool,
    clock: &dyn Clock,
) -> Result<ReviewedDay, BillingError> {
    let files = RunFiles::of_day(work, day).await?;
    let mut reviewed = reviewer.rescore(work, day, is_dry_run, clock).await?;
    if reviewed.campaigns.is_empty() {
        return Ok(reviewed);
    }
    let (mut clicks, terms) = (DayClicks::of(work, day, &files, false).await?, work.terms_since(day).await?);
    let before = CountedDay::of(work, day, &clicks, &terms).await?;
    clicks.add_verdicts(std::mem::take(&mut reviewed.packed_verdicts));
    let after = CountedDay::of(work, day, &clicks, &terms).await?;
    let budgets = DayBudgets::read(&work.database, day, &before.campaigns(), &terms).await?;
    let mut changes = BTreeMap::<(i64, Currency), Micros>::new();
    for (counted, sign) in [(&before, -1), (&after, 1)] {
        for account in counted.bill(work, day, &terms, &budgets).await?.accounts {
            *changes.entry((account.campaign_id, account.currency)).or_default() +=
                sign * account.amounts.billed_micros;
        }
    }
    let names = written_all(&work.database, &Vec::from_iter(changes.keys().map(|(id, _)| *id))).await?;
    let mut places = BTreeMap::from_iter(reviewed.campaigns.iter().map(|of| of.campaign_id.clone()).zip(0_usize..));
    for (campaign_id, ((_, currency), amount_micros)) in names.into_iter().zip(changes) {
        let change = Some(Money { amount_micros, currency });
        match places.remove(&campaign_id) {
            Some(place) => reviewed.campaigns[place].change = change,
            None if amount_micros == 0 => {}
            // The campaign pays for assigned clicks, or this is its second currency.
            None => reviewed.campaigns.push(CampaignChange { campaign_id, change, ..CampaignChange::default() }),
        }
    }
    Ok(reviewed)
}
