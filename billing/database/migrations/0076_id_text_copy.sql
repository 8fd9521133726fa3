-- Where the archive has a copy of rows of `catalog.id_text`, so that the nightly run looks up only new string ids.
-- A restore takes this row back together with that table, so the copy never has a string id that the table lacks.

CREATE TABLE catalog.id_text_copy (
    is_only boolean PRIMARY KEY DEFAULT true CHECK (is_only),
    -- Only the build that wrote the copy can read it.
    edition text    NOT NULL,
    -- The copy is kept with the tasks of this day.
    day     date    NOT NULL,
    pieces  bytea   NOT NULL
);

-- The product only adds string ids. A correction by hand outdates the copy.
CREATE FUNCTION catalog.forget_id_text_copy() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM catalog.id_text_copy;
    RETURN NULL;
END $$;

CREATE TRIGGER changed AFTER UPDATE OR DELETE OR TRUNCATE ON catalog.id_text
    EXECUTE FUNCTION catalog.forget_id_text_copy();
