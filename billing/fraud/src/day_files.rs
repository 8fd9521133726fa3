//! Passes the clicks and verdicts of a time span to a visitor, on the blocking thread pool.

use clicktally_fraud::sender::tag_of;
use std::ops::Range;

use clicktally_archive::{ArchiveError, ReadOptions, Reader, off_thread};
use clicktally_archive_file::rows::{ArchivedClick, ArchivedVerdict, Logged, Selection};
use clicktally_database::billing::{ArchivedStream, ManifestFile, files_between};
use clicktally_fraud::evidence::observed;
use clicktally_fraud::sighting::{Sighting, publisher_of};
use clicktally_proto::event_time::UnixMillis;
use futures::TryStreamExt;

/// Receives archived rows in log order.
pub(crate) trait Visitor: Send + 'static {
    fn see_click(&mut self, _: &Sighting<'_>, _: &Logged<ArchivedClick<'_>>) {}
    fn see_verdict(&mut self, _: &ArchivedVerdict<'_>) {}
}

pub(crate) struct DayFiles<'a> {
    reader: &'a Reader,
    /// Only clicks with these event times are shown.
    span: Range<UnixMillis>,
    max_ahead_ms: u64,
    pub(crate) clicks: Vec<ManifestFile>,
    pub(crate) verdicts: Vec<ManifestFile>,
}

impl<'a> DayFiles<'a> {
    pub(crate) async fn of(
        reader: &'a Reader,
        span: Range<UnixMillis>,
        options: &ReadOptions,
    ) -> Result<DayFiles<'a>, ArchiveError> {
        let mut clicks = files_between(&reader.database, span.clone(), 0).await?;
        clicks.retain(|file| file.stream == ArchivedStream::Clicks);
        // Include the margin, because the batch also applies verdicts that are dated within it.
        let mut verdicts = files_between(&reader.database, span.clone(), options.margin_ms).await?;
        verdicts.retain(|file| file.stream == ArchivedStream::Verdicts);
        Ok(DayFiles { reader, span, max_ahead_ms: options.max_ahead_ms, clicks, verdicts })
    }

    pub(crate) async fn show_clicks<V: Visitor>(
        &self,
        files: &[ManifestFile],
        mut visitor: V,
    ) -> Result<V, ArchiveError> {
        let mut read = self.reader.files(files, Selection::ALL);
        while let Some(rows) = read.try_next().await? {
            let (rules, span) = (self.reader.copy_rules(&rows, self.max_ahead_ms).await?, self.span.clone());
            visitor = off_thread(move || {
                for copy in rows.clicks()? {
                    if rules.sets_aside(&copy).is_none() && span.contains(&copy.value.event_time_ms) {
                        visitor.see_click(&sighting_of(&copy, &publisher_of(copy.value.attributes)), &copy);
                    }
                }
                Ok(visitor)
            })
            .await?;
        }
        Ok(visitor)
    }

    pub(crate) async fn show_verdicts<V: Visitor>(&self, mut visitor: V) -> Result<V, ArchiveError> {
        let mut read = self.reader.files(&self.verdicts, Selection::ALL);
        while let Some(rows) = read.try_next().await? {
            visitor = off_thread(move || {
                rows.verdicts()?.for_each(|verdict| visitor.see_verdict(&verdict.value));
                Ok(visitor)
            })
            .await?;
        }
        Ok(visitor)
    }
}

fn sighting_of<'a>(copy: &Logged<ArchivedClick<'a>>, publisher: &'a str) -> Sighting<'a> {
    let click = &copy.value;
    Sighting {
        click_id: click.click_id,
        event_time_ms: click.event_time_ms,
        ingest_time_ms: click.ingest_time_ms,
        campaign_id: click.campaign_id,
        ad_id: click.ad_id,
        shard: copy.place.partition.0.into(),
        offset: copy.place.offset,
        charge: None,
        evidence: click.evidence,
        suspected: observed(click.attributes),
        sender_tag: tag_of(click.attributes),
        source: click.source,
        publisher,
        user_id: click.user_id,
        ip_address: click.ip_address,
        user_agent: click.user_agent,
        country: click.country,
    }
}
