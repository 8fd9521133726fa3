-- What capture has received from each source, by the minute of arrival. Every node adds its own counts.
CREATE TABLE reports.source_minute (
    minute   timestamptz      NOT NULL,
    source   text COLLATE "C" NOT NULL,
    -- Accepted and refused clicks.
    received bigint           NOT NULL CHECK (received >= 0),
    accepted bigint           NOT NULL CHECK (accepted >= 0),
    PRIMARY KEY (minute, source)
);
CREATE INDEX ON reports.source_minute (source, minute);

-- The same clicks with their faults. The rows of a day count the clicks of its minutes again, and outlast them.
CREATE TABLE reports.source_quality (
    span    text COLLATE "C" NOT NULL CHECK (span IN ('minute', 'day')),
    begins  timestamptz      NOT NULL,
    source  text COLLATE "C" NOT NULL,
    -- `received`, `accepted`, or the ratio that the clicks have failed.
    measure text COLLATE "C" NOT NULL,
    -- Empty for `received` and `accepted`.
    cause   text COLLATE "C" NOT NULL,
    clicks  bigint           NOT NULL CHECK (clicks >= 0),
    PRIMARY KEY (span, begins, source, measure, cause)
);

-- The last batch of counts that each node has added, so that a retry adds nothing.
CREATE TABLE audit.quality_batch (
    node  bigint PRIMARY KEY,
    batch bigint NOT NULL
);

-- A sample of the recent clicks of all nodes, to find a repeat that reaches another node. A crash may empty it.
CREATE UNLOGGED TABLE audit.sampled_click (
    click_id bigint      PRIMARY KEY,
    -- One click in 2^level was sampled when the first copy arrived.
    level    integer     NOT NULL,
    copies   integer     NOT NULL DEFAULT 1,
    added_at timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX ON audit.sampled_click (added_at);
