-- What a request matched, counted before any file is rewritten. Both are null until then.
ALTER TABLE audit.privacy_request
    ADD COLUMN matched_records bigint,
    -- The positions in `subjects`, from 1, of those that matched no record.
    ADD COLUMN unmatched integer[];
