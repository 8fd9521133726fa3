//! Where the rows of reports are: in PostgreSQL, or in files of the archive.

use std::ops::Deref;
use std::sync::Arc;

use crate::connection::Database;
use crate::day_files::DayFiles;
use crate::error::DatabaseError;

/// Where new rows by ad and by window go. PostgreSQL always has the sums over ads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Placement {
    /// The rows go to PostgreSQL, which keeps them until their day is cold.
    #[default]
    Tables,
    /// The rows go only to files, as with `[reports] postgres_hours`.
    Files,
}

/// The rows of clicks, impressions, publishers and attribution. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ReportStore {
    database: Database,
    /// `None` only in a first try, see [`ReportStore::without_files`].
    files: Option<Arc<dyn DayFiles>>,
    placement: Placement,
}

impl ReportStore {
    pub fn new(database: &Database, files: Arc<dyn DayFiles>) -> ReportStore {
        ReportStore { database: database.clone(), files: Some(files), placement: Placement::default() }
    }

    /// A query that needs a file fails with `NeedsArchive`, so a slow archive holds up no query of recent rows.
    pub fn without_files(database: &Database) -> ReportStore {
        ReportStore { database: database.clone(), files: None, placement: Placement::default() }
    }

    #[must_use]
    pub fn placing(self, placement: Placement) -> ReportStore {
        ReportStore { placement, ..self }
    }

    pub fn placement(&self) -> Placement {
        self.placement
    }

    pub(crate) fn files(&self) -> Result<&Arc<dyn DayFiles>, DatabaseError> {
        self.files.as_ref().ok_or(DatabaseError::NeedsArchive)
    }
}

impl Deref for ReportStore {
    type Target = Database;

    fn deref(&self) -> &Database {
        &self.database
    }
}
