-- A billed day is handed over to the budgets (docs/guides/budgets.md). These tables have what a Raft group takes over.

-- The newest run of each day.
CREATE TABLE billing.accounted_day (
    day           date    PRIMARY KEY,
    -- A run of the day is final, or was computed after the day's windows were final. That stays true when a clock is
    -- corrected or the allowed lateness grows, because the budgets have the day's bill by then.
    is_billed     boolean NOT NULL,
    -- The run has read the day's clicks of this import and of all earlier ones; 0 for none.
    newest_import bigint  NOT NULL,
    -- The id of the raw topic, and for each shard from 0 on the offset below which the run has read every click of the
    -- day. The offsets are null if they are not known.
    log_id        text,
    read_to       bigint[],
    -- Release 0.4.0 or an earlier one has run the day.
    is_derived    boolean NOT NULL DEFAULT false,
    -- Another day's bill has fallen since the run, so clicks that the run gave away may fit their budget now.
    has_room      boolean NOT NULL DEFAULT false
);
CREATE INDEX batch_campaign_day_capped ON billing.batch_campaign_day (campaign_id, day) WHERE unbilled_cause = 'budget_cap';
CREATE INDEX accounted_day_unbilled ON billing.accounted_day (day) WHERE NOT is_billed;
CREATE VIEW billing.day_with_room AS SELECT day FROM billing.accounted_day WHERE has_room EXCEPT TABLE billing.expired_day;

-- The figures of that run for each campaign: see `Amounts` in proto/src/account.rs.
CREATE TABLE billing.day_account (
    day               date    NOT NULL,
    campaign_id       bigint  NOT NULL,
    currency          char(3) NOT NULL,
    billed_micros     bigint  NOT NULL,
    gross_micros      bigint  NOT NULL,
    late_micros       bigint  NOT NULL,
    given_back_micros bigint  NOT NULL,
    given_back_clicks bigint  NOT NULL,
    PRIMARY KEY (day, campaign_id, currency)
);

-- Their sums over all days, including the days that do not count as billed.
CREATE TABLE billing.account_total (
    campaign_id       bigint  NOT NULL,
    currency          char(3) NOT NULL,
    billed_micros     numeric NOT NULL,
    gross_micros      numeric NOT NULL,
    late_micros       numeric NOT NULL,
    given_back_micros numeric NOT NULL,
    given_back_clicks numeric NOT NULL,
    PRIMARY KEY (campaign_id, currency)
);

-- The lines of the recent accounts, each with what it bills.
CREATE TABLE billing.billed_lines (
    day         date    NOT NULL,
    campaign_id bigint  NOT NULL,
    currency    char(3) NOT NULL,
    lines       jsonb   NOT NULL,
    PRIMARY KEY (day, campaign_id, currency)
);

-- The lines of imported clicks. `import_id` is the newest import that a row has clicks of.
CREATE TABLE billing.imported_lines (
    day         date    NOT NULL,
    campaign_id bigint  NOT NULL,
    currency    char(3) NOT NULL,
    import_id   bigint  NOT NULL,
    lines       jsonb   NOT NULL,
    PRIMARY KEY (day, campaign_id, currency, import_id)
);

-- The days whose imported lines may be out of date.
CREATE TABLE billing.unpriced_day (
    id  bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    day date   NOT NULL
);

-- Changes with the accounts and the imported lines. It follows the clock, so a database that was restored repeats none.
CREATE TABLE billing.accounts_version (
    is_only boolean PRIMARY KEY DEFAULT true CHECK (is_only),
    version bigint  NOT NULL DEFAULT 0
);
INSERT INTO billing.accounts_version DEFAULT VALUES;

CREATE FUNCTION billing.change_accounts_version() RETURNS void LANGUAGE sql AS $$
    UPDATE billing.accounts_version SET version = greatest(version + 1, (extract(epoch FROM now()) * 1000000)::bigint)
$$;

-- Adds the accounts of these days to the totals (sign 1), or takes them off (sign -1).
CREATE FUNCTION billing.add_accounts(days date[], sign integer) RETURNS void LANGUAGE sql SET jit = off AS $$
    INSERT INTO billing.account_total AS total
        SELECT campaign_id, currency, sign * sum(billed_micros), sign * sum(gross_micros), sign * sum(late_micros),
            sign * sum(given_back_micros), sign * sum(given_back_clicks)
        FROM billing.day_account WHERE day = ANY (days) GROUP BY 1, 2
    ON CONFLICT (campaign_id, currency) DO UPDATE SET billed_micros = total.billed_micros + excluded.billed_micros,
        gross_micros = total.gross_micros + excluded.gross_micros, late_micros = total.late_micros + excluded.late_micros,
        given_back_micros = total.given_back_micros + excluded.given_back_micros,
        given_back_clicks = total.given_back_clicks + excluded.given_back_clicks
$$;

CREATE FUNCTION billing.delete_accounts(days date[]) RETURNS void LANGUAGE sql AS $$
    SELECT billing.add_accounts(days, -1);
    DELETE FROM billing.day_account WHERE day = ANY (days);
    DELETE FROM billing.billed_lines WHERE day = ANY (days);
    DELETE FROM billing.accounted_day accounted
    WHERE day = ANY (days) AND NOT EXISTS (SELECT FROM billing.batch_run WHERE day = accounted.day);
$$;

-- Whether a run at this time had all clicks that the day's windows accept.
CREATE FUNCTION billing.is_after_windows(day date, at timestamptz) RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT at >= (day + 1)::timestamp AT TIME ZONE 'UTC' + coalesce(max(allowed_lateness_ms), 0) * interval '1 ms'
    FROM catalog.terms_export
$$;

