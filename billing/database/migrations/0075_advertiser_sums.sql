-- Sums by advertiser, currency and hour (docs/decisions/074-whole-cube.md). They derive from `campaign_hour` alone.

-- The campaigns of a large advertiser in one currency, in order.
CREATE TABLE reports.campaign_set (
    set_id        bigint      GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    advertiser_id bigint      NOT NULL,
    currency      char(3)     NOT NULL,
    campaign_ids  bigint[]    NOT NULL,
    -- Earlier sums are missing, or are over other campaigns. 'epoch' once all hours are summed.
    summed_since  timestamptz NOT NULL,
    UNIQUE (advertiser_id, currency)
) WITH (fillfactor = 50);
CREATE INDEX campaign_set_first ON reports.campaign_set ((campaign_ids[1]));

CREATE TABLE reports.advertiser_hour (
    begins               timestamptz NOT NULL,
    set_id               bigint      NOT NULL,
    clicks               bigint      NOT NULL,
    invalid_clicks       bigint      NOT NULL,
    sophisticated_clicks bigint      NOT NULL,
    spend_micros         bigint      NOT NULL,
    cost_sum_micros      bigint      NOT NULL,
    cost_count           bigint      NOT NULL,
    unbilled_micros      bigint      NOT NULL,
    given_away_micros    bigint      NOT NULL,
    revision             bigint      NOT NULL,
    user_sketch          bytea,
    PRIMARY KEY (set_id, begins)
);

-- An hour whose rows of `campaign_hour` have changed since it was summed. Writers only add rows, so they never wait.
CREATE TABLE reports.unsummed_hour (begins timestamptz NOT NULL);
CREATE INDEX unsummed_hour_begins ON reports.unsummed_hour (begins);

CREATE FUNCTION reports.note_unsummed() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO reports.unsummed_hour SELECT DISTINCT begins FROM changed;
    RETURN NULL;
END $$;

CREATE TRIGGER unsummed_by_insert AFTER INSERT ON reports.campaign_hour REFERENCING NEW TABLE AS changed
    FOR EACH STATEMENT EXECUTE FUNCTION reports.note_unsummed();
CREATE TRIGGER unsummed_by_update AFTER UPDATE ON reports.campaign_hour REFERENCING NEW TABLE AS changed
    FOR EACH STATEMENT EXECUTE FUNCTION reports.note_unsummed();
CREATE TRIGGER unsummed_by_delete AFTER DELETE ON reports.campaign_hour REFERENCING OLD TABLE AS changed
    FOR EACH STATEMENT EXECUTE FUNCTION reports.note_unsummed();
