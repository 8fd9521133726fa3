-- Two clicks are two although they have one click_id, if their source or their event_id differs.
ALTER TABLE billing.batch_run ADD COLUMN collisions bigint NOT NULL DEFAULT 0 CHECK (collisions >= 0);

ALTER TABLE billing.reconciliation
    DROP CONSTRAINT reconciliation_cause_check,
    ADD CONSTRAINT reconciliation_cause_check CHECK (cause IN ('late', 'skipped', 'imported', 'collision', 'duplicate',
        'invalid', 'budget_cap', 'unknown_campaign', 'currency_changed', 'stream_pending', 'unexplained'));
