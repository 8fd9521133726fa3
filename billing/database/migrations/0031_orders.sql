-- How the books of an advertiser name a campaign. An invoice shows the newest revision at the time of its issue.
CREATE TABLE catalog.campaign_order (
    campaign_id     bigint      NOT NULL,
    revision        bigint      NOT NULL CHECK (revision > 0),
    insertion_order text,
    line_item       text,
    changed_at      timestamptz NOT NULL DEFAULT clock_timestamp(),
    PRIMARY KEY (campaign_id, revision)
);
