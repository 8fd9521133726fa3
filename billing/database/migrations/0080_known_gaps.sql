-- Reports and views show what they lack (docs/reference/views.md).

-- Windows are missing only before this time. Null: none are, or with `lacks = 'windows'`, any of the day may be.
ALTER TABLE reports.incomplete_day ADD COLUMN windows_before timestamptz;

-- The cost by ad of a cold day is in files. So the rows of its ads have a null cost, and a row without an ad has the cost
-- of the campaign. The cost of a day whose sums have expired is null.
CREATE OR REPLACE VIEW reports.bi_attribution WITH (security_barrier) AS
    WITH terms AS (SELECT DISTINCT ON (campaign_id) * FROM catalog.own_terms ORDER BY campaign_id, revision DESC),
    without_ads AS (SELECT since FROM reports.cold_span WHERE NOT catalog.has_lent_hours())
    SELECT (begins AT TIME ZONE 'UTC')::date AS day, begins, model,
        coalesce(campaign_text.text, sums.campaign_id::text) AS campaign_id, terms.name AS campaign_name,
        coalesce(advertiser_text.text, sums.advertiser_id::text) AS advertiser_id, advertiser.name AS advertiser_name,
        sums.currency, coalesce(ad_text.text, ad_id::text) AS ad_id, conversions, value, clicks, cost,
        round(cost / nullif(conversions, 0), 6) AS cost_per_conversion, round(value / nullif(cost, 0), 6) AS return_on_spend
    FROM (
        SELECT begins, model, advertiser_id, campaign_id, ad_id, currency,
            catalog.units(sum(conversions_micros)) AS conversions, catalog.units(sum(value_micros)) AS value,
            sum(clicks)::bigint AS clicks, catalog.units(sum(cost_micros)) AS cost
        FROM (
            SELECT day::timestamp AT TIME ZONE 'UTC' AS begins, model::text, advertiser_id, campaign_id, ad_id,
                part.*, nothing AS clicks, nothing AS cost_micros
            FROM catalog.own_attribution_credit credit LEFT JOIN terms USING (campaign_id, advertiser_id), LATERAL (
                VALUES (terms.currency::text, conversions_micros, 0), (credit.currency::text, 0, value_micros)
            ) part (currency, conversions_micros, value_micros), LATERAL (
                SELECT CASE WHEN first >= (SELECT since FROM reports.kept WHERE level = 'sums')
                    AND first NOT IN (TABLE without_ads) THEN 0 END AS nothing
                FROM (SELECT day::timestamp AT TIME ZONE 'UTC' AS first) day_of_credit) known
            WHERE part.conversions_micros > 0 OR part.value_micros > 0
            UNION ALL
            SELECT begins, model, advertiser_id, campaign_id, ad_id, currency::text, 0, 0, clicks, cost_micros
            FROM catalog.ad_cost JOIN terms USING (campaign_id), unnest('{first,last,linear,time_decay,markov}'::text[]) model
            WHERE begins < (SELECT day::timestamp AT TIME ZONE 'UTC' FROM billing.attributed_before)
                AND (clicks > 0 OR cost_micros <> 0)
            UNION ALL
            SELECT begins, model, advertiser_id, campaign_id, NULL, currency::text, NULL, NULL, clicks, cost_micros
            FROM catalog.campaign_cost JOIN terms USING (campaign_id), unnest('{first,last,linear,time_decay,markov}'::text[]) model
            WHERE begins < (SELECT day::timestamp AT TIME ZONE 'UTC' FROM billing.attributed_before)
                AND (clicks > 0 OR cost_micros <> 0) AND begins IN (TABLE without_ads)
        ) parts GROUP BY 1, 2, 3, 4, 5, 6
    ) sums
    LEFT JOIN terms USING (campaign_id, advertiser_id)
    LEFT JOIN catalog.advertiser USING (advertiser_id)
    LEFT JOIN catalog.id_text ad_text ON ad_text.id = ad_id
    LEFT JOIN catalog.id_text campaign_text ON campaign_text.id = sums.campaign_id
    LEFT JOIN catalog.id_text advertiser_text ON advertiser_text.id = sums.advertiser_id;

-- The final days that have late records. The subquery makes each day one look into the index.
CREATE VIEW billing.late_day AS
    SELECT day FROM billing.batch_run run
    WHERE revision = 1 AND state = 'final' AND day = (SELECT min(day) FROM billing.late_file WHERE day >= run.day);
