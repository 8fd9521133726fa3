-- The results of attribution for each goal. The tables of migration 59 keep all conversions together, with or without a
-- goal, so the views and the previous release read and write them as before.

CREATE TABLE billing.attribution_goal_total (
    LIKE billing.attribution_total INCLUDING CONSTRAINTS,
    goal text NOT NULL CHECK (goal <> ''),
    PRIMARY KEY (advertiser_id, day, goal, currency)
);
CREATE INDEX ON billing.attribution_goal_total (day);

CREATE TABLE billing.attribution_goal_credit (
    LIKE billing.attribution_credit INCLUDING CONSTRAINTS,
    goal text NOT NULL CHECK (goal <> ''),
    PRIMARY KEY (advertiser_id, day, goal, model, campaign_id, ad_id, currency)
);
CREATE INDEX ON billing.attribution_goal_credit (day);

CREATE TABLE billing.attribution_goal_path (
    LIKE billing.attribution_path INCLUDING CONSTRAINTS,
    goal text NOT NULL CHECK (goal <> ''),
    PRIMARY KEY (advertiser_id, day, goal, rank)
);
CREATE INDEX ON billing.attribution_goal_path (day);

-- The previous release restates a day without knowing these tables. Their rows must not outlive their revision.
CREATE FUNCTION billing.delete_goal_rows() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM billing.attribution_goal_total WHERE day = NEW.day;
    DELETE FROM billing.attribution_goal_credit WHERE day = NEW.day;
    DELETE FROM billing.attribution_goal_path WHERE day = NEW.day;
    RETURN NULL;
END $$;

CREATE TRIGGER restated AFTER UPDATE OF revision ON billing.attribution_day
    FOR EACH ROW EXECUTE FUNCTION billing.delete_goal_rows();
