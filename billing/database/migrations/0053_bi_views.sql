-- Views for BI tools (docs/reference/views.md), under the row-level security of the reports.

CREATE OR REPLACE FUNCTION catalog.readable_reports() RETURNS SETOF regclass LANGUAGE sql STABLE AS $$
    VALUES ('reports.ad_minute'::regclass), ('reports.ad_hour'), ('reports.ad_day'), ('reports.campaign_hour'),
        ('reports.campaign_day'), ('catalog.campaign_terms'), ('billing.issued_invoice')
$$;

ALTER TABLE catalog.campaign_terms ENABLE ROW LEVEL SECURITY;
CREATE POLICY "all rows" ON catalog.campaign_terms USING (true);
ALTER TABLE billing.issued_invoice ENABLE ROW LEVEL SECURITY;
CREATE POLICY "all rows" ON billing.issued_invoice USING (true);

-- Every row of a BI view starts from one of these, which apply the grants and policies of the role that asks. Names and
-- payments are then looked up with the owner's rights. So a BI view must be a security barrier: otherwise a reader's
-- condition could run on the look-ups of other advertisers, and quote them in an error.
CREATE VIEW catalog.own_terms WITH (security_invoker) AS TABLE catalog.campaign_terms;
CREATE VIEW catalog.own_ad_minute WITH (security_invoker) AS TABLE reports.ad_minute;
CREATE VIEW catalog.own_ad_hour WITH (security_invoker) AS TABLE reports.ad_hour;
CREATE VIEW catalog.own_ad_day WITH (security_invoker) AS TABLE reports.ad_day;
CREATE VIEW catalog.own_campaign_day WITH (security_invoker) AS TABLE reports.campaign_day;
CREATE VIEW catalog.own_invoice WITH (security_invoker) AS TABLE billing.issued_invoice;

CREATE FUNCTION catalog.units(micros numeric) RETURNS numeric LANGUAGE sql IMMUTABLE PARALLEL SAFE RETURN micros * 0.000001;

CREATE VIEW catalog.named_campaign AS
    SELECT campaign_id AS id, coalesce(campaign_text.text, campaign_id::text) AS campaign_id, terms.name AS campaign_name,
        coalesce(advertiser_text.text, advertiser_id::text) AS advertiser_id, advertiser.name AS advertiser_name,
        currency::text, cost_per_click_micros, budget_micros
    FROM (SELECT DISTINCT ON (campaign_id) * FROM catalog.own_terms ORDER BY campaign_id, revision DESC) terms
    LEFT JOIN catalog.advertiser USING (advertiser_id)
    LEFT JOIN catalog.id_text campaign_text ON campaign_text.id = campaign_id
    LEFT JOIN catalog.id_text advertiser_text ON advertiser_text.id = advertiser_id;

-- Hours and days up to now: the sums, and what is not rolled up yet. A day is billed only after it is rolled up.
CREATE VIEW catalog.current_ad_hour AS
    SELECT begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, clicks,
        invalid_clicks, spend_micros::numeric, unbilled_micros, given_away_micros
    FROM catalog.own_ad_hour
    UNION ALL
    SELECT date_trunc('hour', minute, 'UTC'), campaign_id, ad_id, device_type, country, region, ad_format,
        max(campaign_text), max(ad_text), sum(clicks)::bigint, sum(invalid_clicks)::bigint, sum(spend_micros), NULL, NULL
    FROM catalog.own_ad_minute WHERE minute >= (SELECT before FROM reports.rolled_up WHERE level = 'hour')
    GROUP BY 1, 2, 3, 4, 5, 6, 7;

CREATE VIEW catalog.recent_ad_day AS
    SELECT date_trunc('day', begins, 'UTC') AS begins, campaign_id, ad_id, device_type, country, region, ad_format,
        max(campaign_text) AS campaign_text, max(ad_text) AS ad_text, sum(clicks)::bigint AS clicks,
        sum(invalid_clicks)::bigint AS invalid_clicks, sum(spend_micros) AS spend_micros,
        NULL::bigint AS unbilled_micros, NULL::bigint AS given_away_micros
    FROM catalog.current_ad_hour WHERE begins >= (SELECT before FROM reports.rolled_up WHERE level = 'day')
    GROUP BY 1, 2, 3, 4, 5, 6, 7;

CREATE VIEW catalog.current_ad_day AS
    SELECT begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, clicks,
        invalid_clicks, spend_micros::numeric, unbilled_micros, given_away_micros
    FROM catalog.own_ad_day
    UNION ALL TABLE catalog.recent_ad_day;

