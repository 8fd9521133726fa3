//! Which verdict counts for each click, in SQL: `clicktally_archive_file::Verdicts`, restated.
//!
//! A query gets the verdicts of its shards as a table in memory. If they are too many for that, it reads the archive's
//! files of verdicts itself and joins by sorting, which spills to disk and also works on executors.

use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray, UInt32Array, UInt64Array};
use arrow::compute::concat_batches;
use arrow::record_batch::RecordBatch;
use clicktally_archive_file::{RankedVerdict, verdict_schema};
use clicktally_database::billing::ManifestFile;

use super::cell_columns::mistyped;
use super::clicks_sql::{Judging, ShardQuery};
use super::day_verdicts::DayVerdicts;
use crate::archive_session::archived_rows;
use crate::error::BillingError;

/// What a verdict takes in the list, the table and the join together.
const JOINED_VERDICT_BYTES: usize = 256;
/// Each sort reserves this much for merging. The default of 10 MB is too much for a plan with a dozen sorts.
const MERGE_BYTES: usize = 1 << 20;

impl ShardQuery {
    /// Lets verdicts decide whether their clicks are valid.
    pub(crate) async fn judge_by(&mut self, verdicts: &Arc<DayVerdicts>) -> Result<(), BillingError> {
        let count = verdicts.count(&self.shards);
        if count == 0 {
            return Ok(());
        }
        if count <= verdicts.memory_bytes_max / JOINED_VERDICT_BYTES {
            self.register("sent", sent_batch(&verdicts.list(&self.shards).await?)?)?;
            let found = self.session.sql(&self.in_force_sql("sequence DESC")).await?.collect().await?;
            self.session.deregister_table("sent")?;
            let Some(first) = found.iter().find(|rows| rows.num_rows() > 0) else { return Ok(()) };
            self.register("verdicts", concat_batches(&first.schema(), &found)?)?;
        } else {
            self.session.sql("SET datafusion.optimizer.prefer_hash_join = false").await?;
            self.session.sql(&format!("SET datafusion.execution.sort_spill_reservation_bytes = {MERGE_BYTES}")).await?;
            let files: Vec<&ManifestFile> = verdicts.files.iter().collect();
            let sent = archived_rows(&self.session, &verdicts.store, &files, &verdict_schema()).await?;
            self.session.register_table("sent", sent.ok_or_else(|| mistyped("file"))?.into_view())?;
            let sql = self.in_force_sql(r#"v."partition" DESC, v.log_generation DESC, v.log_offset DESC"#);
            let in_force = self.session.sql(&sql).await?;
            self.session.register_table("verdicts", in_force.into_view())?;
        }
        self.judging = Judging::by_verdicts();
        Ok(())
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
    Ok(RecordBatch::try_from_iter([
        ("click_id", numbers(|verdict| Some(verdict.click_id))),
        ("click_campaign_id", numbers(|verdict| verdict.campaign_id)),
        ("click_shard", shards),
        ("traffic", texts(|verdict| verdict.traffic.as_str())),
        ("tier", texts(|verdict| verdict.tier.as_str())),
        ("decided_at_ms", numbers(|verdict| Some(verdict.decided_at_ms))),
        ("sequence", numbers(|verdict| Some(verdict.sequence))),
    ])?)
}
