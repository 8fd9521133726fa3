-- The `Idempotency-Key` of a request for a payment. It stays when the payment is undone, so a retry never pays again.
CREATE TABLE billing.payment_key (
    key        text PRIMARY KEY,
    payment_id text NOT NULL REFERENCES billing.payment
);
