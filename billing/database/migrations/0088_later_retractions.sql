-- The days with conversions that a retraction of a later day takes back (docs/reference/attribution.md).
CREATE TABLE billing.retracted_day (
    day                 date PRIMARY KEY,
    -- The attribution of `day` reads the conversions up to this day.
    last_retraction_day date NOT NULL CHECK (last_retraction_day > day)
);
