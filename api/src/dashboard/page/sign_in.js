// Trades a key or token for the session's cookie. The page keeps neither.

import {ask} from "./words.js";

export function beginSignIn() {
  const input = /** @type {HTMLInputElement} */ (document.getElementById("credential"));
  document.title = "Sign in · clicktally";
  input.focus();
  input.form?.addEventListener("submit", (event) => {
    event.preventDefault();
    signIn(input.value.trim()).then(() => location.reload(), (error) => {
      document.getElementById("refusal")?.replaceChildren(`Not signed in: ${error.message}`);
      input.select();
    });
  });
}

/** @param {string} credential */
async function signIn(credential) {
  if (!/^[!-~]+$/.test(credential)) throw new Error("a key has no spaces or special letters: copy it again");
  await ask("/v1/session", {method: "POST", headers: {authorization: `Bearer ${credential}`}});
  if (!(await ask("/v1/session")).role) throw new Error("the browser kept no cookie: allow cookies, and use HTTPS");
}
