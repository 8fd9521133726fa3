-- Release 94ddde46 may issue and pay invoices until an upgrade is finalised. It knows neither `billing.payment` nor
-- `billing.shown_clicks`, so triggers write them. Only its sessions are named `clicktally` without a suffix.

-- The payment closes the invoice, so the row itself is left out.
CREATE FUNCTION billing.pay_in_full() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO billing.payment (payment_id, number, amount_micros, paid_on, recorded_by, reference, recorded_at)
        SELECT number || '/paid', number, payable_micros, NEW.closed_on, NEW.closed_by, NEW.reason, NEW.recorded_at
        FROM billing.issued_invoice WHERE number = NEW.number;
    RETURN NULL;
END $$;
CREATE TRIGGER paid_by_previous_release BEFORE INSERT ON billing.closed_invoice FOR EACH ROW
    WHEN (NEW.state = 'paid' AND pg_trigger_depth() = 0 AND current_setting('application_name') = 'clicktally')
    EXECUTE FUNCTION billing.pay_in_full();

-- The rule of migration 42: a day is shown by the invoice that has its first document, or else by the first one whose
-- period has the day.
CREATE FUNCTION billing.record_shown_clicks() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO billing.shown_clicks
    SELECT * FROM (
        SELECT day, campaign_id, terms_revision, price_micros,
            coalesce(
                (SELECT number FROM billing.invoice document JOIN billing.billed_document USING (invoice_id)
                 WHERE document.day = result.day AND document.advertiser_id = result.advertiser_id
                    AND document.currency = result.currency
                 ORDER BY document.revision LIMIT 1),
                CASE WHEN NEW.kind = 'invoice' AND day BETWEEN NEW.first_day AND NEW.last_day THEN NEW.number END) AS number,
            duplicates, greatest(invalid_clicks - sophisticated_clicks, 0) AS general_invalid, sophisticated_clicks,
            CASE WHEN unbilled_cause = 'budget_cap' THEN clicks - billed_clicks ELSE 0 END AS given_away
        FROM billing.batch_campaign_day result
        WHERE advertiser_id = NEW.advertiser_id AND currency = NEW.currency AND price_micros IS NOT NULL
            AND NOT EXISTS (SELECT FROM billing.standing_shown_clicks shown
                WHERE (shown.day, shown.campaign_id, shown.terms_revision, shown.price_micros)
                    = (result.day, result.campaign_id, result.terms_revision, result.price_micros))) unshown
    WHERE number = NEW.number AND duplicates + general_invalid + sophisticated_clicks + given_away > 0;
    RETURN NULL;
END $$;
-- Deferred, because the invoice gets its documents later in the transaction.
CREATE CONSTRAINT TRIGGER issued_by_previous_release AFTER INSERT ON billing.issued_invoice
    DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (current_setting('application_name') = 'clicktally')
    EXECUTE FUNCTION billing.record_shown_clicks();
