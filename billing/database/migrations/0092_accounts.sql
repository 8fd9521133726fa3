-- An advertiser's account: adjustments, deposits, and what uses them (docs/guides/accounts.md).

-- An amount without tax that the next issue bills, or gives back if it is below zero.
CREATE TABLE billing.adjustment (
    adjustment_id text        PRIMARY KEY,
    -- At least the time in milliseconds, so that no id is given again after a restore.
    sequence      bigint      NOT NULL UNIQUE,
    advertiser_id bigint      NOT NULL,
    currency      char(3)     NOT NULL,
    amount_micros bigint      NOT NULL CHECK (amount_micros <> 0),
    text          text        NOT NULL CHECK (text <> ''),
    recorded_by   text        NOT NULL CHECK (recorded_by <> ''),
    recorded_at   timestamptz NOT NULL
);
CREATE INDEX adjustment_advertiser ON billing.adjustment (advertiser_id, currency);

CREATE TABLE billing.withdrawn_adjustment (
    adjustment_id text        PRIMARY KEY REFERENCES billing.adjustment,
    withdrawn_by  text        NOT NULL CHECK (withdrawn_by <> ''),
    reason        text        NOT NULL CHECK (reason <> ''),
    withdrawn_at  timestamptz NOT NULL
);

CREATE TABLE billing.issued_adjustment (
    adjustment_id text    NOT NULL REFERENCES billing.adjustment,
    number        text    NOT NULL REFERENCES billing.issued_invoice,
    -- The number is the first that its advertiser got in one go. The others are voided with it.
    is_first      boolean NOT NULL,
    PRIMARY KEY (adjustment_id, number)
);
CREATE INDEX issued_adjustment_number ON billing.issued_adjustment (number);

-- The adjustments of a void invoice are pending again.
CREATE VIEW billing.adjustment_state AS
    SELECT adjustment.*, billed.number,
        CASE WHEN withdrawn_at IS NOT NULL THEN 'withdrawn' WHEN billed.number IS NULL THEN 'pending' ELSE 'issued' END AS state
    FROM billing.adjustment LEFT JOIN billing.withdrawn_adjustment USING (adjustment_id)
    LEFT JOIN (
        SELECT * FROM billing.issued_adjustment issued
        WHERE NOT EXISTS (SELECT FROM billing.closed_invoice WHERE number = issued.number AND state = 'void')
    ) billed USING (adjustment_id);

CREATE FUNCTION billing.require_pending() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF EXISTS (SELECT FROM billing.adjustment_state WHERE adjustment_id = NEW.adjustment_id AND state <> 'pending') THEN
        RAISE EXCEPTION '% is already issued or withdrawn', NEW.adjustment_id USING ERRCODE = 'unique_violation';
    END IF;
    RETURN NEW;
END $$;
CREATE TRIGGER is_pending BEFORE INSERT ON billing.issued_adjustment FOR EACH ROW EXECUTE FUNCTION billing.require_pending();
CREATE TRIGGER is_pending BEFORE INSERT ON billing.withdrawn_adjustment FOR EACH ROW EXECUTE FUNCTION billing.require_pending();

ALTER TABLE billing.issued_invoice
    -- Orders a day of the statement. Null for an invoice of an earlier release.
    ADD COLUMN recorded_at timestamptz,
    -- A credit note over adjustments corrects no invoice.
    DROP CONSTRAINT issued_invoice_check1,
    ADD CONSTRAINT issued_invoice_corrects_check CHECK (kind = 'credit_note' OR corrects IS NULL);

-- Money that arrived without an invoice, or below zero its refund. A row with the opposite amount undoes a mistake.
CREATE TABLE billing.deposit (
    -- Also the id of its ledger transaction.
    deposit_id    text        PRIMARY KEY,
    -- As that of an adjustment.
    sequence      bigint      NOT NULL UNIQUE,
    advertiser_id bigint      NOT NULL,
    currency      char(3)     NOT NULL,
    amount_micros bigint      NOT NULL CHECK (amount_micros <> 0),
    paid_on       date        NOT NULL,
    -- The bank's reference, or why a row is undone.
    reference     text        NOT NULL CHECK (reference <> ''),
    undoes        text        UNIQUE REFERENCES billing.deposit,
    recorded_by   text        NOT NULL CHECK (recorded_by <> ''),
    recorded_at   timestamptz NOT NULL
);
CREATE INDEX deposit_advertiser ON billing.deposit (advertiser_id, currency);

ALTER TABLE billing.payment
    -- What was transferred beyond the open amount. It joins the advertiser's deposits.
    ADD COLUMN excess_micros bigint NOT NULL DEFAULT 0,
    -- No money moved: the amount is taken from the deposits, or from `credit_note`. Voiding the invoice gives it back.
    ADD COLUMN is_prepaid boolean NOT NULL DEFAULT false;

-- A key may also name a deposit or an adjustment.
ALTER TABLE billing.payment_key DROP CONSTRAINT payment_key_payment_id_fkey;
CREATE INDEX payment_key_payment ON billing.payment_key (payment_id);

