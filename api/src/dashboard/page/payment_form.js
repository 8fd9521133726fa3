// The forms that record a payment of an invoice, and undo one.

import {takeBack} from "./account_forms.js";
import {todayIn} from "./calendar.js";
import {button} from "./dom.js";
import {micros, openForm} from "./form.js";
import {decimalOf, money} from "./words.js";

/** @param {import("./types.js").Session} session @param {import("./types.js").InvoiceSummary} invoice @param {string} [kind] a class */
export function paymentButton({operations}, invoice, kind) {
  const {number, open} = invoice;
  const kindName = invoice.kind === "credit_note" ? "refund" : "payment";
  const record = () => openForm({
    title: `${kindName === "refund" ? "Refund" : "Payment"} of ${number}`, action: "Record",
    fields: [
      {name: "amount", label: `Amount (${open.currency})`, value: decimalOf(open), required: true, read: micros, hint: `Still open: ${money(open)}.${kindName === "payment" ? " More than that joins the deposits." : ""}`},
      {name: "paid_on", label: "Paid on", type: "date", value: todayIn("UTC"), required: true},
      {name: "reference", label: "Reference", required: true, isWide: true, hint: "As on the bank statement."},
    ],
    save: ({values, request}) => request("POST", `/v1/invoices/${encodeURIComponent(number)}/payments`,
      {...values, amount: {amount_micros: values.amount, currency: open.currency}}),
  });
  return invoice.state === "open" && operations.includes("record_payment")
    && button(`Record ${kindName}`, record, {class: kind, "aria-label": `Record ${kindName} of ${number}`});
}

/** @param {import("./types.js").Session} session @param {import("./types.js").InvoiceSummary} invoice @param {import("./types.js").Money} unused */
export function fromDepositsButton({operations}, invoice, unused) {
  const pay = () => openForm({
    title: `Pay ${invoice.number} from deposits`, action: "Pay", fields: [],
    note: `${money(invoice.open)} is open, and ${money(unused)} of the advertiser's deposits is unused.`,
    save: ({request}) => request("POST", `/v1/invoices/${encodeURIComponent(invoice.number)}/payments/from_deposits`, {}),
  });
  return operations.includes("pay_from_deposits") && button("Pay from deposits", pay);
}

/** @param {string} number of the invoice @param {{payment_id: string, reference: string}} payment */
export const undoPayment = (number, {payment_id, reference}) => takeBack("Undo", reference,
  `What it has paid of ${number} is then open again. The payment stays in the books, with its reversal.`,
  `/v1/invoices/${encodeURIComponent(number)}/payments/undo`, {payment_id});
