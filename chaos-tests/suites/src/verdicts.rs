//! What a run found: one verdict for each promise that it checks.

use std::collections::BTreeSet;

use clicktally_chaos_report::{Finding, Verdict};

use crate::budget_watch::{Isolation, PRICE_MICROS, SHOWN, Shown};
use crate::checks::{Invariant, Violation, ct5_budget};
use crate::click_audit::{Checked, ClickAudit, Found};
use crate::eventually::while_it_progresses;
use crate::invoices::Invoices;
use crate::lease_watch::DrawnLeases;
use crate::observer::halted_parts;
use crate::own_cluster::OwnCluster;
use crate::report_watch::{Question, ReadReports};
use crate::sent::Sent;
use crate::silence;
use crate::terms_watch::SetPrices;
use crate::{books, faketime};

/// Lines of one verdict. A wrong count can have thousands.
pub const DETAILS_MAX: usize = 100;
const SHARED: &str = "others use the cluster as well";
const WRONG_ALREADY: &str = "a promise is broken already";
/// Promises without a number.
const NO_SILENCE: &str = "nothing halts in silence.";
const REPORTS: &str = "a report never has too many clicks, grows with its revision, and is exact in the end.";
const PROOFS: &str = "the lines of invoices are proven, with their amounts.";

/// What is known when all clicks are acknowledged and all faults are undone.
pub struct Evidence<'a> {
    pub audit: &'a ClickAudit,
    /// All clicks of the run.
    pub sent: &'a Sent,
    /// `None` on a cluster of others.
    pub shown: Option<&'a Shown>,
    pub isolations: &'a [Isolation],
    /// `None` if the suite draws no leases.
    pub leases: Option<&'a DrawnLeases>,
    /// `None` on a cluster of others.
    pub prices: Option<&'a SetPrices>,
    pub reports: (Question, &'a ReadReports),
    /// The nightly batch runs on this cluster, and its books are checked.
    pub billed: Option<&'a OwnCluster>,
}

impl Evidence<'_> {
    /// Waits until the cluster is at rest, and checks everything. If it does not come to rest, it is judged as it is.
    ///
    /// # Errors
    /// Fails if the log or PostgreSQL cannot be read.
    pub async fn judge(&self, tell: &(dyn Fn(&str) + Sync)) -> anyhow::Result<Vec<Verdict>> {
        let settled = self.settle(tell).await;
        let ends = self.audit.end_offsets().await?;
        let halted: BTreeSet<String> = halted_parts(&self.audit.client).await.into_iter().collect();
        let silent = silence::check(&self.audit.client.cluster().await?, &ends, &halted);
        let mut stuck: Vec<String> = settled.err().iter().map(|error| format!("{error:#}")).collect();
        stuck.extend(halted.iter().map(|part| format!("still halted after all faults: {part}")));
        let mut verdicts = vec![
            of_invariant(Invariant::Liveness, format!("{} shards, read to their ends", ends.len()), stuck),
            of_promise(NO_SILENCE, (format!("{} shards and the parts that nodes report", ends.len()), silent)),
        ];
        verdicts.extend(self.audit.check(self.sent).await?.into_iter().map(of_checked));
        if self.audit.shared_from.is_some() {
            let unchecked = [Invariant::ReadOnce, Invariant::ArchiveWhole, Invariant::Budget, Invariant::FailClosed];
            verdicts.extend(unchecked.map(|invariant| not_checked(invariant, SHARED)));
        } else if is_broken(&verdicts) {
            verdicts.push(not_checked(Invariant::ArchiveWhole, WRONG_ALREADY));
        } else {
            verdicts.push(of_checked(self.audit.check_archive().await?));
        }
        let (question, read) = self.reports;
        verdicts.push(if is_broken(&verdicts) {
            unchecked_promise(REPORTS, WRONG_ALREADY)
        } else {
            of_promise(REPORTS, question.check(read, self.audit, &self.sent.counts).await)
        });
        verdicts.push(match self.prices {
            Some(prices) => of_checked(prices.check(self.audit).await),
            None => not_checked(Invariant::TermsHeld, SHARED),
        });
        if let Some(shown) = self.shown {
            verdicts.push(self.check_spend(shown).await?);
            verdicts.push(check_fail_closed(shown, self.isolations));
        }
        verdicts.push(match self.leases {
            Some(leases) => of_checked(leases.check(&self.audit.client, self.audit.patience).await),
            None => not_checked(Invariant::LeasesFit, "the suite draws no leases"),
        });
        verdicts.extend(match self.billed {
            None => unchecked_books("the suite runs no nightly batch"),
            Some(_) if is_broken(&verdicts) => unchecked_books(WRONG_ALREADY),
            Some(own) => self.check_money(own, tell).await?,
        });
        Ok(verdicts)
    }

    /// A bill is reconciled with final rows, so a billed run waits for its newest minute. Any other run on a cluster of
    /// its own waits for its oldest minute, so that it checks final rows too.
    async fn settle(&self, tell: &(dyn Fn(&str) + Sync)) -> anyhow::Result<()> {
        let awaited = if self.billed.is_some() { self.sent.minutes().max() } else { self.sent.minutes().min() };
        if let Some(minute) = awaited.filter(|_| self.audit.shared_from.is_none()) {
            if let left_s @ 1.. = self.audit.final_in(minute).as_secs() {
                tell(&format!("Waiting {left_s} s until the rows are final …"));
            }
            self.audit.until_final(minute).await?;
        }
        self.audit.settle(self.sent).await
    }

    async fn check_money(&self, own: &OwnCluster, tell: &(dyn Fn(&str) + Sync)) -> anyhow::Result<Vec<Verdict>> {
        let database = &self.audit.database;
        books::break_runs(&own.cluster, database, tell).await?;
        books::bill_beside_sick_executors(&own.cluster, database, "chaos", tell).await?;
        let mut verdicts: Vec<Verdict> =
            books::check(database, self.sent.unique_valid).await?.into_iter().map(of_checked).collect();
        let Some(faketime) = faketime::environment() else {
            verdicts.extend(unchecked_invoices(faketime::MISSING));
            return Ok(verdicts);
        };
        tell("Issuing invoices, and proving their lines …");
        let invoices = Invoices::issue(own, database, &faketime).await?;
        let (compared, details) = invoices.check_numbers(database).await?;
        verdicts.push(of_invariant(Invariant::InvoicesNumbered, compared, details));
        verdicts.push(of_promise(PROOFS, invoices.check_proofs().await));
        Ok(verdicts)
    }

    /// The campaign has spent its clicks, each once, and no more than it may. No yes has held too long.
    async fn check_spend(&self, shown: &Shown) -> anyhow::Result<Verdict> {
        let clicks = shown.sent.counted();
        let cost = PRICE_MICROS * i64::try_from(clicks)?;
        let path = format!("/v1/campaigns/{SHOWN}/budget");
        let spent = async || {
            let status = self.audit.client.get(&path).await?;
            let late = status["billed_late"]["amount_micros"].as_i64().unwrap_or(0);
            let spent = status["gross_spent"]["amount_micros"].as_i64();
            spent.map(|spent| spent - late).ok_or_else(|| anyhow::anyhow!("no spend in {status}"))
        };
        // What is wrong for good is told below.
        let _ = while_it_progresses("all clicks are charged", self.audit.patience, async || {
            let spent = spent().await?;
            anyhow::ensure!(ct5_budget::check_spend(SHOWN, cost, 0, spent).is_none(), "{spent} are spent");
            Ok(())
        })
        .await;
        let spent = spent().await?;
        let wrong = ct5_budget::check_spend(SHOWN, cost, 0, spent);
        let mut details: Vec<String> = wrong.into_iter().map(|violation| violation.detail).collect();
        let limit = &shown.limit;
        if spent > limit.budget_micros.saturating_add(limit.tolerance_micros) {
            let (budget, tolerance) = (limit.budget_micros, limit.tolerance_micros);
            details.push(format!("{spent} micros spent of a budget of {budget}, with {tolerance} tolerated"));
        }
        let life_ms = shown.answers.longest_life().as_millis();
        if life_ms > u128::from(ct5_budget::ANSWER_LIFE_MS_MAX) {
            details.push(format!("a yes held for {life_ms} ms"));
        }
        let compared = format!("{clicks} clicks at their price with {spent} micros spent, and with the budget");
        Ok(of_invariant(Invariant::Budget, compared, details))
    }
}

