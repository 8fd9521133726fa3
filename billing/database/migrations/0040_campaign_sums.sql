-- The sums of one campaign are read as a range (docs/decisions/054-roll-ups.md). The time is an expression, so that no
-- other index fits that query. PostgreSQL would prefer the primary key, and walk through the entries of all campaigns.
CREATE INDEX campaign_hour_of_campaign ON reports.campaign_hour (campaign_id, (begins AT TIME ZONE 'UTC'));
CREATE INDEX campaign_day_of_campaign ON reports.campaign_day (campaign_id, (begins AT TIME ZONE 'UTC'));

-- The estimate of `user_sketch`. Null if that is null, or if a former build has written the row.
ALTER TABLE reports.campaign_hour ADD COLUMN unique_users bigint CHECK (unique_users >= 0);
ALTER TABLE reports.campaign_day ADD COLUMN unique_users bigint CHECK (unique_users >= 0);
