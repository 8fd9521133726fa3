-- Files of the archive are rewritten without personal data, and expire (docs/decisions/090-erasure-by-rewrite.md).

-- The successor of `A.parquet` is `A.r1.parquet`, and then `A.r2.parquet`.
CREATE FUNCTION billing.first_name(file text) RETURNS text LANGUAGE sql IMMUTABLE PARALLEL SAFE
    AS $$ SELECT regexp_replace(file, '\.r[0-9]+\.parquet$', '.parquet') $$;
CREATE INDEX archive_manifest_first_name ON billing.archive_manifest (billing.first_name(file));
CREATE INDEX replaced_file_first_name ON billing.replaced_file (billing.first_name(file));

-- Runs name a file, and hash it, as it was first written. So a rewrite changes no run.
CREATE TABLE billing.rewritten_file (
    first_file   text        PRIMARY KEY,
    first_sha256 char(64)    NOT NULL,
    file         text        NOT NULL,
    -- The personal fields of all its rows have expired.
    is_anonymous boolean     NOT NULL,
    rewritten_at timestamptz NOT NULL DEFAULT now()
);

CREATE VIEW billing.run_file AS
    SELECT day, revision, state, computed_at, billing.first_name(name) AS first_file
    FROM billing.batch_run, unnest(files) AS name;

-- An expired file keeps its row in the manifest, so that the offsets of a shard have no gap.
CREATE TABLE billing.expired_file (
    file       text        PRIMARY KEY,
    expired_at timestamptz NOT NULL DEFAULT now()
);

-- Days that have lost a file. Counting one again would credit its clicks.
CREATE TABLE billing.expired_day (day date PRIMARY KEY);

CREATE OR REPLACE VIEW billing.stored_file AS
    SELECT * FROM (
        SELECT file, stream, log_generation, shard, offset_from, offset_to, rows, bytes, sha256, hour, event_days,
            false AS is_replaced
        FROM billing.archive_manifest
        UNION ALL
        SELECT file, stream, log_generation, shard, offset_from, offset_to, rows, bytes, sha256, hour, event_days, true
        FROM billing.replaced_file) stored
    WHERE NOT EXISTS (SELECT FROM billing.expired_file expired WHERE expired.file = stored.file);

CREATE OR REPLACE VIEW billing.counted_file AS
    SELECT * FROM billing.archive_manifest manifest
    WHERE NOT EXISTS (SELECT FROM billing.uncounted_file uncounted WHERE uncounted.file = manifest.file)
        AND NOT EXISTS (SELECT FROM billing.expired_file expired WHERE expired.file = manifest.file);

DROP TRIGGER append_only ON billing.archive_manifest;
CREATE TRIGGER append_only BEFORE TRUNCATE ON billing.archive_manifest
    FOR EACH STATEMENT EXECUTE FUNCTION billing.refuse_change();

CREATE FUNCTION billing.require_rewrite() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE changing text[] := '{file, bytes, sha256}';
BEGIN
    IF NEW.file = OLD.file OR to_jsonb(NEW) - changing <> to_jsonb(OLD) - changing OR NOT EXISTS (
        SELECT FROM billing.rewritten_file WHERE first_file = billing.first_name(OLD.file) AND file = NEW.file
    ) THEN
        RAISE EXCEPTION 'the row of file % changes, and not to a successor with the same records', OLD.file
            USING ERRCODE = 'restrict_violation';
    END IF;
    RETURN NEW;
END $$;

CREATE TRIGGER rewritten BEFORE UPDATE ON billing.archive_manifest
    FOR EACH ROW EXECUTE FUNCTION billing.require_rewrite();
