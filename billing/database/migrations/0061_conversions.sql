-- The archive keeps conversions beside clicks and verdicts. Billing never reads them.
-- The new rule is wider than the previous one, so the rows need no check.
ALTER TABLE billing.archive_manifest
    DROP CONSTRAINT archive_manifest_stream_check,
    ADD CONSTRAINT archive_manifest_stream_check CHECK (stream IN ('clicks', 'verdicts', 'conversions')) NOT VALID;

CREATE OR REPLACE VIEW billing.counted_file AS
    SELECT * FROM billing.archive_manifest manifest
    WHERE stream <> 'conversions'
        AND NOT EXISTS (SELECT FROM billing.uncounted_file uncounted WHERE uncounted.file = manifest.file)
        AND NOT EXISTS (SELECT FROM billing.expired_file expired WHERE expired.file = manifest.file);

CREATE VIEW billing.conversion_file AS
    SELECT * FROM billing.archive_manifest manifest
    WHERE stream = 'conversions'
        AND NOT EXISTS (SELECT FROM billing.expired_file expired WHERE expired.file = manifest.file);
