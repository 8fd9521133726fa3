-- What an imported count covers, so that a later import replaces nothing else.
ALTER TABLE reports.imported_impression
    -- The hours of a daily count, which are those of a day in the export's time zone. Null: the day of UTC.
    ADD COLUMN day_begins timestamptz,
    ADD COLUMN day_ends   timestamptz,
    -- The export had publishers. An empty publisher then stands for no publisher, and otherwise for all of them.
    ADD COLUMN is_split   boolean NOT NULL DEFAULT false;

UPDATE reports.imported_impression unnamed SET is_split = true WHERE publisher = '' AND EXISTS (
    SELECT FROM reports.imported_impression named WHERE named.publisher <> ''
        AND (named.begins, named.ad_id, named.source) = (unnamed.begins, unnamed.ad_id, unnamed.source));

-- The click-through rate divides a whole day's clicks by a daily count.
CREATE INDEX imported_impression_by_day ON reports.imported_impression (campaign_id, begins) WHERE is_daily;
