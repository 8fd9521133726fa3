-- The rules of money and deletion in the file of each member: see node/src/config/rules.rs.
CREATE TABLE audit.node_rules (
    node  bigint PRIMARY KEY,
    rules jsonb  NOT NULL
);

-- The schedule starts no nightly run that was due before this time, so neither a first start nor an upgrade finalises
-- a day. NULL: the schedule waits for a run by hand.
CREATE TABLE billing.schedule_start (
    is_only boolean PRIMARY KEY DEFAULT true CHECK (is_only),
    at      timestamptz
);
-- An installation with clicks and no run has been billed step by step, and may have left days open on purpose.
-- A recent scheduled run, which was due on a whole minute, is still repeated if it has not succeeded.
INSERT INTO billing.schedule_start (at)
    SELECT CASE WHEN EXISTS (SELECT FROM billing.night) OR NOT EXISTS (SELECT FROM billing.archive_manifest)
        THEN least(now(), (SELECT max(due_at) FROM billing.night
            WHERE due_at > now() - interval '1 day' AND due_at = date_trunc('minute', due_at)
                AND (finished_at IS NULL OR error IS NOT NULL))) END;
