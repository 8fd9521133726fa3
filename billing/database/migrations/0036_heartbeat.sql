-- Each node counts its row up, and remembers the number. If it finds a lower one, this database is an older copy.
CREATE TABLE audit.heartbeat (
    node   bigint      PRIMARY KEY CHECK (node >= 0),
    number bigint      NOT NULL CHECK (number > 0),
    at     timestamptz NOT NULL
);
