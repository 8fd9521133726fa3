//! A day's clicks before they are counted, and when they are staged in PostgreSQL.

use std::sync::Arc;

use clicktally_archive_file::scan::SetAside;
use clicktally_database::billing::{ManifestFile, Stage, StagedCell};
use clicktally_database::{Database, Day};

use super::day_verdicts::DayVerdicts;
use super::options::BatchOptions;
use super::totals::StagedTotals;
use crate::archive::ArchiveStore;
use crate::bill::TermsInterval;
use crate::error::BillingError;

/// What both ways of counting are given.
#[derive(Clone, Copy)]
pub(super) struct UncountedDay<'a> {
    pub(super) database: &'a Database,
    pub(super) store: &'a ArchiveStore,
    pub(super) day: Day,
    pub(super) files: &'a [ManifestFile],
    pub(super) verdicts: &'a Arc<DayVerdicts>,
    pub(super) terms: &'a [TermsInterval],
    pub(super) options: &'a BatchOptions,
}

pub(super) struct CountedDay {
    pub(super) stage: Stage,
    pub(super) totals: StagedTotals,
    pub(super) set_aside: SetAside,
}

impl CountedDay {
    pub(super) async fn begin(database: &Database) -> Result<CountedDay, BillingError> {
        let stage = Stage::create(database).await?;
        Ok(CountedDay { stage, totals: StagedTotals::default(), set_aside: SetAside::default() })
    }

    pub(super) async fn add(&mut self, cells: &[StagedCell]) -> Result<(), BillingError> {
        self.totals.add(cells)?;
        Ok(self.stage.add(cells).await?)
    }
}
