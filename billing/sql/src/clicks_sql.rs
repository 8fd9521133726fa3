//! The batch's questions to the archive, in SQL: the rules of counting, written a second time and differently.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{ArrayRef, Int64Array, UInt64Array};
use arrow::datatypes::{DataType, Field, Int64Type, Schema, UInt64Type};
use arrow::record_batch::RecordBatch;
use async_trait::async_trait;
use clicktally_archive::ArchiveStore;
use clicktally_archive::day::ArrivedTexts;
use clicktally_archive_file::scan::{ScannedCell, SetAside};
use clicktally_archive_file::schema;
use clicktally_billing::bill::TermsInterval;
use clicktally_billing::engines::{
    BilledCount, DayVerdicts, EvidentClick, FurtherEvidence, KeyedClick, Pieces, ShardQuery,
};
use clicktally_billing::error::{BillingError, unsigned};
use clicktally_database::billing::{Cut, IMPORTS, ManifestFile};
use clicktally_privacy::Subjects;
use clicktally_proto::assignment::Assignments;
use clicktally_proto::click::click_rule::ClickRule;
use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use clicktally_proto::identity::ids::AdId;
use clicktally_proto::identity::shard_key::ShardId;
use datafusion::datasource::MemTable;
use datafusion::prelude::SessionContext;
use futures::StreamExt;

use crate::archive_session::{archive_session, archived_rows};
use crate::failed;
use crate::functions::{
    CHOSEN, DECLARES_A_ROBOT, DIMENSIONS, SIGNED_MICROS, chosen_function, counting_functions, verdict_function,
};
use crate::result_rows::{cells_of, clicks_of, mistyped, numbers, texts};

/// The copies with the campaign that pays for each: [`Assignments::payer`], restated.
const WITH_PAYERS: &str =
    "(SELECT copies.*, coalesce(assigned_to, campaign_id) AS payer, assigned_to IS NOT NULL AS is_assigned
    FROM copies LEFT JOIN assignments
        ON campaign_id = assigned_from AND event_time_ms < own_terms_ms AND arrival_ms < own_terms_ms) copies";

/// The condition under which a copy of a click falls under terms: [`TermsInterval::holds`], restated.
const HAS_TERMS: &str = "copies.payer = terms.terms_campaign_id
    AND copies.event_time_ms >= terms.from_ms AND copies.event_time_ms < terms.to_ms
    AND (copies.event_time_ms >= terms.agreed_ms OR copies.arrival_ms >= terms.agreed_ms OR copies.is_assigned)";

/// What a copy costs under its terms: `proto::signed_price::click_price`, restated.
const PRICE: &str =
    "CASE WHEN signed_micros > 0 AND signed_micros < terms_micros THEN signed_micros ELSE terms_micros END";

/// What the copies of one click have in common. The click id alone is a hash, which two clicks may share.
pub(crate) const IDENTITY: &str = "shard, click_id, source, event_id";
pub(crate) const LOG_ORDER: &str = "log_generation, log_offset, position";

/// The condition for a copy that says something else than the first one.
const CONFLICTS: &str = "copy > 1 AND (campaign_id <> first_campaign OR ad_id <> first_ad
    OR event_time_ms <> first_event_time OR is_valid <> first_is_valid OR signed_micros <> first_signed_micros)";

/// Files, ready to be asked about the clicks of a span of event time. They are those of one shard, or of several.
pub(crate) struct ShardSession {
    session: SessionContext,
    shards: Vec<ShardId>,
    pub(crate) span: Range<UnixMillis>,
    /// The condition for a click that is counted under its ids.
    pub(crate) usable: String,
    pub(crate) judging: Judging,
}

/// Where clicks are read, and what decides whether they are valid.
pub(crate) struct Judging {
    from: &'static str,
    /// 0: valid; 1: invalid by rules or lists; 2: invalid by an analysis.
    traffic: String,
    is_judged: &'static str,
    /// A verdict says something else than the rules.
    is_overruled: String,
}

