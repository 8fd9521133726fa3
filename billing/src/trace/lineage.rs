//! Joins the copies of a click and the verdicts on it with reports and books.

use clicktally_database::billing::{ArchivedStream, ClickFacts, IMPORTS, click_facts, files_of_newest_run};
use clicktally_database::catalog::all_terms;
use clicktally_database::{Database, Day};
use clicktally_proto::click::invalid_traffic::is_invalid;
use clicktally_proto::click::record::Click;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::text::time::format_time;
use clicktally_proto::verdict::{TrafficClass, Verdict};
use serde::Serialize;

use super::outcomes::{BillOutcome, CopyRole, Standing, StreamOutcome, roles};
use super::search::Logged;
use crate::archive::ArchiveStore;
use crate::batch::BatchOptions;
use crate::bill::TermsTimeline;
use crate::error::BillingError;
use crate::listed_clicks::ListedCampaign;
use crate::proofs::{ClickLine, click_lines};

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
    /// In the order in which they were decided.
    pub verdicts: Vec<TracedVerdict>,
    /// By the verdict in force, or else by the click's own fields.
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
    /// Its place in the record.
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
    /// `copies`: those of one click, at least one. They and the verdicts are in the order of the log.
    ///
    /// # Errors
    /// `Database`; those of an audit.
    pub async fn lineage(
        &self,
        copies: &[Logged<Click>],
        mut verdicts: Vec<Logged<Verdict>>,
    ) -> Result<Lineage, BillingError> {
        let roles = roles(copies, self.options.max_ahead_ms);
        let first = roles.iter().position(|role| *role == CopyRole::First).map(|place| &copies[place]);
        let shown = first.unwrap_or(&copies[0]);
        let click = &shown.value;
        let campaign = ListedCampaign { campaign_id: click.campaign_id, group: shown.place.partition.group() };
        verdicts.retain(|verdict| verdict.value.check().is_ok() && campaign.is_judged_by(&verdict.value));
        verdicts.sort_by_key(|verdict| verdict.value.decided_at_ms);
        let enforced = verdicts.iter().filter(|verdict| !verdict.value.is_observed());
        let in_force = enforced.max_by_key(|verdict| Verdict::rank(verdict.value.tier(), verdict.value.decided_at_ms));
        let is_invalid = is_invalid(click.evidence, click.user_agent.as_bytes());
        let by_rules = if is_invalid { TrafficClass::GeneralInvalid } else { TrafficClass::Valid };
        let class = in_force.map_or(by_rules, |verdict| verdict.value.traffic());

        let window = format_time(Minute::of(click.event_time_ms).start_ms());
        let mut stream = TracedStream { outcome: StreamOutcome::SetAside, window, window_state: None, is_invalid };
        let mut billing = TracedBill { outcome: BillOutcome::SetAside, day: None, lines: Vec::new() };
        if let Some((first, day)) = first.zip(Day::of(click.event_time_ms)) {
            let facts = click_facts(self.database, click, day).await?;
            stream.outcome = StreamOutcome::of(first, &facts, self.now_ms);
            if self.has_billing {
                billing = self.bill(first, day, (class, in_force), &facts).await?;
            }
            stream.window_state = facts.window_state;
        }
        let is_in_force = |verdict: &Logged<Verdict>| in_force.is_some_and(|other| other.place == verdict.place);
        Ok(Lineage {
            click_id: click.click_id.to_string(),
            source: click.source.clone(),
            event_id: click.event_id.clone(),
            campaign_id: TextId { id: click.campaign_id, text: click.campaign_text.clone() }.written(),
            ad_id: TextId { id: click.ad_id, text: click.ad_text.clone() }.written(),
            event_time: format_time(click.event_time_ms),
            copies: copies.iter().zip(roles).map(|(copy, role)| TracedCopy::of(copy, role)).collect(),
            stream,
            verdicts: verdicts.iter().map(|verdict| TracedVerdict::of(&verdict.value, is_in_force(verdict))).collect(),
            class: class.as_str(),
            billing: self.has_billing.then_some(billing),
        })
    }

    async fn bill(
        &self,
        first: &Logged<Click>,
        day: Day,
        (class, in_force): (TrafficClass, Option<&Logged<Verdict>>),
        facts: &ClickFacts,
    ) -> Result<TracedBill, BillingError> {
        let (click, group) = (&first.value, first.place.partition.group());
        let runs = (day, facts.final_revisions.as_slice());
        let lines = click_lines(self.database, self.store, (click, group), runs, self.options).await?;
        let files = files_of_newest_run(self.database, day).await?.unwrap_or_default();
        let mut terms = all_terms(self.database).await?;
        terms.retain(|terms| terms.campaign_id == click.campaign_id.cast_signed());
        let intervals = TermsTimeline::new(terms).intervals();
        let standing = Standing {
            is_on_a_line: lines.last().is_some_and(|line| line.is_charge),
            is_valid: class == TrafficClass::Valid,
            has_terms: intervals.iter().any(|terms| terms.holds(click.event_time_ms, first.arrival_ms)),
            is_read: first.place.is_in(ArchivedStream::Clicks, &files)
                && in_force.is_none_or(|verdict| verdict.place.is_in(ArchivedStream::Verdicts, &files)),
        };
        Ok(TracedBill { outcome: BillOutcome::of(standing, facts), day: Some(day), lines })
    }
}

impl TracedCopy {
    fn of(copy: &Logged<Click>, role: CopyRole) -> TracedCopy {
        TracedCopy {
            role,
            captured_at: (copy.value.ingest_time_ms > 0).then(|| format_time(copy.value.ingest_time_ms)),
            logged_at: format_time(copy.arrival_ms),
            is_imported: copy.place.generation == IMPORTS,
            partition: copy.place.partition.0,
            offset: copy.place.offset,
            place: copy.place.position,
            archive_file: copy.file.clone(),
        }
    }
}

impl TracedVerdict {
    fn of(verdict: &Verdict, is_in_force: bool) -> TracedVerdict {
        TracedVerdict {
            class: verdict.traffic().as_str(),
            tier: verdict.tier().as_str(),
            reason: verdict.reason.clone(),
            judge: verdict.judge.clone(),
            decided_at: format_time(verdict.decided_at_ms),
            is_in_force,
        }
    }
}
