// The data quality of each source, live and by day.

import {address, choice, opened} from "./address.js";
import {date, plus, todayIn} from "./calendar.js";
import {button, card, grid, h, heading, problem} from "./dom.js";
import {checkLink, linkFaultsCard} from "./link_faults.js";
import {read} from "./requests.js";
import {count, words} from "./words.js";

/** @typedef {{ratio: number, threshold: number, alert: boolean, cause: string | null}} Ratio */
/** @typedef {{received_clicks: number, completeness: Ratio, validity: Ratio, timeliness: Ratio, duplicates: Ratio, identity: Ratio}} Quality */
/** @typedef {Quality & {source: string, days: (Quality & {day: string})[]}} Source */

const PERIODS = [["0", "Last 5 minutes"], ["1", "Today"], ["7", "Last 7 days"], ["30", "Last 30 days"]];
const HEADS = ["#Received", "#Completeness", "#Validity", "#Timeliness", "#Duplicates", "#Identity"];
const HIDDEN_VISITOR = ["missing_address", "undeclared_proxy"];
const percent = new Intl.NumberFormat("en", {style: "percent", minimumFractionDigits: 2});

/** @param {import("./types.js").Session} session @returns {Promise<import("./types.js").View>} */
export async function qualityView({operations}) {
  const [days] = PERIODS.find(([days]) => days === address().get("days")) ?? PERIODS[0];
  const about = "What each source sends, refused clicks included. Identity falls when user ids are placeholders, or a proxy hides visitors.";
  return {
    title: "Quality", isLive: days === "0",
    parts: [
      heading("Quality", about, choice("Arrived", PERIODS, days, (days) => ({days})), operations.includes("check_link") && button("Check a URL", checkLink)),
      ...await cards(Number(days)).catch((error) => [problem(error)]),
    ],
  };
}

/** @param {number} days 0 for the last five minutes */
async function cards(days) {
  const today = todayIn("UTC");
  /** @type {{items: Source[], truncated: boolean, links: import("./link_faults.js").LinkFault[]}} */
  const {items, truncated, links} = await read(days ? `/v1/quality?from=${plus(today, 1 - days)}&to=${plus(today, 1)}` : "/v1/quality");
  return [sources(items, truncated, days), ...(links.length ? [linkFaultsCard(links)] : [])];
}

/** @param {Source[]} items @param {boolean} truncated @param {number} days */
function sources(items, truncated, days) {
  if (!items.length) return h("div.card", {}, h("p.nothing", {}, "No source has sent clicks over HTTP in this period."));
  items.sort((one, other) => Number(hasAlert(other)) - Number(hasAlert(one)));
  return card("sources", `Sources beyond a threshold: ${count(items.filter(hasAlert).length)} of ${count(items.length)}`, null,
    table("Source", items.map((item) => [item.source, item])), days > 1 && items.map(byDay),
    h("p.note.small", {}, "The most common cause of a fault is below its ratio.", truncated && " Only the busiest sources are shown."));
}

/** @returns {Promise<import("./types.js").Finding[]>} */
export async function qualityFindings() {
  /** @type {{items: Source[]}} */
  const {items} = await read("/v1/quality");
  const names = items.filter(hasAlert).map(({source, identity: {alert, cause}}) =>
    alert && HIDDEN_VISITOR.includes(cause ?? "") ? `${source} (a proxy hides its visitors, so bills may be wrong)` : source);
  const text = `Data quality is beyond a threshold for ${names.slice(0, 3).join(", ")}${names.length > 3 ? ` and ${names.length - 3} more` : ""}.`;
  return names.length ? [{text, url: opened("quality"), action: "See quality"}] : [];
}

/** @param {Quality} quality */
const ratios = ({completeness, validity, timeliness, duplicates, identity}) => [completeness, validity, timeliness, duplicates, identity];

/** @param {Quality} quality */
const hasAlert = (quality) => ratios(quality).some(({alert}) => alert);

/** @param {Source} item */
function byDay({source, days}) {
  return h("details", {}, h("summary", {}, `${source} by day. Days beyond a threshold: ${days.filter(hasAlert).length}`),
    table("Day", [...days].reverse().map((quality) => [date(quality.day), quality])));
}

/** @param {string} head @param {[string, Quality][]} rows */
function table(head, rows) {
  return grid(`Data quality by ${head.toLowerCase()}`, [head, ...HEADS],
    rows.map(([name, quality]) => [name, count(quality.received_clicks), ...ratios(quality).map(cell)]));
}

/** Colour alone does not mark an alert. @param {Ratio} measured */
function cell({ratio, threshold, alert, cause}) {
  const beyond = `${ratio < threshold ? "below" : "above"} ${+(threshold * 100).toFixed(2)}%`;
  return h(alert ? "span.bad" : "span", {}, percent.format(ratio), alert && h("small", {}, beyond), cause && h("small", {}, words(cause)));
}
