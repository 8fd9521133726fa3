-- The archive that the manifest describes. Its root holds the same id in the file `archive-id`.
CREATE TABLE billing.archive_identity (
    is_only    boolean     PRIMARY KEY DEFAULT true CHECK (is_only),
    archive_id text        NOT NULL CHECK (archive_id <> ''),
    -- Where it was when it got its id. It may have been moved since.
    location   text        NOT NULL,
    named_at   timestamptz NOT NULL DEFAULT now()
);
