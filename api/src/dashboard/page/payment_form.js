// The forms that record a payment of an invoice, and undo one.

import {todayIn} from "./calendar.js";
import {button} from "./dom.js";
import {micros, openForm} from "./form.js";
import {isOwed} from "./invoice_list.js";
import {decimalOf, money} from "./words.js";

/** @param {import("./types.js").Session} session @param {import("./types.js").InvoiceSummary} invoice @param {string} [kind] a class */
export function paymentButton({operations}, invoice, kind) {
  const {number, open} = invoice;
  const record = () => openForm({
    title: `Payment of ${number}`, action: "Record",
    fields: [
      {name: "amount", label: `Amount (${open.currency})`, value: decimalOf(open), required: true, read: micros, hint: `Still open: ${money(open)}.`},
      {name: "paid_on", label: "Paid on", type: "date", value: todayIn("UTC"), required: true},
      {name: "reference", label: "Reference", required: true, isWide: true, hint: "As on the bank statement."},
    ],
    save: ({values, request}) => request("POST", `/v1/invoices/${encodeURIComponent(number)}/payments`,
      {...values, amount: {amount_micros: values.amount, currency: open.currency}}),
  });
  return isOwed(invoice) && operations.includes("record_payment") && button("Record payment", record, {class: kind, "aria-label": `Record payment of ${number}`});
}

/** @param {string} number of the invoice @param {NonNullable<import("./types.js").Invoice["payments"]>[number]} payment */
export function undoButton(number, {payment_id, amount, reference}) {
  const undo = () => openForm({
    title: `Undo ${reference}`, action: "Undo", note: `${money(amount)} of ${number} are then open again. The payment stays in the books, with its reversal.`,
    fields: [{name: "reason", label: "Reason", required: true, isWide: true}],
    save: ({values, request}) => request("POST", `/v1/invoices/${encodeURIComponent(number)}/payments/undo`, {...values, payment_id}),
  });
  return button("Undo", undo, {class: "quiet", "aria-label": `Undo ${reference}`});
}
