-- Reports show what the batch has billed, and say what has changed (docs/decisions/069-batch-first.md).
--
-- `reports.ad_minute` gets no new column: a node of the former build copies whole rows into it during an upgrade.

-- Days whose minutes were counted by the rules of the batch.
CREATE TABLE reports.batch_day (
    day      date    PRIMARY KEY,
    -- The newest run that they follow; 0 after a recalculation alone.
    revision integer NOT NULL
);

-- What the stream said of the rows that a night has changed. Reconciliation goes on to compare these numbers.
CREATE TABLE reports.overruled_minute (
    minute         timestamptz NOT NULL,
    ad_id          bigint      NOT NULL,
    campaign_id    bigint      NOT NULL,
    device_type    text COLLATE "C" NOT NULL,
    country        text COLLATE "C" NOT NULL,
    region         text COLLATE "C" NOT NULL,
    ad_format      text COLLATE "C" NOT NULL,
    clicks         bigint      NOT NULL,
    invalid_clicks bigint      NOT NULL,
    spend_micros   bigint      NOT NULL,
    revision       bigint      NOT NULL,
    PRIMARY KEY (minute, ad_id, campaign_id, device_type, country, region, ad_format)
);

CREATE VIEW reports.stream_minute_total AS
    SELECT minute, ad_id, campaign_id, sum(coalesce(former.clicks, shown.clicks))::bigint AS clicks,
        sum(coalesce(former.invalid_clicks, shown.invalid_clicks))::bigint AS invalid_clicks,
        least(sum(coalesce(former.spend_micros, shown.spend_micros)), 9223372036854775807)::bigint AS spend_micros,
        max(coalesce(former.revision, shown.revision)) AS revision, bool_and(state = 'final') AS is_final
    FROM reports.ad_minute shown
    LEFT JOIN reports.overruled_minute former USING (minute, ad_id, campaign_id, device_type, country, region, ad_format)
    GROUP BY minute, ad_id, campaign_id;

-- Those of the invalid clicks of a row that an analysis found, and not a rule. Only the batch knows them.
CREATE TABLE reports.sophisticated_minute (
    minute      timestamptz NOT NULL,
    ad_id       bigint      NOT NULL,
    campaign_id bigint      NOT NULL,
    device_type text COLLATE "C" NOT NULL,
    country     text COLLATE "C" NOT NULL,
    region      text COLLATE "C" NOT NULL,
    ad_format   text COLLATE "C" NOT NULL,
    clicks      bigint      NOT NULL CHECK (clicks > 0),
    PRIMARY KEY (minute, ad_id, campaign_id, device_type, country, region, ad_format)
);

-- Most rows have no invalid click, and need no look-up.
CREATE VIEW reports.classed_minute AS
    SELECT shown.*, CASE WHEN invalid_clicks = 0 THEN 0 ELSE least(invalid_clicks, coalesce((
        SELECT found.clicks FROM reports.sophisticated_minute found
        WHERE (found.minute, found.ad_id, found.campaign_id, found.device_type, found.country, found.region, found.ad_format)
            = (shown.minute, shown.ad_id, shown.campaign_id, shown.device_type, shown.country, shown.region, shown.ad_format)
    ), 0)) END AS sophisticated_clicks
    FROM reports.ad_minute shown;

ALTER TABLE reports.ad_hour ADD COLUMN sophisticated_clicks bigint NOT NULL DEFAULT 0;
ALTER TABLE reports.ad_day ADD COLUMN sophisticated_clicks bigint NOT NULL DEFAULT 0;
ALTER TABLE reports.campaign_hour ADD COLUMN sophisticated_clicks bigint NOT NULL DEFAULT 0;
ALTER TABLE reports.campaign_day ADD COLUMN sophisticated_clicks bigint NOT NULL DEFAULT 0;

-- Each change of a row of `reports.ad_minute` after its window fired.
CREATE TABLE reports.restatement (
    minute         timestamptz NOT NULL,
    ad_id          bigint      NOT NULL,
    campaign_id    bigint      NOT NULL,
    device_type    text COLLATE "C" NOT NULL,
    country        text COLLATE "C" NOT NULL,
    region         text COLLATE "C" NOT NULL,
    ad_format      text COLLATE "C" NOT NULL,
    -- The revision that the row got.
    revision       bigint      NOT NULL,
    cause          text        NOT NULL CHECK (cause IN ('correction', 'batch', 'recalculation')),
    clicks_before  bigint      NOT NULL,
    clicks_after   bigint      NOT NULL,
    invalid_before bigint      NOT NULL,
    invalid_after  bigint      NOT NULL,
    spend_before   bigint      NOT NULL,
    spend_after    bigint      NOT NULL,
    restated_at    timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX restatement_of_ad ON reports.restatement (minute, ad_id);

-- A transaction that replaces final minutes names its cause in a setting. Every other change is one of the stream.
CREATE FUNCTION reports.note_restatement() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO reports.restatement VALUES (
        NEW.minute, NEW.ad_id, NEW.campaign_id, NEW.device_type, NEW.country, NEW.region, NEW.ad_format, NEW.revision,
        coalesce(nullif(current_setting('clicktally.restated_by', true), ''), 'correction'),
        coalesce(OLD.clicks, 0), NEW.clicks, coalesce(OLD.invalid_clicks, 0), NEW.invalid_clicks,
        coalesce(OLD.spend_micros, 0), NEW.spend_micros
    );
    RETURN NULL;
END $$;

CREATE TRIGGER changed AFTER UPDATE ON reports.ad_minute FOR EACH ROW
    WHEN ((OLD.clicks, OLD.invalid_clicks, OLD.spend_micros) <> (NEW.clicks, NEW.invalid_clicks, NEW.spend_micros))
    EXECUTE FUNCTION reports.note_restatement();
CREATE TRIGGER added AFTER INSERT ON reports.ad_minute FOR EACH ROW
    WHEN (NEW.state = 'corrected' OR NEW.state = 'final' AND current_setting('clicktally.restated_by', true) <> '')
    EXECUTE FUNCTION reports.note_restatement();

-- The ads with the most clicks of each final minute of the last day (docs/decisions/071-top-ads-of-a-day.md).
CREATE TABLE reports.top_ads (
    minute          timestamptz PRIMARY KEY,
    ad_ids          bigint[]    NOT NULL,
    clicks          bigint[]    NOT NULL,
    -- No ad that is left out has more.
    left_out_clicks bigint      NOT NULL
);
