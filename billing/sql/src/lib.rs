//! SQL over the archive, with DataFusion: the second way to count a day, audits, and the queries that people write.
//!
//! A leaf crate, because DataFusion is slow to build. Others reach it through `clicktally_billing::engines`.

mod archive_session;
mod functions;
mod hidden_rows;
mod result_rows;

mod clicks_sql;
mod evidence_sql;

mod ad_hoc;

use std::io::Write;
use std::ops::{Range, RangeInclusive};

use async_trait::async_trait;
use clicktally_archive::ArchiveStore;
use clicktally_billing::BillingError;
use clicktally_billing::engines::{AnswerForm, QueryOptions, SQL_ENGINE, ShardQuery, SqlEngine};
use clicktally_database::billing::ManifestFile;
use clicktally_database::{Database, Day};
use clicktally_proto::event_time::UnixMillis;
use datafusion::error::DataFusionError;

pub use ad_hoc::check_size;

/// Gives this program its SQL engine.
pub fn link() {
    SQL_ENGINE.get_or_init(|| &DataFusion);
}

struct DataFusion;

#[async_trait]
impl SqlEngine for DataFusion {
    async fn open(
        &self,
        store: &ArchiveStore,
        files: &[&ManifestFile],
        span: Range<UnixMillis>,
        memory_bytes_max: usize,
        max_ahead_ms: u64,
    ) -> Result<Box<dyn ShardQuery>, BillingError> {
        Ok(Box::new(clicks_sql::ShardSession::open(store, files, span, memory_bytes_max, max_ahead_ms).await?))
    }

    async fn days_of(
        &self,
        database: &Database,
        store: &ArchiveStore,
        sql: &str,
        given: Option<RangeInclusive<Day>>,
        today: Day,
    ) -> Result<Option<RangeInclusive<Day>>, BillingError> {
        ad_hoc::days_of(database, store, sql, given, today).await
    }

    async fn answer(
        &self,
        database: &Database,
        store: &ArchiveStore,
        sql: &str,
        options: &QueryOptions,
        out: (AnswerForm, &mut (dyn Write + Send)),
    ) -> Result<u64, BillingError> {
        ad_hoc::answer(database, store, sql, options, out).await
    }
}

fn failed(error: DataFusionError) -> BillingError {
    BillingError::Query(error.into())
}
