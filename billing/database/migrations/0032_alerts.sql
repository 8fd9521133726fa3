-- The `reconciled_at` of the last reconciliation that the webhook has taken an alert of.
ALTER TABLE billing.reconciled_day ADD COLUMN alerted_for timestamptz;
