-- Impressions, and the report by publisher (docs/decisions/097-impressions-and-publishers.md).

-- The accepted batches of the last 35 days. Their counts are in the archive.
CREATE TABLE reports.impression_batch (
    -- A hash of the source and its batch id.
    key         text COLLATE "C" PRIMARY KEY,
    -- A hash of the counts, which tells a retry from another batch with the same id.
    counts_hash text        NOT NULL,
    file        text        NOT NULL,
    accepted_at timestamptz NOT NULL DEFAULT now(),
    is_summed   boolean     NOT NULL DEFAULT false
);
CREATE INDEX impression_batch_by_age ON reports.impression_batch (is_summed, accepted_at);

-- The days of a summed batch that the files of publishers do not include yet.
CREATE TABLE reports.unfiled_batch (
    day  date             NOT NULL,
    file text COLLATE "C" NOT NULL,
    PRIMARY KEY (day, file)
);

-- An id that its level does not tell apart is 0. Rows by ad move to files, and a later row of their hour adds to those.
CREATE TABLE reports.impression_sum (
    level         text COLLATE "C" NOT NULL CHECK (level IN ('ad_hour', 'campaign_hour', 'campaign_day', 'all_hour')),
    begins        timestamptz NOT NULL,
    campaign_id   bigint      NOT NULL,
    ad_id         bigint      NOT NULL,
    campaign_text text        NOT NULL,
    ad_text       text        NOT NULL,
    -- Below zero if an import has lowered a count that is in a file.
    impressions   bigint      NOT NULL,
    PRIMARY KEY (level, begins, campaign_id, ad_id)
) WITH (fillfactor = 70);
CREATE INDEX impression_sum_of_campaign ON reports.impression_sum (level, campaign_id, begins);

-- What each source has imported, so that its next import can replace it.
CREATE TABLE reports.imported_impression (
    begins        timestamptz      NOT NULL,
    ad_id         bigint           NOT NULL,
    source        text COLLATE "C" NOT NULL,
    campaign_id   bigint           NOT NULL,
    publisher     text COLLATE "C" NOT NULL,
    impressions   bigint           NOT NULL,
    -- The count is that of the whole day, and begins is its noon.
    is_daily      boolean          NOT NULL,
    PRIMARY KEY (begins, ad_id, source, campaign_id, publisher)
);

-- The files with impressions by ad, and with figures by publisher. Unlike those of `reports.day_file`, they belong to no
-- copy of a day.
CREATE TABLE reports.sum_file (
    LIKE reports.day_file INCLUDING ALL,
    -- An operator has given it up. Its figures are unknown.
    is_lost boolean NOT NULL DEFAULT false
);

-- The days whose clicks and billed amounts are filed by publisher.
CREATE TABLE reports.publisher_day (
    day      date    PRIMARY KEY,
    -- The final run that the files show. 0: one of them is lost.
    revision integer NOT NULL
);

CREATE FUNCTION catalog.lent_impressions() RETURNS SETOF reports.impression_sum LANGUAGE plpgsql STABLE PARALLEL RESTRICTED AS $$
BEGIN
    IF to_regclass('pg_temp.lent_impressions') IS NOT NULL THEN
        RETURN QUERY EXECUTE 'SELECT level, begins, campaign_id, ad_id, campaign_text, ad_text, impressions FROM pg_temp.lent_impressions';
    END IF;
END $$;

-- Readers need no grant on the new table, so their existing grants still open `bi_campaign_days`. They see the impressions
-- of the campaigns whose terms they see.
CREATE VIEW catalog.own_impression_sum AS
    SELECT * FROM (TABLE reports.impression_sum UNION ALL SELECT * FROM catalog.lent_impressions()) sums
    WHERE campaign_id IN (SELECT campaign_id FROM catalog.own_terms) OR NOT row_security_active('catalog.campaign_terms'::regclass);

-- The times whose impressions by ad are in files that this session has not lent.
CREATE VIEW catalog.filed_impressions AS
    SELECT DISTINCT coalesce(hour, day::timestamp AT TIME ZONE 'UTC') AS since,
        coalesce(hour + interval '1 hour', (day + 1)::timestamp AT TIME ZONE 'UTC') AS before
    FROM reports.sum_file WHERE kind = 'impressions' AND replaced_at IS NULL AND to_regclass('pg_temp.lent_impressions') IS NULL;

CREATE FUNCTION catalog.ctr(clicks numeric, impressions numeric) RETURNS numeric LANGUAGE sql IMMUTABLE PARALLEL SAFE
    RETURN CASE WHEN impressions > 0 AND clicks <= impressions THEN round(clicks / impressions, 6) END;

