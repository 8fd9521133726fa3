-- Late clicks that no final run has read, and the runs that were put off for them (docs/operating/nightly-run.md).

-- The clicks or verdicts of an archive file that arrived after the end of `day`. The row names the file by its first
-- offset, which outlasts compactions and erasures.
CREATE TABLE billing.late_file (
    id             bigint      GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    day            date        NOT NULL,
    stream         text        COLLATE "C" NOT NULL,
    log_generation integer     NOT NULL,
    shard          integer     NOT NULL,
    offset_from    bigint      NOT NULL,
    records        bigint      NOT NULL,
    -- One of the records is a verdict that does not come from the live scorer.
    has_decision   boolean     NOT NULL,
    noted_at       timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX late_file_place ON billing.late_file (day, stream, log_generation, shard, offset_from);

-- The newest file with late clicks of a campaign. The clicks wait for as long as that row of `late_file` exists.
-- There is no foreign key, so that finalising a day never waits for an archiver.
CREATE TABLE billing.late_campaign (
    day          date   NOT NULL,
    campaign_id  bigint NOT NULL,
    late_file_id bigint NOT NULL,
    PRIMARY KEY (day, campaign_id)
) WITH (fillfactor = 70);

-- A partition is archived in order. So a run that has read a file has also read the day's records before it.
CREATE FUNCTION billing.forget_late_files() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    WITH billed AS MATERIALIZED (
        SELECT stream, log_generation, shard, max(offset_to) AS offset_to FROM billing.stored_file
        WHERE billing.first_name(file) = ANY (NEW.files) GROUP BY 1, 2, 3)
    DELETE FROM billing.late_file late USING billed
    WHERE late.day = NEW.day AND late.offset_from < billed.offset_to
        AND (late.stream, late.log_generation, late.shard) = (billed.stream, billed.log_generation, billed.shard);
    RETURN NULL;
END $$;

CREATE TRIGGER finalised_with_late_files AFTER UPDATE OF state ON billing.batch_run
    FOR EACH ROW WHEN (NEW.state = 'final') EXECUTE FUNCTION billing.forget_late_files();

-- A revision of a day that a nightly run has put off. No invoice is issued until the revision is final.
CREATE TABLE billing.deferred_run (
    day       date    NOT NULL,
    revision  integer NOT NULL,
    -- The run began only because a week had ended, so attribution may follow it later.
    is_weekly boolean NOT NULL,
    PRIMARY KEY (day, revision)
);

-- Stands for the day's inputs apart from weekly runs, and for the week in which the result was last current.
ALTER TABLE billing.attribution_day ADD COLUMN weekly_stamp text;
