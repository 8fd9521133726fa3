// Finance's view: open and overdue invoices, the preview of a month, the nightly run and its reconciliation.

import {address, changed, choice, link, opened} from "./address.js";
import {date, month, todayIn} from "./calendar.js";
import {button, card, grid, h, heading, problem, tile} from "./dom.js";
import {openForm} from "./form.js";
import {isOverdue, isOwed, statePill, sum} from "./invoice_list.js";
import {NONE} from "./metrics.js";
import {nightCard, runText} from "./night.js";
import {paymentButton} from "./payment_form.js";
import {isUnexplained, reconciliationCard} from "./reconciliation.js";
import {read, readAll, SETTLED_MS} from "./requests.js";
import {advertiserNames} from "./toolbar.js";
import {unknownCampaignsCard} from "./unknown_campaigns.js";
import {count, money} from "./words.js";

/** @import {Finding, InvoiceSummary, Money, Session, View} from "./types.js" */
/** @import {Run} from "./night.js" */

const ROWS_MAX = 100;
const MONTHS_OFFERED = 13;
const monthName = new Intl.DateTimeFormat("en-GB", {month: "long", year: "numeric", timeZone: "UTC"}).format;

/** @returns {Promise<Run[]>} */
const newestRuns = async () => (await read("/v1/billing/runs?limit=10")).items;
/** @param {Run[]} runs */
const newestDay = (runs) => runs.flatMap(({days}) => days).map(({day}) => day).sort().at(-1);
/** @param {number} number */
const invoicesText = (number) => (number === 1 ? "1 invoice" : `${count(number)} invoices`);

/** @param {Session} session @returns {Promise<View>} */
export async function billingView(session) {
  const runs = await newestRuns();
  const [unknown, open, preview, reconciliation] = await Promise.all([
    unknownCampaignsCard(session).catch(problem),
    openInvoices(session).catch((error) => [problem(error)]), session.operations.includes("preview_invoices") && previewCard(session),
    reconciliationCard(address().get("day") ?? newestDay(runs)),
  ]);
  return {
    title: "Billing", isLive: runs[0]?.state === "running",
    parts: [heading("Billing", "Invoices are computed from the archived raw clicks, by days in UTC."), ...open, unknown, preview, nightCard(runs[0]), reconciliation],
  };
}

/** @param {Session} session */
async function openInvoices(session) {
  const [names, page] = await Promise.all([advertiserNames(), readAll("/v1/invoices?state=open&limit=1000")]);
  /** @type {InvoiceSummary[]} */
  const owed = page.items.filter(isOwed).sort((a, b) => a.due_on.localeCompare(b.due_on));
  const overdue = owed.filter(isOverdue);
  const mayRecord = session.operations.includes("record_payment");
  const rows = owed.slice(0, ROWS_MAX).map((invoice) => [
    link(opened("invoice", {number: invoice.number}), {}, invoice.number),
    link(opened("customer", {advertiser: invoice.advertiser_id}), {}, names.get(invoice.advertiser_id) ?? invoice.advertiser_id),
    statePill(invoice), date(invoice.due_on), money(invoice.open), ...(mayRecord ? [paymentButton(session, invoice, "quiet")] : []),
  ]);
  return [
    page.isCut && h("p.notice", {}, "Only the oldest open invoices are summed."),
    h("div.quarters", {id: "sums"}, tile("Open", sum(owed, "open"), invoicesText(owed.length)), tile("Overdue", sum(overdue, "open"), invoicesText(overdue.length))),
    card("open-invoices", "Open invoices", link(opened("invoices"), {}, "All invoices"),
      rows.length ? grid("Open invoices", ["Number", "Advertiser", "State", "Due", "#Still open", ...(mayRecord ? ["#Payment"] : [])], rows) : h("p.note", {}, "No invoice is open."),
      owed.length > ROWS_MAX && h("p.note.small", {}, `The ${ROWS_MAX} that are due first. Choose an advertiser under all invoices for others.`)),
  ];
}