impl ShardSession {
    pub(crate) async fn open(
        store: &ArchiveStore,
        files: &[&ManifestFile],
        span: Range<UnixMillis>,
        memory_bytes_max: usize,
        max_ahead_ms: u64,
    ) -> Result<ShardSession, BillingError> {
        let session = archive_session(store, memory_bytes_max).map_err(failed)?;
        counting_functions().into_iter().for_each(|function| session.register_udf(function));
        let archived =
            archived_rows(&session, store, files, &schema()).await.map_err(failed)?.ok_or_else(|| mistyped("file"))?;
        session.register_table("archived", archived.into_view()).map_err(failed)?;
        let judging = Judging {
            from: "archived",
            traffic: traffic_by_rules(),
            is_judged: "false",
            is_overruled: "false".to_owned(),
        };
        let mut shards: Vec<ShardId> = files.iter().map(|file| file.shard).collect();
        shards.dedup();
        Ok(ShardSession { session, shards, span, usable: usable_sql(max_ahead_ms), judging })
    }

    pub(crate) fn register(&self, name: &str, batch: RecordBatch) -> Result<(), BillingError> {
        let table = MemTable::try_new(batch.schema(), vec![vec![batch]]).map_err(failed)?;
        self.session.deregister_table(name).map_err(failed)?;
        self.session.register_table(name, Arc::new(table)).map_err(failed)?;
        Ok(())
    }

    pub(crate) async fn collect(&self, sql: &str) -> Result<Vec<RecordBatch>, BillingError> {
        self.session.sql(sql).await.map_err(failed)?.collect().await.map_err(failed)
    }

    async fn pieces<T: 'static>(
        &self,
        sql: &str,
        rows_of: fn(&RecordBatch) -> Result<Vec<T>, BillingError>,
    ) -> Result<Pieces<T>, BillingError> {
        let batches = self.session.sql(sql).await.map_err(failed)?.execute_stream().await.map_err(failed)?;
        Ok(batches.map(move |batch| rows_of(&batch.map_err(failed)?)).boxed())
    }
}

#[async_trait]
impl ShardQuery for ShardSession {
    async fn judge_by(&mut self, verdicts: &Arc<DayVerdicts>) -> Result<(), BillingError> {
        if verdicts.count(&self.shards) > 0 {
            self.session.register_udf(verdict_function(verdicts.index(&self.shards).await?));
            self.judging = Judging {
                from: "(SELECT *, verdict_on(click_id, campaign_id, shard) AS judged_traffic FROM archived) judged",
                traffic: format!("coalesce(judged_traffic, {})", traffic_by_rules()),
                is_judged: "judged_traffic IS NOT NULL",
                is_overruled: format!("coalesce((judged_traffic = 0) <> (({}) = 0), false)", traffic_by_rules()),
            };
        }
        Ok(())
    }

    async fn hide(&self, erased: &Arc<Subjects>) -> Result<(), BillingError> {
        crate::hidden_rows::hide(&self.session, "archived", erased).await.map_err(failed)
    }

