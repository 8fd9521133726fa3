//! Joins the copies of a click and the verdicts on it with reports and books.

use clicktally_archive::ReportFiles;
use std::ops::RangeInclusive;
use std::sync::Arc;

use clicktally_archive::ArchiveStore;
use clicktally_archive::{ArchiveError, Reader};
use clicktally_archive_file::rows::{Logged, Place};
use clicktally_archive_file::{CopyRole, RankedVerdict};
use clicktally_database::billing::unknown_campaigns::{assignments_of_day, assignments_of_run};
use clicktally_database::billing::{
    ArchivedStream, ClickFacts, IMPORTS, ManifestFile, click_facts, files_of_newest_run,
};
use clicktally_database::catalog::{all_terms, written_all};
use clicktally_database::{Database, Day};
use clicktally_kafka::KafkaLog;
use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::text::time::format_time;
use clicktally_proto::verdict::TrafficClass;
use serde::Serialize;

use super::outcomes::{BillOutcome, Standing, StreamOutcome};
use super::search::{FOUND_MAX, FoundClick, FoundCopy, FoundVerdict, TraceTarget, search};
use crate::batch::BatchOptions;
use crate::bill::TermsTimeline;
use crate::error::BillingError;
use crate::proofs::{ClickLine, click_lines};

#[derive(Debug, Default, Serialize)]
pub struct Trace {
    pub clicks: Vec<Lineage>,
    /// Why the answer may be incomplete.
    pub warnings: Vec<String>,
}

/// It has no personal data.
#[derive(Debug, Clone, Serialize)]
pub struct Lineage {
    /// A decimal string: it may exceed what JavaScript holds exactly.
    pub click_id: String,
    pub source: String,
    pub event_id: String,
    pub campaign_id: String,
    pub ad_id: String,
    pub event_time: String,
    pub copies: Vec<TracedCopy>,
    pub stream: TracedStream,
    /// The verdicts on the click, in the order in which they were decided.
    pub verdicts: Vec<TracedVerdict>,
    /// The click's traffic class, by the verdict in force or else by the click's own fields.
    pub class: &'static str,
    /// `None`: it was not asked for.
    pub billing: Option<TracedBill>,
}

#[derive(Debug, Clone, Serialize)]
pub struct TracedCopy {
    pub role: CopyRole,
    /// `None`: its producer wrote to Kafka, and named no such time.
    pub captured_at: Option<String>,
    pub logged_at: String,
    pub is_imported: bool,
    pub partition: u16,
    pub offset: u64,
    /// Index of the click within its record.
    pub place: u32,
    pub archive_file: Option<String>,
}

#[derive(Debug, Clone, Serialize)]
pub struct TracedStream {
    pub outcome: StreamOutcome,
    pub window: String,
    pub window_state: Option<String>,
    /// The click's own fields make it general invalid traffic.
    pub is_invalid: bool,
}

#[derive(Debug, Clone, Serialize)]
pub struct TracedVerdict {
    pub class: &'static str,
    pub tier: &'static str,
    pub reason: String,
    pub judge: String,
    pub decided_at: String,
    pub is_in_force: bool,
}

#[derive(Debug, Clone, Serialize)]
pub struct TracedBill {
    pub outcome: BillOutcome,
    pub day: Option<Day>,
    pub lines: Vec<ClickLine>,
    /// The campaign that pays for a click of an unknown one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub assigned_to: Option<String>,
}

pub struct Tracer<'a> {
    pub database: &'a Database,
    pub store: &'a ArchiveStore,
    pub options: &'a BatchOptions,
    pub now_ms: UnixMillis,
    /// Finding the invoice line recounts the click's day.
    pub has_billing: bool,
}

