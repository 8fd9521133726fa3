//! The columns of an archive file: a row for each click as it was logged. A record that is not a click has a row with
//! its bytes and a reason.
//!
//! This is a published format. Queries, audits and the batch read it, so columns are appended, never renamed.

use std::sync::{Arc, LazyLock};

use arrow_schema::{DataType, Field, Schema, SchemaRef};

static SCHEMA: LazyLock<SchemaRef> = LazyLock::new(|| {
    let click = |name: &str, kind: DataType| Field::new(name, kind, true);
    Arc::new(Schema::new(vec![
        // Where the record lies in the log, and when the log took it.
        Field::new("shard", DataType::UInt16, false),
        Field::new("log_offset", DataType::UInt64, false),
        Field::new("position", DataType::UInt32, false),
        Field::new("arrival_ms", DataType::UInt64, false),
        // The shard that the click belongs to. If it differs from `shard`, the record was republished there.
        click("home_shard", DataType::UInt16),
        click("click_id", DataType::UInt64),
        click("campaign_id", DataType::UInt64),
        click("ad_id", DataType::UInt64),
        click("event_time_ms", DataType::UInt64),
        click("ingest_time_ms", DataType::UInt64),
        click("event_id", DataType::Utf8),
        click("source", DataType::Utf8),
        click("user_id", DataType::Utf8),
        click("ip_address", DataType::Utf8),
        click("user_agent", DataType::Utf8),
        click("device_type", DataType::Utf8),
        click("country", DataType::Utf8),
        click("region", DataType::Utf8),
        click("ad_format", DataType::Utf8),
        click("cost_per_click_micros", DataType::Int64),
        click("impression_token", DataType::Binary),
        click("evidence", DataType::UInt32),
        // The reason and the raw bytes of a record that is not a click. The click's columns are then null.
        click("malformed", DataType::Utf8),
        click("raw", DataType::Binary),
        // The ids as the producer wrote them, if they are not numeric, and the fields that have no column.
        click("ad_text", DataType::Utf8),
        click("campaign_text", DataType::Utf8),
        click("attributes", DataType::Utf8),
    ]))
});

/// The columns of an archive file. Click columns are null in the row of a malformed record.
pub fn schema() -> SchemaRef {
    SCHEMA.clone()
}
