//! What a run found: one verdict for each promise that it checks.

use std::collections::BTreeSet;

use clicktally_chaos_report::{Finding, Verdict};

use crate::books;
use crate::budget_watch::{Isolation, PRICE_MICROS, SHOWN, Shown};
use crate::checks::{Invariant, Violation, ct5_budget};
use crate::click_audit::{Checked, ClickAudit};
use crate::cluster::Cluster;
use crate::eventually::while_it_progresses;
use crate::lease_watch::DrawnLeases;
use crate::observer::halted_parts;
use crate::sent::Sent;
use crate::silence;

/// Lines of one verdict. A wrong count can have thousands.
const DETAILS_MAX: usize = 100;
const SHARED: &str = "others use the cluster as well";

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
    /// The nightly batch runs on this cluster, and its books are checked.
    pub billed: Option<&'a Cluster>,
}

impl Evidence<'_> {
    /// Waits until the cluster is at rest, and checks everything. If it does not come to rest, it is judged as it is.
    ///
    /// # Errors
    /// Fails if the log or PostgreSQL cannot be read.
    pub async fn judge(&self, tell: &(dyn Fn(&str) + Sync)) -> anyhow::Result<Vec<Verdict>> {
        let settled = self.audit.settle(self.sent).await;
        let ends = self.audit.end_offsets().await?;
        let halted: BTreeSet<String> = halted_parts(&self.audit.client).await.into_iter().collect();
        let silent = silence::check(&self.audit.client.cluster().await?, &ends, &halted);
        let mut stuck: Vec<String> = settled.err().iter().map(|error| format!("{error:#}")).collect();
        stuck.extend(halted.iter().map(|part| format!("still halted after all faults: {part}")));
        let mut verdicts = vec![
            of_invariant(Invariant::Liveness, format!("{} shards, read to their ends", ends.len()), stuck),
            Verdict {
                invariant: None,
                title: "nothing halts in silence.".to_owned(),
                finding: finding(format!("{} shards and the parts that nodes report", ends.len()), silent),
            },
        ];
        verdicts.extend(self.audit.check(self.sent).await?.into_iter().map(of_checked));
        if self.audit.shared_from.is_some() {
            let unchecked = [Invariant::ReadOnce, Invariant::ArchiveWhole, Invariant::Budget, Invariant::FailClosed];
            verdicts.extend(unchecked.map(|invariant| not_checked(invariant, SHARED)));
        } else if verdicts.iter().any(|verdict| matches!(verdict.finding, Finding::Broken { .. })) {
            verdicts.push(not_checked(Invariant::ArchiveWhole, "the clicks are wrong already"));
        } else {
            verdicts.push(of_checked(self.audit.check_archive().await?));
        }
        if let Some(shown) = self.shown {
            verdicts.push(self.check_spend(shown).await?);
            verdicts.push(self.check_fail_closed(shown));
        }
        verdicts.push(match self.leases {
            Some(leases) => of_checked(leases.check(&self.audit.client, self.audit.patience).await),
            None => not_checked(Invariant::LeasesFit, "the suite draws no leases"),
        });
        let no_bill = match self.billed {
            None => Some("the suite runs no nightly batch"),
            Some(_) if verdicts.iter().any(|verdict| matches!(verdict.finding, Finding::Broken { .. })) => {
                Some("the clicks are wrong already")
            }
            Some(_) => None,
        };
        match (self.billed, no_bill) {
            (Some(cluster), None) => {
                books::bill_all(cluster, &self.audit.database, "chaos", tell).await?;
                let checked = books::check(&self.audit.database, self.sent.unique_valid).await?;
                verdicts.extend(checked.into_iter().map(of_checked));
            }
            (_, reason) => {
                let books = [Invariant::DifferencesExplained, Invariant::LedgerBalanced];
                verdicts.extend(books.map(|invariant| not_checked(invariant, reason.unwrap_or_default())));
            }
        }
        Ok(verdicts)
    }

    /// The campaign has spent its clicks, each once, and no more than it may. No yes has held too long.
    async fn check_spend(&self, shown: &Shown) -> anyhow::Result<Verdict> {
        let clicks = shown.sent.counted();
        let path = format!("/v1/campaigns/{SHOWN}/budget");
        let spent = async || {
            let status = self.audit.client.get(&path).await?;
            status["spent"]["amount_micros"].as_i64().ok_or_else(|| anyhow::anyhow!("no spend in {status}"))
        };
        // What is wrong for good is told below.
        let _ = while_it_progresses("all clicks are charged", self.audit.patience, async || {
            let spent = spent().await?;
            anyhow::ensure!(
                ct5_budget::check_spend(SHOWN, clicks, 0, PRICE_MICROS, spent).is_none(),
                "{spent} are spent"
            );
            Ok(())
        })
        .await;
        let spent = spent().await?;
        let wrong = ct5_budget::check_spend(SHOWN, clicks, 0, PRICE_MICROS, spent);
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

    fn check_fail_closed(&self, shown: &Shown) -> Verdict {
        if self.isolations.is_empty() {
            return not_checked(Invariant::FailClosed, "no node was cut off from the others, or had a wrong clock");
        }
        let late = shown.answers.wrong(self.isolations);
        let details = late
            .iter()
            .map(|yes| format!("node {} said yes without a majority or a right clock, {:?}", yes.node, yes.asked_at));
        let compared =
            format!("{} answers; times that a node had to say no: {}", shown.answers.total(), self.isolations.len());
        of_invariant(Invariant::FailClosed, compared, details.collect())
    }
}

pub fn of_checked(checked: Checked) -> Verdict {
    let details = checked.violations.into_iter().map(|Violation { detail, .. }| detail).collect();
    of_invariant(checked.invariant, checked.compared, details)
}

fn of_invariant(invariant: Invariant, compared: String, details: Vec<String>) -> Verdict {
    verdict(invariant, finding(compared, details))
}

fn not_checked(invariant: Invariant, reason: &str) -> Verdict {
    verdict(invariant, Finding::NotChecked { reason: reason.to_owned() })
}

fn verdict(invariant: Invariant, finding: Finding) -> Verdict {
    Verdict { invariant: Some(invariant.number()), title: invariant.statement().to_owned(), finding }
}

fn finding(compared: String, mut details: Vec<String>) -> Finding {
    if details.is_empty() {
        return Finding::Held { compared };
    }
    if let Some(more) = details.len().checked_sub(DETAILS_MAX).filter(|more| *more > 0) {
        details.truncate(DETAILS_MAX);
        details.push(format!("and {more} more"));
    }
    Finding::Broken { details }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_names_its_first_contradictions_and_counts_the_others() {
        assert!(matches!(finding("x".to_owned(), Vec::new()), Finding::Held { .. }));
        let Finding::Broken { details } = finding(String::new(), vec!["wrong".to_owned(); DETAILS_MAX + 7]) else {
            panic!("it is broken");
        };
        assert_eq!((details.len(), details.last().unwrap().as_str()), (DETAILS_MAX + 1, "and 7 more"));
    }
}
