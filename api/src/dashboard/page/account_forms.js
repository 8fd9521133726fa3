// The forms that change an advertiser's account: deposits, refunds and adjustments, and taking them back.

import {todayIn} from "./calendar.js";
import {currencyCode, micros, openForm} from "./form.js";

const KINDS = [["", "Choose one"], ["charge", "Charge it, such as a fee"], ["give", "Give it back, such as goodwill"]];

/** @param {string | undefined} currency the usual one @param {string} label */
const amountFields = (currency, label) => [
  {name: "amount", label, required: true, read: micros},
  {name: "currency", label: "Currency", value: currency, required: true, read: currencyCode},
];

/**
 * @param {string} path of the advertiser's deposits or refunds
 * @param {string | undefined} currency
 * @param {{title: string, note: string}} texts
 */
const transfer = (path, currency, texts) => openForm({
  ...texts, action: "Record",
  fields: [
    ...amountFields(currency, "Amount"),
    {name: "paid_on", label: "Paid on", type: "date", value: todayIn("UTC"), required: true},
    {name: "reference", label: "Reference", required: true, hint: "As on the bank statement."},
  ],
  save: ({values: {amount, currency, ...rest}, request}) => request("POST", path, {...rest, amount: {amount_micros: amount, currency}}),
});

/** @param {string} path of the advertiser @param {string} name @param {string} [currency] */
export const recordDeposit = (path, name, currency) => transfer(`${path}/deposits`, currency,
  {title: `Deposit of ${name}`, note: "The next invoices are paid from it. Until then it adds to the credit, less the tax that they will add."});

/** @param {string} path of the advertiser @param {string} name @param {string} [currency] */
export const recordRefund = (path, name, currency) => transfer(`${path}/refunds`, currency,
  {title: `Refund to ${name}`, note: "Record it before you transfer the money: it is refused if the deposits are spent, or budgets under a credit limit need them."});

/** @param {string} path of the advertiser @param {string} name @param {string} [currency] */
export const addAdjustment = (path, name, currency) => openForm({
  title: `Adjustment for ${name}`, action: "Add", note: "The next issue puts it on an invoice or a credit note. Until then you can withdraw it.",
  fields: [
    {name: "text", label: "Text on the invoice", required: true},
    {name: "kind", label: "What to do", options: KINDS, required: true},
    ...amountFields(currency, "Amount without tax"),
  ],
  save: ({values: {text, kind, amount, currency}, request}) =>
    request("POST", `${path}/adjustments`, {text, amount: {amount_micros: `${kind === "give" ? "-" : ""}${amount}`, currency}}),
});

/** @param {string} action Undo or Withdraw @param {string} what @param {string} note @param {string} path @param {object} [body] */
export const takeBack = (action, what, note, path, body) => openForm({
  title: `${action} ${what}`, action, note,
  fields: [{name: "reason", label: "Reason", required: true, isWide: true, hint: action === "Undo" && "The advertiser sees it in its statement."}],
  save: ({values, request}) => request("POST", path, {...values, ...body}),
});
