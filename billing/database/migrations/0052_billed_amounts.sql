-- Reports show what is billed (docs/decisions/089-billed-amounts.md): a row's `spend_micros` less its `unbilled_micros`.

-- The days whose amounts are in place. On other days the amounts below mean nothing.
CREATE TABLE reports.billed_day (
    day      date    PRIMARY KEY,
    -- The newest final run that they include.
    revision integer NOT NULL
);

-- Only the rows of `reports.ad_minute` whose spend is not billed as it is. They are kept as long as the sums.
CREATE TABLE reports.unbilled_minute (
    minute            timestamptz NOT NULL,
    campaign_id       bigint      NOT NULL,
    ad_id             bigint      NOT NULL,
    device_type       text COLLATE "C" NOT NULL,
    country           text COLLATE "C" NOT NULL,
    region            text COLLATE "C" NOT NULL,
    ad_format         text COLLATE "C" NOT NULL,
    campaign_text     text        NOT NULL,
    ad_text           text        NOT NULL,
    -- Below zero if clicks are billed that reports do not have yet.
    unbilled_micros   bigint      NOT NULL,
    -- The price of valid clicks beyond a budget.
    given_away_micros bigint      NOT NULL,
    PRIMARY KEY (minute, campaign_id, ad_id, device_type, country, region, ad_format)
);

DO $$
DECLARE
    sums text;
