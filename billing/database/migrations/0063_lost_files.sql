-- A file that is lost and given up counts as expired, so every reader leaves it out, also that of the previous release.
-- Its days are not expired: they are billed without it.
ALTER TABLE billing.expired_file ADD COLUMN given_up_by text, ADD COLUMN reason text;

CREATE VIEW billing.lost_file AS
    SELECT file, stream, log_generation, shard, offset_from, offset_to, rows, event_days, given_up_by, reason,
        expired_at AS given_up_at
    FROM billing.archive_manifest JOIN billing.expired_file USING (file) WHERE given_up_by IS NOT NULL;

-- A restore with an older archive recorded a file as replaced by another version of itself.
DELETE FROM billing.replaced_file replaced
    WHERE EXISTS (SELECT FROM billing.archive_manifest WHERE billing.first_name(file) = billing.first_name(replaced.file));
