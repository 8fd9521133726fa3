-- The time of the last backup, for its alert (docs/operating/backup.md).

CREATE TABLE audit.last_backup (
    is_only     boolean PRIMARY KEY DEFAULT true CHECK (is_only),
    -- Before the first backup it is the time of this migration, so that backups which never succeed raise the alert too.
    finished_at timestamptz NOT NULL DEFAULT now()
);
INSERT INTO audit.last_backup DEFAULT VALUES;
