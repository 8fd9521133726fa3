-- The stream knows a click id until its minute is final, which is this long after the end of the minute.
-- 0 until a build that knows this column has reported.
ALTER TABLE catalog.terms_export
    ADD COLUMN allowed_lateness_ms bigint NOT NULL DEFAULT 0 CHECK (allowed_lateness_ms >= 0);
