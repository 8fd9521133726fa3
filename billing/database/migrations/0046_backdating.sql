-- Campaigns whose first terms were dated back. The stream charged nothing for the clicks that it counted before
-- `accepted_at`, although the batch bills them, and a reconciliation must allow for that.
CREATE TABLE catalog.backdating (
    campaign_id bigint      PRIMARY KEY,
    accepted_at timestamptz NOT NULL
);
