-- What finance decides about clicks whose campaign had no terms (docs/runbooks/unknown-campaigns.md).
CREATE TABLE billing.campaign_decision (
    decision_id      bigint      GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    -- Null: the decision is about all names with few clicks.
    campaign_id      bigint,
    -- Null: the clicks are written off.
    assigned_to      bigint,
    clicks           bigint      NOT NULL,
    first_day        date        NOT NULL,
    last_day         date        NOT NULL,
    decided_by       text        NOT NULL,
    reason           text        NOT NULL,
    decided_at       timestamptz NOT NULL DEFAULT now(),
    withdrawn_by     text,
    withdrawn_reason text,
    withdrawn_at     timestamptz
);

-- The days of the decisions in force. An assignment covers all clicks of its day, and a write-off only `clicks` of them.
CREATE TABLE billing.decided_day (
    campaign_id bigint NOT NULL,
    day         date   NOT NULL,
    decision_id bigint NOT NULL REFERENCES billing.campaign_decision,
    assigned_to bigint,
    clicks      bigint NOT NULL,
    PRIMARY KEY (campaign_id, day, decision_id)
);
CREATE UNIQUE INDEX decided_day_assigned ON billing.decided_day (day, campaign_id) WHERE assigned_to IS NOT NULL;

-- The assignments that a run has counted by, in the order of `from`. Its proofs need them after a withdrawal too.
ALTER TABLE billing.batch_run ADD COLUMN assignments jsonb NOT NULL DEFAULT '[]';

-- The run knew terms of the campaign that begin before the end of the day, so no backdating can change this row.
ALTER TABLE billing.batch_campaign_day ADD COLUMN knew_terms boolean NOT NULL DEFAULT false;
CREATE INDEX batch_campaign_day_unknown ON billing.batch_campaign_day (campaign_id, day) WHERE unbilled_cause = 'unknown_campaign';

-- The rows whose clicks the next run of their day bills, as far as terms that were dated back cover them.
CREATE VIEW billing.backdated_day AS
    SELECT campaign_id, day FROM billing.batch_campaign_day result JOIN catalog.backdating USING (campaign_id)
    WHERE unbilled_cause = 'unknown_campaign' AND NOT knew_terms AND day NOT IN (TABLE billing.expired_day) AND EXISTS (
        SELECT FROM catalog.campaign_terms WHERE campaign_id = result.campaign_id
            AND effective_from < (day + 1)::timestamp AT TIME ZONE 'UTC');

-- The final days that a decision or a backdating makes due again. A day stays due until its memos are final.
CREATE VIEW billing.redecided_day AS
    SELECT day FROM (
        SELECT DISTINCT ON (day) day, assignments FROM billing.batch_run WHERE state = 'final' ORDER BY day, revision DESC) run
    WHERE day NOT IN (TABLE billing.expired_day) AND (
        day IN (SELECT day FROM billing.backdated_day) OR day IN (SELECT day FROM billing.batch_run WHERE state = 'draft')
        OR ARRAY(SELECT ((one -> 'from')::bigint, (one -> 'to')::bigint) FROM jsonb_array_elements(assignments) one)
            <> ARRAY(SELECT (campaign_id, assigned_to) FROM billing.decided_day
                WHERE day = run.day AND assigned_to IS NOT NULL ORDER BY campaign_id));

-- The days of withdrawn assignments. Their clicks are open at once, although the day's results show them as billed until
-- its next run.
CREATE TABLE billing.withdrawn_day (
    campaign_id bigint NOT NULL,
    day         date   NOT NULL,
    assigned_to bigint NOT NULL,
    clicks      bigint NOT NULL,
    PRIMARY KEY (day, campaign_id, assigned_to)
);

-- The largest names without terms in the reports of the days that have no run yet. Finding them reads all sums of those
-- days, so they are kept here, and found again from `due_at` on.
CREATE TABLE billing.unknown_live (campaign_id bigint NOT NULL, campaign_text text, day date NOT NULL, clicks bigint NOT NULL);
CREATE TABLE billing.unknown_live_due (is_only boolean PRIMARY KEY CHECK (is_only), due_at timestamptz NOT NULL);
INSERT INTO billing.unknown_live_due VALUES (true, '-infinity');

