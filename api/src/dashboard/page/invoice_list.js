// The invoices and credit notes of an advertiser, newest first.

import {address, link, opened} from "./address.js";
import {date, dates} from "./calendar.js";
import {grid, h, pill, tile} from "./dom.js";
import {readAll} from "./requests.js";
import {advertiserChoice, advertiserNames} from "./toolbar.js";
import {money} from "./words.js";

/** @import {InvoiceSummary, Money, Session, View} from "./types.js" */

/** @param {InvoiceSummary} invoice */
export const isOwed = ({state, kind}) => state === "open" && kind === "invoice";
/** @param {InvoiceSummary} invoice */
export const isOverdue = (invoice) => isOwed(invoice) && invoice.overdue;

/** @param {InvoiceSummary} invoice */
export function statePill(invoice) {
  if (invoice.state === "open") return isOverdue(invoice) ? pill("due", "Overdue") : pill("slow", "Open");
  return invoice.state === "paid" ? pill("fine", "Paid") : pill("idle", "Void");
}

/** One sum for each currency. @template {string} Field @param {Record<Field, Money>[]} invoices @param {Field} field */
export function sum(invoices, field) {
  /** @type {Map<string, bigint>} */
  const sums = new Map();
  for (const {[field]: {currency, amount_micros}} of invoices) sums.set(currency, (sums.get(currency) ?? 0n) + BigInt(amount_micros));
  return [...sums].map(([currency, amount_micros]) => money({currency, amount_micros})).join(" + ") || "Nothing";
}

/** @param {Session} session @returns {Promise<View>} */
export async function invoiceList(session) {
  const advertiser = session.advertiser_id ?? address().get("advertiser");
  const [names, page] = await Promise.all([
    advertiserNames(), readAll(`/v1/invoices?limit=1000${advertiser ? `&advertiser_id=${encodeURIComponent(advertiser)}` : ""}`),
  ]);
  /** @type {InvoiceSummary[]} */
  const invoices = page.items.reverse();
  const heads = ["Number", ...(advertiser ? [] : ["Advertiser"]), "Period", "State", "Due", "#With tax", "#Still open"];
  const rows = invoices.map((invoice) => [
    h("span", {}, link(opened("invoice", {number: invoice.number}), {}, invoice.number), invoice.kind === "credit_note" && " credit note"),
    ...(advertiser ? [] : [names.get(invoice.advertiser_id) ?? invoice.advertiser_id]),
    dates(invoice.from, invoice.to), statePill(invoice), date(invoice.due_on), money(invoice.payable), money(invoice.open),
  ]);
  return {
    title: "Invoices",
    parts: [
      h("div.head.top", {}, h("h2", {}, "Invoices"), advertiserChoice(session, names, advertiser)),
      page.isCut && h("p.notice", {}, "Only the oldest invoices are shown and summed: choose an advertiser."),
      rows.length > 0 && h("div.thirds", {id: "sums"},
        tile("To pay", sum(invoices.filter(isOwed), "open")), tile("Overdue", sum(invoices.filter(isOverdue), "open")),
        tile("Invoiced in all", sum(invoices.filter(({kind, state}) => kind === "invoice" && state !== "void"), "payable"))),
      h("div.card", {id: "list"}, rows.length ? grid("Invoices", heads, rows) : h("p.nothing", {}, "No invoice is issued yet.")),
    ],
  };
}
