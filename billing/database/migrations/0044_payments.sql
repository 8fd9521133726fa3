-- What reduces the open amount of an invoice: a payment, or a credit note that is set off against it. A mistake is
-- undone by a row with the opposite amount.
CREATE TABLE billing.payment (
    -- Also the id of its ledger transaction. A set-off has none: both documents are on one account.
    payment_id    text        PRIMARY KEY,
    sequence      bigint      GENERATED ALWAYS AS IDENTITY,
    number        text        NOT NULL REFERENCES billing.issued_invoice,
    -- A set-off reduces the open amount of this credit note, too.
    credit_note   text        REFERENCES billing.issued_invoice CHECK (credit_note <> number),
    amount_micros bigint      NOT NULL,
    paid_on       date        NOT NULL,
    recorded_by   text        NOT NULL CHECK (recorded_by <> ''),
    -- The bank's reference, or why a payment is undone.
    reference     text        NOT NULL CHECK (reference <> ''),
    undoes        text        UNIQUE REFERENCES billing.payment,
    recorded_at   timestamptz NOT NULL,
    CHECK (CASE WHEN undoes IS NULL THEN amount_micros >= 0 ELSE amount_micros <= 0 END)
);
CREATE INDEX payment_number ON billing.payment (number);
CREATE INDEX payment_credit_note ON billing.payment (credit_note) WHERE credit_note IS NOT NULL;
CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON billing.payment
    FOR EACH STATEMENT EXECUTE FUNCTION billing.refuse_change();

INSERT INTO billing.payment (payment_id, number, amount_micros, paid_on, recorded_by, reference, recorded_at)
    SELECT number || '/paid', number, payable_micros, closed_on, closed_by, reason, recorded_at
    FROM billing.closed_invoice JOIN billing.issued_invoice USING (number) WHERE state = 'paid' ORDER BY recorded_at;

CREATE VIEW billing.invoice_balance AS
    SELECT issued.number, CASE WHEN closed.state = 'void' THEN 0 ELSE issued.payable_micros - (
        SELECT coalesce(sum(amount_micros), 0)::bigint FROM billing.payment
        WHERE payment.number = issued.number OR payment.credit_note = issued.number) END AS open_micros
    FROM billing.issued_invoice issued LEFT JOIN billing.closed_invoice closed USING (number);

-- The rows 'paid' of closed_invoice follow the payments. Only that trigger may delete one.
DROP TRIGGER append_only ON billing.closed_invoice;
CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON billing.closed_invoice
    FOR EACH STATEMENT WHEN (pg_trigger_depth() = 0) EXECUTE FUNCTION billing.refuse_change();

CREATE FUNCTION billing.follow_payment() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    balance record;
BEGIN
    FOR balance IN SELECT number, open_micros FROM billing.invoice_balance WHERE number IN (NEW.number, NEW.credit_note) LOOP
        IF NEW.undoes IS NOT NULL THEN
            DELETE FROM billing.closed_invoice WHERE number = balance.number AND state = 'paid';
        ELSIF balance.open_micros < 0 OR EXISTS (SELECT 1 FROM billing.closed_invoice WHERE number = balance.number) THEN
            RAISE EXCEPTION 'payment % exceeds what is open of %', NEW.payment_id, balance.number
                USING ERRCODE = 'integrity_constraint_violation';
        ELSIF balance.open_micros = 0 THEN
            -- Payments may be recorded in any order. The invoice is paid on the day of the latest.
            INSERT INTO billing.closed_invoice
                SELECT balance.number, 'paid', max(paid_on), NEW.recorded_by, NEW.reference, NEW.recorded_at
                FROM billing.payment part
                WHERE (part.number = balance.number OR part.credit_note = balance.number) AND part.undoes IS NULL
                    AND NOT EXISTS (SELECT 1 FROM billing.payment WHERE undoes = part.payment_id);
        END IF;
    END LOOP;
    RETURN NULL;
END $$;
CREATE TRIGGER closes_or_reopens AFTER INSERT ON billing.payment
    FOR EACH ROW EXECUTE FUNCTION billing.follow_payment();

-- The ledger's triggers ask this: such a transaction may be posted, and never changes.
CREATE OR REPLACE FUNCTION billing.is_of_closed_invoice(transaction_id text) RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT EXISTS (SELECT 1 FROM billing.payment WHERE payment_id = transaction_id)
        OR EXISTS (SELECT 1 FROM billing.closed_invoice
            WHERE number = split_part(transaction_id, '/', 1) AND state = 'void' AND split_part(transaction_id, '/', 2) = 'void')
$$;
