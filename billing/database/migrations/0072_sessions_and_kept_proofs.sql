-- Sessions of browsers that have signed out (docs/operating/security.md), and proofs of invoice lines that were made
-- (docs/guides/proofs.md).

CREATE TABLE audit.session_key (
    is_only    boolean PRIMARY KEY DEFAULT true CHECK (is_only),
    -- Encrypts the cookies of tokens.
    secret     bytea NOT NULL CHECK (octet_length(secret) = 32),
    -- The last change of audit.ended_session. Nodes read that table only when this differs.
    changed_at timestamptz NOT NULL DEFAULT clock_timestamp()
);
INSERT INTO audit.session_key (secret) VALUES (sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())));

CREATE TABLE audit.ended_session (
    -- Both are SHA-256.
    caller bytea  NOT NULL CHECK (octet_length(caller) = 32),
    cookie bytea  NOT NULL CHECK (octet_length(cookie) = 32),
    -- When the cookie expires, in Unix time.
    ends_s bigint NOT NULL CHECK (ends_s >= 0),
    PRIMARY KEY (caller, cookie)
);
CREATE INDEX ended_session_ends ON audit.ended_session (ends_s);

-- A cache: any row may be deleted.
CREATE TABLE billing.kept_proof (
    number  text   NOT NULL,
    line    bigint NOT NULL,
    -- The name and the id of the key that has signed its root.
    signer  text   NOT NULL,
    content text   NOT NULL,
    made_at timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (number, line)
);
