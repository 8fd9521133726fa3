-- Tasks write the rows by ad as files, and the roll-up may do so each hour (docs/decisions/094-cold-days.md).
--
-- This build does not call `reports.allocate`. The previous release does, until an upgrade is finalised.

-- If set, the copy has the stream's rows of the day's first hours, in files by hour, and no sums by day.
ALTER TABLE reports.copied_day ADD COLUMN hours integer CHECK (hours BETWEEN 1 AND 24);

ALTER TABLE reports.day_file
    -- The range of the hashes of its first column. A task has the campaigns of one such range.
    ADD COLUMN first_key  bigint      NOT NULL DEFAULT 0,
    ADD COLUMN last_key   bigint      NOT NULL DEFAULT 9223372036854775807,
    -- If set, the file has only this hour.
    ADD COLUMN hour       timestamptz,
    ADD COLUMN written_at timestamptz NOT NULL DEFAULT now();
CREATE INDEX day_file_current ON reports.day_file (kind, day) WHERE replaced_at IS NULL;

-- The part of each day for which files answer.
CREATE VIEW reports.cold_span AS
    SELECT day, hours IS NOT NULL AS is_by_hour, day::timestamp AT TIME ZONE 'UTC' AS since,
        (day + coalesce(hours, 24) * interval '1 hour') AT TIME ZONE 'UTC' AS before
    FROM reports.copied_day WHERE is_cold;

-- The differences of a day belong to its reconciliation, and outlast its copies.
CREATE OR REPLACE FUNCTION reports.forget_copy(of_day date) RETURNS void LANGUAGE sql AS $$
    DELETE FROM reports.copied_day WHERE day = of_day;
    UPDATE reports.day_file SET replaced_at = now() WHERE day = of_day AND replaced_at IS NULL AND kind <> 'difference';
$$;

-- Rows that are loaded from files bring their restatements with them.
CREATE OR REPLACE FUNCTION reports.note_restatement() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('clicktally.is_loading', true) = 'on' THEN
        RETURN NULL;
    END IF;
    INSERT INTO reports.restatement VALUES (
        NEW.minute, NEW.ad_id, NEW.campaign_id, NEW.device_type, NEW.country, NEW.region, NEW.ad_format, NEW.revision,
        coalesce(nullif(current_setting('clicktally.restated_by', true), ''), 'correction'),
        coalesce(OLD.clicks, 0), NEW.clicks, coalesce(OLD.invalid_clicks, 0), NEW.invalid_clicks,
        coalesce(OLD.spend_micros, 0), NEW.spend_micros
    );
    RETURN NULL;
END $$;

-- A list may outlast the rows that name its ads.
ALTER TABLE reports.top_ads ADD COLUMN ad_texts text[];

-- A partition may end at any hour.
CREATE OR REPLACE FUNCTION reports.partition_name(before timestamptz) RETURNS text LANGUAGE sql STABLE AS
    $$ SELECT 'ad_minute_before_' || replace(to_char(before AT TIME ZONE 'UTC', 'YYYYMMDD_HH24'), '_00', '') $$;

CREATE OR REPLACE VIEW reports.minute_partition AS
    SELECT oid::regclass AS name,
        (to_date(ends[1], 'YYYYMMDD') + coalesce(ends[2], '0')::integer * interval '1 hour') AT TIME ZONE 'UTC' AS before
    FROM pg_class JOIN pg_inherits ON inhrelid = oid, regexp_match(relname, '^ad_minute_before_(\d{8})(?:_(\d\d))?$') ends
    WHERE inhparent = 'reports.ad_minute'::regclass AND ends IS NOT NULL;

-- Adds partitions behind the last one, by `hour` or by `week`. A span that has rows already keeps them where they are.
-- Writers queue behind the lock while it waits: hence the timeout.
CREATE FUNCTION reports.extend_partitions(unit text, since timestamptz, until timestamptz) RETURNS void
LANGUAGE plpgsql SET lock_timeout = '1s' SET timezone = 'UTC' AS $$
DECLARE
    begins timestamptz := greatest(date_trunc(unit, since), (SELECT max(before) FROM reports.minute_partition));
    ends timestamptz;
BEGIN
    WHILE begins <= until LOOP
        ends := date_trunc(unit, begins) + ('1 ' || unit)::interval;
        LOCK TABLE ONLY reports.ad_minute;
        IF NOT EXISTS (SELECT FROM reports.ad_minute_other WHERE minute >= begins AND minute < ends) THEN
            -- No nightly run updates the rows of an hourly partition, so its pages need no free room.
            EXECUTE format(
                'CREATE TABLE reports.%I PARTITION OF reports.ad_minute FOR VALUES FROM (%L) TO (%L) WITH (fillfactor = %s)',
                reports.partition_name(ends), begins, ends, CASE unit WHEN 'hour' THEN 100 ELSE 50 END
            );
        END IF;
        begins := ends;
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION reports.add_partitions(present timestamptz) RETURNS void LANGUAGE sql AS
    $$ SELECT reports.extend_partitions('week', present, present + interval '336 hours') $$;

-- Drops a partition unless it has a row before `since`.
CREATE FUNCTION reports.drop_partition_from(name regclass, since timestamptz) RETURNS void
LANGUAGE plpgsql SET lock_timeout = '1s' AS $$
DECLARE
    has_rows boolean;
