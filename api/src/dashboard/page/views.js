// Shows the view that the URL names, and refreshes it while its figures can move.

import {address, link, opened} from "./address.js";
import {attribution} from "./attribution.js";
import {campaignView} from "./campaign_view.js";
import {h, notify, patch, problem, reasonOf} from "./dom.js";
import {invoiceList} from "./invoice_list.js";
import {invoiceView} from "./invoice_view.js";
import {overview} from "./overview.js";
import {REFRESH_MS} from "./requests.js";

/** @import {Session, View} from "./types.js" */

/** @type {Record<string, {show: (session: Session) => Promise<View>, needs: string, title?: string, under?: string}>} */
const VIEWS = {
  overview: {show: overview, needs: "get_report", title: "Overview"},
  campaign: {show: campaignView, needs: "budget_status", under: "overview"},
  conversions: {show: attribution, needs: "get_attribution", title: "Conversions"},
  invoices: {show: invoiceList, needs: "list_invoices", title: "Invoices"},
  invoice: {show: invoiceView, needs: "get_invoice", under: "invoices"},
};

const main = /** @type {HTMLElement} */ (document.getElementById("view"));
// Only the newest question is shown, in whatever order the answers arrive.
let newest = 0;
let shown = "";
let isStale = false;

/** @param {Session} session @param {boolean} [isRefresh] */
async function draw(session, isRefresh) {
  const turn = ++newest;
  const name = address().get("view") ?? "overview";
  if (!isRefresh) main.ariaBusy = "true";
  showNavigation(session, VIEWS[name]?.under ?? name);
  /** @type {View} */
  let view;
  try {
    if (!Object.hasOwn(VIEWS, name)) throw new Error("There is no such view.");
    view = await VIEWS[name].show(session);
    if (isStale) notify("");
    isStale = false;
  } catch (error) {
    if (turn !== newest) return;
    if (isRefresh) {
      isStale = true;
      notify(`These figures are not current: ${reasonOf(error)}. Trying again.`, true);
      return refreshLater(session, turn);
    }
    const again = link(session.advertiser_id ? "/" : "/?view=overview", {}, "Back to the overview");
    view = {title: "Not available", parts: [h("h2", {}, "Not available"), problem(error), h("p", {}, again)]};
  }
  if (turn !== newest) return;
  const isOther = shown !== "" && shown !== name;
  if (isOther) main.replaceChildren();
  const hadFocus = main.contains(document.activeElement);
  patch(main, [...h("div", {}, view.parts).childNodes]);
  document.title = `${view.title} · clicktally`;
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

/** @param {Session} session @param {string} current */
function showNavigation({operations, advertiser_id}, current) {
  const links = Object.entries(VIEWS).filter(([, {title, needs}]) => title && operations.includes(needs))
    .map(([name, {title}]) => link(opened(name), {"aria-current": name === current && "page"}, title));
  if (!advertiser_id) links.push(h("a", {href: "/"}, "Operations"));
  patch(/** @type {HTMLElement} */ (document.getElementById("views")), links);
}

/** @param {Session} session */
export function beginViews(session) {
  for (const event of ["redraw", "popstate"]) addEventListener(event, () => draw(session));
  draw(session);
}
