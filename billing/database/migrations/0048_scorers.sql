-- The nodes with the role `score`. Those that were seen lately divide the slices among themselves.
CREATE TABLE audit.scorer (
    node    bigint      PRIMARY KEY CHECK (node >= 0),
    seen_at timestamptz NOT NULL
);

-- How far each slice of the subjects is judged. The next scorer of the slice resumes there.
CREATE TABLE audit.scored_slice (
    slice       integer     PRIMARY KEY CHECK (slice >= 0),
    -- The scorer that reported last.
    node        bigint      NOT NULL CHECK (node >= 0),
    -- The verdicts and rates of all clicks before this event time are written.
    settled_at  timestamptz NOT NULL,
    -- How far the scorer was behind Kafka's clock when it reported.
    lag_ms      bigint      NOT NULL CHECK (lag_ms >= 0),
    reported_at timestamptz NOT NULL
);
