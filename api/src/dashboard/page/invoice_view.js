// One invoice: its lines, tax and state, its downloads, and the proof of each line.

import {address, link, opened} from "./address.js";
import {date, dates} from "./calendar.js";
import {button, card, facts, grid, h} from "./dom.js";
import {isOwed, statePill} from "./invoice_list.js";
import {fromDepositsButton, paymentButton, undoPayment} from "./payment_form.js";
import {download, read} from "./requests.js";
import {count, money, nullIfAbsent, words} from "./words.js";

/** @import {Invoice, Party, Session, View} from "./types.js" */

const FORMS = [["pdf", "PDF"], ["xml", "XML"], ["csv", "CSV"], ["focus.csv", "FOCUS"]];

/** @param {Session} session @returns {Promise<View>} */
export async function invoiceView(session) {
  const number = address().get("number");
  if (!number) throw new Error("The address names no invoice.");
  const path = `/v1/invoices/${encodeURIComponent(number)}`;
  /** @type {Invoice} */
  const invoice = await read(path);
  const {from, to, state, closed_on, corrects, tax_category, tax_rate_basis_points: rate, payments = [], adjustments, prepaid} = invoice;
  const title = `${invoice.kind === "credit_note" ? "Credit note" : "Invoice"} ${number}`;
  const isProven = state !== "void" && Boolean(invoice.evidence?.merkle_root) && session.operations.includes("get_line_proof");
  const report = opened("overview", {
    range: null, from, to, zone: "UTC", metric: "billed", advertiser: session.advertiser_id ? null : invoice.advertiser_id,
  });
  const statement = `/v1/advertisers/${encodeURIComponent(invoice.advertiser_id)}/statement?currency=${invoice.open.currency}&limit=1`;
  const mayUseDeposits = isOwed(invoice) && session.operations.includes("pay_from_deposits");
  const unused = mayUseDeposits && (await read(statement).catch(nullIfAbsent))?.balances[0]?.unused_deposits;
  const forms = FORMS.map(([ending, name], index) => download(`${path}.${ending}`, `${number}.${ending}`, name, {class: index ? "button" : "button primary"}));
  return {
    title,
    parts: [
      h("div.head.top", {},
        h("div", {}, h("h2", {}, title), h("p.note", {}, statePill(invoice), closed_on ? ` since ${date(closed_on)}` : ` due on ${date(invoice.due_on)}`)),
        state !== "void" && h("div.tools", {}, forms, unused && BigInt(unused.amount_micros) > 0n && fromDepositsButton(session, invoice, unused),
          paymentButton(session, invoice))),
      isOwed(invoice) && BigInt(invoice.open.amount_micros) > BigInt(invoice.payable.amount_micros) - BigInt(prepaid.amount_micros)
        && h("p.notice", {}, "A prepaid amount was taken back after the issue, so more is open than the PDF shows."),
      h("div.card.paper", {},
        h("div.thirds", {}, party("From", invoice.seller), party("To", invoice.buyer), facts([
          ["Issued", date(invoice.issued_on)], ["Account", link(opened("customer", {advertiser: session.advertiser_id ? null : invoice.advertiser_id}), {}, invoice.advertiser_id)],
          ["Period, in UTC", link(report, {}, dates(from, to))],
          ["Corrects", corrects && link(opened("invoice", {number: corrects}), {}, corrects)],
        ])),
        invoice.lines.length > 0 && lines(invoice, isProven ? path : null),
        adjustments.length > 0 && grid("Adjustments", ["Adjustment", "#Amount"], adjustments.map(({text, amount}) => [text, money(amount)])),
        h("div.totals", {}, facts([
          ["Net", money(invoice.net)], [tax_category === "standard" ? `Tax, ${(rate ?? 0) / 100}%` : `Tax: ${words(tax_category)}`, money(invoice.tax)],
          ["Total", h("strong", {}, money(invoice.payable))], ["Prepaid or credited", BigInt(prepaid.amount_micros) > 0n && money(prepaid)],
          ["Still open", money(invoice.open)],
        ]))),
      (isOwed(invoice) || payments.length > 0) && h("div.thirds", {id: "settling"}, isOwed(invoice) && howToPay(invoice), payments.length > 0 && card("payments", "Payments", null,
        grid("Payments", ["Paid on", "Reference", "#Amount"], payments.map((payment) => [
          date(payment.paid_on), h("span", {}, payment.reference, payment.recorded_by && h("small.note", {}, `recorded by ${payment.recorded_by}`)),
          h("span", {}, money(payment.amount), payment.excess && h("small.note", {}, `and ${money(payment.excess)} to the deposits`),
            session.operations.includes("undo_payment")
              && h("small", {}, button("Undo", () => undoPayment(number, payment), {class: "quiet", "aria-label": `Undo ${payment.reference}`}))),
        ])))),
      state !== "void" && invoice.lines.length > 0 && card("proof", "Check it yourself", null,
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
  grid("Lines", ["Campaign", "#Measured", "#Not billed", "#Billed", "#Price", "#Amount", ...(path ? ["#Proof"] : [])], lines.map((line, index) => {
    // Clicks that are given away have the price 0, and no proof.
    const isFree = BigInt(line.price.amount_micros) === 0n;
    const billed = isFree ? 0n : BigInt(line.billable);
    return [
      h("span", {}, line.campaign || line.campaign_id, line.cause && h("small.note", {}, line.cause)),
      count(BigInt(line.gross)), count(BigInt(line.gross) - billed), count(billed), money(line.price, 6), money(line.amount),
      ...(path ? [!isFree && download(`${path}/lines/${index + 1}/proof`, `${number}-${index + 1}.proof.json`, "Proof", {"aria-label": `Proof of line ${index + 1}`})] : []),
    ];
  }));

/** @param {string} text */
const quoted = (text) => (/^[\w.-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);

/** @param {Invoice} invoice */
const proofSteps = ({number, public_key, adjustments}) => [
  h("p.note", {}, "A proof lists a line's clicks and ties them to the seller's signed books. It shows that each was billed once, at this price. ",
    "A large proof takes a while the first time, and is then kept.", adjustments.length > 0 && " No proof covers the adjustments."),
  h("ol", {},
    h("li", {}, "Download the proof of a line, and ", download("/v1/verify_invoice.py", "verify_invoice.py", "the verifier"), ". It needs only Python, and no network."),
    h("li", {}, "Run ", h("code", {}, `python3 verify_invoice.py ${quoted(`${number}-1.proof.json`)} ${public_key ? quoted(public_key) : "PUBLIC_KEY"}`)),
    h("li", {}, "Compare the key with the one that the seller has published, and keep it for later invoices.")),
];