BEGIN
    FOREACH sums IN ARRAY ARRAY['ad_hour', 'ad_day', 'campaign_hour', 'campaign_day', 'cube_hour', 'cube_day'] LOOP
        EXECUTE format('ALTER TABLE reports.%I ADD COLUMN unbilled_micros bigint NOT NULL DEFAULT 0,
            ADD COLUMN given_away_micros bigint NOT NULL DEFAULT 0', sums);
    END LOOP;
END $$;

-- A day that is summed up again loses its amounts. So a node of a former build leaves none that are out of date.
CREATE FUNCTION reports.forget_billed() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM reports.billed_day WHERE day IN (SELECT (begins AT TIME ZONE 'UTC')::date FROM changed);
    RETURN NULL;
END $$;

CREATE TRIGGER billed_deleted AFTER DELETE ON reports.campaign_day REFERENCING OLD TABLE AS changed
    FOR EACH STATEMENT EXECUTE FUNCTION reports.forget_billed();
CREATE TRIGGER billed_added AFTER INSERT ON reports.campaign_day REFERENCING NEW TABLE AS changed
    FOR EACH STATEMENT EXECUTE FUNCTION reports.forget_billed();

-- Days that are summed up, and have a final run that their amounts do not include.
CREATE VIEW reports.day_to_allocate AS
    SELECT DISTINCT day FROM billing.batch_run run LEFT JOIN reports.billed_day shown USING (day)
    WHERE state = 'final' AND run.revision > coalesce(shown.revision, 0)
        AND day >= (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'sums')
        AND day < (SELECT before AT TIME ZONE 'UTC' FROM reports.rolled_up WHERE level = 'day');

-- What the final documents of a day bill and give away, by terms.
CREATE FUNCTION billing.final_amounts(of_day date)
RETURNS TABLE (campaign_id bigint, terms_revision bigint, billed numeric, given_away numeric) LANGUAGE sql STABLE AS $$
    WITH line AS (
        SELECT campaign_id, terms_revision, price_micros, sum(line.amount_micros) AS billed,
            (array_agg(unbilled_clicks ORDER BY revision DESC))[1] AS free_clicks
        FROM billing.invoice JOIN billing.invoice_line line USING (invoice_id)
        WHERE day = of_day AND state = 'final' GROUP BY 1, 2, 3)
    -- A memo has no line if only free clicks change. The results of the run know them, unless a draft has replaced those.
    SELECT campaign_id, terms_revision, sum(billed), sum(price_micros::numeric * CASE
        WHEN EXISTS (SELECT FROM billing.batch_run WHERE day = of_day AND state = 'draft') THEN free_clicks
        ELSE coalesce(clicks - billed_clicks, 0) END)
    FROM line LEFT JOIN (SELECT * FROM billing.batch_campaign_day WHERE day = of_day) result
        USING (campaign_id, terms_revision, price_micros)
    GROUP BY 1, 2
$$;

-- The moments of a day at which a campaign may get a new budget, each with what the day has billed before it.
CREATE FUNCTION billing.budget_renewals(of_day date)
RETURNS TABLE (campaign_id bigint, moment timestamptz, billed_before numeric) LANGUAGE sql STABLE AS $$
    WITH final AS (SELECT * FROM billing.final_amounts(of_day)),
    used AS (
        SELECT final.campaign_id, effective_from, delivery, sum(billed) OVER campaign AS billed_in_all,
            sum(billed) OVER (campaign ORDER BY revision) - billed AS billed_before,
            revision = min(revision) OVER campaign AS is_first, revision = max(revision) OVER campaign AS is_last
        FROM final JOIN catalog.campaign_terms terms ON (terms.campaign_id, revision) = (final.campaign_id, terms_revision)
        WINDOW campaign AS (PARTITION BY final.campaign_id))
    SELECT campaign_id, effective_from, billed_before FROM used WHERE NOT is_first
    UNION ALL
    -- Local midnight. An offset is [the minute from which it holds, minutes ahead of UTC].
    SELECT campaign_id, to_timestamp(midnight * 60), greatest(0, billed_in_all - (
        SELECT coalesce(sum(amount_micros), 0) FROM billing.batch_local_day part
        WHERE day = of_day AND part.campaign_id = used.campaign_id AND local_day >= (midnight + ahead) / 1440))
    FROM used, LATERAL (
        SELECT (pair ->> 0)::bigint AS since, (pair ->> 1)::bigint AS ahead, (lead(pair) OVER (ORDER BY place) ->> 0)::bigint AS before
        FROM jsonb_array_elements(delivery #> '{local_time,offsets}') WITH ORDINALITY AS offsets (pair, place)) zone,
        LATERAL (SELECT (of_day - date '1970-01-01') * 1440::bigint + (1440 - ahead) % 1440 AS midnight) found
    WHERE is_last AND delivery ->> 'daily_budget_micros' IS NOT NULL
        AND midnight >= since AND (midnight < before OR before IS NULL)
$$;

-- The rows of a day whose spend is not billed as it is. Per campaign, they sum to its spend less what it is billed.
--
-- Spend is billed in order of time, until the amount that was billed up to the next renewal of the budget is used up.
-- The last row takes what remains, so the sums are exact even if reports and the batch count different clicks.
-- Without minutes, the rows are quarter hours, or else hours.
CREATE FUNCTION reports.unbilled_rows(of_day date, has_minutes boolean) RETURNS SETOF reports.unbilled_minute
LANGUAGE sql STABLE SET jit = off AS $$
    WITH bounds AS (SELECT of_day::timestamp AT TIME ZONE 'UTC' AS since,
        CASE WHEN has_minutes THEN interval '1 minute' ELSE interval '15 minutes' END AS grain),
    hour AS (
        SELECT campaign_id, begins, spend_micros,
            sum(spend_micros) OVER (PARTITION BY campaign_id ORDER BY begins) AS spent,
            begins = max(begins) OVER (PARTITION BY campaign_id) AS is_last
        FROM reports.campaign_hour
        WHERE begins >= of_day::timestamp AT TIME ZONE 'UTC' AND begins < (of_day + 1)::timestamp AT TIME ZONE 'UTC'
            AND (clicks > 0 OR spend_micros > 0)),
    -- Most campaigns are billed what they have spent. Nothing more is read or written for them.
    differing AS MATERIALIZED (
        SELECT campaign_id, coalesce(spent, 0) - coalesce(billed, 0) AS unbilled, coalesce(given_away, 0) AS given_away,
            coalesce(moments, '{}') AS moments, caps || coalesce(billed, 0) AS caps
        FROM (SELECT campaign_id, spent FROM hour WHERE is_last) shown
        FULL JOIN (SELECT campaign_id, sum(billed) AS billed, sum(given_away) AS given_away
            FROM billing.final_amounts(of_day) GROUP BY 1) final USING (campaign_id)
        LEFT JOIN (SELECT campaign_id, array_agg(date_bin(grain, moment, 'epoch') ORDER BY moment, billed_before) AS moments,
                array_agg(billed_before ORDER BY moment, billed_before) AS caps
            FROM bounds, billing.budget_renewals(of_day) GROUP BY 1) renewals USING (campaign_id)
        WHERE coalesce(spent, 0) <> coalesce(billed, 0) OR given_away > 0),
    -- Hours that are billed in full are skipped.
    cell AS (
        SELECT campaign_id, found.*, unbilled, given_away,
            spent - hour.spend_micros - caps[width_bucket(moment, moments) + 1] + sum(found.spend_micros) OVER (
                PARTITION BY campaign_id, begins ORDER BY moment, ad_id, device_type, country, region, ad_format) AS excess
        FROM differing JOIN hour USING (campaign_id), LATERAL (
            SELECT shown.* FROM generate_series(hour.begins, hour.begins + interval '59 minutes', '1 minute') AS each (at), LATERAL (
                SELECT minute AS moment, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, spend_micros
                FROM reports.ad_minute
                WHERE minute = at AND campaign_id = hour.campaign_id AND (clicks > 0 OR spend_micros > 0) OFFSET 0) shown
            WHERE has_minutes
            UNION ALL
            SELECT shown.* FROM generate_series(hour.begins, hour.begins + interval '45 minutes', '15 minutes') AS each (at), LATERAL (
                SELECT begins, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, spend_micros
                FROM reports.ad_quarter
                WHERE begins = at AND campaign_id = hour.campaign_id AND (clicks > 0 OR spend_micros > 0) OFFSET 0) shown
            WHERE NOT has_minutes
            UNION ALL
            SELECT begins, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, spend_micros
            FROM reports.ad_hour
            WHERE NOT has_minutes AND begins = hour.begins AND campaign_id = hour.campaign_id AND (clicks > 0 OR spend_micros > 0)
                AND NOT EXISTS (SELECT FROM reports.ad_quarter WHERE begins >= hour.begins AND begins < hour.begins + interval '1 hour')
            OFFSET 0) found
        WHERE is_last OR spent > caps[width_bucket(begins, moments) + 1]),
    -- Both amounts up to and including each row.
    so_far AS (
        SELECT *, CASE WHEN is_end THEN unbilled ELSE greatest(least(highest, unbilled), 0) END AS unbilled_so_far,
            CASE WHEN is_end THEN given_away ELSE greatest(least(highest, unbilled, given_away), 0) END AS given_so_far
        FROM (SELECT *, max(excess) OVER in_order AS highest, lead(false, 1, true) OVER in_order AS is_end FROM cell
            WINDOW in_order AS (PARTITION BY campaign_id ORDER BY moment, ad_id, device_type, country, region, ad_format)) ranked),
    share AS (
        SELECT moment, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text,
            unbilled_so_far - coalesce(lag(unbilled_so_far) OVER in_order, 0) AS unbilled,
            given_so_far - coalesce(lag(given_so_far) OVER in_order, 0) AS given_away
        FROM so_far
        WINDOW in_order AS (PARTITION BY campaign_id ORDER BY moment, ad_id, device_type, country, region, ad_format)
        UNION ALL
        -- Reports have no click of the campaign yet, as after an import.
        SELECT since, campaign_id, 0, '', '', '', '', coalesce(text, ''), '', unbilled, given_away
        FROM bounds, differing LEFT JOIN catalog.id_text ON id = campaign_id
        WHERE NOT EXISTS (SELECT FROM cell WHERE cell.campaign_id = differing.campaign_id))
    -- Amounts saturate, as those of the stream do.
    SELECT moment, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text,
        least(unbilled, 9223372036854775807)::bigint, least(given_away, 9223372036854775807)::bigint
    FROM share WHERE unbilled <> 0 OR given_away <> 0
$$;

-- Replaces the amounts of a day of `reports.day_to_allocate` at every level. The caller holds the lock of roll-ups.
CREATE FUNCTION reports.allocate(of_day date) RETURNS void LANGUAGE plpgsql SET jit = off AS $$
DECLARE
    first constant timestamptz := of_day::timestamp AT TIME ZONE 'UTC';
    has_minutes constant boolean := first >= (SELECT since FROM reports.kept WHERE level = 'minutes');
    -- It is read first. So the day is allocated again if another run becomes final meanwhile.
    newest constant integer := (SELECT max(revision) FROM billing.batch_run WHERE day = of_day AND state = 'final');
    has_amounts constant text := 'begins >= $1 AND begins < $1 + interval ''24 hours'' AND (unbilled_micros, given_away_micros) <> (0, 0)';
    cell constant text := 'campaign_id, ad_id, device_type, country, region, ad_format';
    counts constant text := 'clicks, invalid_clicks, sophisticated_clicks, spend_micros, cost_sum_micros, cost_count, revision,
        user_sketch, unbilled_micros, given_away_micros';
    amounts constant text := '0, 0, 0, 0, 0, 0, 0, '''', least(sum(unbilled_micros), 9223372036854775807),
        least(sum(given_away_micros), 9223372036854775807)';
    or_update constant text := 'DO UPDATE SET unbilled_micros = excluded.unbilled_micros, given_away_micros = excluded.given_away_micros';
    unit text;
BEGIN
    CREATE TEMPORARY TABLE unbilled AS SELECT * FROM reports.unbilled_rows(of_day, has_minutes);
    DELETE FROM reports.unbilled_minute WHERE minute >= first AND minute < first + interval '24 hours';
    INSERT INTO reports.unbilled_minute SELECT * FROM pg_temp.unbilled;
    FOREACH unit IN ARRAY ARRAY['hour', 'day'] LOOP
        EXECUTE format('UPDATE reports.ad_%1$s SET unbilled_micros = 0, given_away_micros = 0 WHERE %2$s;
            UPDATE reports.campaign_%1$s SET unbilled_micros = 0, given_away_micros = 0 WHERE %2$s;
            DELETE FROM reports.cube_%1$s WHERE %2$s', unit, has_amounts) USING first;
        EXECUTE format('INSERT INTO reports.ad_%1$s (begins, %2$s, campaign_text, ad_text, %3$s)
            SELECT date_trunc(%1$L, minute, ''UTC''), %2$s, max(campaign_text), max(ad_text), %4$s
            FROM pg_temp.unbilled GROUP BY 1, %2$s ON CONFLICT (begins, %2$s) %5$s', unit, cell, counts, amounts, or_update);
        EXECUTE format('INSERT INTO reports.campaign_%1$s (begins, campaign_id, campaign_text, unique_users, %2$s)
            SELECT date_trunc(%1$L, minute, ''UTC''), campaign_id, max(campaign_text), 0, %3$s
            FROM pg_temp.unbilled GROUP BY 1, 2 ON CONFLICT (begins, campaign_id) %4$s', unit, counts, amounts, or_update);
        -- The cube gets rows of its own, one currency in each. A time that it lacks is read from the ads.
        EXECUTE format('INSERT INTO reports.cube_%1$s (begins, %2$s, campaign_text, ad_text, %3$s)
            SELECT moment, min(campaign_id), 0, device_type, country, region, ad_format, '''', '''', %4$s
            FROM pg_temp.unbilled LEFT JOIN catalog.campaign USING (campaign_id), date_trunc(%1$L, minute, ''UTC'') moment
            GROUP BY moment, coalesce(currency, campaign_id::text), device_type, country, region, ad_format
            HAVING EXISTS (SELECT FROM reports.cube_%1$s WHERE begins = moment)', unit, cell, counts, amounts);
    END LOOP;
    DROP TABLE pg_temp.unbilled;
    INSERT INTO reports.billed_day VALUES (of_day, newest) ON CONFLICT (day) DO UPDATE SET revision = newest;
END $$;
