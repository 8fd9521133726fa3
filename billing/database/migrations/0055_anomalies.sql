-- Spikes and drops of clicks (docs/guides/anomalies.md).
CREATE TABLE reports.anomaly (
    id            text COLLATE "C" PRIMARY KEY DEFAULT gen_random_uuid()::text,
    scope         text             NOT NULL CHECK (scope IN ('cluster', 'source', 'campaign')),
    -- 0 and empty in the other scopes.
    campaign_id   bigint           NOT NULL,
    source        text COLLATE "C" NOT NULL,
    -- The campaign as its user writes it, or the source.
    name          text             NOT NULL,
    kind          text             NOT NULL CHECK (kind IN ('spike', 'drop')),
    severity      text             NOT NULL CHECK (severity IN ('warning', 'critical')),
    begins        timestamptz      NOT NULL,
    -- The end of the last anomalous interval.
    ends          timestamptz      NOT NULL,
    -- The first finding: `observed` clicks came in the `span_s` seconds from `begins`.
    span_s        integer          NOT NULL CHECK (span_s > 0),
    expected      double precision NOT NULL,
    observed      bigint           NOT NULL CHECK (observed >= 0),
    z             double precision NOT NULL,
    -- What explains most of the difference. All four are null if nothing does.
    dimension     text,
    value         text,
    share         double precision,
    usual_share   double precision,
    raised_at     timestamptz      NOT NULL DEFAULT now(),
    -- When the webhook is tried next. Null once it has taken the episode, or the tries have ended.
    post_at       timestamptz      DEFAULT now(),
    post_failures integer          NOT NULL DEFAULT 0,
    post_error    text,
    UNIQUE (campaign_id, source, scope, begins)
);
CREATE INDEX anomaly_by_begin ON reports.anomaly (begins, id);
CREATE INDEX anomaly_by_end ON reports.anomaly (ends);
CREATE INDEX anomaly_to_post ON reports.anomaly (post_at) WHERE post_at IS NOT NULL;

-- All intervals before this time are checked. At most one row.
CREATE TABLE reports.anomaly_progress (
    is_single      boolean     PRIMARY KEY DEFAULT true CHECK (is_single),
    checked_before timestamptz NOT NULL
);

-- The minutes in which a node saw all groups count on time. A gap is an outage.
CREATE TABLE audit.served_minute (
    minute timestamptz PRIMARY KEY
);
