-- In some time zones a day begins within an hour of UTC. Before the minutes of such an hour expire, they are summed by
-- quarter hour (docs/decisions/054-roll-ups.md).
CREATE TABLE reports.ad_quarter (LIKE reports.ad_hour INCLUDING ALL);

-- Quarters go with the other sums of their hour, when those expire or are made again. So none is ever out of date.
CREATE FUNCTION reports.forget_quarters() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM reports.ad_quarter WHERE begins = ANY (ARRAY(
        SELECT hours.begins + quarter * interval '15 minutes'
        FROM (SELECT DISTINCT begins FROM deleted) hours, generate_series(0, 3) quarter
    ));
    RETURN NULL;
END $$;

CREATE TRIGGER deleted_with_quarters AFTER DELETE ON reports.campaign_hour REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION reports.forget_quarters();
