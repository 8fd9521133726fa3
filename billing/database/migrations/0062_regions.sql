-- How far each secondary region has delivered its clicks. The nodes of the primary copy it from replicated state.
CREATE TABLE billing.region (
    name        text        PRIMARY KEY,
    complete_to timestamptz NOT NULL,
    -- When it left [region] secondaries. It owes no later clicks.
    unlisted_at timestamptz
);

-- The mirror skipped records, so clicks that the region accepted in this span may be missing.
CREATE TABLE billing.region_gap (
    region     text        NOT NULL REFERENCES billing.region,
    from_time  timestamptz NOT NULL,
    to_time    timestamptz NOT NULL,
    noticed_at timestamptz NOT NULL,
    PRIMARY KEY (region, from_time, to_time)
);
CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON billing.region_gap
    FOR EACH STATEMENT EXECUTE FUNCTION billing.refuse_change();

-- By region, in Unix milliseconds: the run has read every click that the region accepted before this time.
ALTER TABLE billing.batch_run ADD COLUMN regions_complete_to jsonb NOT NULL DEFAULT '{}';
