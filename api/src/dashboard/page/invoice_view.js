// One invoice: its lines, tax and state, its downloads, and the proof of each line.

import {address, link, opened} from "./address.js";
import {date, dates} from "./calendar.js";
import {card, facts, grid, h} from "./dom.js";
import {isOwed, statePill} from "./invoice_list.js";
import {paymentButton, undoButton} from "./payment_form.js";
import {download, read} from "./requests.js";
import {count, money, words} from "./words.js";

/** @import {Invoice, Party, Session, View} from "./types.js" */

const FORMS = [["pdf", "PDF"], ["xml", "XML"], ["csv", "CSV"], ["focus.csv", "FOCUS"]];

/** @param {Session} session @returns {Promise<View>} */
export async function invoiceView(session) {
  const number = address().get("number");
  if (!number) throw new Error("The address names no invoice.");
  const path = `/v1/invoices/${encodeURIComponent(number)}`;
  /** @type {Invoice} */
  const invoice = await read(path);
  const {from, to, state, closed_on, corrects, tax_category, tax_rate_basis_points: rate, payments = []} = invoice;
  const title = `${invoice.kind === "credit_note" ? "Credit note" : "Invoice"} ${number}`;
  const isProven = state !== "void" && Boolean(invoice.evidence?.merkle_root) && session.operations.includes("get_line_proof");
  const report = opened("overview", {
    range: null, from, to, zone: "UTC", metric: "billed", advertiser: session.advertiser_id ? null : invoice.advertiser_id,
  });
  const forms = FORMS.map(([ending, name], index) => download(`${path}.${ending}`, `${number}.${ending}`, name, {class: index ? "button" : "button primary"}));
  return {
    title,
    parts: [
      h("div.head.top", {},
        h("div", {}, h("h2", {}, title), h("p.note", {}, statePill(invoice), closed_on ? ` since ${date(closed_on)}` : ` due on ${date(invoice.due_on)}`)),
        state !== "void" && h("div.tools", {}, forms, paymentButton(session, invoice))),
      h("div.card.paper", {},
        h("div.thirds", {}, party("From", invoice.seller), party("To", invoice.buyer), facts([
          ["Issued", date(invoice.issued_on)], ["Period, in UTC", link(report, {}, dates(from, to))],
          ["Corrects", corrects && link(opened("invoice", {number: corrects}), {}, corrects)],
        ])),
        lines(invoice, isProven ? path : null),
        h("div.totals", {}, facts([
          ["Net", money(invoice.net)], [tax_category === "standard" ? `Tax, ${(rate ?? 0) / 100}%` : `Tax: ${words(tax_category)}`, money(invoice.tax)],
          ["Total", h("strong", {}, money(invoice.payable))], ["Still open", money(invoice.open)],
        ]))),
      (isOwed(invoice) || payments.length > 0) && h("div.thirds", {id: "settling"}, isOwed(invoice) && howToPay(invoice), payments.length > 0 && card("payments", "Payments", null,
        grid("Payments", ["Paid on", "Reference", "#Amount"], payments.map((payment) => [
          date(payment.paid_on), h("span", {}, payment.reference, payment.recorded_by && h("small.note", {}, `recorded by ${payment.recorded_by}`)),
          h("span", {}, money(payment.amount), session.operations.includes("undo_payment") && h("small", {}, undoButton(number, payment))),
        ])))),
      state !== "void" && card("proof", "Check it yourself", null,
        isProven ? proofSteps(invoice) : h("p.note", {}, "This document was issued without a signed proof. Ask the seller if you need one.")),
    ],
  };
}

/** @param {Invoice} invoice */
function howToPay({how_to_pay: way, number, open, due_on}) {
  const copyable = (/** @type {string | null | undefined} */ text) => text && h("code", {}, text);
  return card("how-to-pay", "How to pay", null,
    facts([
      ["Amount", money(open)], ["Due", date(due_on)], ["Account holder", way?.account_name], ["IBAN", copyable(way?.iban)],
      ["BIC", copyable(way?.bic)], ["Reference", copyable(way?.reference ?? number)],
    ]),
    (way?.terms || !way?.iban) && h("p.note.small", {}, way?.terms || "Ask the seller for its bank account."));
}

/** @param {string} role @param {Party} party */
const party = (role, {name, street, postal_code, city, country, vat_id}) =>
  h("p.party", {}, h("span.note", {}, role), h("b", {}, name),
    [street, [`${postal_code} ${city}`.trim(), country].filter(Boolean).join(", "), vat_id].map((line) => line && h("span", {}, line)));

/** @param {Invoice} invoice @param {string | null} path of the invoice, if its lines have proofs */
const lines = ({number, lines}, path) =>
  grid("Lines", ["Campaign", "#Measured", "#Not billed", "#Billed", "#Price", "#Amount", ...(path ? ["#Proof"] : [])], lines.map((line, index) => [
    h("span", {}, line.campaign || line.campaign_id, line.cause && h("small.note", {}, line.cause)),
    count(BigInt(line.gross)), count(BigInt(line.gross) - BigInt(line.billable)), count(BigInt(line.billable)), money(line.price, 6), money(line.amount),
    // Clicks that are given away have no proof.
    ...(path ? [BigInt(line.price.amount_micros) !== 0n && download(`${path}/lines/${index + 1}/proof`, `${number}-${index + 1}.proof.json`, "Proof", {"aria-label": `Proof of line ${index + 1}`})] : []),
  ]));

/** @param {string} text */
const quoted = (text) => (/^[\w.-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** @param {Invoice} invoice */
const proofSteps = ({number, public_key}) => [
  h("p.note", {}, "A proof lists a line's clicks and ties them to the seller's signed books. It shows that each was billed once, at this price. ",
    "A large proof takes a while the first time, and is then kept."),
  h("ol", {},
    h("li", {}, "Download the proof of a line, and ", download("/v1/verify_invoice.py", "verify_invoice.py", "the verifier"), ". It needs only Python, and no network."),
    h("li", {}, "Run ", h("code", {}, `python3 verify_invoice.py ${quoted(`${number}-1.proof.json`)} ${public_key ? quoted(public_key) : "PUBLIC_KEY"}`)),
    h("li", {}, "Compare the key with the one that the seller has published, and keep it for later invoices.")),
];
