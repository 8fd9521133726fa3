-- Attribution for BI tools (docs/reference/views.md). Migration 53 explains why each view starts from an `own_` view.

-- Attribution has reached the days before this one; null before the first run. A billed day without conversions needs
-- no run. Cost is shown only up to here, or else today's clicks would seem to have earned nothing.
CREATE VIEW billing.attributed_before AS
    SELECT 1 + greatest((SELECT max(day) FROM billing.attribution_day), (
        SELECT day FROM (SELECT max(day) AS day FROM billing.batch_run) billed WHERE NOT EXISTS (
            SELECT FROM billing.archive_manifest WHERE stream = 'conversions' AND day = ANY (event_days)
                AND max_event_time_ms >= (day - date '1970-01-01') * 86400000::bigint))) AS day;

CREATE OR REPLACE FUNCTION catalog.readable_reports() RETURNS SETOF regclass LANGUAGE sql STABLE AS $$
    VALUES ('reports.ad_minute'::regclass), ('reports.ad_hour'), ('reports.ad_day'), ('reports.campaign_hour'),
        ('reports.campaign_day'), ('catalog.campaign_terms'), ('billing.issued_invoice'), ('billing.attribution_total'),
        ('billing.attribution_credit')
$$;

CREATE OR REPLACE FUNCTION catalog.grant_own_rows(reader text, advertiser bigint, report regclass) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE format(
        'CREATE POLICY %1$I ON %2$s AS RESTRICTIVE TO %1$I USING (' || CASE
            WHEN report IN ('billing.issued_invoice'::regclass, 'billing.attribution_total'::regclass,
                'billing.attribution_credit'::regclass) THEN 'advertiser_id = %3$s'
            ELSE 'campaign_id IN (SELECT catalog.campaigns_of(%3$s))'
        END || ')',
        reader, report, advertiser
    );
    EXECUTE format('GRANT SELECT ON %s TO %I', report, reader);
END $$;

ALTER TABLE billing.attribution_total ENABLE ROW LEVEL SECURITY;
CREATE POLICY "all rows" ON billing.attribution_total USING (true);
ALTER TABLE billing.attribution_credit ENABLE ROW LEVEL SECURITY;
CREATE POLICY "all rows" ON billing.attribution_credit USING (true);
CREATE VIEW catalog.own_attribution_total WITH (security_invoker) AS TABLE billing.attribution_total;
CREATE VIEW catalog.own_attribution_credit WITH (security_invoker) AS TABLE billing.attribution_credit;

-- What clicks cost their advertiser: what is billed, and until then their price.
CREATE VIEW catalog.ad_cost AS
    SELECT begins, campaign_id, ad_id, clicks,
        spend_micros - CASE WHEN billed.day IS NULL THEN 0 ELSE coalesce(unbilled_micros, 0) END AS cost_micros
    FROM catalog.current_ad_day LEFT JOIN reports.billed_day billed ON billed.day = (begins AT TIME ZONE 'UTC')::date;
CREATE VIEW catalog.campaign_cost AS
    SELECT begins, campaign_id, 0::bigint AS ad_id, clicks,
        spend_micros - CASE WHEN billed.day IS NULL THEN 0 ELSE coalesce(unbilled_micros, 0) END AS cost_micros
    FROM catalog.current_campaign_day LEFT JOIN reports.billed_day billed ON billed.day = (begins AT TIME ZONE 'UTC')::date;

CREATE VIEW reports.bi_conversion_days WITH (security_barrier) AS
    SELECT day, day::timestamp AT TIME ZONE 'UTC' AS begins, coalesce(id_text.text, advertiser_id::text) AS advertiser_id,
        advertiser.name AS advertiser_name, nullif(currency::text, '') AS currency, conversions::numeric,
        catalog.units(value_micros) AS value, unattributed_conversions::numeric,
        catalog.units(unattributed_value_micros) AS unattributed_value, window_days::bigint
    FROM catalog.own_attribution_total LEFT JOIN catalog.advertiser USING (advertiser_id)
    LEFT JOIN catalog.id_text ON id_text.id = advertiser_id;

