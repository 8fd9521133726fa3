-- Tasks write nightly verdicts straight into the archive, and budgets get their sums (docs/guides/budgets.md).

-- What the nightly verdicts on a day's clicks give back, beyond the credits of the topic `verdicts`. It may be negative.
ALTER TABLE billing.billed_late_day
    ADD COLUMN credited_clicks bigint NOT NULL DEFAULT 0,
    ADD COLUMN credited_micros bigint NOT NULL DEFAULT 0;

ALTER TABLE billing.billed_late_total
    ADD COLUMN credited_clicks bigint  NOT NULL DEFAULT 0,
    ADD COLUMN credited_micros numeric NOT NULL DEFAULT 0,
    -- All credited clicks happened earlier. Null for a campaign that never had a credit.
    ADD COLUMN credited_before timestamptz;

-- The nightly verdicts below this offset need no further copy on the topic `verdicts`.
CREATE TABLE billing.published_verdicts (
    is_only   boolean PRIMARY KEY DEFAULT true CHECK (is_only),
    offset_to bigint  NOT NULL DEFAULT 0
);
INSERT INTO billing.published_verdicts DEFAULT VALUES;

-- Nightly verdicts have the generation 2147483646, which is no topic. A restore by release 0.2.0 records it as one, and
-- the next topic would then get the generation of imports.
DELETE FROM billing.log_generation WHERE generation = 2147483646;
CREATE FUNCTION billing.skip_generation() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NULL; END $$;
CREATE TRIGGER only_topics BEFORE INSERT ON billing.log_generation
    FOR EACH ROW WHEN (NEW.generation = 2147483646) EXECUTE FUNCTION billing.skip_generation();

-- The campaign's late clicks in minutes outside billing.region_delay. Null if release 0.2.0 has reconciled the day.
ALTER TABLE billing.reconciled_amount ADD COLUMN undelayed_late_clicks bigint;

-- The rule is unchanged. It now reads the differences of windows only for a day that release 0.2.0 has reconciled.
CREATE OR REPLACE FUNCTION billing.billed_late_of(of_day date)
RETURNS TABLE (campaign_id bigint, currency char(3), amount_micros bigint) LANGUAGE sql STABLE SET jit = off AS $$
    WITH delay AS MATERIALIZED (
        SELECT from_time, to_time FROM billing.region_delay
        WHERE to_time > of_day::timestamp AT TIME ZONE 'UTC' AND from_time < (of_day + 1)::timestamp AT TIME ZONE 'UTC'),
    counted AS (
        SELECT campaign_id, clicks, stream_clicks, true AS is_one_sided,
            cause IN ('imported', 'duplicate') OR cause = 'late' AND NOT EXISTS (TABLE delay) AS is_unpaid
        FROM billing.reconciliation
        WHERE day = of_day AND scope = 'campaign' AND cause NOT IN ('budget_cap', 'unknown_campaign', 'currency_changed')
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
