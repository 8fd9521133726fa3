-- A click may have a signed price below that of its campaign (docs/prices.md). Each price has its own result and line.

-- `is_signed`: the price is not that of the terms.
ALTER TABLE billing.batch_campaign_day
    ADD COLUMN is_signed boolean NOT NULL DEFAULT false,
    DROP CONSTRAINT batch_campaign_day_pkey;
CREATE UNIQUE INDEX batch_campaign_day_key
    ON billing.batch_campaign_day (day, campaign_id, terms_revision, coalesce(price_micros, 0));

ALTER TABLE billing.invoice_line
    ADD COLUMN is_signed boolean NOT NULL DEFAULT false,
    DROP CONSTRAINT invoice_line_invoice_id_campaign_id_terms_revision_key,
    ADD UNIQUE (invoice_id, campaign_id, terms_revision, price_micros);

-- The newest run's clicks by the price in their tokens, for campaigns that had any signed price on that day.
-- Reconciliation works out from them what the stream may have charged.
CREATE TABLE billing.batch_signed_price (
    minute          timestamptz NOT NULL,
    campaign_id     bigint NOT NULL,
    -- As it was signed, also above the campaign's price. 0: these clicks have none.
    signed_micros   bigint NOT NULL,
    -- Distinct valid clicks.
    clicks          bigint NOT NULL,
    -- At most so many more were counted by the stream: clicks that a verdict made invalid, and strayed copies.
    disputed_clicks bigint NOT NULL,
    PRIMARY KEY (minute, campaign_id, signed_micros)
);
