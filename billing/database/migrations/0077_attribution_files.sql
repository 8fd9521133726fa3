-- Tasks write a day's credits by ad and its common paths as Parquet files (docs/reference/attribution.md).
-- Unless a file is copied into the tables, the tables of credits have its sums by campaign, with the ad_id -1.

CREATE TABLE billing.attribution_file (
    file        text    PRIMARY KEY,
    day         date    NOT NULL,
    kind        text    NOT NULL,
    -- The first and the last advertiser. All files with rows of one advertiser have the same last_id.
    first_id    bigint  NOT NULL,
    last_id     bigint  NOT NULL,
    rows        bigint  NOT NULL,
    bytes       bigint  NOT NULL,
    sha256      text    NOT NULL,
    -- The tables have its rows too.
    is_copied   boolean NOT NULL DEFAULT false,
    -- It belongs to no result any more, and stays for the backups that name it.
    replaced_at timestamptz
);
CREATE INDEX ON billing.attribution_file (day, kind, last_id);

-- The files that reports must read.
CREATE VIEW billing.uncopied_attribution_file AS
    SELECT * FROM billing.attribution_file WHERE replaced_at IS NULL AND NOT is_copied;

-- The previous release restates a day without knowing its files. They must not outlive their revision.
CREATE FUNCTION billing.replace_attribution_files() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    UPDATE billing.attribution_file SET replaced_at = now() WHERE day = NEW.day AND replaced_at IS NULL;
    RETURN NULL;
END $$;

CREATE TRIGGER files_restated AFTER UPDATE OF revision ON billing.attribution_day
    FOR EACH ROW EXECUTE FUNCTION billing.replace_attribution_files();

-- A session that can read the archive lends a day's credits by ad to the views, in a temporary table of its own.
CREATE FUNCTION catalog.lent_credits() RETURNS SETOF billing.attribution_credit
LANGUAGE plpgsql STABLE PARALLEL RESTRICTED AS $$
BEGIN
    IF to_regclass('pg_temp.lent_credits') IS NOT NULL THEN
        RETURN QUERY EXECUTE 'SELECT advertiser_id, day, model, campaign_id, ad_id, currency, conversions_micros,
            value_micros FROM pg_temp.lent_credits';
    END IF;
END $$;

CREATE OR REPLACE VIEW catalog.own_attribution_credit WITH (security_invoker) AS
    SELECT advertiser_id, day, model, campaign_id, nullif(ad_id, -1) AS ad_id, currency, conversions_micros, value_micros
    FROM billing.attribution_credit
    WHERE ad_id >= 0 OR (advertiser_id, day) NOT IN (SELECT advertiser_id, day FROM catalog.lent_credits())
    UNION ALL SELECT * FROM catalog.lent_credits();
