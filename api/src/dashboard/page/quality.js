// The data quality of each source, live and by day.

import {grid, h, patch, reasonOf} from "./dom.js";
import {REFRESH_MS} from "./requests.js";
import {ask, at, count, say} from "./words.js";

/** @typedef {{ratio: number, threshold: number, alert: boolean, cause: string | null}} Ratio */
/** @typedef {{received_clicks: number, completeness: Ratio, validity: Ratio, timeliness: Ratio, duplicates: Ratio, identity: Ratio}} Quality */
/** @typedef {Quality & {source: string, days: (Quality & {day: string})[]}} Source */

const DAY_MS = 86_400_000;
const HEADS = ["#Received", "#Completeness", "#Validity", "#Timeliness", "#Duplicates", "#Identity"];
const percent = new Intl.NumberFormat("en", {style: "percent", minimumFractionDigits: 2});

// Only the newest question is answered, in whatever order the answers arrive.
let newest = 0;

export function beginQuality() {
  const form = /** @type {HTMLFormElement} */ (at("quality-form"));
  const refresh = () => show(Number(form.days.value));
  form.addEventListener("change", refresh);
  setInterval(() => form.days.value === "0" && !document.hidden && refresh(), REFRESH_MS);
  refresh();
}

/** @param {number} days 0 for the last five minutes */
async function show(days) {
  const turn = ++newest;
  const day = (/** @type {number} */ offset) => new Date(Date.now() + offset * DAY_MS).toISOString().slice(0, 10);
  let text;
  /** @type {Element[]} */
  let parts = [];
  try {
    /** @type {{items: Source[], truncated: boolean}} */
    const {items, truncated} = await ask(days ? `/v1/quality?from=${day(1 - days)}&to=${day(1)}` : "/v1/quality");
    items.sort((one, other) => Number(hasAlert(other)) - Number(hasAlert(one)));
    text = summary(items, truncated);
    if (items.length) parts = [table("Source", items.map((item) => [item.source, item])), ...(days > 1 ? items.map(byDay) : [])];
  } catch (error) {
    text = reasonOf(error);
  }
  if (turn !== newest) return;
  say(at("quality-says"), text);
  patch(/** @type {Node} */ (at("quality-tables")), parts);
}

/** @param {Quality} quality */
const ratios = ({completeness, validity, timeliness, duplicates, identity}) => [completeness, validity, timeliness, duplicates, identity];

/** @param {Quality} quality */
const hasAlert = (quality) => ratios(quality).some(({alert}) => alert);

/** @param {Source[]} sources @param {boolean} isCut */
function summary(sources, isCut) {
  if (!sources.length) return "No source has sent clicks over HTTP in this period.";
  const text = `Sources beyond a threshold: ${count(sources.filter(hasAlert).length)} of ${count(sources.length)}.`;
  return isCut ? `${text} Only the busiest sources are shown.` : text;
}

/** @param {Source} item */
function byDay({source, days}) {
  return h("details", {}, h("summary", {}, `${source} by day. Days beyond a threshold: ${days.filter(hasAlert).length}`),
    table("Day", [...days].reverse().map((quality) => [quality.day, quality])));
}

/** @param {string} head @param {[string, Quality][]} rows */
function table(head, rows) {
  return grid(`Data quality by ${head.toLowerCase()}`, [head, ...HEADS],
    rows.map(([name, quality]) => [name, count(quality.received_clicks), ...ratios(quality).map(cell)]));
}

/** Colour alone does not mark an alert. @param {Ratio} measured */
function cell({ratio, threshold, alert, cause}) {
  const beyond = `${ratio < threshold ? "below" : "above"} ${Math.round(threshold * 100)}%`;
  return h(alert ? "span.bad" : "span", {}, percent.format(ratio), alert && h("small", {}, beyond), cause && h("small", {}, cause));
}
