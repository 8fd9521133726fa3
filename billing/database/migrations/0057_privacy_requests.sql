-- The secret that hashes subjects and signs receipts. It is drawn at the first request. The archive has a copy.
CREATE TABLE audit.privacy_key (
    is_only boolean PRIMARY KEY DEFAULT true CHECK (is_only),
    secret  bytea   NOT NULL CHECK (length(secret) = 48)
);

-- Erasures and opt-outs. The archive has a copy of each.
CREATE TABLE audit.privacy_request (
    -- Grows in the order of commits, so that a node reads only what is new.
    number            bigint           PRIMARY KEY,
    id                text COLLATE "C" NOT NULL UNIQUE,
    kind              text             NOT NULL CHECK (kind IN ('erasure', 'opt_out')),
    requested_at      timestamptz      NOT NULL,
    -- Keyed hashes of 16 bytes each.
    subjects          bytea            NOT NULL CHECK (length(subjects) % 16 = 0),
    -- The archive may still hold a subject.
    is_open           boolean          NOT NULL,
    erased_at         timestamptz,
    last_copy_gone_at timestamptz,
    receipt           text,
    receipt_key       text
);
CREATE INDEX ON audit.privacy_request (requested_at) WHERE is_open;
