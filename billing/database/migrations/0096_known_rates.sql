-- The views by ad match clicks with impressions by hour, as reports do. A day without clicks has a known coverage.

CREATE OR REPLACE VIEW reports.bi_campaign_days WITH (security_barrier) AS
    SELECT (sums.begins AT TIME ZONE 'UTC')::date AS day, sums.begins,
        coalesce(nullif(campaign_text, ''), named.campaign_id, sums.campaign_id::text) AS campaign_id,
        campaign_name, advertiser_id, advertiser_name, currency, unique_users, clicks, invalid_clicks,
        catalog.units(spend_micros) AS spend,
        CASE WHEN billed.day IS NOT NULL THEN catalog.units(spend_micros - unbilled_micros) END AS billed,
        CASE WHEN billed.day IS NOT NULL THEN catalog.units(given_away_micros) END AS given_away,
        impressions, catalog.ctr(coalesce(matched_clicks, clicks), impressions) AS ctr,
        CASE WHEN matched_clicks <= impressions THEN coalesce(round(matched_clicks / nullif(clicks, 0), 6), 1.000000) END AS ctr_coverage
    FROM (
        SELECT begins, campaign_id, max(campaign_text) AS campaign_text, max(unique_users) AS unique_users,
            sum(clicks)::bigint AS clicks, sum(invalid_clicks)::bigint AS invalid_clicks, sum(spend_micros) AS spend_micros,
            sum(unbilled_micros) AS unbilled_micros, sum(given_away_micros) AS given_away_micros, max(impressions) AS impressions
        FROM (
            SELECT *, NULL::bigint AS impressions FROM catalog.current_campaign_day
            UNION ALL
            SELECT begins, campaign_id, campaign_text, 0::bigint, 0::bigint, NULL::bigint, 0::numeric, 0::bigint, 0::bigint, impressions
            FROM catalog.own_impression_sum WHERE level = 'campaign_day' AND impressions > 0
        ) parts GROUP BY 1, 2
    ) sums
    LEFT JOIN catalog.named_campaign named ON named.id = sums.campaign_id
    LEFT JOIN reports.billed_day billed ON billed.day = (sums.begins AT TIME ZONE 'UTC')::date
    -- Each row looks up its own ads, so a query pays only for the rates that it selects. The indexes of clicks begin with the
    -- time, so each hour and minute is listed.
    LEFT JOIN LATERAL (
        SELECT coalesce(sum(clicks) FILTER (WHERE impressions > 0 OR is_daily), 0) AS matched_clicks
        FROM (
            SELECT sum(clicks) AS clicks, sum(impressions) AS impressions,
                bool_or(bool_or(is_daily)) OVER (PARTITION BY ad_id) AS is_daily
            FROM (
                SELECT begins, ad_id, clicks, 0::bigint AS impressions, false AS is_daily FROM reports.ad_hour
                WHERE campaign_id = sums.campaign_id AND begins = ANY (ARRAY(SELECT generate_series(sums.begins, least(
                    sums.begins + interval '23 hours', (SELECT before - interval '1 hour' FROM catalog.shown_sums WHERE level = 'hour')
                ), interval '1 hour')))
                UNION ALL
                SELECT date_trunc('hour', minute, 'UTC'), ad_id, clicks, 0::bigint, false FROM reports.ad_minute
                WHERE campaign_id = sums.campaign_id AND minute = ANY (ARRAY(SELECT generate_series(
                    greatest(sums.begins, (SELECT before FROM catalog.shown_sums WHERE level = 'hour')),
                    least(sums.begins + interval '1439 minutes', (SELECT max(minute) FROM reports.ad_minute)), interval '1 minute')))
                UNION ALL
                SELECT begins, ad_id, 0::bigint, impressions, false FROM reports.impression_sum
                WHERE level = 'ad_hour' AND campaign_id = sums.campaign_id
                    AND begins >= sums.begins AND begins < sums.begins + interval '24 hours'
                UNION ALL
                -- A daily count matches every hour of its date.
                SELECT begins, ad_id, 0::bigint, 0::bigint, true FROM reports.imported_impression
                WHERE is_daily AND campaign_id = sums.campaign_id
                    AND begins >= sums.begins AND begins < sums.begins + interval '24 hours'
            ) parts WHERE sums.impressions > 0 GROUP BY begins, ad_id
        ) hours
        -- Otherwise some rows by ad are in files, and only a day without clicks has known matches.
        HAVING sum(clicks) = sums.clicks AND sum(impressions) = sums.impressions OR sums.clicks = 0
    ) by_ad ON true;

