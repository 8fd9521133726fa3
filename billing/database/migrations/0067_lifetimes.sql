-- A nightly run reads no more after a year than after a day, and its records have bounds (docs/reference/lifetimes.md).

-- The days of event time on which the archive holds clicks or verdicts.
CREATE TABLE billing.archived_day (day date PRIMARY KEY);

-- A day whose files have changed since it was last found billed. Writers only add rows, so they never wait.
CREATE TABLE billing.changed_day (day date NOT NULL);

CREATE INDEX archive_manifest_event_days ON billing.archive_manifest USING gin (event_days);

INSERT INTO billing.archived_day
    SELECT DISTINCT day FROM billing.archive_manifest, unnest(event_days) AS day
    WHERE stream = 'clicks' OR stream = 'verdicts' AND day <= (hour AT TIME ZONE 'UTC')::date + 1;
INSERT INTO billing.changed_day SELECT DISTINCT unnest(event_days) FROM billing.archive_manifest;

CREATE FUNCTION billing.note_added_file() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO billing.changed_day SELECT unnest(NEW.event_days);
    INSERT INTO billing.archived_day SELECT day FROM unnest(NEW.event_days) AS day
        WHERE NEW.stream = 'clicks' OR day <= (NEW.hour AT TIME ZONE 'UTC')::date + 1 ORDER BY day ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;

CREATE TRIGGER added AFTER INSERT ON billing.archive_manifest
    FOR EACH ROW WHEN (NEW.stream <> 'conversions') EXECUTE FUNCTION billing.note_added_file();

CREATE FUNCTION billing.note_changed_import() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO billing.changed_day SELECT DISTINCT unnest(event_days)
        FROM billing.import_file JOIN billing.archive_manifest USING (file) WHERE import_id = NEW.id;
    RETURN NULL;
END $$;

CREATE TRIGGER changed AFTER UPDATE OF state ON billing.import_run FOR EACH ROW EXECUTE FUNCTION billing.note_changed_import();

-- The files of a run may have changed while it was counting them.
CREATE FUNCTION billing.note_final_run() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO billing.changed_day VALUES (NEW.day);
    RETURN NULL;
END $$;

CREATE TRIGGER finalised AFTER UPDATE OF state ON billing.batch_run FOR EACH ROW EXECUTE FUNCTION billing.note_final_run();

-- A file that was given up counts again.
CREATE FUNCTION billing.note_returned_file() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO billing.changed_day SELECT unnest(event_days) FROM billing.archive_manifest
        WHERE billing.first_name(file) = billing.first_name(OLD.file);
    RETURN NULL;
END $$;

CREATE TRIGGER returned AFTER DELETE ON billing.expired_file
    FOR EACH ROW WHEN (OLD.given_up_by IS NOT NULL) EXECUTE FUNCTION billing.note_returned_file();

-- What the final documents of all days bill a campaign.
CREATE TABLE billing.billed_total (
    campaign_id   bigint  NOT NULL,
    currency      char(3) NOT NULL,
    amount_micros numeric NOT NULL,
    PRIMARY KEY (campaign_id, currency)
);
CREATE INDEX invoice_draft ON billing.invoice (day) WHERE state = 'draft';

CREATE FUNCTION billing.add_to_totals() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO billing.billed_total AS total
        SELECT campaign_id, NEW.currency, sum(amount_micros) FROM billing.invoice_line
        WHERE invoice_id = NEW.invoice_id GROUP BY campaign_id
        ON CONFLICT (campaign_id, currency) DO UPDATE SET amount_micros = total.amount_micros + excluded.amount_micros;
    RETURN NULL;
END $$;

-- The trigger comes first: its lock keeps other sessions from finalising until the totals are in place.
CREATE TRIGGER finalised AFTER UPDATE OF state ON billing.invoice
    FOR EACH ROW WHEN (OLD.state = 'draft' AND NEW.state = 'final') EXECUTE FUNCTION billing.add_to_totals();
INSERT INTO billing.billed_total
    SELECT campaign_id, currency, sum(line.amount_micros) FROM billing.invoice_line line JOIN billing.invoice USING (invoice_id)
    WHERE state = 'final' GROUP BY 1, 2;

-- A final run names the file, so it is never forgotten.
ALTER TABLE billing.replaced_file ADD COLUMN is_kept boolean NOT NULL DEFAULT false;
CREATE INDEX replaced_file_unkept ON billing.replaced_file (replaced_at) WHERE NOT is_kept;