-- Records the newest runs of these days. Imports finish in the order of their ids, so one id tells which a run has read.
CREATE FUNCTION billing.note_runs(days date[]) RETURNS void LANGUAGE sql SET jit = off AS $$
    INSERT INTO billing.accounted_day (day, is_billed, newest_import)
        SELECT day, state = 'final' OR billing.is_after_windows(day, computed_at), (
            SELECT coalesce(max(import_id), 0) FROM billing.archive_manifest JOIN billing.import_file USING (file)
            WHERE event_days @> ARRAY[run.day] AND billing.first_name(file) IN (SELECT unnest(run.files)))
        FROM unnest(days) AS noted, LATERAL (SELECT * FROM billing.batch_run WHERE day = noted ORDER BY revision DESC LIMIT 1) run
    ON CONFLICT (day) DO UPDATE
        SET is_billed = accounted_day.is_billed OR excluded.is_billed, newest_import = excluded.newest_import;
    -- A draft of an open day is no bill. Its imports are priced again, so that budgets get its verdicts and its terms.
    INSERT INTO billing.unpriced_day (day) SELECT day FROM billing.accounted_day
        WHERE day = ANY (days) AND NOT is_billed AND EXISTS (
            SELECT FROM billing.archive_manifest JOIN billing.import_file USING (file) WHERE event_days @> ARRAY[day]);
    SELECT billing.change_accounts_version();
$$;

-- Release 0.4.0 writes no accounts, so they are derived from its results. What is billed and the gross amount are exact.
-- Late clicks are known once the day is final and reconciled. Of the clicks that verdicts have made invalid, the results
-- tell only the sophisticated ones, and the nightly credit only those of nightly verdicts.
-- The run has read each shard of its newest topic up to the end of its last file. Generations from 2147483646 on are no topics.
CREATE FUNCTION billing.derive_accounts(days date[]) RETURNS void LANGUAGE sql SET jit = off AS $$
    SELECT billing.delete_accounts(days);
    INSERT INTO billing.day_account
        SELECT day, campaign_id, currency, least(billed, 9223372036854775807), least(gross, 9223372036854775807),
            least(billed, coalesce(amount_micros, 0)), least(greatest(judged_micros, credited_micros), 9223372036854775807),
            greatest(judged_clicks, credited_clicks)
        FROM (
            SELECT day, campaign_id, currency, sum(amount_micros) AS billed, sum(clicks * price_micros::numeric) AS gross,
                sum(sophisticated_clicks * price_micros::numeric) AS judged_micros, sum(sophisticated_clicks) AS judged_clicks
            FROM billing.batch_campaign_day WHERE day = ANY (days) AND currency IS NOT NULL AND price_micros IS NOT NULL
            GROUP BY 1, 2, 3) result
        LEFT JOIN (SELECT * FROM billing.billed_late_day WHERE day = ANY (days)) late USING (day, campaign_id, currency);
    SELECT billing.add_accounts(days, 1);
    SELECT billing.note_runs(days);
    UPDATE billing.accounted_day accounted SET is_derived = true, (log_id, read_to) = (
        WITH read AS (
            SELECT log_generation, shard, max(offset_to) AS offset_to FROM billing.stored_file
            WHERE stream = 'clicks' AND log_generation < 2147483646 AND billing.first_name(file) = ANY (
                (SELECT files FROM billing.batch_run WHERE day = accounted.day ORDER BY revision DESC LIMIT 1)::text[])
            GROUP BY 1, 2),
        newest AS (SELECT * FROM read WHERE log_generation = (SELECT max(log_generation) FROM read))
        SELECT (SELECT log_id FROM billing.log_generation
                WHERE stream = 'clicks' AND generation = (SELECT max(log_generation) FROM read)),
            array_agg(coalesce(offset_to, 0) ORDER BY shard)
        FROM generate_series(0, (SELECT max(shard) FROM newest)) AS shard LEFT JOIN newest USING (shard))
    WHERE day = ANY (days);
$$;

-- It runs at the commit, when the results are complete. A run that writes its own accounts sets `clicktally.has_accounts`.
CREATE FUNCTION billing.follow_run() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    days constant date[] := ARRAY[coalesce(NEW.day, OLD.day)];
BEGIN
    IF TG_OP = 'UPDATE' AND EXISTS (SELECT FROM billing.accounted_day WHERE day = NEW.day AND NOT is_derived) THEN
        PERFORM billing.note_runs(days);
    ELSIF current_setting('clicktally.has_accounts', true) IS DISTINCT FROM 'on' THEN
        PERFORM billing.derive_accounts(days);
    END IF;
    RETURN NULL;
END $$;

CREATE FUNCTION billing.note_unpriced_days() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO billing.unpriced_day (day) SELECT DISTINCT unnest(event_days)
        FROM billing.import_file JOIN billing.archive_manifest USING (file) WHERE import_id = NEW.id;
    RETURN NULL;
END $$;

-- The triggers come first: their locks keep other sessions from changing a day until its rows are in place.
CREATE CONSTRAINT TRIGGER accounted AFTER INSERT OR DELETE OR UPDATE OF state ON billing.batch_run
    DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION billing.follow_run();
CREATE TRIGGER unpriced AFTER UPDATE OF state ON billing.import_run FOR EACH ROW EXECUTE FUNCTION billing.note_unpriced_days();

SELECT billing.derive_accounts(ARRAY(SELECT DISTINCT day FROM billing.batch_run));
INSERT INTO billing.unpriced_day (day)
    SELECT DISTINCT day FROM billing.counted_file JOIN billing.import_file USING (file)
        CROSS JOIN unnest(event_days) AS day LEFT JOIN billing.accounted_day USING (day)
    WHERE is_billed IS NOT TRUE OR import_id > newest_import;
