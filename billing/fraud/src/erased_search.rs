//! Finds the erased clicks of a day that was judged before.

use std::sync::Arc;

use clicktally_archive::{ArchiveError, ReadOptions};
use clicktally_archive_file::rows::{ArchivedClick, Logged};
use clicktally_fraud::sighting::Sighting;
use futures::future::try_join_all;

use crate::cases::Known;
use crate::day_files::{DayFiles, Visitor};
use crate::erased::Erased;

struct ErasedSearch {
    known: Option<Arc<Known>>,
    erased: Erased,
}

impl Visitor for ErasedSearch {
    fn see_click(&mut self, click: &Sighting<'_>, copy: &Logged<ArchivedClick<'_>>) {
        let is_erased = copy.value.is_erased;
        if is_erased || !click.user_id.is_empty() || !click.ip_address.is_empty() {
            self.erased.note_arrival(copy.arrival_ms, is_erased);
        }
        if !is_erased {
            return;
        }
        match self.known.as_ref().map(|known| known.case_of(copy)) {
            None => self.erased.add(click, None),
            Some(case) if case.has_verdict() => self.erased.add(click, case.reason()),
            Some(_) => {}
        }
    }
}

/// With `known`, only those on which it has a verdict.
pub(crate) async fn find_erased(
    files: &DayFiles<'_>,
    known: Option<Arc<Known>>,
    options: &ReadOptions,
) -> Result<Erased, ArchiveError> {
    let dealt = files.dealt(options.shards_at_once);
    let search = |worker: usize| {
        files.show_clicks(&dealt[worker], ErasedSearch { known: known.clone(), erased: Erased::default() })
    };
    let mut erased = Erased::default();
    for found in try_join_all((0..dealt.len()).map(search)).await? {
        erased.merge(found.erased);
    }
    Ok(erased)
}
