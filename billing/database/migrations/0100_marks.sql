-- Live verdicts in reports (docs/decisions/069-batch-first.md). The stream's rows and their sums stay as they were
-- counted, and readers move the marked clicks from valid to invalid.

-- A row for each change of a mark, so that a recalculation can tell the earlier changes from the later ones.
CREATE TABLE reports.marked_minute (
    minute       timestamptz NOT NULL,
    ad_id        bigint      NOT NULL,
    campaign_id  bigint      NOT NULL,
    device_type  text COLLATE "C" NOT NULL,
    country      text COLLATE "C" NOT NULL,
    region       text COLLATE "C" NOT NULL,
    ad_format    text COLLATE "C" NOT NULL,
    -- The clicks that became invalid, and their price. Both are negative for clicks that became valid again.
    clicks       bigint      NOT NULL,
    spend_micros bigint      NOT NULL,
    revision     bigint      NOT NULL,
    written_at   timestamptz NOT NULL DEFAULT now(),
    PRIMARY KEY (minute, ad_id, campaign_id, device_type, country, region, ad_format, revision)
);
CREATE INDEX marked_minute_of_campaign ON reports.marked_minute (campaign_id, minute);

-- `reports.marked_minute` has every mark of the group up to this revision.
CREATE TABLE reports.marks_written (
    group_id integer PRIMARY KEY,
    revision bigint  NOT NULL
);

-- When the newest count of the day began. The day's rows include the marks that were written before.
ALTER TABLE reports.batch_day ADD COLUMN counted_at timestamptz;

-- The sum of these rows is what the rows of reports lack. A day that follows a final run has no marks.
CREATE VIEW reports.live_mark AS
    SELECT minute, ad_id, campaign_id, device_type, country, region, ad_format, clicks, spend_micros, revision
    FROM reports.marked_minute
    WHERE NOT EXISTS (
        SELECT FROM reports.batch_day shown
        WHERE day = (minute AT TIME ZONE 'UTC')::date AND (shown.revision > 0 OR written_at < counted_at));

-- Marks are looked up with the owner's rights, for rows that the reader may see. A mark waits until its minute is
-- written, because it would otherwise take clicks from the other minutes of a sum.
DO $$
DECLARE
    -- The view; its unit of time; its key besides `begins`; its columns before and after the clicks; its rows without
    -- marks; and rows that have their marks already. A mark leaves the billed amount, spend less unbilled, as it is.
    with_marks constant text := $view$
        CREATE OR REPLACE VIEW catalog.%1$I AS
            SELECT begins, %3$s, %4$s, sums.clicks - moved.clicks AS clicks, invalid_clicks + moved.clicks AS invalid_clicks,
                %5$s sums.spend_micros - moved.micros AS spend_micros, unbilled_micros - moved.micros AS unbilled_micros,
                given_away_micros
            FROM (%6$s) sums
            LEFT JOIN (
                SELECT date_trunc(%2$L, minute, 'UTC') AS begins, %3$s, sum(clicks)::bigint AS clicks,
                    least(sum(spend_micros), 9223372036854775807)::bigint AS micros
                FROM reports.live_mark WHERE minute < (SELECT min(minute) FROM reports.complete_before)
                GROUP BY 1, %3$s
            ) marks USING (begins, %3$s),
            LATERAL (
                SELECT greatest(-invalid_clicks, least(sums.clicks, coalesce(marks.clicks, 0))) AS clicks,
                    CASE WHEN marks.micros IS NULL THEN 0 ELSE least(sums.spend_micros, marks.micros)::bigint END AS micros
            ) moved
            %7$s
    $view$;
    of_ad constant text := 'campaign_id, ad_id, device_type, country, region, ad_format';
BEGIN
    EXECUTE format(with_marks, 'current_ad_hour', 'hour', of_ad, 'campaign_text, ad_text', '', $rows$
        SELECT begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, clicks,
            invalid_clicks, spend_micros::numeric, unbilled_micros, given_away_micros
        FROM (TABLE catalog.own_ad_hour UNION ALL SELECT * FROM catalog.lent_sums('ad_hour')) sums
        WHERE begins < (SELECT before FROM catalog.shown_sums WHERE level = 'hour')
        UNION ALL
        SELECT date_trunc('hour', minute, 'UTC'), campaign_id, ad_id, device_type, country, region, ad_format,
            max(campaign_text), max(ad_text), sum(clicks)::bigint, sum(invalid_clicks)::bigint, sum(spend_micros), NULL, NULL
        FROM catalog.own_ad_minute WHERE minute >= least((SELECT before FROM catalog.shown_sums WHERE level = 'hour'), (
            SELECT min(since) FROM reports.cold_span span
            WHERE is_by_hour AND NOT catalog.has_lent_hours()
                AND NOT EXISTS (SELECT FROM reports.copied_day WHERE day > span.day AND hours IS NULL)
                AND NOT EXISTS (SELECT FROM reports.ad_hour WHERE begins >= since)))
        GROUP BY 1, 2, 3, 4, 5, 6, 7
    $rows$, '');
    EXECUTE format(with_marks, 'current_ad_day', 'day', of_ad, 'campaign_text, ad_text', '', $rows$
        SELECT begins, campaign_id, ad_id, device_type, country, region, ad_format, campaign_text, ad_text, clicks,
            invalid_clicks, spend_micros::numeric, unbilled_micros, given_away_micros
        FROM (TABLE catalog.own_ad_day UNION ALL SELECT * FROM catalog.lent_sums('ad_day')) sums
        WHERE begins < (SELECT before FROM catalog.shown_sums WHERE level = 'day')
    $rows$, 'UNION ALL TABLE catalog.recent_ad_day');
    EXECUTE format(with_marks, 'current_campaign_day', 'day', 'campaign_id', 'campaign_text',
        'CASE WHEN unique_users > sums.clicks - moved.clicks THEN sums.clicks - moved.clicks ELSE unique_users END AS unique_users,',
        $rows$
        SELECT begins, campaign_id, campaign_text, clicks, invalid_clicks, unique_users, spend_micros::numeric,
            unbilled_micros, given_away_micros
        FROM catalog.own_campaign_day WHERE begins < (SELECT before FROM catalog.shown_sums WHERE level = 'day')
        UNION ALL
        SELECT date_trunc('day', begins, 'UTC'), campaign_id, max(campaign_text), sum(clicks)::bigint,
            sum(invalid_clicks)::bigint, NULL, sum(spend_micros), NULL, NULL
        FROM (
            SELECT begins, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros FROM catalog.own_campaign_hour
            WHERE begins >= (SELECT before FROM catalog.shown_sums WHERE level = 'day')
                AND begins < (SELECT before FROM catalog.shown_sums WHERE level = 'hour')
            UNION ALL
            SELECT minute, campaign_id, campaign_text, clicks, invalid_clicks, spend_micros FROM catalog.own_ad_minute
            WHERE minute >= (SELECT before FROM catalog.shown_sums WHERE level = 'hour')) recent
        GROUP BY 1, 2
    $rows$, '');
END $$;