CREATE VIEW catalog.current_campaign_day AS
    SELECT begins, campaign_id, campaign_text, clicks, invalid_clicks,
        CASE WHEN unique_users > clicks THEN clicks ELSE unique_users END AS unique_users,
        spend_micros::numeric, unbilled_micros, given_away_micros
    FROM catalog.own_campaign_day
    UNION ALL
    SELECT begins, campaign_id, max(campaign_text), sum(clicks)::bigint, sum(invalid_clicks)::bigint, NULL,
        sum(spend_micros), NULL, NULL
    FROM catalog.recent_ad_day GROUP BY 1, 2;

CREATE VIEW reports.bi_campaigns WITH (security_barrier) AS
    SELECT campaign_id, campaign_name, advertiser_id, advertiser_name, currency,
        catalog.units(cost_per_click_micros) AS price_per_click, catalog.units(budget_micros) AS budget
    FROM catalog.named_campaign;

DO $$
DECLARE
    -- The name of the view, its source, and the columns that it has besides those of all three.
    counts constant text := $view$
        CREATE VIEW reports.%1$I WITH (security_barrier) AS
            SELECT (begins AT TIME ZONE 'UTC')::date AS day, begins,
                coalesce(nullif(campaign_text, ''), named.campaign_id, sums.campaign_id::text) AS campaign_id,
                campaign_name, advertiser_id, advertiser_name, currency, %3$s, clicks, invalid_clicks,
                catalog.units(spend_micros) AS spend,
                CASE WHEN billed.day IS NOT NULL THEN catalog.units(spend_micros - unbilled_micros) END AS billed,
                CASE WHEN billed.day IS NOT NULL THEN catalog.units(given_away_micros) END AS given_away
            FROM catalog.%2$I sums
            LEFT JOIN catalog.named_campaign named ON named.id = sums.campaign_id
            LEFT JOIN reports.billed_day billed ON billed.day = (begins AT TIME ZONE 'UTC')::date
    $view$;
    of_ads constant text := $columns$
        coalesce(nullif(ad_text, ''), ad_id::text) AS ad_id,
        coalesce(nullif(device_type, ''), 'none') AS device_type, coalesce(nullif(country, ''), 'none') AS country,
        coalesce(nullif(region, ''), 'none') AS region, coalesce(nullif(ad_format, ''), 'none') AS ad_format
    $columns$;
BEGIN
    EXECUTE format(counts, 'bi_campaign_days', 'current_campaign_day', 'unique_users');
    EXECUTE format(counts, 'bi_ad_days', 'current_ad_day', of_ads);
    EXECUTE format(counts, 'bi_ad_hours', 'current_ad_hour', of_ads);
END $$;

CREATE VIEW catalog.signed_invoice AS
    SELECT issued.*, coalesce(closed.state, 'open') AS state, CASE kind WHEN 'invoice' THEN 1 ELSE -1 END AS sign
    FROM catalog.own_invoice issued LEFT JOIN billing.closed_invoice closed USING (number);

CREATE VIEW reports.bi_invoices WITH (security_barrier) AS
    SELECT number, kind, state, content ->> 'account' AS advertiser_id, content #>> '{buyer,name}' AS advertiser_name,
        currency::text, first_day, last_day, issued_on, due_on, corrects,
        catalog.units(sign * payable_micros - tax_micros) AS net, catalog.units(tax_micros) AS tax,
        catalog.units(sign * payable_micros) AS payable, catalog.units(sign * open_micros) AS outstanding
    FROM catalog.signed_invoice JOIN billing.invoice_balance USING (number),
    LATERAL (
        SELECT coalesce(-sum(amount_micros), 0) AS tax_micros FROM billing.ledger_entry
        WHERE transaction_id = number AND account = 'tax_payable'
    ) taxed;

