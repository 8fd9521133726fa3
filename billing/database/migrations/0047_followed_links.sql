-- Signed links whose click is in the log. A link is valid for longer than the stream and the batch remember clicks.
CREATE TABLE billing.followed_link (
    link    bytea  PRIMARY KEY,
    -- Unix seconds. From then on the link counts nothing anyway.
    until_s bigint NOT NULL
);
CREATE INDEX followed_link_until ON billing.followed_link (until_s);
