// Reads of the views, remembered for a while so that sorting and going back cost no request; and downloads.

import {h, notify, reasonOf} from "./dom.js";
import {ask, send} from "./words.js";

export const REFRESH_MS = 10_000;
export const SETTLED_MS = 300_000;
const PAGES_MAX = 10;
/** @type {Map<string, {until: number, answer: Promise<any>}>} */
const kept = new Map();

export const forget = () => kept.clear();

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
    items.push(...page.items);
    cursor = page.next_cursor;
    if (!cursor) break;
  }
  return {items, isCut: Boolean(cursor)};
}

/**
 * A link that saves a file. A plain link would hide the reason of a refusal.
 * @param {string} path @param {string} file @param {string} text @param {import("./dom.js").Attributes} [attributes]
 */
export function download(path, file, text, attributes = {}) {
  const onclick = async (/** @type {Event} */ event) => {
    event.preventDefault();
    notify(`Preparing ${file}.`);
    try {
      const href = URL.createObjectURL(await (await send(path)).blob());
      Object.assign(document.createElement("a"), {href, download: file}).click();
      setTimeout(() => URL.revokeObjectURL(href), SETTLED_MS);
      notify("");
    } catch (error) {
      notify(`${file} is not saved: ${reasonOf(error)}`, true);
    }
  };
  return h("a", {href: path, download: file, onclick, ...attributes}, text);
}