CREATE VIEW reports.bi_invoice_lines WITH (security_barrier) AS
    SELECT number, line, kind, state, content ->> 'account' AS advertiser_id, currency::text,
        item ->> 'campaign_id' AS campaign_id, item ->> 'name' AS campaign_name,
        (item ->> 'from')::date AS first_day, (item ->> 'to')::date AS last_day, item ->> 'cause' AS cause,
        billable_clicks, price_per_click, billable_clicks * price_per_click AS amount
    FROM catalog.signed_invoice, jsonb_array_elements(content -> 'lines') WITH ORDINALITY AS lines (item, line),
    LATERAL (
        SELECT sign * (item #>> '{clicks,billable}')::bigint AS billable_clicks,
            catalog.units((item ->> 'price_micros')::numeric) AS price_per_click
    ) priced;

-- `clicktally query` takes its tables from this view, and readers are granted those that it lists.
CREATE VIEW reports.bi_columns AS
    SELECT relname::text AS view_name, attnum::bigint AS position, attname::text AS column_name,
        format_type(atttypid, NULL) AS data_type, col_description(attrelid, attnum) AS description
    FROM pg_class JOIN pg_attribute ON attrelid = pg_class.oid
    WHERE relnamespace = 'reports'::regnamespace AND attnum > 0 AND relname IN (
        'bi_campaigns', 'bi_campaign_days', 'bi_ad_days', 'bi_ad_hours', 'bi_invoices', 'bi_invoice_lines', 'bi_columns'
    );

COMMENT ON VIEW reports.bi_campaigns IS 'One row for each campaign, with its newest terms.';
COMMENT ON VIEW reports.bi_campaign_days IS 'Clicks and amounts of each campaign by UTC day, including today.';
COMMENT ON VIEW reports.bi_ad_days IS 'Clicks and amounts by UTC day, campaign, ad and dimensions, including today.';
COMMENT ON VIEW reports.bi_ad_hours IS 'Clicks and amounts by hour, campaign, ad and dimensions, including this hour.';
COMMENT ON VIEW reports.bi_invoices IS 'Numbered invoices and credit notes. Leave out the state void when you sum them.';
COMMENT ON VIEW reports.bi_invoice_lines IS 'The lines of bi_invoices. Leave out the state void when you sum them.';
COMMENT ON VIEW reports.bi_columns IS 'The columns of the views for BI tools, with their meanings.';

-- A name means the same in every view.
DO $$
BEGIN
    EXECUTE (
        SELECT string_agg(format('COMMENT ON COLUMN reports.%I.%I IS %L', view_name, column_name, meaning), ';')
        FROM reports.bi_columns JOIN (VALUES
            ('day', 'The UTC day of the clicks.'),
            ('begins', 'The start of the hour or day. Filter on it to read large views quickly.'),
            ('campaign_id', 'The id of the campaign, as in the API.'),
            ('campaign_name', 'The current name; on an invoice, the printed one. Null for a campaign without terms.'),
            ('advertiser_id', 'The id of the advertiser that owns the campaign now, or that got the invoice.'),
            ('advertiser_name', 'The current name; on an invoice, the printed one. Null for an unregistered advertiser.'),
            ('currency', 'The ISO 4217 code of the amounts in this row. Sum amounts of one currency only.'),
            ('price_per_click', 'The price of one valid click, before tax.'),
            ('budget', 'The total budget of the campaign, before tax.'),
            ('ad_id', 'The id of the ad, as in the API.'),
            ('device_type', 'The kind of device; none if the clicks name none, other for an unknown value.'),
            ('country', 'The ISO 3166-1 code; none if the clicks name none, other for an unknown value.'),
            ('region', 'The region within the country; none if the clicks name none, other for an unknown value.'),
            ('ad_format', 'The format of the ad; none if the clicks name none, other for an unknown value.'),
            ('unique_users', 'An estimate of the distinct users. Do not sum it. Null until the day is complete.'),
            ('clicks', 'Valid clicks, each once (total net clicks).'),
            ('invalid_clicks', 'General and sophisticated invalid clicks. They are not billed.'),
            ('spend', 'The valid clicks at their prices, before any budget cap. It can exceed what is billed.'),
            ('billed', 'What finalised billing charges, with corrections, before tax. Null until the day is billed.'),
            ('given_away', 'The price of valid clicks beyond a budget, which are free. Null until the day is billed.'),
            ('number', 'The number of the invoice or credit note.'),
            ('kind', 'invoice or credit_note. The amounts and clicks of a credit note are negative.'),
            ('state', 'open, paid or void. Another invoice bills the clicks of a void one.'),
            ('first_day', 'The first day of the period.'),
            ('last_day', 'The last day of the period, inclusive.'),
            ('issued_on', 'The date of the invoice.'),
            ('due_on', 'The day by which it is to be paid.'),
            ('corrects', 'The number of the invoice that this credit note corrects.'),
            ('net', 'The total before tax, rounded as on the invoice.'),
            ('tax', 'The tax on the net total.'),
            ('payable', 'The total with tax.'),
            ('outstanding', 'What remains after payments and set-offs.'),
            ('line', 'The position on the invoice, from 1.'),
            ('cause', 'Why the clicks are free, or what the line corrects.'),
            ('billable_clicks', 'The clicks that the line charges at its price.'),
            ('amount', 'billable_clicks times price_per_click, before tax and before rounding.'),
            ('view_name', 'The name of the view.'),
            ('position', 'The position of the column in its view, from 1.'),
            ('column_name', 'The name of the column.'),
            ('data_type', 'Its type in PostgreSQL.'),
            ('description', 'What it means.')
        ) meanings (column_name, meaning) USING (column_name)
    );
END $$;

CREATE FUNCTION catalog.bi_views() RETURNS text LANGUAGE sql STABLE AS
    $$ SELECT string_agg(DISTINCT 'reports.' || view_name, ', ') FROM reports.bi_columns $$;

-- A reader cannot use the schemas `catalog` and `billing`, so it reaches their two tables through the views alone.
CREATE FUNCTION catalog.grant_own_rows(reader text, advertiser bigint, report regclass) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE format(
        'CREATE POLICY %1$I ON %2$s AS RESTRICTIVE TO %1$I USING (' || CASE report
            WHEN 'billing.issued_invoice'::regclass THEN 'advertiser_id = %3$s'
            ELSE 'campaign_id IN (SELECT catalog.campaigns_of(%3$s))'
        END || ')',
        reader, report, advertiser
    );
    EXECUTE format('GRANT SELECT ON %s TO %I', report, reader);
END $$;

CREATE OR REPLACE FUNCTION catalog.grant_reports(reader text, advertiser bigint) RETURNS void
LANGUAGE plpgsql SET lock_timeout = '5s' AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = reader) THEN
        RAISE 'there is no role %: make it with CREATE ROLE % LOGIN', reader, quote_ident(reader);
    END IF;
    PERFORM catalog.revoke_reports(reader);
    -- It can act as each role that it is a member of. Those of PostgreSQL itself may read files and statistics.
    IF EXISTS (
        SELECT FROM pg_roles, unnest(ARRAY['reports', 'catalog', 'billing', 'audit']) AS ours
        WHERE pg_has_role(reader, oid, 'MEMBER')
            AND (rolbypassrls OR rolcreaterole OR rolreplication OR starts_with(rolname, 'pg_')
                OR has_schema_privilege(oid, ours, 'USAGE'))
    ) THEN
        RAISE 'the role % has rights by which it could read more: use a new role without any', reader;
    END IF;
    EXECUTE format('GRANT USAGE ON SCHEMA reports TO %I', reader);
    PERFORM catalog.grant_own_rows(reader, advertiser, report) FROM catalog.readable_reports() report;
    EXECUTE format('GRANT SELECT ON %s TO %I', catalog.bi_views(), reader);
