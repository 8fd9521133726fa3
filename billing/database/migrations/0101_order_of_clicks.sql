-- Edition 7 of the billing policy pays for clicks in the order of their time. Earlier releases leave this false.
ALTER TABLE billing.batch_run ADD COLUMN is_by_time boolean NOT NULL DEFAULT false;

-- Where a run stops billing the clicks of one price: see billing/database/src/billing/cuts.rs.
CREATE TABLE billing.batch_cut (
    day            date        NOT NULL,
    revision       integer     NOT NULL,
    campaign_id    bigint      NOT NULL,
    terms_revision bigint      NOT NULL,
    price_micros   bigint      NOT NULL,
    minute         timestamptz NOT NULL,
    last_minute    timestamptz NOT NULL,
    ad_id          bigint      NOT NULL,
    billed_clicks  bigint      NOT NULL,
    billed_micros  bigint      NOT NULL,
    PRIMARY KEY (day, revision, campaign_id, terms_revision, price_micros, minute),
    FOREIGN KEY (day, revision) REFERENCES billing.batch_run ON DELETE CASCADE
);
