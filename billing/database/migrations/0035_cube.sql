-- Sums over all campaigns, by dimensions (docs/decisions/074-whole-cube.md).
--
-- A row has the campaigns of one currency, and `campaign_id` is one of them. It names no ad. Several rows may have the
-- same dimensions. A time without rows is read from `ad_hour` or `ad_day`: a former build has rolled it up.
CREATE TABLE reports.cube_hour (LIKE reports.ad_hour);
CREATE TABLE reports.cube_day (LIKE reports.ad_hour);
CREATE INDEX cube_hour_begins ON reports.cube_hour (begins);
CREATE INDEX cube_day_begins ON reports.cube_day (begins);

-- The rows of a time go with the other sums of that time. So a node of a former build leaves none that is out of date.
CREATE FUNCTION reports.forget_cube() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE format('DELETE FROM reports.%I WHERE begins = ANY($1)', TG_ARGV[0])
        USING ARRAY(SELECT DISTINCT begins FROM deleted);
    RETURN NULL;
END $$;

CREATE TRIGGER deleted AFTER DELETE ON reports.campaign_hour REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION reports.forget_cube('cube_hour');
CREATE TRIGGER deleted AFTER DELETE ON reports.campaign_day REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION reports.forget_cube('cube_day');
