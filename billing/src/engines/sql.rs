//! The interface of the SQL engine, a second and independent implementation of the counting rules.

use std::collections::BTreeMap;
use std::io::Write;
use std::ops::{Range, RangeInclusive};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use clicktally_archive::ArchiveStore;
use clicktally_archive::day::ArrivedTexts;
use clicktally_archive_file::scan::{ScannedCell, SetAside};
use clicktally_database::billing::{Cut, ManifestFile};
use clicktally_database::{Database, Day};
use clicktally_privacy::Subjects;
use clicktally_proof::ClickRecord;
use clicktally_proto::assignment::Assignments;
use clicktally_proto::click::click_rule::ClickRule;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::AdId;
use clicktally_proto::money::Micros;
use futures::stream::BoxStream;

use super::ad_hoc::{AnswerForm, QueryOptions};
use super::day_verdicts::DayVerdicts;
use super::evidence::{EvidentClick, FurtherEvidence};
use crate::bill::TermsInterval;
use crate::error::BillingError;

/// `clicktally_sql::link` sets it.
pub static SQL_ENGINE: OnceLock<&dyn SqlEngine> = OnceLock::new();

/// # Errors
/// `NotLinked` in a program without the engine.
pub fn sql_engine() -> Result<&'static dyn SqlEngine, BillingError> {
    SQL_ENGINE.get().copied().ok_or(BillingError::NotLinked("the SQL engine"))
}

/// A result as a stream of pieces, because it may not fit into memory.
pub type Pieces<T> = BoxStream<'static, Result<Vec<T>, BillingError>>;

/// A click with its campaign, terms and price. The text of the campaign is still to be filled in.
pub type KeyedClick = ((i64, i64, Micros), ClickRecord);

/// The number of clicks of one campaign that are billed under one revision of its terms at one price.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BilledCount {
    pub campaign_id: i64,
    pub terms_revision: i64,
    pub price_micros: Micros,
    pub clicks: u64,
}

#[async_trait]
pub trait SqlEngine: Sync {
    /// Opens files for questions about the clicks of a span of event time. Sorting spills to disk beyond
    /// `memory_bytes_max`. A click that is dated more than `max_ahead_ms` after its arrival is not counted.
    ///
    /// # Errors
    /// `Query` when a file is absent, damaged, or not readable as the published schema.
    async fn open(
        &self,
        store: &ArchiveStore,
        files: &[&ManifestFile],
        span: Range<UnixMillis>,
        memory_bytes_max: usize,
        max_ahead_ms: u64,
    ) -> Result<Box<dyn ShardQuery>, BillingError>;

    /// Answers one question, and returns how many rows the answer has. The tables are `clicks`, `verdicts`, `windows`,
    /// and those of docs/reference/views.md. A large statement needs threads with [`super::STACK_BYTES`].
    ///
    /// # Errors
    /// `Query` for a statement that is not valid, is too large, would change something, or needs more memory than it has;
    /// `Database`; `Answer` if the answer cannot be written.
    async fn answer(
        &self,
        database: &Database,
        store: &ArchiveStore,
        sql: &str,
        options: &QueryOptions,
        out: (AnswerForm, &mut (dyn Write + Send)),
    ) -> Result<u64, BillingError>;

    /// The days that [`SqlEngine::answer`] needs for a statement: the `given` ones, or else those of its conditions.
    /// `None`: it reads no table that has days.
    ///
    /// # Errors
    /// `Query` for a statement that is not valid, names no first day, or asks for more than the given days; `Database`.
    async fn days_of(
        &self,
        database: &Database,
        store: &ArchiveStore,
        sql: &str,
        given: Option<RangeInclusive<Day>>,
        today: Day,
    ) -> Result<Option<RangeInclusive<Day>>, BillingError>;
}

/// Open files: usually those of one shard. Identity determines the shard, so no copy of a click is in another's files.
#[async_trait]
pub trait ShardQuery: Send + Sync {
    /// Lets verdicts decide whether their clicks are valid.
    async fn judge_by(&mut self, verdicts: &Arc<DayVerdicts>) -> Result<(), BillingError>;

    /// Later questions see no personal field of these subjects.
    async fn hide(&self, erased: &Arc<Subjects>) -> Result<(), BillingError>;

    /// The cells of the span.
    async fn cells(
        &self,
        terms: &[TermsInterval],
        assignments: &Assignments,
        allowed_lateness_ms: u64,
    ) -> Result<Pieces<ScannedCell>, BillingError>;

    /// The clicks that are billed, by campaign, terms, price and arrival: those that no cut gives away, up to their count.
    async fn billed(
        &self,
        terms: &[TermsInterval],
        assignments: &Assignments,
        counts: &[BilledCount],
        cuts: &[Cut],
    ) -> Result<Pieces<KeyedClick>, BillingError>;

    /// Every text that names an ad or a campaign in the files, and when it first arrived.
    async fn texts(&self) -> Result<ArrivedTexts, BillingError>;

    /// Excludes the clicks of these string ids, because their 64-bit ids belong to other strings. If they were counted
    /// together, two advertisers would pay for each other. Such clicks count as quarantined.
    fn leave_out(&mut self, texts_without_id: &[(i64, String)]);

    /// Rows that are in the files and in no cell, of whatever day the files hold. And how many rows are in the cells.
    async fn rows(&self) -> Result<(SetAside, u64), BillingError>;

    /// Distinct valid clicks of the span that the rule chooses, by ad and its text. `None`: all ads.
    async fn chosen(
        &self,
        ad_id: Option<AdId>,
        rule: &ClickRule,
    ) -> Result<BTreeMap<(AdId, String), u64>, BillingError>;

    /// The clicks that the evidence is about, in the order of their times.
    async fn evident_clicks(
        &self,
        evidence: FurtherEvidence<'_>,
        limit: usize,
    ) -> Result<Vec<EvidentClick>, BillingError>;

    /// The duplicates that differ from their first copy, in order of time.
    async fn conflicts(&self, limit: usize) -> Result<Vec<EvidentClick>, BillingError>;
}