-- The valid clicks that have no terms and no decision.
CREATE VIEW billing.unknown_day AS
    WITH counted AS (
        SELECT campaign_id, NULL::text AS campaign_text, day, clicks FROM billing.batch_campaign_day
        WHERE unbilled_cause = 'unknown_campaign' AND (campaign_id, day) NOT IN (TABLE billing.backdated_day)
        UNION ALL
        SELECT * FROM billing.unknown_live live WHERE day NOT IN (SELECT day FROM billing.batch_run) AND NOT EXISTS (
            SELECT FROM catalog.campaign_terms
            WHERE campaign_id = live.campaign_id AND effective_from < (day + 1)::timestamp AT TIME ZONE 'UTC')
        UNION ALL
        SELECT campaign_id, NULL, day, clicks FROM billing.withdrawn_day withdrawn
        WHERE (SELECT assignments FROM billing.batch_run WHERE day = withdrawn.day ORDER BY revision DESC LIMIT 1)
            @> jsonb_build_array(jsonb_build_object('from', campaign_id, 'to', assigned_to)))
    SELECT campaign_id, campaign_text, day, (counted.clicks - coalesce(decided.clicks, 0))::bigint AS clicks
    FROM counted LEFT JOIN (
        SELECT campaign_id, day, sum(clicks) AS clicks, count(assigned_to) > 0 AS is_assigned
        FROM billing.decided_day GROUP BY 1, 2) decided USING (campaign_id, day)
    WHERE is_assigned IS NOT TRUE AND counted.clicks > coalesce(decided.clicks, 0);

-- What the imported clicks of recent days will cost. The stream never counts them, so budgets take them from here.
CREATE TABLE billing.imported_spend (
    day           date   NOT NULL,
    campaign_id   bigint NOT NULL,
    -- Null: the amount is for the whole day. Otherwise it is the part of one local day of a daily budget.
    local_day     integer,
    amount_micros bigint NOT NULL CHECK (amount_micros > 0),
    -- The day's newest final run when the row was written, or 0, and the part of the amount that this run has billed.
    revision      integer NOT NULL,
    billed_micros bigint NOT NULL,
    version       bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY
);

-- Existing rows have passed the narrower check.
ALTER TABLE billing.reconciliation
    DROP CONSTRAINT reconciliation_cause_check,
    ADD CONSTRAINT reconciliation_cause_check CHECK (cause IN ('late', 'skipped', 'imported', 'assigned', 'collision', 'duplicate',
        'invalid', 'budget_cap', 'stopped', 'unknown_campaign', 'currency_changed', 'stream_pending', 'unexplained')) NOT VALID;

-- The stream has not charged a campaign for the clicks that are assigned to it.
CREATE OR REPLACE FUNCTION billing.billed_late_of(of_day date)
RETURNS TABLE (campaign_id bigint, currency char(3), amount_micros bigint) LANGUAGE sql STABLE SET jit = off AS $$
    WITH delay AS MATERIALIZED (
        SELECT from_time, to_time FROM billing.region_delay
        WHERE to_time > of_day::timestamp AT TIME ZONE 'UTC' AND from_time < (of_day + 1)::timestamp AT TIME ZONE 'UTC'),
    counted AS (
        SELECT campaign_id, clicks, stream_clicks, true AS is_one_sided,
            cause IN ('imported', 'assigned', 'duplicate') OR cause = 'late' AND NOT EXISTS (TABLE delay) AS is_unpaid
        FROM billing.reconciliation
        WHERE day = of_day AND scope = 'campaign' AND cause NOT IN ('budget_cap', 'stopped', 'unknown_campaign', 'currency_changed')
        UNION ALL
        SELECT campaign_id, undelayed_late_clicks, 0, false, true FROM billing.reconciled_amount
        WHERE day = of_day AND undelayed_late_clicks > 0 AND EXISTS (TABLE delay)
        UNION ALL
        SELECT campaign_id, clicks, 0, false, true FROM billing.reconciliation
        WHERE day = of_day AND scope = 'ad_minute' AND cause = 'late' AND EXISTS (TABLE delay)
            AND EXISTS (SELECT FROM billing.reconciled_amount WHERE day = of_day AND undelayed_late_clicks IS NULL)
            AND NOT EXISTS (SELECT FROM delay WHERE minute + interval '1 minute' > from_time AND minute < to_time)),
    campaign AS (
        SELECT campaign_id, max(stream_clicks) AS streamed, sum(clicks) FILTER (WHERE is_one_sided) AS one_sided,
            sum(clicks) FILTER (WHERE is_unpaid) AS unpaid
        FROM counted GROUP BY 1)
    SELECT campaign_id, currency, greatest(0, least(batch_micros, cost) - (batch_micros - billed_micros))::bigint
    FROM campaign JOIN billing.reconciled_amount USING (campaign_id), LATERAL (
        SELECT CASE WHEN unpaid = one_sided THEN counted_micros
            ELSE div(batch_micros * unpaid, greatest(1, streamed + one_sided)) END AS cost) priced
    WHERE day = of_day AND currency IS NOT NULL AND unpaid > 0
$$;
