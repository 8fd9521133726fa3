-- The campaign that `clicktally quarantine replay` first gave a click which names only its ad. The campaign is part of
-- a click's identity, so a later replay must give the same one, also if the ad has moved.
CREATE TABLE catalog.attributed_click (
    -- The id that the click has without a campaign.
    click_id bigint NOT NULL,
    ad_id    bigint NOT NULL,
    -- As its user writes it.
    campaign text   NOT NULL,
    PRIMARY KEY (click_id, ad_id)
);
