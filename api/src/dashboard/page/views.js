// Shows the view that the URL names, and refreshes it while its figures can move.

import {address, link, opened} from "./address.js";
import {attribution} from "./attribution.js";
import {campaignView} from "./campaign_view.js";
import {h, notify, patch, problem, reasonOf} from "./dom.js";
import {invoiceList} from "./invoice_list.js";
import {invoiceView} from "./invoice_view.js";
import {overview} from "./overview.js";
import {REFRESH_MS} from "./requests.js";
import {brandOf, wayToView} from "./session.js";
import {follow} from "./stream.js";

/** @import {Entry, Session, View} from "./types.js" */

/** @type {Record<string, Entry>} */
export const VIEWS = {
  overview: {show: overview, needs: "get_report", title: "Overview"},
  campaign: {show: campaignView, needs: "budget_status", edits: "patch_campaign", under: ["budgets", "overview"]},
  conversions: {show: attribution, needs: "get_attribution", edits: "put_attribution_window", title: "Conversions"},
  invoices: {show: invoiceList, needs: "list_invoices", title: "Invoices"},
  invoice: {show: invoiceView, needs: "get_invoice", under: ["invoices"]},
  customer: {show: async (session) => (await import("./customer.js")).customerView(session), needs: "get_statement", title: "Account"},
  webhook: {show: async (session) => (await import("./webhook.js")).webhookView(session), needs: "put_webhook", title: "Webhook"},
};

/** Those that the caller may use. The first is its home. @type {Map<string, Entry>} */
let views = new Map();
/** The names of the others. @type {string[]} */
let lacked = [];
const main = /** @type {HTMLElement} */ (document.getElementById("view"));
// Only the newest question is shown, in whatever order the answers arrive.
let newest = 0;
let shown = "";
let isStale = false;
let isDrawing = false;

/** @param {Session} session @param {boolean} [isRefresh] */
async function draw(session, isRefresh) {
  const turn = ++newest;
  const name = address().get("view") ?? [...views.keys()][0];
  const entry = views.get(name);
  isDrawing = true;
  follow(Boolean(entry?.follows));
  if (!isRefresh) main.ariaBusy = "true";
  showNavigation(entry?.under?.find((other) => views.has(other)) ?? name);
  /** @type {View} */
  let view;
  try {
    if (!entry && lacked.includes(name)) throw new Error(wayToView(session));
    if (!entry) throw new Error(session.advertiser_id ? "Advertisers have no such view. Ask your operator if you need its figures." : "There is no such view.");
    view = await entry.show(session);
    // A part of the view comes first, unless it would take away the tables that the user is working with.
    const usesTables = shown === name && (scrollY > 0 || document.activeElement?.closest("#summary ~ *"));
    if (view.whole && !isRefresh && turn === newest && !usesTables) {
      if (shown !== name) main.replaceChildren();
      patch(main, [...h("div", {}, view.parts).childNodes]);
    }
    view = await (view.whole ?? view);
    if (isStale) notify("");
    isStale = false;
  } catch (error) {
    if (turn !== newest) return;
    if (isRefresh) {
      isStale = true;
      isDrawing = false;
      notify(`These figures are not current: ${reasonOf(error)}. Trying again.`, true);
      return refreshLater(session, turn);
    }
    const again = link("/", {}, "Back to the start");
    view = {title: "Not available", parts: [h("h2", {}, "Not available"), problem(error), h("p", {}, again)]};
  }
  if (turn !== newest) return;
  isDrawing = false;
  const isOther = shown !== "" && shown !== name;
  if (shown !== name) main.replaceChildren();
  const hadFocus = main.contains(document.activeElement);
  const isReadOnly = session.role === "finance" && entry?.edits && !session.operations.includes(entry.edits);
  const readOnly = isReadOnly && h("p.note.small", {id: "read-only"}, "The buttons of this view are for operators. To use them, sign out, and sign in with an operator's key.");
  patch(main, [...h("div", {}, view.parts, readOnly).childNodes]);
  document.title = `${view.title} · ${brandOf(session)}`;
  main.ariaBusy = "false";
  shown = name;
  if (isOther) scrollTo({top: 0, behavior: "instant"});
  if (isOther || (hadFocus && !main.contains(document.activeElement))) main.focus({preventScroll: true});
  if (view.isLive) refreshLater(session, turn);
}

/** @param {Session} session @param {number} turn */
function refreshLater(session, turn) {
  setTimeout(() => {
    if (turn !== newest || address().has("paused")) return;
    if (document.hidden) refreshLater(session, turn);
    else draw(session, true);
  }, REFRESH_MS);
}

/** @param {string} current */
function showNavigation(current) {
  const links = [...views].filter(([, {title}]) => title)
    .map(([name, {title}]) => link(opened(name), {"aria-current": name === current && "page"}, title));
  patch(/** @type {HTMLElement} */ (document.getElementById("views")), links);
}

/** @param {Session} session @param {Record<string, Entry>} all */
export function beginViews(session, all) {
  const served = Object.entries(all).filter(([name]) => name !== "webhook" || session.has_webhooks || !session.advertiser_id);
  views = new Map(served.filter(([, {needs}]) => session.operations.includes(needs)));
  lacked = served.map(([name]) => name).filter((name) => !views.has(name));
  for (const event of ["redraw", "popstate"]) addEventListener(event, () => draw(session));
  addEventListener("figures", () => !isDrawing && views.get(shown)?.follows && draw(session, true));
  draw(session);
}
