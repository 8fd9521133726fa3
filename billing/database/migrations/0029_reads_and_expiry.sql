-- Reads are recorded as well. They are kept for a shorter time than changes, so each kind has a chain of its own, and
-- a chain is only ever cut at its beginning.
ALTER TABLE audit.request
    ADD COLUMN kind text NOT NULL DEFAULT 'change' CHECK (kind IN ('change', 'read')),
    DROP CONSTRAINT request_pkey,
    ADD PRIMARY KEY (node, kind, number);
DROP INDEX audit.request_at_idx;
CREATE INDEX ON audit.request (kind, at);

-- The newest row of each chain that was deleted for its age. The next row continues its hash.
CREATE TABLE audit.expired (
    node   bigint NOT NULL,
    kind   text   NOT NULL,
    number bigint NOT NULL,
    hash   bytea  NOT NULL,
    PRIMARY KEY (node, kind)
);

CREATE OR REPLACE FUNCTION audit.continue_chain() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    last record;
BEGIN
    NEW.kind := CASE WHEN NEW.method IN ('GET', 'HEAD') THEN 'read' ELSE 'change' END;
    SELECT number, hash INTO last FROM audit.request
        WHERE node = NEW.node AND kind = NEW.kind ORDER BY number DESC LIMIT 1;
    IF NOT FOUND THEN
        SELECT number, hash INTO last FROM audit.expired WHERE node = NEW.node AND kind = NEW.kind;
    END IF;
    NEW.number := coalesce(last.number, 0) + 1;
    NEW.hash := audit.request_hash(NEW, coalesce(last.hash, ''));
    RETURN NEW;
END
$$;

CREATE FUNCTION audit.is_expired(request audit.request) RETURNS boolean LANGUAGE sql AS $$
    SELECT EXISTS (SELECT FROM audit.expired WHERE node = request.node AND kind = request.kind AND number >= request.number)
$$;

DROP TRIGGER append_only ON audit.request;
CREATE TRIGGER append_only BEFORE UPDATE OR TRUNCATE ON audit.request
    FOR EACH STATEMENT EXECUTE FUNCTION billing.refuse_change();
CREATE TRIGGER kept_until_expired BEFORE DELETE ON audit.request
    FOR EACH ROW WHEN (NOT audit.is_expired(OLD)) EXECUTE FUNCTION billing.refuse_change();

-- Cuts each chain of a kind before its first row that is young enough. A clock that was wrong for one row takes no
-- other row with it.
CREATE FUNCTION audit.expire(of_kind text, kept_days bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    cutoff timestamptz := now() - kept_days * interval '1 day';
    of_node bigint;
    first_kept bigint;
BEGIN
    -- Every node calls this, also for the chains of nodes that are gone.
    LOCK TABLE audit.expired IN EXCLUSIVE MODE;
    FOR of_node IN SELECT DISTINCT node FROM audit.request WHERE kind = of_kind AND at < cutoff LOOP
        SELECT coalesce(min(number), (SELECT max(number) + 1 FROM audit.request WHERE node = of_node AND kind = of_kind))
            INTO first_kept FROM audit.request WHERE node = of_node AND kind = of_kind AND at >= cutoff;
        INSERT INTO audit.expired
            SELECT node, kind, number, hash FROM audit.request
            WHERE node = of_node AND kind = of_kind AND number < first_kept ORDER BY number DESC LIMIT 1
            ON CONFLICT (node, kind) DO UPDATE SET number = excluded.number, hash = excluded.hash;
        DELETE FROM audit.request WHERE node = of_node AND kind = of_kind AND number < first_kept;
    END LOOP;
END
$$;