    async fn cells(
        &self,
        terms: &[TermsInterval],
        assignments: &Assignments,
        allowed_lateness_ms: u64,
    ) -> Result<Pieces<ScannedCell>, BillingError> {
        self.register("terms", terms_batch(terms)?)?;
        self.register("assignments", assignments_batch(assignments)?)?;
        let (from, to) = (unsigned_sql(self.span.start), unsigned_sql(self.span.end));
        let (copies, strayed) = (copies_sql(&self.usable, &self.judging), strayed_sql());
        let (minute_ms, final_after_ms) = (unsigned_sql(WINDOW_MS), unsigned_sql(WINDOW_MS + allowed_lateness_ms));
        // The day is cut after copies have met: a copy dated into another day must still lose to the first one.
        let sql = format!(
            "WITH {copies}
             SELECT arrow_cast(payer, 'Int64') AS campaign_id, arrow_cast(copies.ad_id, 'Int64') AS ad_id,
                arrow_cast(minute, 'UInt32') AS minute, dimensions, coalesce(terms.revision, 0) AS terms_revision, signed_micros,
                count(*) FILTER (WHERE copy = 1 AND is_valid) AS clicks,
                count(*) FILTER (WHERE copy = 1 AND NOT is_valid) AS invalid_clicks,
                count(*) FILTER (WHERE copy = 1 AND traffic = 2) AS sophisticated_clicks,
                count(*) FILTER (WHERE copy = 1 AND is_judged) AS judged_clicks,
                count(*) FILTER (WHERE collides) AS collisions,
                count(*) FILTER (WHERE copy > 1) AS duplicates,
                count(*) FILTER (WHERE {CONFLICTS}) AS conflicts,
                count(*) FILTER (WHERE is_valid AND {strayed}) AS strayed_copies,
                count(*) FILTER (WHERE copy = 1 AND is_valid AND (log_generation = {IMPORTS} OR is_assigned
                    OR arrival_ms > minute * {minute_ms} + {final_after_ms})) AS late_clicks,
                count(*) FILTER (WHERE copy = 1 AND NOT is_valid AND is_overruled) AS given_back_clicks
             FROM {WITH_PAYERS}
             LEFT JOIN terms ON {HAS_TERMS}
             WHERE event_time_ms >= {from} AND event_time_ms < {to}
             GROUP BY 1, 2, 3, 4, 5, 6"
        );
        self.pieces(&sql, cells_of).await
    }

