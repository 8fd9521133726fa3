//! `reports.ad_minute` as a table of DataFusion. It is read a minute or a file at a time, so that memory is bounded.

use clicktally_database::Day;
use clicktally_database::reports::ReportStore;
use futures::TryStreamExt;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, Int64Array, StringArray, TimestampMillisecondArray, UInt64Array};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use arrow::record_batch::RecordBatch;
use clicktally_database::reports::{WindowRow, windows_of_day};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use datafusion::catalog::streaming::StreamingTable;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use futures::{StreamExt, stream};

static SCHEMA: LazyLock<SchemaRef> = LazyLock::new(|| {
    let texts = ["ad_id", "campaign_id", "country", "region", "device_type", "ad_format", "state"];
    let numbers = ["clicks", "invalid_clicks", "unique_users", "revision"];
    let minute = Field::new("minute", DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into())), false);
    let texts = texts.map(|name| Field::new(name, DataType::Utf8, false));
    let numbers = numbers.map(|name| Field::new(name, DataType::UInt64, true));
    let spend = Field::new("spend_micros", DataType::Int64, false);
    Arc::new(Schema::new([minute].into_iter().chain(texts).chain(numbers).chain([spend]).collect::<Vec<_>>()))
});

#[derive(Debug)]
struct Windows {
    reports: ReportStore,
    days: Vec<Day>,
}

pub(super) fn windows_table(reports: &ReportStore, span: Range<UnixMillis>) -> Result<StreamingTable> {
    // Each day costs queries, and a statement may have no last day. No window is a day ahead of the clock.
    let span = span.start..span.end.min(SystemClock.now_ms() + DAY_MS);
    let days = span.step_by(86_400_000).filter_map(Day::of).collect();
    StreamingTable::try_new(SCHEMA.clone(), vec![Arc::new(Windows { reports: reports.clone(), days })])
}

impl PartitionStream for Windows {
    fn schema(&self) -> &SchemaRef {
        &SCHEMA
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let reports = self.reports.clone();
        let of_day = move |day| {
            let reports = reports.clone();
            async move { windows_of_day(&reports, day).await }
        };
        let rows = stream::iter(self.days.clone()).then(of_day).try_flatten();
        let read = rows.map(|rows| batch_of(&rows.map_err(|error| DataFusionError::External(Box::new(error)))?));
        Box::pin(RecordBatchStreamAdapter::new(SCHEMA.clone(), read.boxed()))
    }
}

fn batch_of(rows: &[WindowRow]) -> Result<RecordBatch> {
    let text = |of: fn(&WindowRow) -> &str| Arc::new(StringArray::from_iter_values(rows.iter().map(of))) as ArrayRef;
    let number = |of: fn(&WindowRow) -> Option<u64>| Arc::new(rows.iter().map(of).collect::<UInt64Array>()) as ArrayRef;
    let minutes = rows.iter().map(|row| row.minute.start_ms().cast_signed());
    let columns = vec![
        Arc::new(TimestampMillisecondArray::from_iter_values(minutes).with_timezone("UTC")) as ArrayRef,
        text(|row| &row.ad_id),
        text(|row| &row.campaign_id),
        text(|row| &row.country),
        text(|row| &row.region),
        text(|row| &row.device_type),
        text(|row| &row.ad_format),
        text(|row| &row.state),
        number(|row| Some(row.clicks)),
        number(|row| Some(row.invalid_clicks)),
        number(|row| row.unique_users),
        number(|row| Some(row.revision)),
        Arc::new(Int64Array::from_iter_values(rows.iter().map(|row| row.spend_micros))),
    ];
    Ok(RecordBatch::try_new(SCHEMA.clone(), columns)?)
}
