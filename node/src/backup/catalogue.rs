//! Takes the changes of the catalogue that came after a backup from the archive's journal.

use anyhow::Context;
use clicktally_archive::{CatalogueJournal, Journaled};
use clicktally_database::Database;
use clicktally_database::catalog::{ExportedCatalogue, RefusedTerms};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::time::format_time;

/// What the journals of all groups gave.
#[derive(Debug, Default)]
pub(super) struct Reloaded {
    pub(super) terms_added: usize,
    pub(super) warnings: Vec<String>,
    /// `None` without a journal.
    newest_change_ms: Option<UnixMillis>,
    groups_without_journal: usize,
}

impl Reloaded {
    /// Gives PostgreSQL the group's terms. Returns the rest for the replay, unless the backup is newer.
    pub(super) async fn reload(
        &mut self,
        journal: &CatalogueJournal,
        database: &Database,
        backup_ms: UnixMillis,
    ) -> anyhow::Result<Option<ExportedCatalogue>> {
        let Journaled { catalogue, fault } = journal.read().await.context("reading the journal of the catalogue")?;
        self.warnings.extend(fault.map(|fault| {
            format!(
                "the journal of the catalogue ends at {fault}, so later terms, pauses and ads are lost: put the file \
                 back, and repeat the restore before you start a node"
            )
        }));
        let Some(catalogue) = catalogue else {
            self.groups_without_journal += 1;
            return Ok(None);
        };
        let (added, refused) = journal.reload_terms(database, &catalogue).await?;
        self.terms_added += added;
        if let Some(RefusedTerms { campaign_id, detail, .. }) = refused.first() {
            let count = refused.len();
            self.warnings.push(format!(
                "PostgreSQL refuses {count} terms, such as those of campaign {campaign_id} ({detail}): set others"
            ));
        }
        self.newest_change_ms = self.newest_change_ms.max(Some(catalogue.read_at_ms));
        // Pauses and plans have no revision, so the time decides which of the two is newer.
        Ok((catalogue.read_at_ms >= backup_ms).then_some(catalogue))
    }

    /// Names the changes that may be lost.
    pub(super) fn lost(&self, backup_ms: UnixMillis) -> String {
        let (since_ms, why) = match self.newest_change_ms.filter(|_| self.groups_without_journal == 0) {
            Some(newest_ms) => (newest_ms.max(backup_ms), "neither the backup nor the archive has a later one"),
            None => (backup_ms, "the archive has no journal of the catalogue"),
        };
        format!("any change of terms, pauses, plans and ads after {}: {why}", format_time(since_ms))
    }
}
