-- Budgets count late and imported clicks once they are billed (docs/guides/budgets.md).

-- A secondary region lagged so far in this span that budgets may have paid for its late clicks on arrival.
CREATE TABLE billing.region_delay (
    region    text        NOT NULL REFERENCES billing.region,
    from_time timestamptz NOT NULL,
    to_time   timestamptz NOT NULL,
    PRIMARY KEY (region, from_time)
);

-- Budgets pay only at a lag beyond the allowed lateness. Half of it leaves room for clocks that differ.
-- The lag is measured from the previous row, so a delay is also found if PostgreSQL was down meanwhile.
CREATE FUNCTION billing.note_region_delay() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    -- A newly listed region is complete to 1970, and has delayed no day that is final already.
    since constant timestamptz := greatest(least(OLD.complete_to, NEW.complete_to),
        (SELECT (max(day) + 1)::timestamp AT TIME ZONE 'UTC' FROM billing.batch_run WHERE state = 'final'));
    lateness_ms constant bigint := (SELECT coalesce(min(allowed_lateness_ms), 0) FROM catalog.terms_export);
BEGIN
    IF (OLD.unlisted_at IS NULL OR NEW.unlisted_at IS NULL) AND since < now() - lateness_ms * interval '0.5 ms' THEN
        UPDATE billing.region_delay SET to_time = greatest(to_time, now())
            WHERE region = NEW.name AND since BETWEEN from_time AND to_time;
        IF NOT FOUND THEN
            INSERT INTO billing.region_delay VALUES (NEW.name, since, now());
        END IF;
    END IF;
    RETURN NULL;
END $$;

CREATE TRIGGER delayed AFTER INSERT OR UPDATE ON billing.region FOR EACH ROW EXECUTE FUNCTION billing.note_region_delay();
-- Earlier delays were not recorded.
INSERT INTO billing.region_delay SELECT name, 'epoch', coalesce(unlisted_at, now()) FROM billing.region;

-- What the reconciled run of a day bills for late and imported clicks that no budget has paid for.
--
-- A copy that the stream has counted in another window is taken off. Clicks that differ for other causes are left out:
-- verdicts credit budgets by themselves. Beside those, the price is the average of the campaign's day.
-- What the day gives away is taken off first, because the stream has charged its own clicks in full.
CREATE FUNCTION billing.billed_late_of(of_day date)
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
        SELECT campaign_id, clicks, 0, false, true FROM billing.reconciliation
        WHERE day = of_day AND scope = 'ad_minute' AND cause = 'late' AND EXISTS (TABLE delay)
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

-- The same, as of the newest run of each day that was both final and reconciled. Most campaigns have no row.
CREATE TABLE billing.billed_late_day (
    day           date    NOT NULL,
    campaign_id   bigint  NOT NULL,
    currency      char(3) NOT NULL,
    amount_micros bigint  NOT NULL CHECK (amount_micros >= 0),
    PRIMARY KEY (day, campaign_id, currency)
);

-- Its sum over all days. The leader of each group copies it into replicated state.
CREATE TABLE billing.billed_late_total (
    campaign_id   bigint  NOT NULL,
    currency      char(3) NOT NULL,
    amount_micros numeric NOT NULL,
    -- Grows with each change. It follows the clock, so a database that was restored repeats none.
    version       bigint  NOT NULL,
    PRIMARY KEY (campaign_id, currency)
);
CREATE INDEX billed_late_total_version ON billing.billed_late_total (version);

CREATE FUNCTION billing.note_billed_late(of_day date) RETURNS void LANGUAGE plpgsql SET jit = off AS $$
BEGIN
    -- Of a finalisation and a reconciliation at the same time, the second sees the first. Readers do not wait.
    LOCK TABLE billing.billed_late_total IN SHARE ROW EXCLUSIVE MODE;
    IF NOT EXISTS (SELECT FROM billing.reconciled_day reconciled JOIN billing.batch_run run USING (day, revision)
        WHERE day = of_day AND state = 'final' AND run.bill_sha256 IS NOT DISTINCT FROM reconciled.bill_sha256) THEN
        RETURN;
    END IF;
    WITH changed AS (
        SELECT campaign_id, currency, coalesce(billed.amount_micros, 0) AS amount, coalesce(noted.amount_micros, 0) AS former
        FROM billing.billed_late_of(of_day) billed
        FULL JOIN (SELECT * FROM billing.billed_late_day WHERE day = of_day) noted USING (campaign_id, currency)
        WHERE coalesce(billed.amount_micros, 0) <> coalesce(noted.amount_micros, 0)),
    replaced AS (
        INSERT INTO billing.billed_late_day SELECT of_day, campaign_id, currency, amount FROM changed
        ON CONFLICT (day, campaign_id, currency) DO UPDATE SET amount_micros = excluded.amount_micros)
    INSERT INTO billing.billed_late_total AS total
        SELECT campaign_id, currency, amount - former, (
            SELECT greatest(max(version) + 1, (extract(epoch FROM now()) * 1000000)::bigint) FROM billing.billed_late_total)
        FROM changed
        ON CONFLICT (campaign_id, currency)
        DO UPDATE SET amount_micros = total.amount_micros + excluded.amount_micros, version = excluded.version;
END $$;

CREATE FUNCTION billing.follow_billed_late() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    PERFORM billing.note_billed_late(NEW.day);
    RETURN NULL;
END $$;

-- The triggers come first: their locks keep other sessions from changing a day until the totals are in place.
CREATE TRIGGER billed_late AFTER UPDATE OF state ON billing.batch_run
    FOR EACH ROW EXECUTE FUNCTION billing.follow_billed_late();
CREATE TRIGGER billed_late AFTER INSERT OR UPDATE OF revision ON billing.reconciled_day
    FOR EACH ROW EXECUTE FUNCTION billing.follow_billed_late();

INSERT INTO billing.billed_late_day
    SELECT day, billed.* FROM billing.reconciled_day reconciled JOIN billing.batch_run run USING (day, revision),
        billing.billed_late_of(day) billed
    WHERE state = 'final' AND run.bill_sha256 IS NOT DISTINCT FROM reconciled.bill_sha256 AND billed.amount_micros > 0;
INSERT INTO billing.billed_late_total SELECT campaign_id, currency, sum(amount_micros), 1 FROM billing.billed_late_day GROUP BY 1, 2;
