// A campaign's invalid clicks. Their reasons are read from the raw clicks, which is slow, so only on request.

import {changed, link} from "./address.js";
import {DAY_MS, localTime, moment} from "./calendar.js";
import {card, facts, grid, h, problem} from "./dom.js";
import {DIMENSIONS} from "./question.js";
import {download, readAll, SETTLED_MS} from "./requests.js";
import {count, money, words} from "./words.js";

/** @import {Budget, Report, Session} from "./types.js" */
/** @import {Question} from "./question.js" */

const DAYS_MAX = 31;
const CLICKS_SHOWN = 100;
const HEADS = ["Time", "Click", "Ad", "Publisher", "Country", "Reason", "Charged"];

/** @type {Record<string, string>} */
const REASONS = {
  automated: "Declared robot",
  unverified: "No proof that the ad was shown",
  listed: "Blocked address or user",
  activity: "Too many clicks from one sender",
  origin: "Suspect network or place",
  pattern: "Part of a fraudulent pattern",
  review: "Rejected in a review",
  other: "Marked by another system",
};

/** @param {Session} session @param {Question} question @param {Budget} budget */
export async function invalidClicks({operations}, question, {given_back, given_back_clicks}) {
  const report = await question.report({});
  const [row] = report.rows;
  const isAsked = question.asked.has("reasons");
  const toggle = operations.includes("list_invalid_clicks")
    && link(changed({reasons: isAsked ? null : "1"}), {class: "button"}, isAsked ? "Hide reasons" : "Show reasons");
  return card("invalid", "Invalid clicks", toggle,
    h("p.amount", {}, h("strong", {}, count(row?.invalid_clicks ?? 0)), ` of ${count(row?.gross_clicks ?? 0)} clicks in this period are invalid, and not charged`),
    facts([
      ["Found by rules and lists", count(row?.general_invalid_clicks ?? 0)],
      ["Found by analysis", count(row?.sophisticated_invalid_clicks ?? 0)],
      ["Given back to the budget since the start", `${money(given_back)} for ${count(given_back_clicks)} clicks`],
    ]),
    isAsked && await reasons(question, report).catch(problem));
}

/** @param {Question} question @param {Report} report */
async function reasons({campaign, period}, {from: first, to}) {
  const {zone} = period;
  const from = new Date(Math.max(Date.parse(first), Date.parse(to) - DAYS_MAX * DAY_MS)).toISOString();
  const path = `/v1/invalid_clicks?${new URLSearchParams({campaign_id: campaign ?? "", from, to})}`;
  const {items, isCut} = await readAll(`${path}&limit=10000`, SETTLED_MS);
  const named = (/** @type {string} */ reason) => REASONS[reason] ?? words(reason);
  const groups = [...new Set(items.map(({reason}) => reason))].map((reason) => items.filter((click) => click.reason === reason));
  const span = `from ${moment(from, zone)} to ${moment(to, zone)}`;
  if (!items.length && !isCut) return h("p.note", {}, `No click is marked ${span}.`);
  const cells = (/** @type {Record<string, string>} */ click) => [
    moment(click.timestamp, zone), click.event_id || click.click_id, click.ad_id ?? "", click.publisher || "Unknown",
    DIMENSIONS.country.name(click.country || "none"), named(click.reason), click.enforced ? "no" : "yes",
  ];
  const file = `invalid-clicks-${localTime(zone)(from).slice(0, 10)}-${period.last}.csv`;
  return h("div", {id: "reasons"},
    grid("Reasons", ["Reason", "#Not charged", "#Suspected, still charged"], groups.sort((a, b) => b.length - a.length).map((clicks) => {
      const enforced = clicks.filter((click) => click.enforced).length;
      return [named(clicks[0].reason), count(enforced), count(clicks.length - enforced)];
    })),
    h("div.head", {}, h("p.note.small", {}, `Marked clicks ${span}, without filters.`, isCut && " There are more: choose a shorter period."),
      download(`${path}&format=csv`, file, "CSV", {"aria-label": "Invalid clicks as CSV"})),
    h("details", {}, h("summary", {}, "The latest of these clicks"),
      grid("Invalid clicks", HEADS, items.slice(-CLICKS_SHOWN).reverse().map(cells))));
}
