-- Edition 5 of the billing policy (docs/guides/billing.md). Existing terms keep the earlier rules, so final days stay as they are.

ALTER TABLE catalog.campaign_terms
    -- The campaign has been stopped for so long that these terms give their clicks away.
    ADD COLUMN is_stopped boolean NOT NULL DEFAULT false,
    -- A first daily budget also counts what its local day has cost before it.
    ADD COLUMN counts_whole_day boolean NOT NULL DEFAULT false;
ALTER TABLE catalog.campaign_terms ALTER COLUMN counts_whole_day SET DEFAULT true;

-- Existing rows have passed the narrower checks.
ALTER TABLE billing.batch_campaign_day
    DROP CONSTRAINT batch_campaign_day_unbilled_cause_check,
    ADD CONSTRAINT batch_campaign_day_unbilled_cause_check
        CHECK (unbilled_cause IN ('budget_cap', 'stopped', 'unknown_campaign', 'currency_changed')) NOT VALID;
ALTER TABLE billing.reconciliation
    DROP CONSTRAINT reconciliation_cause_check,
    ADD CONSTRAINT reconciliation_cause_check CHECK (cause IN ('late', 'skipped', 'imported', 'collision', 'duplicate',
        'invalid', 'budget_cap', 'stopped', 'unknown_campaign', 'currency_changed', 'stream_pending', 'unexplained')) NOT VALID;

-- The rule is unchanged. It leaves the new cause out, as it does the other clicks that are given away.
CREATE OR REPLACE FUNCTION billing.billed_late_of(of_day date)
RETURNS TABLE (campaign_id bigint, currency char(3), amount_micros bigint) LANGUAGE sql STABLE SET jit = off AS $$
    WITH delay AS MATERIALIZED (
        SELECT from_time, to_time FROM billing.region_delay
        WHERE to_time > of_day::timestamp AT TIME ZONE 'UTC' AND from_time < (of_day + 1)::timestamp AT TIME ZONE 'UTC'),
    counted AS (
        SELECT campaign_id, clicks, stream_clicks, true AS is_one_sided,
            cause IN ('imported', 'duplicate') OR cause = 'late' AND NOT EXISTS (TABLE delay) AS is_unpaid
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
