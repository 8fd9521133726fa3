-- How many clicks were judged, and how many of them were marked. Counts are absolute, so a writer may repeat itself.
CREATE TABLE reports.fraud_rate (
    -- The rows of `scoring` are minutes. Those of `nightly` are days, and count the same clicks again.
    tier      text COLLATE "C" NOT NULL CHECK (tier IN ('scoring', 'nightly')),
    -- A click is counted once in each dimension that it has.
    dimension text COLLATE "C" NOT NULL CHECK (dimension IN ('source', 'campaign', 'publisher')),
    begins    timestamptz      NOT NULL,
    -- The share of all subjects that one scorer counts. 0 for `nightly`.
    slice     integer          NOT NULL CHECK (slice >= 0),
    -- A campaign is named by the digits of its id.
    name      text COLLATE "C" NOT NULL,
    -- Empty for the clicks without a mark.
    reason    text COLLATE "C" NOT NULL,
    -- Whether the mark takes its clicks off the bill.
    enforced  boolean          NOT NULL,
    clicks    bigint           NOT NULL CHECK (clicks >= 0),
    PRIMARY KEY (tier, dimension, begins, slice, name, reason, enforced)
);

-- It is not among catalog.readable_reports(): an advertiser must not learn which rule has marked a click.
ALTER TABLE reports.fraud_rate ENABLE ROW LEVEL SECURITY;
CREATE POLICY "all rows" ON reports.fraud_rate USING (true);
