-- A file that was given up counts again. If the reports of its days were counted without it, because they had lost rows,
-- the nodes count them once more.
CREATE OR REPLACE FUNCTION billing.note_returned_file() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    WITH returned AS (
        SELECT DISTINCT stream, unnest(event_days) AS day FROM billing.archive_manifest
        WHERE billing.first_name(file) = billing.first_name(OLD.file)
    ), changed AS (INSERT INTO billing.changed_day SELECT day FROM returned)
    INSERT INTO reports.incomplete_day SELECT day, 'windows', (day + 1)::timestamp AT TIME ZONE 'UTC' FROM returned
        WHERE stream = 'clicks'
            AND day IN (SELECT (minute_from AT TIME ZONE 'UTC')::date FROM reports.recalculation WHERE decided_by = 'clicktally')
        ON CONFLICT (day) DO UPDATE SET windows_before = excluded.windows_before;
    RETURN NULL;
END $$;
