// What the clicks of the overview earned: conversions, their cost and the return, by the last click.

import {link, opened} from "./address.js";
import {date, plus} from "./calendar.js";
import {h, reasonOf, tile} from "./dom.js";
import {NONE, units} from "./metrics.js";
import {DIMENSIONS} from "./question.js";
import {read, SETTLED_MS} from "./requests.js";
import {count, money} from "./words.js";

/** @import {Money, Session} from "./types.js" */

/** Nothing for an advertiser without conversions. @param {Session} session @param {import("./question.js").Question} question */
export async function returns({operations}, {asked, advertiser, campaign, period: {from, to}}) {
  if (!advertiser || !operations.includes("get_attribution")) return null;
  /** @type {import("./attribution.js").Answer | Error} */
  const answer = await read(`/v1/attribution?${new URLSearchParams({advertiser_id: advertiser, from, to, model: "last", limit: "10000"})}`, SETTLED_MS)
    .catch((error) => error);
  if (answer instanceof Error) return h("p.note.small", {}, `Conversions are not shown: ${reasonOf(answer)}`);
  if (!answer.total.conversions || answer.next) return null;
  const rows = answer.rows.filter((row) => !campaign || row.campaign_id === campaign);
  const conversions = Math.round(rows.reduce((sum, row) => sum + row.conversions, 0));
  const costs = rows.flatMap((row) => row.cost ?? []);
  const cost = total(costs);
  const value = total(rows.flatMap((row) => row.value).filter(({currency}) => currency === cost?.currency));
  const spent = units(cost);
  const isFiltered = Object.keys(DIMENSIONS).some((name) => asked.get(name));
  return h("div", {id: "returns"},
    h("div.quarters", {},
      tile("Conversions", count(conversions)),
      tile("Their value", value ? money(value) : NONE),
      tile("Cost per conversion", cost && conversions ? money({...cost, amount_micros: cost.amount_micros / BigInt(conversions)}) : NONE),
      tile("Return on spend", spent && (value || !conversions) ? `${((units(value) ?? 0) / spent).toFixed(2)}×` : NONE)),
    h("p.note.small", {}, "By the last click and by days in UTC", answer.state === "open" && answer.watermark && `, up to ${date(plus(answer.watermark, -1))}`, ". ",
      isFiltered && "Only the filter by campaign applies. ", link(opened("conversions"), {}, "Compare the models")));
}

/** Null unless all have one currency. @param {Money[]} amounts */
function total(amounts) {
  if (new Set(amounts.map(({currency}) => currency)).size !== 1) return null;
  return {currency: amounts[0].currency, amount_micros: amounts.reduce((sum, one) => sum + BigInt(one.amount_micros), 0n)};
}
