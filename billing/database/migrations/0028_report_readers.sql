-- Roles of PostgreSQL with which an advertiser reads its own reports (docs/decisions/066-report-readers.md).

CREATE FUNCTION catalog.readable_reports() RETURNS SETOF regclass LANGUAGE sql STABLE AS $$
    VALUES ('reports.ad_minute'::regclass), ('reports.ad_hour'), ('reports.ad_day'), ('reports.campaign_hour'),
        ('reports.campaign_day')
$$;

-- A role that is no advertiser's keeps what it was granted.
DO $$
DECLARE
    report regclass;
BEGIN
    FOR report IN SELECT catalog.readable_reports() LOOP
        EXECUTE format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY', report);
        EXECUTE format('CREATE POLICY "all rows" ON %s USING (true)', report);
    END LOOP;
END $$;

-- The campaigns that belong to it now. Policies call it. A reader cannot, because it may not use this schema.
CREATE FUNCTION catalog.campaigns_of(advertiser bigint) RETURNS SETOF bigint
LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS
    $$ SELECT campaign_id FROM catalog.campaign WHERE advertiser_id = advertiser $$;

-- Returns whether the role was an advertiser's. A change of policies locks the table, and writers queue behind it while
-- it waits: hence the timeout.
CREATE FUNCTION catalog.revoke_reports(reader text) RETURNS boolean LANGUAGE plpgsql SET lock_timeout = '5s' AS $$
DECLARE
    own record;
    drops text := '';
BEGIN
    FOR own IN
        SELECT polname, polrelid::regclass AS report FROM pg_policy JOIN pg_roles ON polroles = ARRAY[pg_roles.oid]
        WHERE rolname = reader AND NOT polpermissive AND polrelid IN (SELECT catalog.readable_reports())
    LOOP
        EXECUTE format('REVOKE SELECT ON %s FROM %I', own.report, reader);
        IF has_any_column_privilege(reader, own.report, 'SELECT') THEN
            RAISE 'the role % reads % by another grant, and would see all rows: revoke that first', reader, own.report;
        END IF;
        drops := drops || format('DROP POLICY %I ON %s;', own.polname, own.report);
    END LOOP;
    IF FOUND THEN
        EXECUTE format('REVOKE USAGE ON SCHEMA reports FROM %I', reader);
        BEGIN
            EXECUTE drops;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            -- The role must not keep its rights by holding a lock. Its policies allow nothing, so they may stay.
            NULL;
        END;
    END IF;
    RETURN FOUND;
END $$;

CREATE FUNCTION catalog.grant_reports(reader text, advertiser bigint) RETURNS void
LANGUAGE plpgsql SET lock_timeout = '5s' AS $$
DECLARE
    report regclass;
BEGIN
    IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = reader) THEN
        RAISE 'there is no role %: make it with CREATE ROLE % LOGIN', reader, quote_ident(reader);
    END IF;
    PERFORM catalog.revoke_reports(reader);
    -- It can act as each role that it is a member of. Those of PostgreSQL itself may read files and statistics.
    IF EXISTS (
        SELECT FROM pg_roles, unnest(ARRAY['reports', 'catalog', 'billing', 'audit']) AS ours
        WHERE pg_has_role(reader, oid, 'MEMBER')
            AND (rolbypassrls OR rolcreaterole OR rolreplication OR starts_with(rolname, 'pg_')
                OR has_schema_privilege(oid, ours, 'USAGE'))
    ) THEN
        RAISE 'the role % has rights by which it could read more: use a new role without any', reader;
    END IF;
    EXECUTE format('GRANT USAGE ON SCHEMA reports TO %I', reader);
    FOR report IN SELECT catalog.readable_reports() LOOP
        EXECUTE format(
            'CREATE POLICY %1$I ON %2$s AS RESTRICTIVE TO %1$I USING (campaign_id IN (SELECT catalog.campaigns_of(%3$s)))',
            reader, report, advertiser
        );
        EXECUTE format('GRANT SELECT ON %s TO %I', report, reader);
    END LOOP;
END $$;
