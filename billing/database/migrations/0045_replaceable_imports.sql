-- An import counts as a whole, from its end until a corrected import of the same log replaces it. Earlier imports stay
-- in `billing.imported_log`. Their files are not known, so they always count.
CREATE TABLE billing.import_run (
    id              bigint      GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    sha256          text        NOT NULL,
    file            text        NOT NULL,
    -- How the log was read. Only compared.
    options         text        NOT NULL,
    state           text        NOT NULL DEFAULT 'started' CHECK (state IN ('started', 'counted', 'replaced')),
    clicks          bigint      NOT NULL DEFAULT 0 CHECK (clicks >= 0),
    -- A bit for each line of the log that became a click.
    lines           bytea       NOT NULL DEFAULT '',
    -- Rows were left out because the catalogue did not know their ads.
    lacks_campaigns boolean     NOT NULL DEFAULT false,
    imported_at     timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX import_run_log ON billing.import_run (sha256);

-- A row comes before that of the manifest.
CREATE TABLE billing.import_file (
    file      text   PRIMARY KEY,
    import_id bigint NOT NULL REFERENCES billing.import_run
);

-- They stay in the manifest, because a final run may have read them.
CREATE VIEW billing.uncounted_file AS
    SELECT import_file.file FROM billing.import_file JOIN billing.import_run ON id = import_id WHERE state <> 'counted';

CREATE VIEW billing.counted_file AS
    SELECT * FROM billing.archive_manifest manifest
    WHERE NOT EXISTS (SELECT FROM billing.uncounted_file uncounted WHERE uncounted.file = manifest.file);
