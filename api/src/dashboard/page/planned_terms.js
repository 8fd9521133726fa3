// The changes of a campaign's terms that are planned, and the form that cancels one.

import {moment} from "./calendar.js";
import {button, card, grid, h} from "./dom.js";
import {openForm} from "./form.js";
import {money, send, words} from "./words.js";

/** @import {Campaign, Session} from "./types.js" */

/** Each field that a plan may set, as a phrase. @param {Campaign["planned"][number]} plan @param {string} zone */
function phrases({name, cost_per_click, budget, delivery}, zone) {
  const time = (/** @type {string} */ text) => (Date.parse(text) > 0 ? moment(text, zone) : words(text));
  return {
    name: `name ${name}`, cost_per_click: `${money(cost_per_click, 6)} a click`, budget: `budget ${money(budget)}`, tolerance: "another tolerance",
    ...(delivery && {
      "delivery.daily_budget": delivery.daily_budget === "none" ? "no daily budget" : `daily budget ${money(delivery.daily_budget)}`,
      "delivery.begins_at": `begins ${time(delivery.begins_at)}`, "delivery.ends_at": `ends ${time(delivery.ends_at)}`,
      "delivery.pacing": `pacing ${typeof delivery.pacing === "string" ? words(delivery.pacing) : "by the hour"}`,
      "delivery.time_zone": `time zone ${words(delivery.time_zone)}`, "delivery.hours": "other hours",
    }),
  };
}

const SHOWN_OF_ALL = ["cost_per_click", "budget", "delivery.daily_budget", "delivery.ends_at"];

/** @param {Session} session @param {string} path of the campaign @param {Campaign} campaign @param {string} zone */
export function plansCard({operations}, path, {planned}, zone) {
  const mayCancel = operations.includes("cancel_planned_terms");
  const rows = planned.map((plan) => {
    const from = moment(plan.effective_from, zone);
    const changes = Object.entries(phrases(plan, zone)).filter(([field]) => (plan.changes ?? SHOWN_OF_ALL).includes(field)).map(([, text]) => text).join(", ") || "nothing";
    const cancel = () => openForm({
      title: `Cancel the change of ${from}`, action: "Cancel the change", note: `Planned: ${changes}.`, fields: [],
      save: () => send(`${path}/planned/${encodeURIComponent(plan.effective_from)}`, {method: "DELETE"}),
    });
    return [
      from, h("span", {}, changes, !plan.changes && h("small.warn", {}, "It replaces all terms, including edits that are made until then.")),
      ...(mayCancel ? [button("Cancel", cancel, {class: "quiet", "aria-label": `Cancel the change of ${from}`})] : []),
    ];
  });
  return card("planned", "Planned changes", null, grid("Planned changes", ["From", "Change", ...(mayCancel ? ["#Actions"] : [])], rows));
}