    async fn billed(
        &self,
        terms: &[TermsInterval],
        assignments: &Assignments,
        counts: &[BilledCount],
        cuts: &[Cut],
    ) -> Result<Pieces<KeyedClick>, BillingError> {
        self.register("terms", terms_batch(terms)?)?;
        self.register("assignments", assignments_batch(assignments)?)?;
        let campaigns = counts.iter().map(|count| unsigned(count.campaign_id, "campaign id"));
        let billed = RecordBatch::try_new(
            Arc::new(Schema::new(vec![
                Field::new("billed_campaign_id", DataType::UInt64, false),
                Field::new("billed_revision", DataType::Int64, false),
                Field::new("billed_micros", DataType::Int64, false),
                Field::new("billed_clicks", DataType::UInt64, false),
            ])),
            vec![
                Arc::new(UInt64Array::from(campaigns.collect::<Result<Vec<u64>, _>>()?)),
                Arc::new(Int64Array::from_iter_values(counts.iter().map(|count| count.terms_revision))),
                Arc::new(Int64Array::from_iter_values(counts.iter().map(|count| count.price_micros))),
                Arc::new(UInt64Array::from_iter_values(counts.iter().map(|count| count.clicks))),
            ],
        )?;
        self.register("billed", billed)?;
        self.register("cuts", cuts_batch(cuts)?)?;
        let (from, to) = (unsigned_sql(self.span.start), unsigned_sql(self.span.end));
        let copies = copies_sql(&self.usable, &self.judging);
        let sql = format!(
            "WITH {copies}, priced AS (
                SELECT arrow_cast(payer, 'Int64') AS campaign_id, revision AS terms_revision, arrival_ms, shard,
                    log_offset, position, click_id, ad_id, coalesce(ad_text, '') AS ad_text, event_time_ms, billed_clicks,
                    CASE WHEN collides THEN source || chr(10) || event_id END AS colliding_event,
                    billed_micros, minute, row_number() OVER (PARTITION BY payer, revision, billed_micros, minute, ad_id
                        ORDER BY arrival_ms, shard, log_offset, position) AS number_in_cell
                FROM {WITH_PAYERS}
                JOIN terms ON {HAS_TERMS}
                JOIN billed ON payer = billed_campaign_id AND revision = billed_revision AND ({PRICE}) = billed_micros
                WHERE copy = 1 AND is_valid AND event_time_ms >= {from} AND event_time_ms < {to}),
             paid AS (
                SELECT priced.*, row_number() OVER (PARTITION BY campaign_id, terms_revision, billed_micros
                    ORDER BY arrival_ms, shard, log_offset, position) AS number
                FROM priced LEFT JOIN cuts
                    ON campaign_id = cut_campaign_id AND terms_revision = cut_revision AND billed_micros = cut_micros
                    AND minute >= cut_minute AND minute <= cut_last_minute
                WHERE cut_minute IS NULL
                    OR minute = cut_minute AND (ad_id < cut_ad_id OR ad_id = cut_ad_id AND number_in_cell <= cut_clicks))
             SELECT * FROM paid WHERE number <= billed_clicks ORDER BY campaign_id, terms_revision, billed_micros, number"
        );
        self.pieces(&sql, clicks_of).await
    }

    async fn texts(&self) -> Result<ArrivedTexts, BillingError> {
        let bigint_max = unsigned_sql(i64::MAX.unsigned_abs());
        let of = |id: &str, text: &str| {
            format!(
                "SELECT {id} AS id, {text} AS text, arrival_ms FROM archived WHERE {text} <> '' AND {id} <= {bigint_max}"
            )
        };
        let sql = format!(
            "SELECT id, text, min(arrival_ms) AS first_ms FROM ({} UNION ALL {}) GROUP BY id, text",
            of("ad_id", "ad_text"),
            of("campaign_id", "campaign_text")
        );
        let mut found = Vec::new();
        for batch in self.collect(&sql).await? {
            let ids = numbers::<UInt64Type>(&batch, "id")?;
            let texts = texts(&batch, "text")?;
            let first = numbers::<UInt64Type>(&batch, "first_ms")?;
            let rows = ids.values().iter().zip(texts.iter().flatten()).zip(first.values());
            found.extend(rows.map(|((id, text), first_ms)| (*first_ms, *id, text.to_owned())));
        }
        Ok(ArrivedTexts(found))
    }

    fn leave_out(&mut self, texts_without_id: &[(i64, String)]) {
        for (id, text) in texts_without_id {
            let text = text.replace('\'', "''");
            let is_it =
                |of: &str| format!("({of}_id = arrow_cast({id}, 'UInt64') AND coalesce({of}_text, '') = '{text}')");
            self.usable = format!("({} AND NOT ({} OR {}))", self.usable, is_it("ad"), is_it("campaign"));
        }
    }

    async fn rows(&self) -> Result<(SetAside, u64), BillingError> {
        let usable = &self.usable;
        let (from, to) = (unsigned_sql(self.span.start), unsigned_sql(self.span.end));
        let sql = format!(
            "SELECT count(*) AS rows_read,
                count(*) FILTER (WHERE malformed IS NOT NULL) AS malformed,
                count(*) FILTER (WHERE malformed IS NULL AND home_shard <> shard) AS misrouted,
                count(*) FILTER (WHERE malformed IS NULL AND home_shard = shard AND NOT ({usable})) AS quarantined,
                count(*) FILTER (WHERE malformed IS NULL AND home_shard = shard AND {usable}
                    AND event_time_ms >= {from} AND event_time_ms < {to}) AS in_cells
             FROM archived"
        );
        let batches = self.collect(&sql).await?;
        let batch = batches.first().ok_or_else(|| mistyped("rows_read"))?;
        let value = |name| -> Result<u64, BillingError> {
            let column = numbers::<Int64Type>(batch, name)?;
            unsigned(column.value(0), name)
        };
        let aside = SetAside {
            rows_read: value("rows_read")?,
            quarantined: value("quarantined")?,
            misrouted: value("misrouted")?,
            malformed: value("malformed")?,
        };
        Ok((aside, value("in_cells")?))
    }

    async fn chosen(
        &self,
        ad_id: Option<AdId>,
        rule: &ClickRule,
    ) -> Result<BTreeMap<(AdId, String), u64>, BillingError> {
        self.session.register_udf(chosen_function(rule.clone()));
        let (from, to) = (unsigned_sql(self.span.start), unsigned_sql(self.span.end));
        let (usable, Judging { from: clicks, traffic, .. }) = (&self.usable, &self.judging);
        let of_ad = ad_id.map(|ad_id| format!("AND ad_id = {}", unsigned_sql(ad_id))).unwrap_or_default();
        let sql = format!(
            "WITH copies AS (
                SELECT ad_id, coalesce(ad_text, '') AS text, event_time_ms, ({traffic}) = 0 AS is_valid,
                    {CHOSEN}(ip_address, user_agent, device_type, country, region, ad_format) AS is_chosen,
                    row_number() OVER (PARTITION BY {IDENTITY} ORDER BY {LOG_ORDER}) AS copy
                FROM {clicks} WHERE malformed IS NULL AND home_shard = shard AND {usable} {of_ad})
             SELECT ad_id, text, count(*) AS clicks FROM copies
             WHERE copy = 1 AND is_valid AND is_chosen AND event_time_ms >= {from} AND event_time_ms < {to}
             GROUP BY ad_id, text"
        );
        let mut found = BTreeMap::new();
        for batch in self.collect(&sql).await? {
            let ads = numbers::<UInt64Type>(&batch, "ad_id")?;
            let clicks = numbers::<Int64Type>(&batch, "clicks")?;
            let texts = texts(&batch, "text")?;
            for ((ad, text), clicks) in ads.values().iter().zip(texts.iter()).zip(clicks.values()) {
                found.insert((*ad, text.unwrap_or_default().to_owned()), unsigned(*clicks, "clicks")?);
            }
        }
        Ok(found)
    }

    async fn evident_clicks(
        &self,
        evidence: FurtherEvidence<'_>,
        limit: usize,
    ) -> Result<Vec<EvidentClick>, BillingError> {
        let Some(selection) = self.selection(evidence)? else { return Ok(Vec::new()) };
        self.named_clicks(selection, limit).await
    }

    async fn conflicts(&self, limit: usize) -> Result<Vec<EvidentClick>, BillingError> {
        self.named_clicks(("copies".to_owned(), CONFLICTS.to_owned()), limit).await
    }
}

