//! A day's clicks before they are counted, and after.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_archive::ArchiveStore;
use clicktally_archive_file::scan::SetAside;
use clicktally_database::billing::ManifestFile;
use clicktally_database::{Database, Day};

use super::day_cells::DayCells;
use super::day_verdicts::DayVerdicts;
use super::options::BatchOptions;
use crate::bill::TermsInterval;

/// What both ways of counting are given.
#[derive(Clone, Copy)]
pub(crate) struct UncountedDay<'a> {
    pub(crate) database: &'a Database,
    pub(crate) store: &'a ArchiveStore,
    pub(crate) day: Day,
    pub(crate) files: &'a [ManifestFile],
    pub(crate) verdicts: &'a Arc<DayVerdicts>,
    pub(crate) terms: &'a [TermsInterval],
    pub(crate) options: &'a BatchOptions,
}

#[derive(Default)]
pub(crate) struct CountedDay {
    pub(crate) cells: DayCells,
    pub(super) set_aside: SetAside,
    /// The string of each id that has one. Only a scan fills it.
    pub(crate) texts: BTreeMap<u64, String>,
}

/// What the cells are for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CountedFor {
    /// New string ids join the catalogue.
    Bill,
    /// The cells have users and costs.
    Reports,
    BillAndReports,
}