-- Every change of an advertiser's deposits. Their sum is what no invoice has used.
CREATE VIEW billing.deposit_movement AS
    SELECT advertiser_id, currency, amount_micros FROM billing.deposit
    UNION ALL
    SELECT advertiser_id, currency, CASE WHEN is_prepaid THEN -amount_micros ELSE excess_micros END
    FROM billing.payment JOIN billing.issued_invoice USING (number)
    WHERE credit_note IS NULL AND (is_prepaid OR excess_micros <> 0);

CREATE FUNCTION billing.require_deposit() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    debtor record;
BEGIN
    IF TG_TABLE_NAME = 'deposit' THEN
        debtor := NEW;
    ELSE
        SELECT advertiser_id, currency INTO debtor FROM billing.issued_invoice WHERE number = NEW.number;
    END IF;
    IF (SELECT sum(amount_micros) FROM billing.deposit_movement
        WHERE advertiser_id = debtor.advertiser_id AND currency = debtor.currency) < 0 THEN
        RAISE EXCEPTION 'advertiser % would use more than it has deposited', catalog.written(debtor.advertiser_id)
            USING ERRCODE = 'integrity_constraint_violation';
    END IF;
    RETURN NULL;
END $$;
CREATE CONSTRAINT TRIGGER is_covered AFTER INSERT ON billing.deposit DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW EXECUTE FUNCTION billing.require_deposit();
CREATE CONSTRAINT TRIGGER is_covered AFTER INSERT ON billing.payment DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.is_prepaid OR NEW.excess_micros < 0) EXECUTE FUNCTION billing.require_deposit();

CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON billing.adjustment
    FOR EACH STATEMENT EXECUTE FUNCTION billing.refuse_change();
CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON billing.withdrawn_adjustment
    FOR EACH STATEMENT EXECUTE FUNCTION billing.refuse_change();
CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON billing.issued_adjustment
    FOR EACH STATEMENT EXECUTE FUNCTION billing.refuse_change();
CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON billing.deposit
    FOR EACH STATEMENT EXECUTE FUNCTION billing.refuse_change();

ALTER TABLE billing.ledger_entry
    DROP CONSTRAINT ledger_entry_account_check,
    ADD CONSTRAINT ledger_entry_account_check
        CHECK (account IN ('advertiser_receivable', 'click_revenue', 'tax_payable', 'rounding', 'bank', 'adjustments')) NOT VALID;

-- The ledger's triggers ask this: such a transaction may be posted, and never changes.
CREATE OR REPLACE FUNCTION billing.is_of_closed_invoice(transaction_id text) RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT EXISTS (SELECT 1 FROM billing.payment WHERE payment_id = transaction_id)
        OR EXISTS (SELECT 1 FROM billing.deposit WHERE deposit_id = transaction_id)
        OR EXISTS (SELECT 1 FROM billing.closed_invoice
            WHERE number = split_part(transaction_id, '/', 1) AND state = 'void' AND split_part(transaction_id, '/', 2) = 'void')
$$;

-- The adjustments of an invoice follow its clicks. They have no campaign, and their text is their cause.
CREATE OR REPLACE VIEW reports.bi_invoice_lines WITH (security_barrier) AS
    SELECT number, line, kind, state, content ->> 'account' AS advertiser_id, currency::text,
        item ->> 'campaign_id' AS campaign_id, item ->> 'name' AS campaign_name,
        coalesce(item ->> 'from', item ->> 'on')::date AS first_day, coalesce(item ->> 'to', item ->> 'on')::date AS last_day,
        coalesce(item ->> 'cause', item ->> 'text') AS cause, billable_clicks, price_per_click,
        coalesce(billable_clicks * price_per_click, catalog.units(sign * (item ->> 'amount_micros')::numeric)) AS amount
    FROM catalog.signed_invoice,
        jsonb_array_elements((content -> 'lines') || coalesce(content -> 'adjustments', '[]')) WITH ORDINALITY AS lines (item, line),
    LATERAL (
        SELECT sign * (item #>> '{clicks,billable}')::bigint AS billable_clicks,
            catalog.units((item ->> 'price_micros')::numeric) AS price_per_click
    ) priced;

-- Where the advertiser's invoices are sent.
ALTER TABLE catalog.advertiser_revision ADD COLUMN email text;

CREATE OR REPLACE VIEW catalog.advertiser AS
    SELECT DISTINCT ON (advertiser_id) advertiser_id, revision, name, changed_at, address, tax, buyer_reference, credit_limit, email
    FROM catalog.advertiser_revision
    ORDER BY advertiser_id, revision DESC;

-- An older build does not name the column, and its revision keeps the address. An empty string removes it.
CREATE FUNCTION catalog.keep_email() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.email := nullif(coalesce(NEW.email, (
        SELECT email FROM catalog.advertiser_revision
        WHERE advertiser_id = NEW.advertiser_id AND revision = NEW.revision - 1)), '');
    RETURN NEW;
END $$;
CREATE TRIGGER keeps_email BEFORE INSERT ON catalog.advertiser_revision
    FOR EACH ROW EXECUTE FUNCTION catalog.keep_email();
