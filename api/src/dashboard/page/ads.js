// A campaign's ads, and the forms that add one, move one, and make its tracker.

import {button, card, grid, h} from "./dom.js";
import {openForm, refusal} from "./form.js";
import {read} from "./requests.js";
import {ask} from "./words.js";

/** @typedef {{ad_id: string, campaign_id: string, revision: number}} Ad */

const ROWS_MAX = 200;
const AD_SERVERS = [["", "Any: no macros"], ["revive", "Revive"], ["gam", "Google Ad Manager"], ["kevel", "Kevel"], ["openrtb", "OpenRTB"]];

const pathOf = (/** @type {string} */ id) => `/v1/ads/${encodeURIComponent(id)}`;

/** @param {import("./types.js").Session} session @param {import("./types.js").Campaign} campaign */
export async function adsCard({operations}, {campaign_id}) {
  /** @type {{items: Ad[], next_cursor: string | null}} */
  const {items, next_cursor} = await read(`/v1/ads?${new URLSearchParams({campaign_id, limit: String(ROWS_MAX)})}`);
  const rows = items.map((ad) => [ad.ad_id, h("span", {},
    operations.includes("make_tracker") && button("Tracker", () => makeTracker(ad), {class: "quiet", "aria-label": `Tracker of ${ad.ad_id}`}),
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
    const taken = await ask(pathOf(ad_id)).catch((error) => (error.status === 404 ? null : Promise.reject(error)));
    if (taken && taken.campaign_id !== campaign_id) throw refusal("ad_id", `The campaign ${taken.campaign_id} has this ad. Move it there, or choose another id.`);
    await request("PUT", pathOf(ad_id), {campaign_id});
  },
});

/** @param {Ad} ad */
function move({ad_id, campaign_id, revision}) {
  const ownerOf = async (/** @type {string} */ id) => (await ask(`/v1/campaigns/${encodeURIComponent(id)}`).catch(() => null))?.advertiser_id;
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

/** @param {Ad} ad */
const makeTracker = ({ad_id}) => openForm({
  title: `Tracker of ${ad_id}`, action: "Make tracker",
  fields: [
    {name: "to", label: "Landing page", type: "url", isWide: true, hint: "Empty for a tracker that only counts."},
    {name: "for", label: "Ad server", options: AD_SERVERS},
    {name: "base_url", label: "Address of clicktally", type: "url", value: location.origin, required: true, hint: "As visitors' browsers reach it."},
  ],
  async save({values, request}) {
    const {url} = await request("POST", `${pathOf(ad_id)}/tracker`, Object.fromEntries(Object.entries(values).filter(([, value]) => value)));
    const text = /** @type {HTMLTextAreaElement} */ (h("textarea", {id: "tracker", readonly: true, rows: 6}, url));
    const said = h("p.note", {role: "status"});
    const copy = async () => {
      text.select();
      // Only a page with HTTPS has the clipboard.
      const isCopied = await navigator.clipboard?.writeText(url).then(() => true, () => false);
      said.textContent = isCopied ? "Copied." : "It is selected: copy it with your keyboard or menu.";
    };
    return h("div.field.wide", {}, h("label", {for: "tracker"}, "Paste this into the creative"), text,
      h("div.head", {}, button("Copy", copy, {class: "primary"}), said));
  },
});