DO $$
DECLARE
    -- The name of the view, and its unit of time. A time whose impressions are partly in files has no row, and one whose
    -- clicks by ad are in files has null clicks. A daily count matches every click of its day, and gives its hour no rate.
    by_ad constant text := $view$
        CREATE OR REPLACE VIEW reports.%1$I WITH (security_barrier) AS
            SELECT (begins AT TIME ZONE 'UTC')::date AS day, begins,
                coalesce(nullif(campaign_text, ''), named.campaign_id, sums.campaign_id::text) AS campaign_id,
                campaign_name, advertiser_id, advertiser_name, currency, coalesce(nullif(ad_text, ''), ad_id::text) AS ad_id,
                impressions, clicks,
                catalog.ctr(CASE WHEN NOT is_daily THEN clicks - unmatched_clicks WHEN %2$L = 'day' THEN clicks END, impressions) AS ctr
            FROM (
                SELECT begins, campaign_id, ad_id, max(campaign_text) AS campaign_text, max(ad_text) AS ad_text,
                    least(sum(impressions), 9223372036854775807)::bigint AS impressions,
                    -- `clicktally query` of the previous release lends days in place of hours.
                    CASE WHEN catalog.has_lent_hours() AND NOT EXISTS (SELECT FROM catalog.lent_sums('ad_day')) OR NOT EXISTS (
                        SELECT FROM reports.cold_span WHERE day = (begins AT TIME ZONE 'UTC')::date AND begins < before
                    ) THEN sum(clicks)::bigint END AS clicks,
                    coalesce(sum(clicks) FILTER (WHERE impressions <= 0), 0) AS unmatched_clicks, bool_or(is_daily) AS is_daily
                FROM (
                    SELECT date_trunc(%2$L, hour, 'UTC') AS begins, campaign_id, ad_id, max(campaign_text) AS campaign_text,
                        max(ad_text) AS ad_text, sum(impressions) AS impressions, sum(clicks) AS clicks, bool_or(is_daily) AS is_daily
                    FROM (
                        SELECT begins AS hour, campaign_id, ad_id, campaign_text, ad_text, impressions, 0::bigint AS clicks, false AS is_daily
                        FROM catalog.own_impression_sum WHERE level = 'ad_hour'
                        UNION ALL
                        SELECT begins, campaign_id, ad_id, campaign_text, ad_text, 0::bigint, clicks, false FROM catalog.current_ad_hour
                        UNION ALL
                        SELECT begins, campaign_id, ad_id, '', '', 0::bigint, 0::bigint, true FROM reports.imported_impression WHERE is_daily
                    ) parts GROUP BY hour, campaign_id, ad_id
                ) hours GROUP BY 1, 2, 3 HAVING sum(impressions) > 0
            ) sums
            LEFT JOIN catalog.named_campaign named ON named.id = sums.campaign_id
            WHERE NOT EXISTS (SELECT FROM catalog.filed_impressions WHERE since < begins + %3$L::interval AND before > begins)
    $view$;
BEGIN
    EXECUTE format(by_ad, 'bi_impression_hours', 'hour', '1 hour');
    EXECUTE format(by_ad, 'bi_impression_days', 'day', '24 hours');
END $$;

COMMENT ON COLUMN reports.bi_impression_days.ctr IS
    'The clicks of the hours that have impressions, divided by impressions. Null if it would exceed 1, or if clicks is.';
COMMENT ON COLUMN reports.bi_impression_hours.ctr IS
    'clicks divided by impressions. Null if it would exceed 1, if clicks is, or if the hour holds the count of a whole day.';
