//! What the final runs of a day were counted from, and whether their lines are proven. Read while invoices are issued.

use std::collections::BTreeMap;
use std::ops::Range;

use chrono::NaiveDate;
use clicktally_proto::identity::shard_key::ShardId;

use super::archived_stream::ArchivedStream;
use super::issuing::Issuing;
use super::proofs::newest_checkpoint;
use crate::column::{from_bigint, generation_from_integer, to_shard};
use crate::day::Day;
use crate::error::DatabaseError;

/// A stream, a generation of its topic, and a partition.
pub type LogPartition = (ArchivedStream, u32, ShardId);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DayEvidence {
    /// The offset range that the day's final runs have read, by partition.
    pub offsets: BTreeMap<LogPartition, Range<u64>>,
    /// The lines of all final runs are in the tree.
    pub is_proven: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BooksEvidence {
    pub days: BTreeMap<Day, DayEvidence>,
    /// The newest signed root of the tree. `None`: nothing is proven.
    pub checkpoint: Option<String>,
}

impl Issuing<'_> {
    /// The evidence of these days for an invoice. A day without a final run is left out.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn evidence(&mut self, days: &[Day]) -> Result<BooksEvidence, DatabaseError> {
        let dates: Vec<NaiveDate> = days.iter().map(|day| day.date()).collect();
        let proven: Vec<(NaiveDate, bool)> = sqlx::query_as(
            "SELECT day, bool_and(size IS NOT NULL) FROM billing.batch_run LEFT JOIN billing.proven_run USING (day, revision)
             WHERE state = 'final' AND day = ANY ($1) GROUP BY day",
        )
        .bind(&dates)
        .fetch_all(self.connection())
        .await?;
        let of_day = |(day, is_proven)| (Day::from(day), DayEvidence { offsets: BTreeMap::new(), is_proven });
        let mut days: BTreeMap<Day, DayEvidence> = proven.into_iter().map(of_day).collect();
        let spans: Vec<(NaiveDate, String, i32, i32, i64, i64)> = sqlx::query_as(
            "SELECT day, stream, log_generation, shard, min(offset_from), max(offset_to)
             FROM billing.run_file JOIN billing.stored_file ON billing.first_name(file) = first_file
             WHERE state = 'final' AND day = ANY ($1) GROUP BY 1, 2, 3, 4",
        )
        .bind(&dates)
        .fetch_all(self.connection())
        .await?;
        for (day, stream, generation, shard, from, to) in spans {
            let partition =
                (ArchivedStream::from_text(&stream)?, generation_from_integer(generation)?, to_shard(shard)?);
            let offsets = from_bigint(from, "log offset")?..from_bigint(to, "log offset")?;
            days.entry(day.into()).or_default().offsets.insert(partition, offsets);
        }
        // Read the signed root last: the tree only grows, so it then covers every run found proven above.
        Ok(BooksEvidence { days, checkpoint: newest_checkpoint(self.connection()).await? })
    }
}
