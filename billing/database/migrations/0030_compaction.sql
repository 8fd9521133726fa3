-- Small files of the archive are merged (docs/decisions/068-compaction.md). A row leaves the manifest only in the
-- transaction that adds a file with the same offsets and as many rows.

-- Files that a merged one has replaced. They stay while a run names them, and for a day in any case.
CREATE TABLE billing.replaced_file (
    LIKE billing.archive_manifest,
    replaced_by text        NOT NULL REFERENCES billing.archive_manifest DEFERRABLE INITIALLY DEFERRED,
    replaced_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (file)
);
CREATE INDEX replaced_file_successor ON billing.replaced_file (replaced_by);

-- Every file that a run may name.
CREATE VIEW billing.stored_file AS
    SELECT file, stream, log_generation, shard, offset_from, offset_to, rows, bytes, sha256, hour
    FROM billing.archive_manifest
    UNION ALL
    SELECT file, stream, log_generation, shard, offset_from, offset_to, rows, bytes, sha256, hour
    FROM billing.replaced_file;

DROP TRIGGER append_only ON billing.archive_manifest;
CREATE TRIGGER append_only BEFORE UPDATE OR TRUNCATE ON billing.archive_manifest
    FOR EACH STATEMENT EXECUTE FUNCTION billing.refuse_change();

-- The successor must still be absent, so that `contiguous` compares it with its parts when it is added.
CREATE FUNCTION billing.require_successor() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF NOT EXISTS (
        SELECT FROM billing.replaced_file kept
        WHERE kept.file = OLD.file AND to_jsonb(kept) @> to_jsonb(OLD)
            AND NOT EXISTS (SELECT FROM billing.archive_manifest WHERE file = kept.replaced_by)
    ) THEN
        RAISE EXCEPTION 'file % leaves the manifest, and no merged file replaces it', OLD.file
            USING ERRCODE = 'restrict_violation';
    END IF;
    RETURN OLD;
END $$;

CREATE TRIGGER replaced BEFORE DELETE ON billing.archive_manifest
    FOR EACH ROW EXECUTE FUNCTION billing.require_successor();

CREATE OR REPLACE FUNCTION billing.require_contiguous() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    archived bigint;
    is_whole boolean;
BEGIN
    -- Null for a file that replaces none.
    SELECT bool_and((stream, log_generation, shard) = (NEW.stream, NEW.log_generation, NEW.shard))
            AND min(offset_from) = NEW.offset_from AND max(offset_to) = NEW.offset_to
            AND sum(offset_to - offset_from) = NEW.offset_to - NEW.offset_from AND sum(rows) = NEW.rows
        INTO is_whole FROM billing.replaced_file WHERE replaced_by = NEW.file;
    IF is_whole THEN
        RETURN NEW;
    ELSIF NOT is_whole THEN
        RAISE EXCEPTION 'file % has other offsets or rows than the files that it replaces', NEW.file
            USING ERRCODE = 'integrity_constraint_violation';
    END IF;
    SELECT coalesce(max(offset_to), 0) INTO archived FROM billing.archive_manifest
        WHERE stream = NEW.stream AND log_generation = NEW.log_generation AND shard = NEW.shard;
    IF NEW.offset_from <> archived THEN
        RAISE EXCEPTION 'shard % is archived up to %, a file from % does not continue it', NEW.shard, archived, NEW.offset_from
            USING ERRCODE = 'integrity_constraint_violation';
    END IF;
    RETURN NEW;
END $$;
