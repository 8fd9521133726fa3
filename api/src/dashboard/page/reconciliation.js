// What the stream and the batch report for one day.

import {changed, go} from "./address.js";
import {card, grid, h, problem} from "./dom.js";
import {read} from "./requests.js";
import {count, money, words} from "./words.js";

/**
 * @typedef {{currency: string | null} & Record<"stream_micros" | "batch_micros" | "billed_micros" | "unexplained_micros", string | number>} Amounts
 * @typedef {{amounts: Amounts[], differences: {cause: string, scope: string, rows: number, clicks: number}[]}} Reconciliation
 */

/** @type {Record<string, string>} */
const SCOPES = {ad_minute: "counted clicks, by ad and minute", campaign: "billed clicks, by campaign"};

/** @param {string} day @returns {Promise<Reconciliation>} */
const reconciliationOf = (day) => read(`/v1/reconciliation?day=${encodeURIComponent(day)}`);

/** Whether more than 0.1 % of an amount has no cause. @param {string} day */
export const isUnexplained = async (day) =>
  (await reconciliationOf(day)).amounts.some((row) => BigInt(row.unexplained_micros) * 1_000n > BigInt(row.batch_micros));

/** @param {string | undefined} day */
export async function reconciliationCard(day) {
  const onsubmit = (/** @type {Event & {target: HTMLFormElement}} */ event) => {
    event.preventDefault();
    go(changed({day: event.target.day.value}));
  };
  const choice = h("form.tools", {onsubmit},
    h("input", {type: "date", name: "day", value: day, required: true, "aria-label": "Day to compare"}), h("button", {}, "Compare"));
  return card("reconciliation", "Reconciliation", choice, day ? await reconciliationOf(day).then(tables, problem)
    : h("p.note", {}, "The nightly run recounts the raw clicks with independent code. Choose a day that it has billed."));
}

/** @param {Reconciliation} reconciliation */
function tables({amounts, differences}) {
  const verdict = differences.some(({cause}) => cause === "unexplained") ? "Some differences are unexplained, and need investigation."
    : differences.length ? "Each difference has a cause."
    : amounts.length ? "Stream and batch agree on every click." : "This day has no clicks, or is not reconciled yet.";
  return [
    h("p.note", {role: "status"}, verdict),
    amounts.length > 0 && grid("What both sides charge", ["Currency", "#Stream", "#Batch", "#Billed", "#Unexplained"], amounts.map((row) => {
      const amount = (/** @type {string | number} */ amount_micros) => (row.currency ? money({amount_micros, currency: row.currency}) : "no terms");
      return [
        row.currency ?? "none", amount(row.stream_micros), amount(row.batch_micros), amount(row.billed_micros),
        h(BigInt(row.unexplained_micros) ? "span.bad" : "span", {}, amount(row.unexplained_micros)),
      ];
    })),
    differences.length > 0 && grid("Clicks that only one side has", ["Cause", "Compared by", "#Rows", "#Batch minus stream"], differences.map(({cause, scope, rows, clicks}) =>
      [h(cause === "unexplained" ? "span.bad" : "span", {}, words(cause)), SCOPES[scope] ?? words(scope), count(rows), count(clicks)])),
  ];
}
