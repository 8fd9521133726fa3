// The caller's name, signing out, and what the caller may use.

import {h} from "./dom.js";
import {ask, send} from "./words.js";

/** @import {Session} from "./types.js" */

let isReloading = false;

/** @param {Session} session */
export const needsAdminPort = ({role, operations}) => role === "operator" && !operations.includes("create_campaign");

/** Advertisers are the seller's customers, so their page has its name. @param {Session} session */
export const brandOf = ({seller_name, role}) => (["operator", "finance"].includes(role ?? "") ? null : seller_name) ?? "clicktally";

/** @param {Session} session */
export function showBrand(session) {
  if (brandOf(session) !== "clicktally") document.querySelector("h1")?.replaceChildren(brandOf(session));
}

/** A login proxy sends its token with every request, so the page cannot end that. */
async function signOut() {
  await send("/v1/session", {method: "DELETE"});
  if ((await ask("/v1/session")).role) throw new Error("your login provider signs you in, so sign out there");
  location.assign("/");
}

/** Why the caller lacks a view that exists, and how to get it. @param {Session} session */
export function wayToView(session) {
  if (!session.operations.includes("get_report")) return "This node does not serve this view. Open the address of a node with the role serve.";
  return needsAdminPort(session) ? "This view is only at the admin port." : "This view is for operators. Sign out, and sign in with an operator's key.";
}

/** @param {Session} session */
function portNotice({admin_url}) {
  // The link opens the view that is shown at that time.
  const onclick = (/** @type {Event & {target: HTMLAnchorElement}} */ event) => { event.target.search = location.search; };
  return h("p.notice", {id: "port", role: "region", "aria-label": "Admin port"},
    "This is the public port, so the operator's buttons and the view Cluster are missing. They are at the admin port",
    admin_url && [", ", h("a", {href: admin_url, onclick}, admin_url)],
    ". Your browser needs the operator's certificate there: the manual's page Deployment shows how to import it, under Three nodes.");
}

/**
 * Removes each element whose `data-needs` is an operation that the caller may not call.
 * @param {Session} session
 */
export function showSession(session) {
  for (const part of document.querySelectorAll("[data-needs]")) {
    if (!session.operations.includes(part.getAttribute("data-needs") ?? "")) part.remove();
  }
  showBrand(session);
  if (needsAdminPort(session)) document.querySelector("header")?.after(portNotice(session));
  document.getElementById("caller")?.replaceChildren(session.name ?? "");
  document.getElementById("account")?.toggleAttribute("hidden", !session.needs_key);
  document.getElementById("sign-out")?.addEventListener("click", () => signOut().catch((error) => alert(`You are still signed in: ${error.message}`)));
  // The form appears under the same URL, so the view is back after signing in.
  // A login proxy refuses this request too, and signs in again when the page is loaded.
  addEventListener("unauthorized", async () => {
    const answer = await fetch("/v1/session", {headers: {"x-clicktally-page": "1"}});
    if (answer.status !== 401 && (await answer.json()).role) return;
    // Several requests are refused together, and a second login would spoil the first.
    if (!isReloading) location.reload();
    isReloading = true;
  });
  // The back button must not show figures after signing out.
  addEventListener("pageshow", (event) => event.persisted && location.reload());
}