pub(crate) fn check_fail_closed(shown: &Shown, isolations: &[Isolation]) -> Verdict {
    if isolations.is_empty() {
        return not_checked(Invariant::FailClosed, "no node was cut off from the others, or had a wrong clock");
    }
    let late = shown.answers.wrong(isolations);
    let details = late
        .iter()
        .map(|yes| format!("node {} said yes without a majority or a right clock, {:?}", yes.node, yes.asked_at));
    let compared = format!("{} answers; times that a node had to say no: {}", shown.answers.total(), isolations.len());
    of_invariant(Invariant::FailClosed, compared, details.collect())
}

pub fn of_checked(checked: Checked) -> Verdict {
    let details = checked.violations.into_iter().map(|Violation { detail, .. }| detail).collect();
    of_invariant(checked.invariant, checked.compared, details)
}

pub(crate) fn of_invariant(invariant: Invariant, compared: String, details: Vec<String>) -> Verdict {
    verdict(invariant, finding(compared, details))
}

fn not_checked(invariant: Invariant, reason: &str) -> Verdict {
    verdict(invariant, Finding::NotChecked { reason: reason.to_owned() })
}

pub(crate) fn of_promise(title: &str, (compared, details): Found) -> Verdict {
    Verdict { invariant: None, title: title.to_owned(), finding: finding(compared, details) }
}

fn unchecked_promise(title: &str, reason: &str) -> Verdict {
    Verdict { invariant: None, title: title.to_owned(), finding: Finding::NotChecked { reason: reason.to_owned() } }
}

fn unchecked_books(reason: &str) -> Vec<Verdict> {
    let books = [Invariant::DifferencesExplained, Invariant::LedgerBalanced];
    books.into_iter().map(|invariant| not_checked(invariant, reason)).chain(unchecked_invoices(reason)).collect()
}

fn unchecked_invoices(reason: &str) -> [Verdict; 2] {
    [not_checked(Invariant::InvoicesNumbered, reason), unchecked_promise(PROOFS, reason)]
}

fn is_broken(verdicts: &[Verdict]) -> bool {
    verdicts.iter().any(|verdict| matches!(verdict.finding, Finding::Broken { .. }))
}

fn verdict(invariant: Invariant, finding: Finding) -> Verdict {
    Verdict { invariant: Some(invariant.number()), title: invariant.statement().to_owned(), finding }
}

/// An invariant has held if no detail contradicts it.
pub fn finding(compared: String, mut details: Vec<String>) -> Finding {
    if details.is_empty() {
        return Finding::Held { compared };
    }
    if let Some(more) = details.len().checked_sub(DETAILS_MAX).filter(|more| *more > 0) {
        details.truncate(DETAILS_MAX);
        details.push(format!("and {more} more"));
    }
    Finding::Broken { details }
}