END $$;

ALTER FUNCTION catalog.revoke_reports RENAME TO revoke_own_rows;
CREATE FUNCTION catalog.revoke_reports(reader text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF NOT catalog.revoke_own_rows(reader) THEN
        RETURN false;
    END IF;
    EXECUTE format('REVOKE SELECT ON %s FROM %I', catalog.bi_views(), reader);
    RETURN true;
END $$;

-- Existing readers get the views. A policy names their advertiser. A revoked role may have kept its policy, but not its
-- grant.
DO $$
DECLARE
    reader text;
    advertiser bigint;
BEGIN
    FOR reader, advertiser IN
        SELECT rolname, substring(pg_get_expr(polqual, polrelid) FROM 'campaigns_of\([('']*(\d+)')
        FROM pg_policy JOIN pg_roles ON polroles = ARRAY[pg_roles.oid] JOIN pg_class ON pg_class.oid = polrelid
        WHERE polrelid = 'reports.campaign_day'::regclass AND NOT polpermissive
            AND pg_roles.oid IN (SELECT grantee FROM aclexplode(relacl) WHERE privilege_type = 'SELECT')
    LOOP
        -- The operator wrote this policy.
        CONTINUE WHEN advertiser IS NULL;
        PERFORM catalog.grant_own_rows(reader, advertiser, 'catalog.campaign_terms');
        PERFORM catalog.grant_own_rows(reader, advertiser, 'billing.issued_invoice');
        EXECUTE format('GRANT SELECT ON %s TO %I', catalog.bi_views(), reader);
    END LOOP;
END $$;