/** A preview computes a month's invoices, so it is made only on request. @param {Session} session */
async function previewCard(session) {
  const period = address().get("preview") ?? "";
  const months = Array.from({length: MONTHS_OFFERED}, (_, back) => month(todayIn("UTC"), -back)).map((day) => [day.slice(0, 7), monthName(Date.parse(day))]);
  return card("preview", "Preview of a month", choice("Month", [["", "Choose a month"], ...months], period, (preview) => ({preview: preview || null, cursor: null})),
    period ? await preview(session, period).catch(problem) : h("p.note", {}, "See what would be invoiced, and what prevents it. A preview changes nothing."));
}

/** @param {string} period */
const issue = (period) => openForm({
  title: `Issue ${monthName(Date.parse(period))}`, action: "Issue", fields: [],
  note: "Every advertiser in the preview gets a numbered invoice, which never changes. Days that are due are billed first, so this may take a while.",
  async save({request}) {
    /** @type {{is_done: boolean, issued: string[], warnings: string[]}} */
    const {is_done, issued, warnings} = await request("POST", "/v1/billing/issue", {period});
    return h("div.field.wide", {role: "status"},
      h("p", {}, is_done ? `Issued: ${invoicesText(issued.length)}.` : "The issue goes on in the background. Issue the month again later to see its result."),
      warnings.slice(0, ROWS_MAX).map((warning) => h("p.note.small", {}, `${warning}.`)));
  },
});

/** A node's warning begins in lower case, and has its commands in backticks. @param {string} warning */
const sentence = (warning) => `${warning[0].toUpperCase()}${warning.slice(1)}.`.split("`").map((part, index) => (index % 2 ? h("code", {}, part) : part));

/** @param {Session} session @param {string} period */
async function preview({operations}, period) {
  const cursor = address().get("cursor");
  /**
   * @type {{open_days: string[], warnings?: string[], next_cursor: string | null,
   *   items: ({advertiser_id: string, name: string | null, obstacle: string | null} & Record<"net" | "tax" | "payable" | "prepaid", Money | null>)[]}}
   */
  const {items, open_days, warnings = [], next_cursor} = await read(`/v1/billing/preview?${new URLSearchParams({period, ...(cursor && {cursor})})}`, SETTLED_MS);
  const amount = (/** @type {Money | null} */ value) => (value ? money(value) : NONE);
  return [
    open_days.length > 0 && h("p.notice", {}, `Days that are not final yet: ${open_days.length}, from ${date(open_days[0])}. These amounts will change, because the issue bills those days first.`),
    ...warnings.map((warning) => h("p.notice", {}, sentence(warning))),
    items.length ? grid("Preview", ["Advertiser", "#Net", "#Tax", "#With tax", "#Prepaid"], items.map(({advertiser_id, name, net, tax, payable, prepaid, obstacle}) =>
      [h("span", {}, name || advertiser_id, obstacle && h("small.warn", {}, `Cannot be issued: ${obstacle}`)), amount(net), amount(tax), amount(payable), amount(prepaid)]))
      : !next_cursor && h("p.note", {}, cursor ? "There are no more advertisers." : "No final day of this month is left to invoice."),
    next_cursor && h("p.note.small", {}, link(changed({cursor: next_cursor}), {}, "Next advertisers")),
    items.length + open_days.length > 0 && (operations.includes("issue_invoices") ? h("div.tools", {}, button("Issue invoices", () => issue(period), {class: "primary"}))
      : h("p.note.small", {}, h("code", {}, `clicktally billing issue --period ${period}`), " issues them.")),
  ];
}

/** @returns {Promise<Finding[]>} */
export async function billingFindings() {
  const runs = await newestRuns();
  const day = newestDay(runs);
  const findings = runs[0]?.state === "failed" ? [{text: runText(runs[0]), url: opened("billing"), action: "See billing"}] : [];
  if (day && await isUnexplained(day)) {
    findings.push({text: `Stream and batch differ for ${date(day)} by more than 0.1 % without a cause.`, url: opened("billing", {day}), action: "See the difference"});
  }
  return findings;
}

/** @returns {Promise<Finding[]>} */
export async function overdueFindings() {
  const {items, next_cursor} = await read("/v1/invoices?state=overdue&limit=1000");
  const text = `Overdue: ${next_cursor ? "more than " : ""}${sum(items, "open")} in ${invoicesText(items.length)}.`;
  return items.length ? [{text, url: opened("billing"), action: "See invoices"}] : [];
}