CREATE OR REPLACE VIEW reports.bi_campaign_days WITH (security_barrier) AS
    SELECT (begins AT TIME ZONE 'UTC')::date AS day, begins,
        coalesce(nullif(campaign_text, ''), named.campaign_id, sums.campaign_id::text) AS campaign_id,
        campaign_name, advertiser_id, advertiser_name, currency, unique_users, clicks, invalid_clicks,
        catalog.units(spend_micros) AS spend,
        CASE WHEN billed.day IS NOT NULL THEN catalog.units(spend_micros - unbilled_micros) END AS billed,
        CASE WHEN billed.day IS NOT NULL THEN catalog.units(given_away_micros) END AS given_away,
        impressions, catalog.ctr(clicks, impressions) AS ctr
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
    LEFT JOIN reports.billed_day billed ON billed.day = (begins AT TIME ZONE 'UTC')::date;

DO $$
DECLARE
    -- The name of the view, its unit of time, and its source of clicks. A time whose impressions are partly in files has
    -- no row, and one whose clicks by ad are in files has null clicks.
    by_ad constant text := $view$
        CREATE VIEW reports.%1$I WITH (security_barrier) AS
            SELECT (begins AT TIME ZONE 'UTC')::date AS day, begins,
                coalesce(nullif(campaign_text, ''), named.campaign_id, sums.campaign_id::text) AS campaign_id,
                campaign_name, advertiser_id, advertiser_name, currency, coalesce(nullif(ad_text, ''), ad_id::text) AS ad_id,
                impressions, clicks, catalog.ctr(clicks, impressions) AS ctr
            FROM (
                SELECT begins, campaign_id, ad_id, max(campaign_text) AS campaign_text, max(ad_text) AS ad_text,
                    least(sum(impressions), 9223372036854775807)::bigint AS impressions,
                    CASE WHEN catalog.has_lent_hours() OR NOT EXISTS (
                        SELECT FROM reports.cold_span WHERE day = (begins AT TIME ZONE 'UTC')::date AND begins < before
                    ) THEN sum(clicks)::bigint END AS clicks
                FROM (
                    SELECT %2$s AS begins, campaign_id, ad_id, campaign_text, ad_text, impressions, 0::bigint AS clicks
                    FROM catalog.own_impression_sum WHERE level = 'ad_hour'
                    UNION ALL
                    SELECT begins, campaign_id, ad_id, campaign_text, ad_text, 0::bigint, clicks FROM catalog.%3$I
                ) parts GROUP BY 1, 2, 3 HAVING sum(impressions) > 0
            ) sums
            LEFT JOIN catalog.named_campaign named ON named.id = sums.campaign_id
            WHERE NOT EXISTS (SELECT FROM catalog.filed_impressions WHERE since < begins + %4$L::interval AND before > begins)
    $view$;
BEGIN
    EXECUTE format(by_ad, 'bi_impression_hours', 'begins', 'current_ad_hour', '1 hour');
    EXECUTE format(by_ad, 'bi_impression_days', $day$date_trunc('day', begins, 'UTC')$day$, 'current_ad_day', '24 hours');
END $$;

CREATE OR REPLACE VIEW reports.bi_columns AS
    SELECT relname::text AS view_name, attnum::bigint AS position, attname::text AS column_name,
        format_type(atttypid, NULL) AS data_type, col_description(attrelid, attnum) AS description
    FROM pg_class JOIN pg_attribute ON attrelid = pg_class.oid
    WHERE relnamespace = 'reports'::regnamespace AND attnum > 0 AND relname IN (
        'bi_campaigns', 'bi_campaign_days', 'bi_ad_days', 'bi_ad_hours', 'bi_invoices', 'bi_invoice_lines', 'bi_columns',
        'bi_conversion_days', 'bi_attribution', 'bi_impression_days', 'bi_impression_hours'
    );

COMMENT ON VIEW reports.bi_impression_days IS 'Impressions, clicks and click-through rate by UTC day, campaign and ad, where impressions were reported.';
COMMENT ON VIEW reports.bi_impression_hours IS 'Impressions, clicks and click-through rate by hour, campaign and ad, where impressions were reported.';

DO $$
DECLARE
    reader regrole;
BEGIN
    EXECUTE (
        SELECT string_agg(format('COMMENT ON COLUMN reports.%I.%I IS %L', view_name, column_name, coalesce(meaning, (
            SELECT description FROM reports.bi_columns known WHERE (known.view_name, known.column_name) = ('bi_ad_days', added.column_name)
        ))), ';')
        FROM reports.bi_columns added LEFT JOIN (VALUES
            ('impressions', 'How often the ads were shown, as the ad servers reported it. Null if they reported none.'),
            ('ctr', 'clicks divided by impressions; null if it would exceed 1. For several rows, divide the sums instead.')
        ) meanings (column_name, meaning) USING (column_name)
        WHERE view_name IN ('bi_impression_days', 'bi_impression_hours') OR meaning IS NOT NULL
    );
    -- Every role that reads the clicks by ad gets the new views. They show it the same campaigns.
    FOR reader IN
        SELECT grantee FROM pg_class, aclexplode(relacl)
        WHERE oid = 'reports.bi_ad_days'::regclass AND privilege_type = 'SELECT' AND grantee NOT IN (0, relowner)
    LOOP
        EXECUTE format('GRANT SELECT ON reports.bi_impression_days, reports.bi_impression_hours TO %s', reader);
    END LOOP;
END $$;
