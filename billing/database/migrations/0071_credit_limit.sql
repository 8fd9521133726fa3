-- The most that an advertiser may come to owe by its own edits, as money. Null: it edits nothing.
ALTER TABLE catalog.advertiser_revision ADD COLUMN credit_limit jsonb;

CREATE OR REPLACE VIEW catalog.advertiser AS
    SELECT DISTINCT ON (advertiser_id) advertiser_id, revision, name, changed_at, address, tax, buyer_reference, credit_limit
    FROM catalog.advertiser_revision
    ORDER BY advertiser_id, revision DESC;

-- An older build does not name the column, and its revision keeps the limit. JSON's null removes it.
CREATE FUNCTION catalog.keep_credit_limit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.credit_limit := nullif(coalesce(NEW.credit_limit, (
        SELECT credit_limit FROM catalog.advertiser_revision
        WHERE advertiser_id = NEW.advertiser_id AND revision = NEW.revision - 1)), 'null');
    RETURN NEW;
END $$;
CREATE TRIGGER keeps_credit_limit BEFORE INSERT ON catalog.advertiser_revision
    FOR EACH ROW EXECUTE FUNCTION catalog.keep_credit_limit();

-- The raises of budgets that were admitted, and that Raft may still commit.
CREATE TABLE catalog.credit_reservation (
    advertiser_id bigint PRIMARY KEY,
    -- Counts the changes of the row.
    version       bigint NOT NULL,
    -- By campaign: the new budget, and the revision that it replaces.
    raises        jsonb  NOT NULL
);
