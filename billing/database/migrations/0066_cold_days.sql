-- The rows by ad of a finished day have a copy in the archive (docs/decisions/094-cold-days.md).

CREATE TABLE reports.copied_day (
    day          date    PRIMARY KEY,
    -- Only the copy has its rows by ad.
    is_cold      boolean NOT NULL DEFAULT false,
    -- The copy has the sums by quarter hour, so its minutes may expire.
    has_quarters boolean NOT NULL
);

-- The Parquet files of the copies. Their rows are sorted by the first column, across the parts.
CREATE TABLE reports.day_file (
    file        text        PRIMARY KEY,
    day         date        NOT NULL,
    kind        text        NOT NULL,
    part        integer     NOT NULL,
    first_id    bigint      NOT NULL,
    last_id     bigint      NOT NULL,
    rows        bigint      NOT NULL,
    bytes       bigint      NOT NULL,
    sha256      text        NOT NULL,
    -- It belongs to no copy any more, and stays for the backups that name it.
    replaced_at timestamptz
);
CREATE INDEX day_file_of_day ON reports.day_file (day, kind);
CREATE INDEX day_file_replaced ON reports.day_file (replaced_at) WHERE replaced_at IS NOT NULL;

-- Days that are to be counted again from the raw clicks.
CREATE TABLE reports.incomplete_day (
    day   date PRIMARY KEY,
    -- `files`: of its copy. `windows`: Kafka deleted them before the window writer had read them.
    lacks text NOT NULL CHECK (lacks IN ('files', 'windows'))
);

CREATE FUNCTION reports.forget_copy(of_day date) RETURNS void LANGUAGE sql AS $$
    DELETE FROM reports.copied_day WHERE day = of_day;
    UPDATE reports.day_file SET replaced_at = now() WHERE day = of_day AND replaced_at IS NULL;
$$;

-- Every change of a finished day ends with its row in one of these two tables.
CREATE FUNCTION reports.outdate_copy() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM reports.copied_day WHERE day = NEW.day AND is_cold) THEN
        RAISE EXCEPTION 'the reports of % have moved to the archive meanwhile: repeat this', NEW.day
            USING ERRCODE = 'object_not_in_prerequisite_state';
    END IF;
    PERFORM reports.forget_copy(NEW.day);
    RETURN NULL;
END $$;

CREATE TRIGGER changed AFTER INSERT OR UPDATE ON reports.batch_day FOR EACH ROW EXECUTE FUNCTION reports.outdate_copy();
CREATE TRIGGER changed AFTER INSERT OR UPDATE ON reports.billed_day FOR EACH ROW EXECUTE FUNCTION reports.outdate_copy();

-- Days that are summed up, and have a final run that their amounts do not include.
CREATE VIEW reports.day_without_amounts AS
    SELECT DISTINCT day FROM billing.batch_run run LEFT JOIN reports.billed_day shown USING (day)
    WHERE state = 'final' AND run.revision > coalesce(shown.revision, 0)
        AND day >= (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'sums')
        AND day < (SELECT before AT TIME ZONE 'UTC' FROM reports.rolled_up WHERE level = 'day');

CREATE OR REPLACE VIEW reports.day_to_allocate AS
    SELECT day FROM reports.day_without_amounts WHERE day NOT IN (SELECT day FROM reports.copied_day WHERE is_cold);

-- A session that can read the archive lends the sums of cold days to the views, in a temporary table of its own.
CREATE FUNCTION catalog.lent_sums(unit text) RETURNS SETOF reports.ad_hour LANGUAGE plpgsql STABLE PARALLEL RESTRICTED AS $$
BEGIN
    IF to_regclass('pg_temp.lent_' || unit) IS NOT NULL THEN
        RETURN QUERY EXECUTE format('TABLE pg_temp.%I', 'lent_' || unit);
    END IF;
END $$;

CREATE OR REPLACE VIEW catalog.current_ad_hour AS
    SELECT begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, clicks,
        invalid_clicks, spend_micros::numeric, unbilled_micros, given_away_micros
    FROM (TABLE catalog.own_ad_hour UNION ALL SELECT * FROM catalog.lent_sums('ad_hour')) sums
    UNION ALL
    SELECT date_trunc('hour', minute, 'UTC'), campaign_id, ad_id, device_type, country, region, ad_format,
        max(campaign_text), max(ad_text), sum(clicks)::bigint, sum(invalid_clicks)::bigint, sum(spend_micros), NULL, NULL
    FROM catalog.own_ad_minute WHERE minute >= (SELECT before FROM reports.rolled_up WHERE level = 'hour')
    GROUP BY 1, 2, 3, 4, 5, 6, 7;

CREATE OR REPLACE VIEW catalog.current_ad_day AS
    SELECT begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, clicks,
        invalid_clicks, spend_micros::numeric, unbilled_micros, given_away_micros
    FROM (TABLE catalog.own_ad_day UNION ALL SELECT * FROM catalog.lent_sums('ad_day')) sums
    UNION ALL TABLE catalog.recent_ad_day;

-- Deleted rows leave their pages behind, so a week whose days are all cold is dropped.
CREATE FUNCTION reports.drop_empty_partitions(since timestamptz) RETURNS void LANGUAGE plpgsql SET lock_timeout = '1s' AS $$
DECLARE
    old regclass;
    is_empty boolean;
BEGIN
    FOR old IN SELECT name FROM reports.minute_partition WHERE before <= since LOOP
        EXECUTE format('SELECT NOT EXISTS (TABLE %s)', old) INTO is_empty;
        CONTINUE WHEN NOT is_empty;
        LOCK TABLE ONLY reports.ad_minute;
        EXECUTE format('SELECT NOT EXISTS (TABLE %s)', old) INTO is_empty;
        IF is_empty THEN
            EXECUTE format('DROP TABLE %s', old);
        END IF;
    END LOOP;
EXCEPTION WHEN lock_not_available THEN
    -- A long query reads the table. The next cold day tries again.
    NULL;
END $$;
