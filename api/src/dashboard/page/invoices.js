// Numbered invoices, their forms, and the way to the proof of each line.

import {fill, table} from "./table.js";
import {ask, at, count, element, money, say} from "./words.js";

const FORMS = [["pdf", "PDF"], ["xml", "XML (EN 16931)"], ["csv", "CSV"], ["focus.csv", "FOCUS"]];
const PAGE = 20;
let cursor = "";

export async function listInvoices() {
  const more = at("more-invoices");
  more.onclick = listInvoices;
  try {
    const {items, next_cursor} = await ask(`/v1/invoices?limit=${PAGE}${cursor && `&cursor=${encodeURIComponent(cursor)}`}`);
    at("invoice-list").append(...items.map(entry));
    more.hidden = !next_cursor;
    say(more, "More invoices");
    cursor = next_cursor ?? cursor;
    const isEmpty = !at("invoice-list").firstChild;
    say(at("invoices-say"), isEmpty ? "No invoice is issued yet. clicktally billing issue makes them from final days." : "");
  } catch (error) {
    say(at("invoices-say"), error.message);
    say(more, "Try again");
    more.hidden = false;
  }
}

function entry({number, kind, advertiser_id, from, to, payable, state, due_on, closed_on}) {
  const item = element("li");
  const head = element("div", null, {class: "invoice"});
  const until = state === "open" ? `open, due on ${due_on}` : `${state} since ${closed_on}`;
  head.append(
    element("b", `${number}${kind === "credit_note" ? " (credit note)" : ""}`), element("span", advertiser_id),
    element("span", `${from} to ${to}`), element("span", until), element("b", money(payable)));
  const details = element("details");
  details.append(element("summary", `Lines and proof of ${number}`));
  details.addEventListener("toggle", () => showLines(details, number), {once: true});
  item.append(head);
  if (state !== "void") item.append(forms(number));
  item.append(details);
  return item;
}

function forms(number) {
  const line = element("p", null, {class: "forms"});
  line.append(element("a", "Open", {href: `/?view=invoice&number=${encodeURIComponent(number)}`, "aria-label": `Open ${number}`}));
  line.append(...FORMS.map(([ending, name]) =>
    element("a", name, {href: `/v1/invoices/${encodeURIComponent(number)}.${ending}`, "aria-label": `${number} as ${name}`})));
  return line;
}

async function showLines(details, number) {
  try {
    const lines = await ask(`/v1/invoices/${encodeURIComponent(number)}/lines`);
    const [made, body] = table(`Lines of ${number}`, ["Campaign", "Measured", "Not billed", "Billed", "Price", "Amount"]);
    fill(body, lines.map((line) => [
      `${line.campaign || line.campaign_id}${line.cause ? `: ${line.cause}` : ""}`, count(line.gross),
      count(line.gross - line.billable), count(line.billable), money(line.price, 6), money(line.amount),
    ]));
    const proof = element("p");
    proof.append(
      "To prove the first line, ", element("code", `clicktally audit --invoice-line ${number}/1 --proof line.json`),
      " writes its clicks. The advertiser checks them with ", element("code", "verify-invoice line.json KEY"), ", without a network.");
    details.append(made, proof);
  } catch (error) {
    details.append(element("p", error.message));
  }
}