impl Tracer<'_> {
    /// `days`: those of event time whose archive files are searched.
    ///
    /// # Errors
    /// PostgreSQL or the archive cannot be read; `Untraced`.
    #[clicktally_proto::boxed]
    pub async fn trace(
        &self,
        log: Option<Arc<KafkaLog>>,
        target: &TraceTarget,
        days: RangeInclusive<Day>,
    ) -> Result<Trace, BillingError> {
        let (span_ms, options) = (days.start().start_ms()..days.end().end_ms(), self.options.reading());
        let mut reader = Reader::open(self.database, self.store).await?.continuing_in(log);
        let mut trace = Trace::default();
        let found = match search(&reader, target, span_ms.clone(), &options).await {
            Err(cause @ (ArchiveError::Log(_) | ArchiveError::FarBehind { .. })) => {
                trace
                    .warnings
                    .push(format!("records that are not archived yet may be missing: cannot read Kafka: {cause}"));
                reader = reader.continuing_in(None);
                search(&reader, target, span_ms, &options).await?
            }
            found => found?,
        };
        if found.iter().map(|click| click.copies.len()).sum::<usize>() >= FOUND_MAX {
            trace.warnings.push(format!("the search ended after {FOUND_MAX} copies"));
        }
        for click in &found {
            let untraced = |cause| BillingError::Untraced {
                click_id: click.shown().logged.value.click_id,
                cause: Box::new(cause),
            };
            trace.clicks.push(self.lineage(click).await.map_err(untraced)?);
        }
        Ok(trace)
    }

    async fn lineage(&self, found: &FoundClick) -> Result<Lineage, BillingError> {
        let shown = found.shown();
        let first = (shown.role == CopyRole::First).then_some(&shown.logged);
        let (click, shard) = (&shown.logged.value, shown.logged.place.partition);
        let applies = |verdict: &&FoundVerdict| verdict.logged.value.applies_to(click.campaign_id, shard);
        let mut verdicts: Vec<&FoundVerdict> = found.verdicts.iter().filter(applies).collect();
        verdicts.sort_by_key(|verdict| verdict.logged.value.decided_at_ms);
        let ranked =
            RankedVerdict::in_force(verdicts.iter().map(|verdict| verdict.logged.value), click.campaign_id, shard);
        let in_force = verdicts.iter().map(|verdict| &verdict.logged).find(|verdict| Some(verdict.value) == ranked);
        let is_invalid = is_invalid(click.evidence, click.user_agent.as_bytes());
        let by_rules = if is_invalid { TrafficClass::GeneralInvalid } else { TrafficClass::Valid };
        let class = ranked.map_or(by_rules, |verdict| verdict.traffic);

        let window = format_time(Minute::of(click.event_time_ms).start_ms());
        let mut stream = TracedStream { outcome: StreamOutcome::SetAside, window, window_state: None, is_invalid };
        let mut billing =
            TracedBill { outcome: BillOutcome::SetAside, day: None, lines: Vec::new(), assigned_to: None };
        if let Some((first, day)) = first.zip(Day::of(click.event_time_ms)) {
            let facts = click_facts(&ReportFiles::beside(self.database, self.store), click, day).await?;
            stream.outcome = StreamOutcome::of(first, &facts, self.now_ms);
            if self.has_billing {
                billing = self.bill(first, day, (class, in_force), &facts).await?;
            }
            stream.window_state = facts.window_state;
        }
        Ok(Lineage {
            click_id: click.click_id.to_string(),
            source: click.source.clone(),
            event_id: click.event_id.clone(),
            campaign_id: TextId { id: click.campaign_id, text: click.campaign_text.clone() }.written(),
            ad_id: TextId { id: click.ad_id, text: click.ad_text.clone() }.written(),
            event_time: format_time(click.event_time_ms),
            copies: found.copies.iter().map(TracedCopy::of).collect(),
            stream,
            verdicts: verdicts
                .iter()
                .map(|verdict| TracedVerdict::of(verdict, Some(verdict.logged.value) == ranked))
                .collect(),
            class: class.as_str(),
            billing: self.has_billing.then_some(billing),
        })
    }

    async fn bill(
        &self,
        first: &Logged<Click>,
        day: Day,
        (class, in_force): (TrafficClass, Option<&Logged<RankedVerdict>>),
        facts: &ClickFacts,
    ) -> Result<TracedBill, BillingError> {
        let click = &first.value;
        let runs = (day, facts.final_revisions.as_slice());
        let (lines, is_paid) = click_lines(self.database, self.store, first, runs, self.options).await?;
        let files = files_of_newest_run(self.database, day).await?.unwrap_or_default();
        let mut terms = all_terms(self.database).await?;
        terms.retain(|terms| terms.campaign_id == click.campaign_id.cast_signed());
        let intervals = TermsTimeline::new(terms).intervals();
        let [payer, billed_payer] =
            [assignments_of_day(self.database, day).await?, assignments_of_run(self.database, day, None).await?]
                .map(|assignments| assignments.payer(click.campaign_id, click.event_time_ms, first.arrival_ms));
        let standing = Standing {
            is_on_a_line: lines.last().is_some_and(|line| line.is_charge),
            is_paid,
            is_valid: class == TrafficClass::Valid,
            has_terms: payer.is_some()
                || intervals.iter().any(|terms| terms.holds(click.event_time_ms, first.arrival_ms)),
            is_read: payer == billed_payer
                && is_in(first.place, ArchivedStream::Clicks, &files)
                && in_force.is_none_or(|verdict| is_in(verdict.place, ArchivedStream::Verdicts, &files)),
        };
        let assigned_to = written_all(self.database, payer.map(u64::cast_signed).as_slice()).await?.pop();
        Ok(TracedBill { outcome: BillOutcome::of(standing, facts), day: Some(day), lines, assigned_to })
    }
}

fn is_in(place: Place, stream: ArchivedStream, files: &[ManifestFile]) -> bool {
    files.iter().any(|file| {
        (file.stream, file.shard, file.log_generation) == (stream, place.partition, place.generation)
            && (file.offset_from..file.offset_to).contains(&place.offset)
    })
}

impl TracedCopy {
    fn of(FoundCopy { logged: copy, role, file }: &FoundCopy) -> TracedCopy {
        TracedCopy {
            role: *role,
            captured_at: (copy.value.ingest_time_ms > 0).then(|| format_time(copy.value.ingest_time_ms)),
            logged_at: format_time(copy.arrival_ms),
            is_imported: copy.place.generation == IMPORTS,
            partition: copy.place.partition.0,
            offset: copy.place.offset,
            place: copy.place.position,
            archive_file: file.clone(),
        }
    }
}

impl TracedVerdict {
    fn of(verdict: &FoundVerdict, is_in_force: bool) -> TracedVerdict {
        TracedVerdict {
            class: verdict.logged.value.traffic.as_str(),
            tier: verdict.logged.value.tier.as_str(),
            reason: verdict.reason.clone(),
            judge: verdict.judge.clone(),
            decided_at: format_time(verdict.logged.value.decided_at_ms),
            is_in_force,
        }
    }
}
