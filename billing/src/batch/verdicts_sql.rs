//! Gives verdicts to SQL.
//!
//! In this program a function looks them up. Executors cannot call it, so they rank the verdicts and join them: those
//! of the query's shards come with the plan. If they are too many for that, the executors read the archive's files of
//! verdicts and join by sorting, which spills to disk.

use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray, UInt32Array, UInt64Array};
use arrow::record_batch::RecordBatch;
use clicktally_archive_file::{RankedVerdict, verdict_schema};
use clicktally_database::billing::ManifestFile;
use datafusion::datasource::{MemTable, TableProvider};

use super::cell_columns::mistyped;
use super::clicks_sql::{Judging, ShardQuery};
use super::day_verdicts::DayVerdicts;
use crate::archive_session::archived_rows;
use crate::error::BillingError;

/// A hash join cannot spill, and must leave most memory to the sorts.
const JOINED_VERDICT_BYTES: usize = 1_024;
/// A sort cannot spill less than one batch.
const ROWS_PER_BATCH: usize = 8_192;
/// Each sort reserves this much for merging. The default of 10 MB is too much for a plan with a dozen sorts.
pub(super) const MERGE_BYTES: usize = 1 << 20;

impl ShardQuery {
    /// Lets verdicts decide whether their clicks are valid.
    pub(crate) async fn judge_by(&mut self, verdicts: &Arc<DayVerdicts>) -> Result<(), BillingError> {
        if verdicts.count(&self.shards) == 0 {
            return Ok(());
        }
        let from = if self.is_distributed {
            if !self.register_in_force(verdicts).await? {
                return Ok(());
            }
            "verdicts RIGHT JOIN archived
                ON judged_click_id = click_id AND judged_campaign_id = campaign_id AND judged_shard = shard"
        } else {
            self.session.register_udf(verdicts.index(&self.shards).await?.into_function());
            "(SELECT *, verdict_on(click_id, campaign_id, shard) AS judged_traffic FROM archived) judged"
        };
        self.judging = Judging::by_verdicts(from);
        Ok(())
    }

    /// Makes the table `verdicts`. `false`: no click has a verdict, so there is no table.
    async fn register_in_force(&self, verdicts: &Arc<DayVerdicts>) -> Result<bool, BillingError> {
        let fits = verdicts.count(&self.shards) <= verdicts.memory_bytes_max / JOINED_VERDICT_BYTES;
        let in_force: Arc<dyn TableProvider> = if fits {
            let sent = verdicts.list(&self.shards).await?;
            let sent: Vec<RecordBatch> = sent.chunks(ROWS_PER_BATCH).map(sent_batch).collect::<Result<_, _>>()?;
            self.session.register_table("sent", Arc::new(MemTable::try_new(sent_batch(&[])?.schema(), vec![sent])?))?;
            let ranked = self.session.sql(&self.in_force_sql("sequence DESC")).await?;
            let found = ranked.collect().await?;
            self.session.deregister_table("sent")?;
            let Some(schema) = found.iter().find(|rows| rows.num_rows() > 0).map(RecordBatch::schema) else {
                return Ok(false);
            };
            Arc::new(MemTable::try_new(schema, vec![found])?)
        } else {
            self.session.sql("SET datafusion.optimizer.prefer_hash_join = false").await?;
            self.session.sql("SET datafusion.execution.batch_size = 1024").await?;
            self.session.sql(&format!("SET datafusion.execution.sort_spill_reservation_bytes = {MERGE_BYTES}")).await?;
            let files: Vec<&ManifestFile> = verdicts.files.iter().collect();
            let sent = archived_rows(&self.session, &verdicts.store, &files, &verdict_schema()).await?;
            self.session.register_table("sent", sent.ok_or_else(|| mistyped("file"))?.into_view())?;
            let sql = self.in_force_sql(r#"v."partition" DESC, v.log_generation DESC, v.log_offset DESC"#);
            self.session.sql(&sql).await?.into_view()
        };
        self.session.register_table("verdicts", in_force)?;
        Ok(true)
    }

    /// One row for each judged click, from the table `sent`. `latest_first` orders its rows against the log.
    fn in_force_sql(&self, latest_first: &str) -> String {
        let shards: Vec<String> = self.shards.iter().map(|shard| shard.0.to_string()).collect();
        let shards = shards.join(", ");
        format!(
            "SELECT shard AS judged_shard, click_id AS judged_click_id, campaign_id AS judged_campaign_id, judged_traffic
             FROM (
                SELECT a.shard, a.click_id, a.campaign_id, judged_traffic,
                    row_number() OVER (PARTITION BY a.click_id, a.campaign_id, a.shard
                        ORDER BY precedence DESC, decided_at_ms DESC, {latest_first}) AS place
                FROM (
                    SELECT *, CASE traffic WHEN 'valid' THEN 0 WHEN 'givt' THEN 1 ELSE 2 END AS judged_traffic,
                        CASE tier WHEN 'scoring' THEN 1 WHEN 'nightly' THEN 2 ELSE 3 END AS precedence
                    FROM sent
                    WHERE traffic IN ('valid', 'givt', 'sivt') AND tier IN ('scoring', 'nightly', 'review')
                        AND (click_shard IS NULL OR click_shard IN ({shards}))) v
                JOIN archived a ON v.click_id = a.click_id
                WHERE (click_campaign_id IS NULL OR click_campaign_id = a.campaign_id)
                    AND (click_shard IS NULL OR click_shard = a.shard)) ranked
             WHERE place = 1"
        )
    }
}

/// With the column names of the archive's files.
fn sent_batch(verdicts: &[RankedVerdict]) -> Result<RecordBatch, BillingError> {
    let numbers = |value: fn(&RankedVerdict) -> Option<u64>| -> ArrayRef {
        Arc::new(verdicts.iter().map(value).collect::<UInt64Array>())
    };
    let texts = |value: fn(&RankedVerdict) -> &'static str| -> ArrayRef {
        Arc::new(StringArray::from_iter_values(verdicts.iter().map(value)))
    };
    let shards: ArrayRef = Arc::new(verdicts.iter().map(|verdict| verdict.shard).collect::<UInt32Array>());
    let columns = [
        ("click_id", numbers(|verdict| Some(verdict.click_id))),
        ("click_campaign_id", numbers(|verdict| verdict.campaign_id)),
        ("click_shard", shards),
        ("traffic", texts(|verdict| verdict.traffic.as_str())),
        ("tier", texts(|verdict| verdict.tier.as_str())),
        ("decided_at_ms", numbers(|verdict| Some(verdict.decided_at_ms))),
        ("sequence", numbers(|verdict| Some(verdict.sequence))),
    ];
    // All batches need one schema, whether or not they have nulls.
    Ok(RecordBatch::try_from_iter_with_nullable(columns.map(|(name, column)| (name, column, true)))?)
}
