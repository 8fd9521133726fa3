// Trades a key, a token or the secret of a link for the session's cookie. The page keeps none of them.

import {h} from "./dom.js";
import {brandOf, showBrand} from "./session.js";
import {ask} from "./words.js";

const at = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (document.getElementById(id));

/**
 * Only a click sends the secret, because a mail scanner may run the scripts of a link.
 * @param {import("./types.js").Session} session @param {string | null} secret of a link
 */
export function beginSignIn(session, secret) {
  const {name} = session;
  const [input, submit] = [at("credential"), at("enter")];
  const offer = () => {
    at("by-link").hidden = secret == null;
    at("by-key").hidden = input.disabled = secret != null;
    (secret == null ? input : submit).focus();
    input.select();
  };
  document.title = `Sign in · ${brandOf(session)}`;
  showBrand(session);
  if (name && secret != null) at("sign-in").before(h("p.note", {}, `This browser is signed in as ${name}. `, h("a", {href: "/"}, "Keep that session")));
  offer();
  at("sign-in").onsubmit = async (event) => {
    event.preventDefault();
    if (submit.ariaBusy) return;
    submit.ariaBusy = "true";
    await signIn(input.value.trim(), secret).then(() => location.reload(), (error) => {
      const remedy = error.status === 403 ? ". Use that key with the API. This page needs a link, or a key of the role advertiser, finance or operator" : "";
      at("refusal").textContent = `Not signed in: ${error.message}${remedy}.`;
      submit.ariaBusy = null;
      // After a failure of the server, the link may still work.
      if (error.status < 500) secret = null;
      offer();
    });
  };
}

/** @param {string} credential @param {string | null} secret */
async function signIn(credential, secret) {
  if (secret != null) await ask("/v1/session/link", {method: "POST", headers: {"content-type": "application/json"}, body: JSON.stringify({secret})});
  else if (!/^[!-~]+$/.test(credential)) throw new Error("a key has no spaces or special letters: copy it again");
  else await ask("/v1/session", {method: "POST", headers: {authorization: `Bearer ${credential}`}});
  if (!(await ask("/v1/session")).role) throw new Error("the browser kept no cookie: allow cookies, and use HTTPS");
}
