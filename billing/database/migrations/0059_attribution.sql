-- Attribution: which clicks earned the conversions of a day. A day is that of the conversions' event time, in UTC.
-- No table here has personal data, and the ledger depends on none of them.

-- An advertiser without a row has 30 days.
CREATE TABLE catalog.attribution_window (
    advertiser_id bigint  PRIMARY KEY,
    days          integer NOT NULL CHECK (days BETWEEN 1 AND 30)
);

CREATE TABLE billing.attribution_day (
    day           date        PRIMARY KEY,
    -- It grows when the result changes.
    revision      integer     NOT NULL CHECK (revision > 0),
    -- Over the files of conversions, the inputs of the window's touches, and the advertisers' windows.
    inputs_sha256 char(64)    NOT NULL,
    -- Over the day's rows in the three tables below.
    result_sha256 char(64)    NOT NULL,
    computed_at   timestamptz NOT NULL
);

-- In this table and the next, the row without a currency has all conversions, and the other rows have the values.
CREATE TABLE billing.attribution_total (
    advertiser_id             bigint  NOT NULL,
    day                       date    NOT NULL,
    currency                  text    NOT NULL,
    window_days               integer NOT NULL,
    conversions               bigint  NOT NULL,
    value_micros              bigint  NOT NULL,
    unattributed_conversions  bigint  NOT NULL CHECK (unattributed_conversions BETWEEN 0 AND conversions),
    unattributed_value_micros bigint  NOT NULL CHECK (unattributed_value_micros BETWEEN 0 AND value_micros),
    PRIMARY KEY (advertiser_id, day, currency)
);
CREATE INDEX ON billing.attribution_total (day);

-- The rows of each model sum to the total less what is unattributed.
CREATE TABLE billing.attribution_credit (
    advertiser_id      bigint NOT NULL,
    day                date   NOT NULL,
    model              text   NOT NULL,
    campaign_id        bigint NOT NULL,
    ad_id              bigint NOT NULL,
    currency           text   NOT NULL,
    -- Millionths of a conversion.
    conversions_micros bigint NOT NULL CHECK (conversions_micros >= 0),
    value_micros       bigint NOT NULL CHECK (value_micros >= 0),
    PRIMARY KEY (advertiser_id, day, model, campaign_id, ad_id, currency)
);
CREATE INDEX ON billing.attribution_credit (day);

-- The most common paths of an advertiser's day.
CREATE TABLE billing.attribution_path (
    advertiser_id bigint   NOT NULL,
    day           date     NOT NULL,
    rank          integer  NOT NULL,
    -- Oldest first. Consecutive clicks of one campaign are one step.
    campaign_ids  bigint[] NOT NULL,
    conversions   bigint   NOT NULL CHECK (conversions > 0),
    PRIMARY KEY (advertiser_id, day, rank)
);
CREATE INDEX ON billing.attribution_path (day);

-- When the attribution that follows a nightly run was complete.
ALTER TABLE billing.night ADD COLUMN attributed_at timestamptz;
