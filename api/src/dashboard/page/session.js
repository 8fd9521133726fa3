// The caller's name, signing out, and what the caller may use.

import {ask, send} from "./words.js";

/**
 * Removes each element whose `data-needs` is an operation that the caller may not call.
 * @param {import("./types.js").Session} session
 */
export function showSession(session) {
  for (const part of document.querySelectorAll("[data-needs]")) {
    if (!session.operations.includes(part.getAttribute("data-needs") ?? "")) part.remove();
  }
  document.getElementById("caller")?.replaceChildren(session.name ?? "");
  document.getElementById("account")?.toggleAttribute("hidden", !session.needs_key);
  document.getElementById("sign-out")?.addEventListener("click", () => send("/v1/session", {method: "DELETE"}).then(
    () => location.assign("/"), (error) => alert(`You are still signed in: ${error.message}`)));
  // The form appears under the same URL, so the view is back after signing in.
  addEventListener("unauthorized", async () => (await ask("/v1/session")).role ?? location.reload());
  // The back button must not show figures after signing out.
  addEventListener("pageshow", (event) => event.persisted && location.reload());
}
