// Chooses the page by the caller's role, and loads only its scripts. All data comes by the public interface.

import {showSession} from "./session.js";
import {ask, at, element} from "./words.js";

/** Replaces the staff's page. @param {string} id of a template */
function use(id) {
  document.body.replaceChildren(/** @type {HTMLTemplateElement} */ (at(id)).content);
  document.body.className = "views";
}

async function begin() {
  /** @type {import("./types.js").Session} */
  const session = await ask("/v1/session");
  if (!session.role || ["ad_server", "dsp"].includes(session.role)) {
    const {beginSignIn} = await import("./sign_in.js");
    use("sign-in-page");
    beginSignIn();
  } else if (session.advertiser_id || new URLSearchParams(location.search).has("view")) {
    use("views-page");
    showSession(session);
    (await import("./views.js")).beginViews(session);
  } else {
    showSession(session);
    document.body.className = "";
    (await import("./operations.js")).beginOperations();
  }
}

begin().catch((error) => document.body.prepend(
  element("p", `The page could not start: ${error.message}. Load it again.`, {class: "notice", role: "alert"})));
