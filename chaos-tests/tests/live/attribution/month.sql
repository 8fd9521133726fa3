-- The credits of each advertiser and day, from what was sent: clicks ($1), conversions ($2), verdicts ($3) and the
-- erased users ($4). The unit '' is conversions, and any other is a currency. Amounts are in micros, and not rounded.
WITH RECURSIVE
windows (advertiser_id, span) AS (VALUES ('acme', interval '30 days'), ('rival', interval '7 days')),
click AS (
    SELECT DISTINCT advertiser_id, ad_id, click_id, "timestamp" AS at, span,
           CASE WHEN user_id <> '' AND user_id <> ALL ($4::text[]) THEN user_id ELSE click_id END AS visitor
    FROM jsonb_to_recordset($1::text::jsonb)
         AS sent (advertiser_id text, ad_id text, click_id text, "timestamp" timestamp, user_id text)
    JOIN windows USING (advertiser_id)
    WHERE click_id NOT IN (SELECT jsonb_array_elements($3::text::jsonb) ->> 'click_id')),
conversion AS (
    SELECT advertiser_id, event_id, greatest("timestamp", named.at) AS at, "timestamp"::date AS day, value,
           coalesce(user_id, named.visitor) AS visitor
    FROM jsonb_to_recordset($2::text::jsonb) AS sent (
         advertiser_id text, event_id text, "timestamp" timestamp, user_id text, click_id text, value jsonb, retracted bool)
    LEFT JOIN LATERAL (
         SELECT visitor, at FROM click
         WHERE (advertiser_id, click_id) = (sent.advertiser_id, sent.click_id)
           AND at BETWEEN sent."timestamp" - span AND sent."timestamp" + interval '15 minutes') AS named ON true
    GROUP BY advertiser_id, event_id, "timestamp", user_id, click_id, value, named.at, named.visitor
    HAVING count(retracted) = 0),
amount AS (
    SELECT advertiser_id, day, event_id, unit, micros FROM conversion,
    LATERAL (VALUES ('', 1e6::float8), (value ->> 'currency', (value ->> 'amount_micros')::float8)) AS each (unit, micros)
    WHERE unit IS NOT NULL),
-- A path ends at a conversion, or at the last click of a day on which its visitor did not convert.
ending AS (
    SELECT advertiser_id, day, event_id, visitor, at FROM conversion
    UNION ALL
    SELECT advertiser_id, at::date, 'none of ' || visitor, visitor, max(at) FROM click
    WHERE NOT EXISTS (SELECT FROM conversion
                      WHERE (advertiser_id, day, visitor) = (click.advertiser_id, click.at::date, click.visitor))
    GROUP BY advertiser_id, at::date, visitor),
touch AS (
    SELECT advertiser_id, day, event_id, ad_id, lag(ad_id) OVER path AS previous, lead(ad_id) OVER path AS next,
           power(0.5, extract(epoch FROM ending.at - click.at)::float8 / (7 * 86400)) AS decay
    FROM ending JOIN click USING (advertiser_id, visitor)
    WHERE click.at BETWEEN ending.at - span AND ending.at
    WINDOW path AS (PARTITION BY advertiser_id, day, event_id ORDER BY click.at, click_id::numeric)),
weight AS (
    SELECT advertiser_id, event_id, ad_id, model,
           weight / sum(weight) OVER (PARTITION BY advertiser_id, day, event_id, model) AS part
    FROM touch, LATERAL (VALUES ('first', (previous IS NULL)::int), ('last', (next IS NULL)::int), ('linear', 1),
                                ('time_decay', decay)) AS each (model, weight)),
simple AS (
    SELECT advertiser_id, day, model, ad_id, unit, sum(micros * part) AS micros
    FROM amount JOIN weight USING (advertiser_id, event_id) GROUP BY 1, 2, 3, 4, 5),
ad AS (SELECT advertiser_id, day, ad_id, count(*)::float8 AS clicks FROM touch GROUP BY 1, 2, 3),
step AS (
    SELECT advertiser_id, day, ad_id, next, count(*) / clicks AS chance
    FROM touch JOIN ad USING (advertiser_id, day, ad_id) GROUP BY 1, 2, 3, 4, clicks),
-- Paths flow through the chain, one step in each round. They end where they reach the removed ad.
flow (advertiser_id, day, removed, ad_id, paths) AS (
    SELECT advertiser_id, day, ad.ad_id, touch.ad_id, count(*)::float8
    FROM touch JOIN ad USING (advertiser_id, day) WHERE previous IS NULL AND touch.ad_id <> ad.ad_id GROUP BY 1, 2, 3, 4
    UNION ALL (
        WITH arrived AS (SELECT * FROM flow WHERE paths > 1e-14)
        SELECT advertiser_id, day, removed, next, sum(paths * chance)
        FROM arrived JOIN step USING (advertiser_id, day, ad_id) WHERE next <> removed GROUP BY 1, 2, 3, 4)),
visit AS (SELECT advertiser_id, day, removed, ad_id, sum(paths) AS paths FROM flow GROUP BY 1, 2, 3, 4),
effect AS (
    SELECT advertiser_id, day, removed, unit, sum(micros) AS total,
           sum(micros) - sum(micros * coalesce(visit.paths, 0) / ad.clicks) AS lost
    FROM simple JOIN ad USING (advertiser_id, day, ad_id)
    JOIN (SELECT advertiser_id, day, ad_id AS removed FROM ad) AS removal USING (advertiser_id, day)
    LEFT JOIN visit USING (advertiser_id, day, removed, ad_id)
    WHERE model = 'last' GROUP BY 1, 2, 3, 4)
SELECT concat_ws(' ', advertiser_id, day, model, ad_id, unit), micros FROM simple
UNION ALL
SELECT concat_ws(' ', advertiser_id, day, 'markov', removed, unit),
       total * lost / sum(lost) OVER (PARTITION BY advertiser_id, day, unit)
FROM effect
UNION ALL
SELECT concat_ws(' ', advertiser_id, day, 'unattributed', unit), sum(micros) FROM amount
WHERE (advertiser_id, event_id) NOT IN (SELECT advertiser_id, event_id FROM touch) GROUP BY advertiser_id, day, unit
