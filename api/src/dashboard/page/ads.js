// A campaign's ads, and the forms that add one, move one, and make its tracker and pixel. An advertiser's postback is made alike.

import {button, card, grid, h} from "./dom.js";
import {copyField, openForm, refusal} from "./form.js";
import {read} from "./requests.js";
import {ask, nullIfAbsent} from "./words.js";

/** @import {Session} from "./types.js" */
/** @typedef {{ad_id: string, campaign_id: string, revision: number}} Ad */
/** @typedef {{items: Ad[], next_cursor: string | null}} AdPage */

const ROWS_MAX = 200;
/** The server searches all ads for those of a campaign, so a refresh of the view does not repeat that. */
const KEPT_MS = 60_000;
const AD_SERVERS = [["", "Any: no macros"], ["revive", "Revive"], ["gam", "Google Ad Manager"], ["kevel", "Kevel"], ["openrtb", "OpenRTB"]];

const pathOf = (/** @type {string} */ id) => `/v1/ads/${encodeURIComponent(id)}`;

/** @param {string} campaign_id @returns {Promise<AdPage>} */
export const adsOf = (campaign_id) => read(`/v1/ads?${new URLSearchParams({campaign_id, limit: String(ROWS_MAX)})}`, KEPT_MS);

/** @param {Session} session @param {string} campaign_id @param {AdPage} page */
export function adsCard(session, campaign_id, {items, next_cursor}) {
  const rows = items.map((ad) => [ad.ad_id, h("span", {},
    session.operations.includes("make_tracker") && button("Tracker", () => makeTracker(session, ad), {class: "quiet", "aria-label": `Tracker of ${ad.ad_id}`}),
    session.operations.includes("make_pixel") && button("Pixel", () => makePixel(session, ad), {class: "quiet", "aria-label": `Pixel of ${ad.ad_id}`}),
    button("Move", () => move(ad), {class: "quiet", "aria-label": `Move ${ad.ad_id}`}))]);
  return card("ads", "Ads", button("New ad", () => add(campaign_id)),
    rows.length ? grid("Ads", ["Ad", "#Actions"], rows) : h("p.note", {}, "This campaign has no ads in the catalogue. Add one to get its tracker."),
    next_cursor && h("p.note.small", {}, `The first ${ROWS_MAX}; the API has them all.`));
}

/** @param {string} campaign_id */
const add = (campaign_id) => openForm({
  title: "New ad", action: "Create",
  fields: [{name: "ad_id", label: "Id", required: true, isWide: true, hint: "Clicks and reports name it."}],
  async save({values: {ad_id}, request}) {
    // PUT would take the ad from its campaign without a word.
    const taken = await ask(pathOf(ad_id)).catch(nullIfAbsent);
    if (taken && taken.campaign_id !== campaign_id) throw refusal("ad_id", `The campaign ${taken.campaign_id} has this ad. Move it there, or choose another id.`);
    await request("PUT", pathOf(ad_id), {campaign_id});
  },
});

/** @param {Ad} ad */
function move({ad_id, campaign_id, revision}) {
  const ownerOf = async (/** @type {string} */ id) => (await ask(`/v1/campaigns/${encodeURIComponent(id)}`).catch(nullIfAbsent))?.advertiser_id;
  let confirmed = "";
  openForm({
    title: `Move ${ad_id}`,
    note: "Within one advertiser, trackers and links follow the ad, and earlier clicks stay. With another advertiser, earlier clicks "
      + `stay with ${campaign_id}, and so do trackers and links that exist already: make new ones for the new advertiser.`,
    fields: [{name: "campaign_id", label: "Id of its campaign", value: campaign_id, required: true, isWide: true}],
    async save({values, request}) {
      const [from, to] = await Promise.all([campaign_id, values.campaign_id].map(ownerOf));
      if (to && to !== from && confirmed !== values.campaign_id) {
        confirmed = values.campaign_id;
        throw refusal("campaign_id", `This campaign belongs to another advertiser, ${to}. Moving back does not restore the ad's trackers. Save again to move it.`);
      }
      await request("PUT", pathOf(ad_id), values, revision);
    },
  });
}

/** Visitors have no certificate for the admin port. @param {Session} session @returns {import("./form.js").Field} */
const baseField = ({public_url, is_admin_port}) => ({
  name: "base_url", label: "Address of clicktally", type: "url", value: public_url ?? (is_admin_port ? "" : location.origin), required: true,
  hint: `As visitors' browsers reach it${public_url || !is_admin_port ? "" : ", so not this admin port. The setting [node] public_url fills it in"}.`,
});

/**
 * @param {string} kind tracker, pixel or postback @param {string} path of its ad or advertiser @param {string} title
 * @param {import("./form.js").Field[]} fields @param {string} label of the result @param {string} note
 */
const makeUrl = (kind, path, title, fields, label, note) => openForm({
  title, action: `Make ${kind}`, fields,
  async save({values, request}) {
    const {url} = await request("POST", `${path}/${kind}`, Object.fromEntries(Object.entries(values).filter(([, value]) => value)));
    return copyField(kind, label, url, note);
  },
});

const AD_SERVER = {name: "for", label: "Ad server", options: AD_SERVERS};

/** @param {Session} session @param {Ad} ad */
const makeTracker = (session, {ad_id}) => makeUrl("tracker", pathOf(ad_id), `Tracker of ${ad_id}`,
  [{name: "to", label: "Landing page", type: "url", isWide: true, hint: "Empty for a tracker that only counts."}, AD_SERVER, baseField(session)],
  "Paste this into the creative", "To let the advertiser see the clicks, send it a sign-in link from its page under Advertisers.");

/** @param {Session} session @param {Ad} ad */
const makePixel = (session, {ad_id}) => makeUrl("pixel", pathOf(ad_id), `Pixel of ${ad_id}`, [AD_SERVER, baseField(session)],
  "Add this to the creative as its impression tracker", "Each request counts one impression, which is not billed.");

/** @param {Session} session @param {string} path of the advertiser @param {string} name */
export const makePostback = (session, path, name) => makeUrl("postback", path, `Postback of ${name}`, [{...baseField(session), isWide: true}],
  "Give this to the advertiser's shop", "The shop's server adds click_id, event_id, value and currency. Anybody who has the URL can report conversions.");
