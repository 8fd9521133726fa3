// What was wrong with the URLs of trackers and pixels, and the form that tries one.

import {moment} from "./calendar.js";
import {card, facts, grid, h, pill} from "./dom.js";
import {openForm} from "./form.js";
import {count, money} from "./words.js";

/** @typedef {{kind: string, name: string, detail: string, lost: boolean, requests: number, last_seen: string, example: string}} LinkFault */

/** @type {Record<string, string>} */
const KINDS = {tracker: "Tracker of", link: "Link of", postback: "Pixel or postback of", impression: "Impression pixel of"};

/** @param {LinkFault[]} faults */
export function linkFaultsCard(faults) {
  const rows = [...faults].sort((a, b) => Number(b.lost) - Number(a.lost)).map(({kind, name, detail, lost, requests, last_seen, example}) => [
    name ? `${KINDS[kind]} ${name}` : "Unknown", h("span", {}, detail, example && h("small", {}, `Example: ${example}`)),
    pill(lost ? "due" : "fine", lost ? "Lost" : "Minor"), count(requests), `${moment(last_seen, "UTC")} UTC`,
  ]);
  return card("link-faults", "Trackers and pixels", null, grid("Faults of trackers and pixels", ["URL", "Fault", "Outcome", "#Requests", "#Last seen"], rows),
    h("p.note.small", {}, "A minor fault alone loses no click and no order. Requests are counted by whole days. An example shows only the form of a value: a is a letter, and 9 a digit."));
}

export const checkLink = () => openForm({
  title: "Check a URL", action: "Check", note: "See how a tracker, a link or a pixel would be read. Nothing is counted.",
  fields: [{name: "url", label: "URL", required: true, isWide: true, hint: "As the ad server or the shop has filled it in."}],
  async save({values, request}) {
    const read = await request("POST", "/v1/links/check", values);
    return h("div.field.wide", {id: "link-check"},
      h("p", {role: "status"}, pill(read.counts ? "fine" : "due", read.counts ? "It counts" : "It counts nothing")),
      facts([
        ["Kind", read.kind], ["Ad", read.ad_id], ["Campaign", read.campaign_id], ["Advertiser", read.advertiser_id],
        ["Event id", read.event_id ?? (read.kind === "tracker" && "none: a visitor counts once a minute")], ["User id", read.user_id],
        ["Publisher", read.publisher], ["Click id", read.click_id], ["Value", read.value && money(read.value)],
      ]),
      read.next_hop && [h("label", {for: "next-hop"}, "Next hop"), h("textarea", {id: "next-hop", readonly: true, rows: 3}, read.next_hop)],
      read.doubts.map((/** @type {string} */ doubt) => h("p.warn", {}, `${doubt}.`)));
  },
});
