-- The clicks without a charge that a numbered invoice accounts for. Each is shown once, and those that were given away
-- stay free. Like documents, they are named with the first number that their advertiser got in one go.
CREATE TABLE billing.shown_clicks (
    day                   date   NOT NULL,
    campaign_id           bigint NOT NULL,
    terms_revision        bigint NOT NULL,
    price_micros          bigint NOT NULL,
    number                text   NOT NULL REFERENCES billing.issued_invoice,
    duplicates            bigint NOT NULL CHECK (duplicates >= 0),
    general_invalid       bigint NOT NULL CHECK (general_invalid >= 0),
    sophisticated_invalid bigint NOT NULL CHECK (sophisticated_invalid >= 0),
    given_away            bigint NOT NULL CHECK (given_away >= 0),
    PRIMARY KEY (day, campaign_id, terms_revision, price_micros, number)
);
CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON billing.shown_clicks
    FOR EACH STATEMENT EXECUTE FUNCTION billing.refuse_change();

-- Those of a void invoice get onto another.
CREATE VIEW billing.standing_shown_clicks AS
    SELECT * FROM billing.shown_clicks
    WHERE NOT EXISTS (SELECT 1 FROM billing.closed_invoice closed
        WHERE closed.number = shown_clicks.number AND closed.state = 'void');

-- Earlier builds kept no such record. A day counts as shown by the invoice that has its first document, or else by the
-- first one whose period has the day.
INSERT INTO billing.shown_clicks
SELECT * FROM (
    SELECT day, campaign_id, terms_revision, price_micros,
        coalesce(
            (SELECT number FROM billing.invoice document JOIN billing.billed_document USING (invoice_id)
             WHERE document.day = result.day AND document.advertiser_id = result.advertiser_id
                AND document.currency = result.currency
             ORDER BY document.revision LIMIT 1),
            (SELECT number FROM billing.issued_invoice issued
             WHERE issued.advertiser_id = result.advertiser_id AND issued.currency = result.currency
                AND kind = 'invoice' AND result.day BETWEEN first_day AND last_day
                AND NOT EXISTS (SELECT 1 FROM billing.closed_invoice WHERE number = issued.number AND state = 'void')
             ORDER BY issued_on, sequence LIMIT 1)) AS number,
        duplicates, greatest(invalid_clicks - sophisticated_clicks, 0) AS general_invalid, sophisticated_clicks,
        CASE WHEN unbilled_cause = 'budget_cap' THEN clicks - billed_clicks ELSE 0 END AS given_away
    FROM billing.batch_campaign_day result WHERE price_micros IS NOT NULL) earlier
WHERE number IS NOT NULL AND duplicates + general_invalid + sophisticated_clicks + given_away > 0;
