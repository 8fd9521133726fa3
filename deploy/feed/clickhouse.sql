-- The topic `window_counts` in ClickHouse. Columns have the names of the Protobuf fields, so nothing is converted.
CREATE TABLE window_counts (
    ad_id           UInt64,
    campaign_id     UInt64,
    minute          UInt32,
    device_type     LowCardinality(String),
    country         LowCardinality(String),
    region          LowCardinality(String),
    ad_format       LowCardinality(String),
    ad_text         String,
    campaign_text   String,
    clicks          UInt64,
    invalid_clicks  UInt64,
    spend_micros    Int64,
    cost_sum_micros Int64,
    cost_count      UInt64,
    revision        UInt64
) ENGINE = ReplacingMergeTree(revision)
PARTITION BY intDiv(minute, 7 * 24 * 60)
ORDER BY (campaign_id, minute, ad_id, device_type, country, region, ad_format);

-- Read this view. Without FINAL, a query adds up the revisions that are not merged yet.
CREATE VIEW ad_minute AS SELECT toDateTime(minute * 60, 'UTC') AS begins, * FROM window_counts FINAL;
