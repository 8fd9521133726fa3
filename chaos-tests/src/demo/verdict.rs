//! The verdict: compares the generator's tally, a naive recount of the log, the stream's rows, the archive and the
//! invoices.

use std::collections::BTreeMap;

use clicktally_agent::load::LoadSummary;
use clicktally_chaos::books;
use clicktally_chaos::stream_rows::counts_of;
use clicktally_proto::identity::id_text::id_of;

use super::report::Bots;
use super::screen::Screen;
use super::settle::end_offsets;
use super::stage::{PRICE_MICROS, Stage};
use super::{DemoOptions, bots};
use crate::checks::ct8_archive_is_whole::{self, ArchiveFacts};
use crate::checks::{Invariant, Violation, ct1_conservation};
use crate::oracle::{self, Counts, Recount};

/// The first steady ad, by the load's default numbering.
const FIRST_STEADY_AD: u64 = 900_001;

#[derive(Debug)]
pub(super) struct Verdict {
    pub(super) bots: Bots,
    pub(super) unique: u64,
    pub(super) counted: u64,
    pub(super) late: u64,
    pub(super) archived: u64,
    pub(super) invoiced_clicks: u64,
    pub(super) invoiced_micros: i64,
    pub(super) unexplained: u64,
    pub(super) violations: Vec<Violation>,
    /// Steady ad → clicks of each of its minutes, in order.
    pub(super) steady: BTreeMap<String, Vec<u64>>,
}

impl Verdict {
    pub(super) fn agrees(&self) -> bool {
        self.unexplained == 0 && self.violations.is_empty()
    }

    pub(super) fn headline(&self) -> String {
        if self.agrees() {
            "everything agrees".to_owned()
        } else {
            format!("{} violations, below", self.violations.len())
        }
    }
}

pub(super) async fn reach(
    stage: &Stage,
    summary: &LoadSummary,
    wave: &Counts,
    options: &DemoOptions,
    screen: &Screen,
) -> anyhow::Result<Verdict> {
    screen.say("Recounting the log …");
    let bootstrap = stage.services.kafka.bootstrap();
    let (recount, late) = tokio::task::spawn_blocking(move || -> anyhow::Result<_> {
        Ok((Recount::of_log(&bootstrap)?, oracle::late_clicks(&bootstrap)?))
    })
    .await??;
    let database = &stage.database;
    let mut expected: Counts = summary.tally.expected().map(|line| ((line.ad_id, line.minute), line.clicks)).collect();
    expected.extend(wave);
    let (bots, bots_billed) = bots::outcome(stage).await?;
    let counted = counts_of(&database.ad_minutes().await?);
    let billed = database.billed().await?;
    let (archived, archived_malformed) = database.archived_rows().await?;
    let late_valid = database.late_valid().await?;
    let causes = database.reconciliation().await?;

    let mut violations = ct1_conservation::check(&expected, &counted);
    violations.extend(ct1_conservation::check(&recount.counts_without(&late), &counted));
    let mut equal = |invariant, what: &str, have: u64, want: u64| {
        if have != want {
            violations.push(Violation { invariant, detail: format!("{what}: {have} instead of {want}") });
        }
    };
    let gross = summary.unique_valid + bots.sent;
    let unique = gross.saturating_sub(bots.caught);
    equal(Invariant::ArchiveWhole, "distinct valid clicks in the log", u64::try_from(recount.unique_valid())?, gross);
    equal(Invariant::DifferencesExplained, "bots' clicks invoiced or caught", bots_billed + bots.caught, bots.sent);
    let owed_back = bots.caught * PRICE_MICROS.unsigned_abs();
    equal(Invariant::Budget, "micros given back", bots.given_back_micros.unsigned_abs(), owed_back);
    equal(Invariant::Conservation, "late clicks in the side output", late_valid, summary.late_beyond);
    equal(Invariant::DifferencesExplained, "clicks invoiced", billed.clicks, unique);
    let reconciled: u64 = causes.get("unexplained").copied().unwrap_or(0).unsigned_abs();
    violations.extend(books::check(database, unique).await?.into_iter().flat_map(|checked| checked.violations));
    violations.extend(ct8_archive_is_whole::check(&ArchiveFacts {
        archived_to: database.archived_to().await?,
        breaks: database.archive_breaks().await?,
        archived_clicks: archived,
        archived_malformed,
        end_offsets: end_offsets(stage).await?,
        log_clicks: recount.clicks_in_log,
        log_malformed: recount.malformed_records,
    }));

    Ok(Verdict {
        bots,
        unique,
        counted: counted.values().sum::<u64>().saturating_sub(bots.caught),
        late: late_valid,
        archived,
        invoiced_clicks: billed.clicks,
        invoiced_micros: billed.amount_micros,
        unexplained: ct1_conservation::unexplained(&expected, &counted)
            + billed.clicks.abs_diff(unique)
            + late_valid.abs_diff(summary.late_beyond)
            + reconciled,
        violations,
        steady: steady(&counted, options.steady_ads)?,
    })
}

/// Steady ad → clicks of each of its minutes, in order.
pub fn steady(counted: &Counts, ads: u64) -> anyhow::Result<BTreeMap<String, Vec<u64>>> {
    let minutes_of = |number: u64| {
        let ad = format!("ad_{}", FIRST_STEADY_AD + number);
        let id = id_of(&ad)?;
        Ok((ad, counted.range((id, 0)..=(id, u64::MAX)).map(|(_, clicks)| *clicks).collect()))
    };
    (0..ads).map(minutes_of).collect()
}