-- The rows of expired files at the begin of a partition become one row.
CREATE OR REPLACE FUNCTION billing.require_successor() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF NOT EXISTS (
        SELECT FROM billing.replaced_file kept
        WHERE kept.file = OLD.file AND to_jsonb(kept) @> to_jsonb(OLD)
            AND NOT EXISTS (SELECT FROM billing.archive_manifest WHERE file = kept.replaced_by)
    ) AND NOT EXISTS (SELECT FROM billing.expired_file WHERE file = OLD.file AND given_up_by IS NULL) THEN
        RAISE EXCEPTION 'file % leaves the manifest, and no merged file replaces it', OLD.file
            USING ERRCODE = 'restrict_violation';
    END IF;
    RETURN OLD;
END $$;

CREATE OR REPLACE FUNCTION billing.require_rewrite() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE changing text[] := '{file, bytes, sha256}';
BEGIN
    IF (NEW.file, NEW.offset_to) = (OLD.file, OLD.offset_to)
        AND EXISTS (SELECT FROM billing.expired_file WHERE file = OLD.file AND given_up_by IS NULL) THEN
        RETURN NEW;
    END IF;
    IF NEW.file = OLD.file OR to_jsonb(NEW) - changing <> to_jsonb(OLD) - changing OR NOT EXISTS (
        SELECT FROM billing.rewritten_file WHERE first_file = billing.first_name(OLD.file) AND file = NEW.file
    ) THEN
        RAISE EXCEPTION 'the row of file % changes, and not to a successor with the same records', OLD.file
            USING ERRCODE = 'restrict_violation';
    END IF;
    RETURN NEW;
END $$;

CREATE FUNCTION billing.fold_expired_files(before timestamptz) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    CREATE TEMPORARY TABLE folded ON COMMIT DROP AS
        SELECT *, last_value(file) OVER (PARTITION BY stream, log_generation, shard ORDER BY offset_from
            ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) AS last_file
        FROM (
            SELECT manifest.*, bool_and(coalesce(expired_at < before AND given_up_by IS NULL, false) AND NOT EXISTS (
                    SELECT FROM billing.replaced_file part WHERE replaced_by = manifest.file
                        AND NOT EXISTS (SELECT FROM billing.expired_file WHERE file = part.file AND given_up_by IS NULL)))
                OVER (PARTITION BY stream, log_generation, shard ORDER BY offset_from) AS is_leading
            FROM billing.archive_manifest manifest LEFT JOIN billing.expired_file USING (file)) listed
        WHERE is_leading;
    CREATE TEMPORARY TABLE forgotten ON COMMIT DROP AS
        SELECT file FROM folded WHERE file <> last_file
        UNION ALL SELECT file FROM billing.replaced_file WHERE replaced_by IN (SELECT file FROM folded);
    DELETE FROM billing.replaced_file WHERE file IN (TABLE forgotten);
    DELETE FROM billing.archive_manifest WHERE file IN (TABLE forgotten);
    UPDATE billing.archive_manifest manifest
        SET offset_from = sums.offset_from, rows = sums.rows, malformed_rows = sums.malformed_rows,
            event_days = coalesce(days.event_days, '{}')
        FROM (SELECT last_file, min(offset_from) AS offset_from, sum(rows) AS rows, sum(malformed_rows) AS malformed_rows
                FROM folded GROUP BY 1 HAVING count(*) > 1) sums
            LEFT JOIN (SELECT last_file, array_agg(DISTINCT day) AS event_days FROM folded, unnest(event_days) AS day GROUP BY 1) days
                USING (last_file)
        WHERE manifest.file = sums.last_file;
    DELETE FROM billing.import_file WHERE file IN (TABLE forgotten UNION ALL SELECT last_file FROM folded);
    DELETE FROM billing.rewritten_file WHERE first_file IN (SELECT billing.first_name(file) FROM forgotten);
    DELETE FROM billing.expired_file WHERE file IN (TABLE forgotten);
END $$;

-- What the rows by window of `billing.reconciliation` summed up to when they expired.
CREATE TABLE billing.reconciled_cause (
    day              date   NOT NULL,
    cause            text   NOT NULL,
    rows             bigint NOT NULL,
    clicks           bigint NOT NULL,
    differing_clicks bigint NOT NULL,
    PRIMARY KEY (day, cause)
);

CREATE VIEW billing.reconciliation_sum AS
    SELECT day, scope, cause, count(*) AS rows, sum(clicks)::bigint AS clicks, sum(abs(clicks))::bigint AS differing_clicks
    FROM billing.reconciliation GROUP BY 1, 2, 3
    UNION ALL SELECT day, 'ad_minute', cause, rows, clicks, differing_clicks FROM billing.reconciled_cause;

ALTER TABLE catalog.attributed_click ADD COLUMN added_at timestamptz NOT NULL DEFAULT now();

-- The size of each store, once an hour for a week.
CREATE TABLE audit.store_size (
    store text        NOT NULL,
    hour  timestamptz NOT NULL,
    bytes bigint      NOT NULL,
    PRIMARY KEY (store, hour)
);
