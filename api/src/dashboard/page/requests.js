// Reads of the views, remembered for a while so that sorting and going back cost no request; and downloads.

import {h, notify, reasonOf} from "./dom.js";
import {ask, send} from "./words.js";

export const REFRESH_MS = 10_000;
export const SETTLED_MS = 300_000;
const PAGES_MAX = 10;
/** @type {Map<string, {until: number, answer: Promise<any>}>} */
const kept = new Map();
let forgottenAt = -Infinity;

/** After a change, nothing that was read is current. */
export function forget() {
  kept.clear();
  forgottenAt = performance.now();
}

export const forgotten = () => forgottenAt;

/** @param {string} path @param {number} [keepMs] @returns {Promise<any>} */
export function read(path, keepMs = REFRESH_MS - 1_000) {
  const now = performance.now();
  for (const [old, {until}] of kept) if (until < now) kept.delete(old);
  const known = kept.get(path);
  if (known) return known.answer;
  const answer = ask(path);
  kept.set(path, {until: now + keepMs, answer});
  answer.catch(() => kept.delete(path));
  return answer;
}

/**
 * @param {string} path with a query
 * @param {number} [keepMs]
 * @returns {Promise<{items: any[], isCut: boolean}>}
 */
export async function readAll(path, keepMs) {
  const items = [];
  let cursor = "";
  for (let pages = 0; pages < PAGES_MAX; pages++) {
    const page = await read(cursor ? `${path}&cursor=${encodeURIComponent(cursor)}` : path, keepMs);
    items.push(...(page.items ?? page.rows));
    cursor = page.next_cursor;
    if (!cursor) break;
  }
  return {items, isCut: Boolean(cursor)};
}

/** Files that are being made. */
const pending = new Set();

/**
 * A control that saves a file, and shows that it is being made. A plain link would hide the reason of a refusal.
 * @param {string | (() => Promise<Blob>)} source a path, or what makes the file
 * @param {string} file @param {string} text @param {import("./dom.js").Attributes} [attributes]
 */
export function download(source, file, text, attributes = {}) {
  const onclick = async (/** @type {Event} */ event) => {
    event.preventDefault();
    if (pending.has(file)) return;
    const control = /** @type {HTMLElement} */ (event.currentTarget);
    pending.add(file);
    control.ariaBusy = "true";
    notify(`${file} is being made.`);
    try {
      const href = URL.createObjectURL(await (typeof source === "string" ? (await send(source)).blob() : source()));
      Object.assign(document.createElement("a"), {href, download: file}).click();
      setTimeout(() => URL.revokeObjectURL(href), SETTLED_MS);
      if (pending.size === 1) notify("");
    } catch (error) {
      notify(`${file} is not saved: ${reasonOf(error)}`, true);
    }
    pending.delete(file);
    control.ariaBusy = null;
  };
  const common = {onclick, "aria-busy": pending.has(file) && "true", ...attributes};
  return typeof source === "string" ? h("a", {href: source, download: file, ...common}, text)
    : h(attributes.class ? "button" : "button.quiet", {type: "button", ...common}, text);
}