/// Every usable copy of every click, numbered in log order: copy 1 is the click, the others are duplicates. A click
/// `collides` if an earlier one has its click id.
pub(crate) fn copies_sql(usable: &str, Judging { from, traffic, is_judged, is_overruled }: &Judging) -> String {
    let minute_ms = unsigned_sql(WINDOW_MS);
    let first = |column: &str| format!("first_value({column}) OVER identity");
    let (campaign, ad, time, is_valid) =
        (first("campaign_id"), first("ad_id"), first("event_time_ms"), first("is_valid"));
    let signed_micros = first("signed_micros");
    format!(
        "usable AS (
            SELECT click_id, source, event_id, campaign_id, ad_id, ad_text, campaign_text, user_id, cost_per_click_micros, event_time_ms,
                arrival_ms, log_generation, shard, log_offset, position, {traffic} AS traffic, ({traffic}) = 0 AS is_valid, {is_judged} AS is_judged, {is_overruled} AS is_overruled,
                {DIMENSIONS}(device_type, country, region, ad_format) AS dimensions, {SIGNED_MICROS}(impression_token) AS signed_micros
            FROM {from} WHERE malformed IS NULL AND home_shard = shard AND {usable}),
         copies AS (
            SELECT click_id, source, event_id, campaign_id, ad_id, ad_text, campaign_text, user_id, cost_per_click_micros, event_time_ms,
                arrival_ms, event_time_ms / {minute_ms} AS minute, log_generation, shard, log_offset, position, traffic, is_valid, is_judged, is_overruled,
                dimensions, signed_micros, row_number() OVER identity AS copy, {signed_micros} AS first_signed_micros,
                {campaign} AS first_campaign, {ad} AS first_ad, {time} AS first_event_time, {is_valid} AS first_is_valid,
                row_number() OVER identity = 1 AND row_number() OVER same_id > 1 AS collides
            FROM usable
            WINDOW identity AS (PARTITION BY {IDENTITY} ORDER BY {LOG_ORDER}),
                same_id AS (PARTITION BY shard, click_id ORDER BY {LOG_ORDER}))"
    )
}

/// The condition for a copy that lies in another window than the click.
pub(crate) fn strayed_sql() -> String {
    let minute_ms = unsigned_sql(WINDOW_MS);
    format!(
        "copy > 1 AND (campaign_id <> first_campaign OR ad_id <> first_ad OR minute <> first_event_time / {minute_ms})"
    )
}

