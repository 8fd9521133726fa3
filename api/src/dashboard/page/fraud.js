// The share of clicks that were marked as invalid, by source, campaign, publisher and reason.

import {fill, table} from "./table.js";
import {ask, at, count, say, share, words} from "./words.js";

/** @typedef {{name: string, clicks: number, marked_clicks: number, enforced_clicks: number, rate: number | null}} Rate */

const DAY_MS = 86_400_000;
const ROWS = 10;
/** @type {Record<string, string>} */
const SPLITS = {source: "Source", campaign: "Campaign", publisher: "Publisher", reason: "Reason"};
const percent = new Intl.NumberFormat("en", {style: "percent", minimumFractionDigits: 1, maximumFractionDigits: 2});

// Only the newest question is answered, in whatever order the answers arrive.
let newest = 0;

export function beginFraud() {
  const form = /** @type {HTMLFormElement} */ (at("fraud-form"));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    show(Number(form.days.value));
  });
  show(Number(form.days.value));
}

/** @param {number} days */
async function show(days) {
  const turn = ++newest;
  const day = (/** @type {number} */ offset) => new Date(Date.now() + offset * DAY_MS).toISOString().slice(0, 10);
  const path = `/v1/fraud/rates?from=${day(1 - days)}&to=${day(1)}&limit=${ROWS}`;
  let text;
  /** @type {HTMLElement[]} */
  let tables = [];
  try {
    const splits = Object.keys(SPLITS);
    const answers = await Promise.all(splits.map((by) => ask(`${path}&by=${by}`)));
    text = summary(answers[0].total);
    tables = answers.flatMap(({rows}, index) => (rows.length ? [rates(splits[index], rows)] : []));
  } catch (error) {
    text = /** @type {Error} */ (error).message;
  }
  if (turn !== newest) return;
  say(at("fraud-says"), text);
  at("fraud-tables")?.replaceChildren(...tables);
}

/** @param {Rate} total */
function summary({clicks, marked_clicks, enforced_clicks, rate}) {
  if (!clicks) return "No clicks were judged in this period. Rates need a node with the role score, and a fraud mode other than off.";
  const observed = marked_clicks - enforced_clicks;
  const marked = `${percent.format(rate ?? 0)} of ${count(clicks)} clicks are marked. Off the bill: ${count(enforced_clicks)}.`;
  return observed ? `${marked} Only observed, and still billed: ${count(observed)}.` : marked;
}

/** @param {string} by @param {Rate[]} rows */
function rates(by, rows) {
  const caption = `By ${by}${rows.length === ROWS ? `: the ${ROWS} with the most marked clicks` : ""}`;
  const [made, body] = table(caption, [SPLITS[by], "Clicks", "Marked", "Off the bill", "Rate"]);
  fill(body, rows.map(({name, clicks, marked_clicks, enforced_clicks, rate}) => [
    by === "reason" ? words(name) : name || "(none)", count(clicks), count(marked_clicks), count(enforced_clicks),
    {text: percent.format(rate ?? 0), kind: "meter", share: share(marked_clicks, clicks)},
  ]));
  return made;
}