BEGIN
    -- The first look spares readers the lock, and the second sees what writers have added meanwhile.
    FOR look IN 1..2 LOOP
        EXECUTE format('SELECT min(minute) < $1 FROM %s', name) INTO has_rows USING since;
        IF has_rows THEN
            RETURN;
        END IF;
        LOCK TABLE ONLY reports.ad_minute;
    END LOOP;
    EXECUTE format('DROP TABLE %s', name);
END $$;

-- Gives the next 24 hours a partition each. Weekly partitions make way while they are empty.
CREATE FUNCTION reports.add_hour_partitions(present timestamptz) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM reports.drop_partition_from(name, 'infinity') FROM reports.minute_partition
        WHERE before > present + interval '25 hours';
    PERFORM reports.extend_partitions('hour', present, present + interval '24 hours');
    PERFORM reports.drop_empty_partitions(date_trunc('hour', present, 'UTC'));
EXCEPTION WHEN lock_not_available THEN
    -- A long query reads the table. The roll-up tries again.
    NULL;
END $$;

CREATE FUNCTION catalog.has_lent_hours() RETURNS boolean LANGUAGE sql STABLE PARALLEL RESTRICTED
    RETURN to_regclass('pg_temp.lent_ad_hour') IS NOT NULL;

-- Hours whose sums by ad went to files are shown for as long as PostgreSQL has their minutes.
CREATE OR REPLACE VIEW catalog.current_ad_hour AS
    SELECT begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, clicks,
        invalid_clicks, spend_micros::numeric, unbilled_micros, given_away_micros
    FROM (TABLE catalog.own_ad_hour UNION ALL SELECT * FROM catalog.lent_sums('ad_hour')) sums
    UNION ALL
    SELECT date_trunc('hour', minute, 'UTC'), campaign_id, ad_id, device_type, country, region, ad_format,
        max(campaign_text), max(ad_text), sum(clicks)::bigint, sum(invalid_clicks)::bigint, sum(spend_micros), NULL, NULL
    FROM catalog.own_ad_minute WHERE minute >= least((SELECT before FROM reports.rolled_up WHERE level = 'hour'), (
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
    FROM catalog.current_ad_hour WHERE begins >= greatest((SELECT before FROM reports.rolled_up WHERE level = 'day'), (
        SELECT max(since) + interval '24 hours' FROM reports.cold_span WHERE is_by_hour AND NOT catalog.has_lent_hours()))
    GROUP BY 1, 2, 3, 4, 5, 6, 7;

CREATE VIEW catalog.own_campaign_hour WITH (security_invoker) AS TABLE reports.campaign_hour;

CREATE OR REPLACE VIEW catalog.current_campaign_day AS
    SELECT begins, campaign_id, campaign_text, clicks, invalid_clicks,
        CASE WHEN unique_users > clicks THEN clicks ELSE unique_users END AS unique_users,
        spend_micros::numeric, unbilled_micros, given_away_micros
    FROM catalog.own_campaign_day
    UNION ALL
    SELECT date_trunc('day', begins, 'UTC'), campaign_id, max(campaign_text), sum(clicks)::bigint,
        sum(invalid_clicks)::bigint, NULL, sum(spend_micros), NULL, NULL
    FROM (
        SELECT begins, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros FROM catalog.own_campaign_hour
        WHERE begins >= (SELECT before FROM reports.rolled_up WHERE level = 'day')
        UNION ALL
        SELECT minute, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros FROM catalog.own_ad_minute
        WHERE minute >= (SELECT before FROM reports.rolled_up WHERE level = 'hour')) recent
    GROUP BY 1, 2;

-- Lines and results are grouped, not joined. Statistics do not know a day that was just billed, so PostgreSQL might
-- compare each of its lines with each of its results.
CREATE OR REPLACE FUNCTION billing.final_amounts(of_day date)
RETURNS TABLE (campaign_id bigint, terms_revision bigint, billed numeric, given_away numeric) LANGUAGE sql STABLE AS $$
    WITH side AS (
        SELECT line.*, revision FROM billing.invoice, LATERAL (
            SELECT campaign_id, terms_revision, price_micros, amount_micros, unbilled_clicks FROM billing.invoice_line
            WHERE invoice_id = invoice.invoice_id OFFSET 0) line
        WHERE day = of_day AND state = 'final'
        UNION ALL
        SELECT campaign_id, terms_revision, price_micros, NULL, clicks - billed_clicks, NULL
        FROM billing.batch_campaign_day WHERE day = of_day AND clicks <> billed_clicks),
    line AS (
        SELECT campaign_id, terms_revision, price_micros, sum(amount_micros) AS billed,
            (max(ARRAY[revision, unbilled_clicks]) FILTER (WHERE revision IS NOT NULL))[2] AS free_by_documents,
            coalesce(sum(unbilled_clicks) FILTER (WHERE revision IS NULL), 0) AS free_by_results
        FROM side GROUP BY 1, 2, 3 HAVING count(revision) > 0)
    -- A memo has no line if only free clicks change. The results of the run know them, unless a draft has replaced those.
    SELECT campaign_id, terms_revision, sum(billed), sum(price_micros::numeric * CASE
        WHEN EXISTS (SELECT FROM billing.batch_run WHERE day = of_day AND state = 'draft') THEN free_by_documents
        ELSE free_by_results END)
    FROM line GROUP BY 1, 2
$$;
