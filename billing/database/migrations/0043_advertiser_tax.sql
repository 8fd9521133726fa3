-- The tax category and rate that the operator has set. Null: the countries of seller and buyer decide.
ALTER TABLE catalog.advertiser_revision ADD COLUMN tax jsonb;
-- The advertiser's own reference, which its invoices show.
ALTER TABLE catalog.advertiser_revision ADD COLUMN buyer_reference text;

CREATE OR REPLACE VIEW catalog.advertiser AS
    SELECT DISTINCT ON (advertiser_id) advertiser_id, revision, name, changed_at, address, tax, buyer_reference
    FROM catalog.advertiser_revision
    ORDER BY advertiser_id, revision DESC;