-- Conversions and cost are in the row of the campaign's currency. A value in another currency has a row of its own.
CREATE VIEW reports.bi_attribution WITH (security_barrier) AS
    WITH terms AS (SELECT DISTINCT ON (campaign_id) * FROM catalog.own_terms ORDER BY campaign_id, revision DESC)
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
                part.*, 0 AS clicks, 0 AS cost_micros
            FROM catalog.own_attribution_credit credit LEFT JOIN terms USING (campaign_id, advertiser_id), LATERAL (
                VALUES (terms.currency::text, conversions_micros, 0), (credit.currency::text, 0, value_micros)
            ) part (currency, conversions_micros, value_micros)
            WHERE part.conversions_micros > 0 OR part.value_micros > 0
            UNION ALL
            SELECT begins, model, advertiser_id, campaign_id, ad_id, currency::text, 0, 0, clicks, cost_micros
            FROM catalog.ad_cost JOIN terms USING (campaign_id), unnest('{first,last,linear,time_decay,markov}'::text[]) model
            WHERE begins < (SELECT day::timestamp AT TIME ZONE 'UTC' FROM billing.attributed_before)
                AND (clicks > 0 OR cost_micros <> 0)
        ) parts GROUP BY 1, 2, 3, 4, 5, 6
    ) sums
    LEFT JOIN terms USING (campaign_id, advertiser_id)
    LEFT JOIN catalog.advertiser USING (advertiser_id)
    LEFT JOIN catalog.id_text ad_text ON ad_text.id = ad_id
    LEFT JOIN catalog.id_text campaign_text ON campaign_text.id = sums.campaign_id
    LEFT JOIN catalog.id_text advertiser_text ON advertiser_text.id = sums.advertiser_id;

CREATE OR REPLACE VIEW reports.bi_columns AS
    SELECT relname::text AS view_name, attnum::bigint AS position, attname::text AS column_name,
        format_type(atttypid, NULL) AS data_type, col_description(attrelid, attnum) AS description
    FROM pg_class JOIN pg_attribute ON attrelid = pg_class.oid
    WHERE relnamespace = 'reports'::regnamespace AND attnum > 0 AND relname IN (
        'bi_campaigns', 'bi_campaign_days', 'bi_ad_days', 'bi_ad_hours', 'bi_invoices', 'bi_invoice_lines', 'bi_columns',
        'bi_conversion_days', 'bi_attribution'
    );

COMMENT ON VIEW reports.bi_conversion_days IS 'All conversions by UTC day and advertiser. The row without a currency counts them, and the others have their values.';
COMMENT ON VIEW reports.bi_attribution IS 'Conversions, value and cost by UTC day, model, campaign and ad. Filter on one model.';

DO $$
DECLARE
    reader text;
    advertiser bigint;
BEGIN
    EXECUTE (
        SELECT string_agg(format('COMMENT ON COLUMN reports.%I.%I IS %L', view_name, column_name, coalesce(meaning, (
            SELECT description FROM reports.bi_columns known WHERE (known.view_name, known.column_name) = ('bi_ad_days', added.column_name)
        ))), ';')
        FROM reports.bi_columns added LEFT JOIN (VALUES
            ('day', 'The UTC day of the conversions, and of the clicks whose cost is shown.'),
            ('advertiser_id', 'The id of the advertiser, as in the API.'),
            ('model', 'first, last, linear, time_decay or markov. Each model has all conversions and all cost, so filter on one.'),
            ('conversions', 'Distinct conversions that were not taken back. A model may give an ad a fraction of one.'),
            ('value', 'The value of the conversions.'),
            ('unattributed_conversions', 'Those of the conversions that have no valid click in the window.'),
            ('unattributed_value', 'The value of the unattributed conversions.'),
            ('window_days', 'For how many days before a conversion its clicks were looked for.'),
            ('cost', 'What the clicks are billed, before tax. Until the day is billed, their price.'),
            ('cost_per_conversion', 'cost divided by conversions. For several rows, divide the sums instead.'),
            ('return_on_spend', 'value divided by cost. For several rows, divide the sums instead.')
        ) meanings (column_name, meaning) USING (column_name)
        WHERE view_name IN ('bi_conversion_days', 'bi_attribution')
    );
    -- Existing readers get the views, as in migration 53.
    FOR reader, advertiser IN
        SELECT rolname, substring(pg_get_expr(polqual, polrelid) FROM 'campaigns_of\([('']*(\d+)')
        FROM pg_policy JOIN pg_roles ON polroles = ARRAY[pg_roles.oid] JOIN pg_class ON pg_class.oid = polrelid
        WHERE polrelid = 'reports.campaign_day'::regclass AND NOT polpermissive
            AND pg_roles.oid IN (SELECT grantee FROM aclexplode(relacl) WHERE privilege_type = 'SELECT')
    LOOP
        CONTINUE WHEN advertiser IS NULL;
        PERFORM catalog.grant_own_rows(reader, advertiser, 'billing.attribution_total');
        PERFORM catalog.grant_own_rows(reader, advertiser, 'billing.attribution_credit');
        EXECUTE format('GRANT SELECT ON %s TO %I', catalog.bi_views(), reader);
    END LOOP;
END $$;