/// An unsigned literal: mixed with a signed one, ids and times would be compared and divided as decimals.
pub(crate) fn unsigned_sql(value: u64) -> String {
    format!("arrow_cast({value}, 'UInt64')")
}

/// Not dated further ahead of its arrival than the contract allows, and with ids that a bigint holds.
fn usable_sql(max_ahead_ms: u64) -> String {
    let ahead_ms = unsigned_sql(max_ahead_ms);
    let bigint_max = unsigned_sql(i64::MAX.unsigned_abs());
    format!("(event_time_ms <= arrival_ms + {ahead_ms} AND campaign_id <= {bigint_max} AND ad_id <= {bigint_max})")
}

/// The definition of `proto::click::invalid_traffic`, restated.
fn traffic_by_rules() -> String {
    format!("CASE WHEN evidence = 0 AND NOT {DECLARES_A_ROBOT}(user_agent) THEN 0 ELSE 1 END")
}

fn assignments_batch(Assignments(all): &Assignments) -> Result<RecordBatch, BillingError> {
    Ok(RecordBatch::try_from_iter([
        ("assigned_from", Arc::new(UInt64Array::from_iter_values(all.iter().map(|one| one.from))) as _),
        ("assigned_to", Arc::new(UInt64Array::from_iter_values(all.iter().map(|one| one.to))) as _),
        (
            "own_terms_ms",
            Arc::new(UInt64Array::from_iter_values(all.iter().map(|one| one.own_terms_ms.unwrap_or(u64::MAX)))) as _,
        ),
    ])?)
}

fn cuts_batch(cuts: &[Cut]) -> Result<RecordBatch, BillingError> {
    let signed = |of: fn(&Cut) -> i64| Arc::new(Int64Array::from_iter_values(cuts.iter().map(of))) as ArrayRef;
    let unsigned = |of: fn(&Cut) -> u64| Arc::new(UInt64Array::from_iter_values(cuts.iter().map(of))) as ArrayRef;
    Ok(RecordBatch::try_from_iter([
        ("cut_campaign_id", signed(|cut| cut.campaign_id)),
        ("cut_revision", signed(|cut| cut.terms_revision)),
        ("cut_micros", signed(|cut| cut.price_micros)),
        ("cut_minute", unsigned(|cut| cut.minute.0.into())),
        ("cut_last_minute", unsigned(|cut| cut.last_minute.0.into())),
        ("cut_ad_id", unsigned(|cut| cut.ad_id)),
        ("cut_clicks", unsigned(|cut| cut.billed_clicks)),
    ])?)
}

fn terms_batch(terms: &[TermsInterval]) -> Result<RecordBatch, BillingError> {
    let campaigns: Result<Vec<u64>, BillingError> =
        terms.iter().map(|interval| unsigned(interval.campaign_id, "campaign id")).collect();
    Ok(RecordBatch::try_new(
        Arc::new(Schema::new(vec![
            Field::new("terms_campaign_id", DataType::UInt64, false),
            Field::new("revision", DataType::Int64, false),
            Field::new("terms_micros", DataType::Int64, false),
            Field::new("from_ms", DataType::UInt64, false),
            Field::new("to_ms", DataType::UInt64, false),
            Field::new("agreed_ms", DataType::UInt64, false),
        ])),
        vec![
            Arc::new(UInt64Array::from(campaigns?)),
            Arc::new(Int64Array::from_iter_values(terms.iter().map(|interval| interval.revision))),
            Arc::new(Int64Array::from_iter_values(terms.iter().map(|interval| interval.price_micros))),
            Arc::new(UInt64Array::from_iter_values(terms.iter().map(|interval| interval.from_ms))),
            Arc::new(UInt64Array::from_iter_values(terms.iter().map(|interval| interval.to_ms))),
            Arc::new(UInt64Array::from_iter_values(terms.iter().map(|interval| interval.agreed_ms))),
        ],
    )?)
}
