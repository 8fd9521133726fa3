//! PostgreSQL's views for BI tools as tables of DataFusion, and `bi_clicks`, which shows raw clicks in the same way.

use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use arrow::json::ReaderBuilder;
use arrow::record_batch::RecordBatch;
use clicktally_database::DatabaseError;
use clicktally_database::reports::ReportStore;
use clicktally_database::reports::{BiRows, BiView};
use clicktally_proto::event_time::UnixMillis;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use datafusion::prelude::SessionContext;
use futures::{StreamExt, stream};

#[derive(Debug, Clone)]
struct BiTable {
    reports: ReportStore,
    view: BiView,
    span: Range<UnixMillis>,
    schema: SchemaRef,
}

/// No row is read until a query needs it.
pub(super) async fn register_bi_tables(
    session: &SessionContext,
    (reports, views): (&ReportStore, Vec<BiView>),
    span: Range<UnixMillis>,
) -> Result<()> {
    for view in views {
        let fields: Vec<Field> =
            view.columns.iter().map(|(name, kind)| Field::new(name, type_of(kind), true)).collect();
        let (name, schema) = (view.name().to_owned(), Arc::new(Schema::new(fields)));
        let table = BiTable { reports: reports.clone(), view, span: span.clone(), schema: Arc::clone(&schema) };
        session.register_table(name.as_str(), Arc::new(StreamingTable::try_new(schema, vec![Arc::new(table)])?))?;
    }
    Ok(())
}

/// The session must have the tables `clicks` and `bi_campaigns`.
pub(super) async fn register_bi_clicks(session: &SessionContext) -> Result<()> {
    let clicks = session.table_provider("clicks").await?.schema();
    session.register_table("bi_clicks", session.sql(&named_clicks(&clicks)).await?.into_view())?;
    Ok(())
}

fn type_of(in_postgres: &str) -> DataType {
    match in_postgres {
        "bigint" => DataType::Int64,
        "numeric" => DataType::Decimal128(28, 6),
        "date" => DataType::Date32,
        "timestamp with time zone" => DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into())),
        _ => DataType::Utf8,
    }
}

/// The campaigns are on the left, because a join keeps that side in memory.
fn named_clicks(clicks: &Schema) -> String {
    let columns = clicks.fields().iter().filter_map(|field| match field.name().as_str() {
        "campaign_text" | "ad_text" => None,
        id @ ("campaign_id" | "ad_id") => {
            Some(format!("coalesce(nullif({}, ''), CAST({id} AS VARCHAR)) AS {id}", id.replace("_id", "_text")))
        }
        other => Some(format!("\"{other}\"")),
    });
    format!(
        "SELECT written.*, named.campaign_name, named.advertiser_id, named.advertiser_name, named.currency
         FROM bi_campaigns named RIGHT JOIN (SELECT {} FROM clicks) written ON named.campaign_id = written.campaign_id",
        columns.collect::<Vec<_>>().join(", ")
    )
}

impl BiTable {
    /// `rows`: `None` before the first batch.
    async fn next_batch(self, rows: Option<BiRows>) -> Result<Option<(RecordBatch, Option<BiRows>)>> {
        let unread = |error: DatabaseError| DataFusionError::External(Box::new(error));
        let mut rows = match rows {
            Some(rows) => rows,
            None => self.view.rows(&self.reports, self.span.clone()).await.map_err(unread)?,
        };
        let objects = rows.fetch().await.map_err(unread)?;
        let mut decoder = ReaderBuilder::new(self.schema).with_batch_size(objects.len().max(1)).build_decoder()?;
        decoder.decode(objects.concat().as_bytes())?;
        Ok(decoder.flush()?.map(|batch| (batch, Some(rows))))
    }
}

impl PartitionStream for BiTable {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let table = self.clone();
        let batches = stream::try_unfold(None, move |rows| table.clone().next_batch(rows));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches.boxed()))
    }
}
