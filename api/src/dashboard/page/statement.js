// An advertiser's statement of account, and the adjustments that wait for its next invoice.

import {takeBack} from "./account_forms.js";
import {address, changed, link, opened} from "./address.js";
import {date, plus} from "./calendar.js";
import {button, card, grid, h} from "./dom.js";
import {undoPayment} from "./payment_form.js";
import {download} from "./requests.js";
import {daysForm} from "./toolbar.js";
import {money} from "./words.js";

/** @import {Money, Session} from "./types.js" */
/**
 * @typedef {{date: string, kind: string, number: string | null, id: string | null, reference: string | null, undone: boolean,
 *   amount: Money, balance: Money}} Item
 * @typedef {{adjustment_id: string, text: string, amount: Money, recorded_on: string}} Adjustment
 */

/** So many of the newest items are shown for each currency. */
const ROWS_MAX = 50;
/** @type {Record<string, string>} */
const KINDS = {
  invoice: "Invoice", credit_note: "Credit note", void: "Voided", payment: "Payment", deposit: "Deposit", refund: "Refund",
  not_invoiced: "Clicks not invoiced yet, without tax", brought_forward: "Brought forward",
};

const days = () => ["first", "last"].map((name) => address().get(name) ?? "");

/** The chosen days, as the end of a query. */
export function daysQuery() {
  const [first, last] = days();
  return (first && `&from=${encodeURIComponent(first)}`) + (last && `&to=${plus(last, 1)}`);
}

/** @param {Session} session @param {string} path of the advertiser @param {{items: Item[], isCut: boolean}} statement */
export function statementCard({operations}, path, {items, isCut}) {
  const mayUndo = operations.includes("undo_deposit");
  const tables = [...new Set(items.map(({amount}) => amount.currency))].flatMap((currency) => {
    const all = items.filter(({amount}) => amount.currency === currency);
    const shown = address().has("more") ? all : all.slice(-ROWS_MAX);
    const rows = shown.map((item) => [
      h("span", {}, titleOf(item), item.number && [" ", link(opened("invoice", {number: item.number}), {}, item.number)],
        item.reference && h("small.note", {}, item.reference, item.undone && ", undone")),
      date(item.date), h("span", {}, money(item.amount), mayUndo && undoButton(path, item)), money(item.balance),
    ]);
    return [
      grid(`Statement in ${currency}`, [`In ${currency}`, "Date", "#Amount", "#Balance"], rows),
      shown.length < all.length && h("p.note.small", {}, `The last ${ROWS_MAX}. `, link(changed({more: "statement"}), {}, "Show all")),
    ];
  });
  return card("statement", "Statement", items.length > 0 && download(`${path}/statement?format=csv${daysQuery()}`, "statement.csv", "CSV", {"aria-label": "Statement as CSV"}),
    h("div.tools", {}, daysForm(days(), ([first, last]) => ({first, last})), daysQuery() && link(changed({first: null, last: null}), {}, "All days")),
    isCut && h("p.notice", {}, "The newest items are missing here. The CSV has all."),
    tables, h("p.note.small", {}, items.length ? "A balance above zero is owed to the seller." : `Nothing is invoiced or paid ${daysQuery() ? "in these days" : "yet"}.`));
}

/** The id of a reversal begins with that of what it undoes. @param {Item} item */
function titleOf({kind, id, number}) {
  return kind === "reversal" ? `Reversal of a ${number ? "transfer for" : id?.split("_")[0]}` : KINDS[kind] ?? kind;
}

/** @param {string} path of the advertiser @param {Item} item */
function undoButton(path, {kind, number, id, reference, undone, amount}) {
  if (!id || undone || kind === "reversal") return null;
  const note = kind === "deposit" ? "Invoices that were paid from it are then open again. Budgets stay as they are." : "The money is then on the account again.";
  const undo = () => (number ? undoPayment(number, {payment_id: id, reference: reference ?? id})
    : takeBack("Undo", `${reference}, ${money(amount).replace("-", "")}`, note, `${path}/deposits/${encodeURIComponent(id)}/undo`));
  return h("small", {}, button("Undo", undo, {class: "quiet", "aria-label": `Undo ${reference}`}));
}

/** @param {Session} session @param {string} path of the advertiser @param {Adjustment[]} pending */
export function adjustmentsCard({operations}, path, pending) {
  const rows = pending.map(({adjustment_id, text, amount, recorded_on}) => {
    const withdraw = () => takeBack("Withdraw", text, "No invoice will show it.", `${path}/adjustments/${encodeURIComponent(adjustment_id)}/withdraw`);
    return [text, date(recorded_on), h("span", {}, money(amount),
      operations.includes("withdraw_adjustment") && h("small", {}, button("Withdraw", withdraw, {class: "quiet", "aria-label": `Withdraw ${text}`})))];
  });
  return rows.length > 0 && card("adjustments", "For the next invoice", null, grid("Adjustments", ["Adjustment", "Added", "#Without tax"], rows));
}
