-- A cluster that adopts the database sums every hour and day again. Until it has, the views show the sums of the previous
-- cluster, which are complete up to this time. Their minutes may have expired.
ALTER TABLE reports.rolled_up ADD COLUMN inherited_before timestamptz;

-- The views show sums before this time, and their parts from then on.
CREATE VIEW catalog.shown_sums AS SELECT level, greatest(before, inherited_before) AS before FROM reports.rolled_up;

CREATE OR REPLACE VIEW catalog.current_ad_hour AS
    SELECT begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, clicks,
        invalid_clicks, spend_micros::numeric, unbilled_micros, given_away_micros
    FROM (TABLE catalog.own_ad_hour UNION ALL SELECT * FROM catalog.lent_sums('ad_hour')) sums
    WHERE begins < (SELECT before FROM catalog.shown_sums WHERE level = 'hour')
    UNION ALL
    SELECT date_trunc('hour', minute, 'UTC'), campaign_id, ad_id, device_type, country, region, ad_format,
        max(campaign_text), max(ad_text), sum(clicks)::bigint, sum(invalid_clicks)::bigint, sum(spend_micros), NULL, NULL
    FROM catalog.own_ad_minute WHERE minute >= least((SELECT before FROM catalog.shown_sums WHERE level = 'hour'), (
        SELECT min(since) FROM reports.cold_span span
        WHERE is_by_hour AND NOT catalog.has_lent_hours()
            AND NOT EXISTS (SELECT FROM reports.copied_day WHERE day > span.day AND hours IS NULL)
            AND NOT EXISTS (SELECT FROM reports.ad_hour WHERE begins >= since)))
    GROUP BY 1, 2, 3, 4, 5, 6, 7;

-- A day whose first hours may have left PostgreSQL is not shown, because its sums would be too low.
CREATE OR REPLACE VIEW catalog.recent_ad_day AS
    SELECT date_trunc('day', begins, 'UTC') AS begins, campaign_id, ad_id, device_type, country, region, ad_format,
        max(campaign_text) AS campaign_text, max(ad_text) AS ad_text, sum(clicks)::bigint AS clicks,
        sum(invalid_clicks)::bigint AS invalid_clicks, sum(spend_micros) AS spend_micros,
        NULL::bigint AS unbilled_micros, NULL::bigint AS given_away_micros
    FROM catalog.current_ad_hour WHERE begins >= greatest((SELECT before FROM catalog.shown_sums WHERE level = 'day'), (
        SELECT max(since) + interval '24 hours' FROM reports.cold_span WHERE is_by_hour AND NOT catalog.has_lent_hours()))
    GROUP BY 1, 2, 3, 4, 5, 6, 7;

CREATE OR REPLACE VIEW catalog.current_ad_day AS
    SELECT begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, clicks,
        invalid_clicks, spend_micros::numeric, unbilled_micros, given_away_micros
    FROM (TABLE catalog.own_ad_day UNION ALL SELECT * FROM catalog.lent_sums('ad_day')) sums
    WHERE begins < (SELECT before FROM catalog.shown_sums WHERE level = 'day')
    UNION ALL TABLE catalog.recent_ad_day;

CREATE OR REPLACE VIEW catalog.current_campaign_day AS
    SELECT begins, campaign_id, campaign_text, clicks, invalid_clicks,
        CASE WHEN unique_users > clicks THEN clicks ELSE unique_users END AS unique_users,
        spend_micros::numeric, unbilled_micros, given_away_micros
    FROM catalog.own_campaign_day WHERE begins < (SELECT before FROM catalog.shown_sums WHERE level = 'day')
    UNION ALL
    SELECT date_trunc('day', begins, 'UTC'), campaign_id, max(campaign_text), sum(clicks)::bigint,
        sum(invalid_clicks)::bigint, NULL, sum(spend_micros), NULL, NULL
    FROM (
        SELECT begins, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros FROM catalog.own_campaign_hour
        WHERE begins >= (SELECT before FROM catalog.shown_sums WHERE level = 'day')
            AND begins < (SELECT before FROM catalog.shown_sums WHERE level = 'hour')
        UNION ALL
        SELECT minute, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros FROM catalog.own_ad_minute
        WHERE minute >= (SELECT before FROM catalog.shown_sums WHERE level = 'hour')) recent
    GROUP BY 1, 2;
