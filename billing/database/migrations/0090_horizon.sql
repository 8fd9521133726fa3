-- The latest time by which data may expire. It follows the clock slowly: see proto/src/horizon.rs.
CREATE TABLE audit.horizon (
    is_only boolean PRIMARY KEY DEFAULT true CHECK (is_only),
    at      timestamptz NOT NULL
);
INSERT INTO audit.horizon (at) VALUES (now() + interval '24 hours');

-- Every deletion by age uses this in place of now().
CREATE FUNCTION audit.expiry_time() RETURNS timestamptz LANGUAGE sql STABLE PARALLEL SAFE
    AS 'SELECT least(now(), at) FROM audit.horizon';

-- The runs whose computed_at came from a clock that was ahead. Their days may have got further clicks.
CREATE TABLE billing.early_run (
    day      date    NOT NULL,
    revision integer NOT NULL,
    PRIMARY KEY (day, revision)
);

-- A cluster that has never had a backup is not reported for lacking one, unless an attempt has failed.
ALTER TABLE audit.last_backup ADD COLUMN is_taken boolean NOT NULL DEFAULT false, ADD COLUMN failure text;

-- A clock that was ahead has summed hours and days that are not over. Their sums count only once they are summed again.
CREATE OR REPLACE VIEW catalog.current_ad_hour AS
    SELECT begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, clicks,
        invalid_clicks, spend_micros::numeric, unbilled_micros, given_away_micros
    FROM (TABLE catalog.own_ad_hour UNION ALL SELECT * FROM catalog.lent_sums('ad_hour')) sums
    WHERE begins < (SELECT before FROM reports.rolled_up WHERE level = 'hour')
    UNION ALL
    SELECT date_trunc('hour', minute, 'UTC'), campaign_id, ad_id, device_type, country, region, ad_format,
        max(campaign_text), max(ad_text), sum(clicks)::bigint, sum(invalid_clicks)::bigint, sum(spend_micros), NULL, NULL
    FROM catalog.own_ad_minute WHERE minute >= least((SELECT before FROM reports.rolled_up WHERE level = 'hour'), (
        SELECT min(since) FROM reports.cold_span span
        WHERE is_by_hour AND NOT catalog.has_lent_hours()
            AND NOT EXISTS (SELECT FROM reports.copied_day WHERE day > span.day AND hours IS NULL)
            AND NOT EXISTS (SELECT FROM reports.ad_hour WHERE begins >= since)))
    GROUP BY 1, 2, 3, 4, 5, 6, 7;

CREATE OR REPLACE VIEW catalog.current_ad_day AS
    SELECT begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, clicks,
        invalid_clicks, spend_micros::numeric, unbilled_micros, given_away_micros
    FROM (TABLE catalog.own_ad_day UNION ALL SELECT * FROM catalog.lent_sums('ad_day')) sums
    WHERE begins < (SELECT before FROM reports.rolled_up WHERE level = 'day')
    UNION ALL TABLE catalog.recent_ad_day;

CREATE OR REPLACE VIEW catalog.current_campaign_day AS
    SELECT begins, campaign_id, campaign_text, clicks, invalid_clicks,
        CASE WHEN unique_users > clicks THEN clicks ELSE unique_users END AS unique_users,
        spend_micros::numeric, unbilled_micros, given_away_micros
    FROM catalog.own_campaign_day WHERE begins < (SELECT before FROM reports.rolled_up WHERE level = 'day')
    UNION ALL
    SELECT date_trunc('day', begins, 'UTC'), campaign_id, max(campaign_text), sum(clicks)::bigint,
        sum(invalid_clicks)::bigint, NULL, sum(spend_micros), NULL, NULL
    FROM (
        SELECT begins, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros FROM catalog.own_campaign_hour
        WHERE begins >= (SELECT before FROM reports.rolled_up WHERE level = 'day')
            AND begins < (SELECT before FROM reports.rolled_up WHERE level = 'hour')
        UNION ALL
        SELECT minute, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros FROM catalog.own_ad_minute
        WHERE minute >= (SELECT before FROM reports.rolled_up WHERE level = 'hour')) recent
    GROUP BY 1, 2;
