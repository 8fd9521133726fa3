-- Reports expire (docs/decisions/070-retention.md). Minutes have a partition for each week, which is dropped whole.

-- Rows of a level from before `since` are no longer read, and are deleted some minutes after `changed_at`.
CREATE TABLE reports.kept (
    level      text        PRIMARY KEY CHECK (level IN ('minutes', 'sums')),
    since      timestamptz NOT NULL DEFAULT 'epoch',
    changed_at timestamptz NOT NULL DEFAULT now()
);
INSERT INTO reports.kept VALUES ('minutes'), ('sums');

-- The table of before becomes the first partition, so no row is copied.
DROP VIEW reports.ad_minute_total;
ALTER TABLE reports.ad_minute RENAME TO ad_minute_first;
ALTER INDEX reports.ad_minute_pkey RENAME TO ad_minute_first_pkey;
ALTER INDEX reports.ad_minute_of_campaign RENAME TO ad_minute_first_of_campaign;

CREATE TABLE reports.ad_minute (
    LIKE reports.ad_minute_first INCLUDING DEFAULTS INCLUDING CONSTRAINTS,
    PRIMARY KEY (minute, ad_id, campaign_id, device_type, country, region, ad_format)
) PARTITION BY RANGE (minute);
CREATE INDEX ad_minute_of_campaign ON reports.ad_minute (minute, campaign_id);
ALTER TABLE reports.ad_minute ENABLE ROW LEVEL SECURITY;

-- The name of a partition says where it ends.
CREATE FUNCTION reports.partition_name(before timestamptz) RETURNS text LANGUAGE sql STABLE AS
    $$ SELECT 'ad_minute_before_' || to_char(before AT TIME ZONE 'UTC', 'YYYYMMDD') $$;

CREATE VIEW reports.minute_partition AS
    SELECT oid::regclass AS name, to_date(right(relname, 8), 'YYYYMMDD')::timestamp AT TIME ZONE 'UTC' AS before
    FROM pg_class JOIN pg_inherits ON inhrelid = oid
    WHERE inhparent = 'reports.ad_minute'::regclass AND relname ~ '^ad_minute_before_\d{8}$';

DO $$
DECLARE
    former regclass := 'reports.ad_minute_first';
    moved record;
    -- Intervals are in hours throughout, because the length of a day depends on the time zone of the session.
    before timestamptz := date_trunc('week', greatest(now(), (SELECT max(minute) FROM reports.ad_minute_first)), 'UTC')
        + interval '336 hours';
BEGIN
    FOR moved IN
        SELECT ev_class::regclass AS name FROM pg_depend JOIN pg_rewrite ON pg_rewrite.oid = objid
        WHERE classid = 'pg_rewrite'::regclass AND refobjid = former
    LOOP
        RAISE 'the view % would miss all new rows of reports.ad_minute: drop it, and create it again after the upgrade',
            moved.name;
    END LOOP;
    -- Readers keep their rights and their policies, and get to no partition directly.
    FOR moved IN SELECT * FROM pg_policies WHERE schemaname = 'reports' AND tablename = 'ad_minute_first' LOOP
        EXECUTE format(
            'CREATE POLICY %I ON reports.ad_minute AS %s FOR %s TO %s', moved.policyname, moved.permissive, moved.cmd,
            (SELECT string_agg(quote_ident(role), ', ') FROM unnest(moved.roles) role)
        ) || coalesce(' USING (' || moved.qual || ')', '') || coalesce(' WITH CHECK (' || moved.with_check || ')', '');
        EXECUTE format('DROP POLICY %I ON %s', moved.policyname, former);
    END LOOP;
    FOR moved IN
        SELECT privilege_type, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role
        FROM pg_class, aclexplode(relacl) WHERE oid = former AND grantee <> relowner
    LOOP
        EXECUTE format('GRANT %s ON reports.ad_minute TO %s', moved.privilege_type, moved.role);
        EXECUTE format('REVOKE %s ON %s FROM %s', moved.privilege_type, former, moved.role);
    END LOOP;
    EXECUTE format('ALTER TABLE reports.ad_minute ATTACH PARTITION %s FOR VALUES FROM (MINVALUE) TO (%L)', former, before);
    EXECUTE format('ALTER TABLE %s RENAME TO %I', former, reports.partition_name(before));
END $$;

-- Takes the minutes of weeks without a partition, so the window writer never waits for one.
CREATE TABLE reports.ad_minute_other PARTITION OF reports.ad_minute DEFAULT WITH (fillfactor = 50);

CREATE VIEW reports.ad_minute_total AS
    SELECT minute, ad_id, campaign_id, sum(clicks)::bigint AS clicks, sum(invalid_clicks)::bigint AS invalid_clicks,
        -- Saturates, as the amounts of the stream do.
        least(sum(spend_micros), 9223372036854775807)::bigint AS spend_micros,
        max(revision) AS revision, bool_and(state = 'final') AS is_final
    FROM reports.ad_minute
    GROUP BY minute, ad_id, campaign_id;

-- Adds partitions for the week of `present` and the two that follow. A week that has rows already keeps them where they
-- are. Writers queue behind the lock while it waits: hence the timeout.
CREATE FUNCTION reports.add_partitions(present timestamptz) RETURNS void LANGUAGE plpgsql SET lock_timeout = '1s' AS $$
DECLARE
    week constant interval := '168 hours';
    first constant timestamptz := date_trunc('week', present, 'UTC');
    begins timestamptz;
BEGIN
    FOR begins IN
        SELECT generate_series(greatest(first, max(before)), first + 2 * week, week) FROM reports.minute_partition
    LOOP
        LOCK TABLE ONLY reports.ad_minute;
        CONTINUE WHEN EXISTS (SELECT FROM reports.ad_minute_other WHERE minute >= begins AND minute < begins + week);
        EXECUTE format(
            'CREATE TABLE reports.%I PARTITION OF reports.ad_minute FOR VALUES FROM (%L) TO (%L) WITH (fillfactor = 50)',
            reports.partition_name(begins + week), begins, begins + week
        );
    END LOOP;
END $$;

CREATE FUNCTION reports.drop_partitions(since timestamptz) RETURNS void LANGUAGE plpgsql SET lock_timeout = '1s' AS $$
DECLARE
    expired regclass;
BEGIN
    FOR expired IN SELECT name FROM reports.minute_partition WHERE before <= since LOOP
        EXECUTE format('DROP TABLE %s', expired);
    END LOOP;
END $$;
