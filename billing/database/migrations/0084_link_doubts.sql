-- What was wrong with the URLs of trackers, links and pixels, by UTC day (docs/runbooks/data-quality.md).
CREATE TABLE reports.link_doubt (
    day       date             NOT NULL,
    kind      text COLLATE "C" NOT NULL,
    -- The ad of a tracker or a link, or the advertiser of a postback. Empty if the token was bad.
    name      text COLLATE "C" NOT NULL,
    cause     text COLLATE "C" NOT NULL,
    parameter text COLLATE "C" NOT NULL,
    requests  bigint           NOT NULL,
    last_seen timestamptz      NOT NULL,
    -- The form of the newest value, without its letters and digits.
    example   text             NOT NULL,
    PRIMARY KEY (day, kind, name, cause, parameter)
);
