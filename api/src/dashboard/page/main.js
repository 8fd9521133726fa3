// Chooses the views by the caller's role, and loads only their scripts. All data comes by the public interface.

import {h} from "./dom.js";
import {showSession} from "./session.js";
import {ask} from "./words.js";

async function begin() {
  /** @type {import("./types.js").Session} */
  const session = await ask("/v1/session");
  if (!session.role || ["ad_server", "dsp"].includes(session.role)) {
    const {beginSignIn} = await import("./sign_in.js");
    document.body.replaceChildren(/** @type {HTMLTemplateElement} */ (document.getElementById("sign-in-page")).content);
    return beginSignIn();
  }
  const [{beginViews, VIEWS}, staff] = await Promise.all([import("./views.js"), session.advertiser_id ? null : import("./staff.js")]);
  showSession(session);
  // A page that came without figures has only empty tables.
  if (document.querySelector("#counted:empty")) document.getElementById("view")?.replaceChildren();
  document.body.classList.remove("waiting");
  beginViews(session, staff ? staff.staffViews(session, VIEWS) : VIEWS);
}

begin().catch((error) => document.body.prepend(
  h("p.notice", {role: "alert"}, `The page could not start: ${error.message}. Load it again.`)));
