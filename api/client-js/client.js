// The client that an ad server keeps for as long as it runs. types.d.ts documents it, and docs/guides/clients.md is its manual.

import {Budgets} from "./budgets.js";
import {clusterOf} from "./nodes.js";
import {Sender} from "./sender.js";

/** @import {Click, Client as Declared, Conversion, Id, Impressions, Options, Report} from "./types.js" */

/** No field of a click may be longer. A node cuts or drops such a value, but refuses a request that is too large. */
const TEXT_CHARS_MAX = 2_100;
const ITEM_BYTES_MAX = 100_000;
const HOUR_S = 3_600;
/** The name of a macro: `{name}`, `%%name%%`, `[longer]` or `__NAME__`. */
const MACRO = /(?=\{([\w.:-]{1,127})\}|%%([\w.:-]{1,127})%%|\[([\w.:-]{6,127})\]|__((?:(?!__)[A-Z_]){4,127})__)/g;
const encoder = new TextEncoder();

/** @implements {Declared} */
export class Client {
  #report;
  #budgets;
  #senders;

  /** @param {string | URL | (string | URL)[] | undefined} url @param {Options} [options] */
  constructor(url, {key, queueMax = 100_000, onReport = warn, ...unknown} = {}) {
    if (Object.keys(unknown).length) throw new TypeError("the options are an object with some of key, queueMax and onReport");
    if (!Number.isInteger(queueMax) || queueMax < 1) throw new TypeError(`queueMax must be a whole number above 0, not ${queueMax}`);
    const cluster = clusterOf([url ?? []].flat(), (key ?? "").trim());
    // A fault of the program's own function must not stop a sender.
    this.#report = (/** @type {Report} */ report) => {
      (async () => onReport(report))().catch((error) => console.error("clicktally: onReport has failed:", error));
    };
    this.#budgets = new Budgets(cluster, this.#report);
    const sender = (/** @type {Report["subject"]} */ subject) => new Sender(cluster, subject, queueMax, this.#report);
    this.#senders = {click: sender("click"), impressions: sender("impressions"), conversion: sender("conversion")};
  }

  /** @param {Id} campaignId */
  mayServe(campaignId) {
    return this.#budgets.mayServe(String(campaignId));
  }

  /** @param {Id[]} campaignIds */
  prepare(campaignIds, timeoutMs = 5_000) {
    if (typeof timeoutMs !== "number") throw new TypeError("give the campaigns as one array");
    return this.#budgets.prepare([campaignIds].flat().map(String), timeoutMs);
  }

  /** @param {Click} fields */
  click(fields) {
    const item = withIdAndTime(fields);
    if (!holdsMacro(item.event_id)) return this.#add("click", item);
    // A node would name such a click by its place in the batch, which a split changes, so a retry could count twice.
    const detail = "event_id holds a macro, and gets a random id instead: let the ad server fill it in";
    this.#report({kind: "warned", subject: "click", detail, item});
    return this.#add("click", {...item, event_id: crypto.randomUUID()});
  }

  /** @param {Conversion} fields */
  conversion(fields) {
    return this.#add("conversion", withIdAndTime(fields));
  }

  /** @param {Impressions} fields */
  impressions({ad_id, campaign_id, publisher, count = 1, ...unknown}) {
    for (const name of Object.keys(unknown)) this.#report({kind: "warned", subject: "impressions", detail: `the field ${name} is ignored`});
    const item = {ad_id, campaign_id, publisher: publisher || null, timestamp: Math.floor(Date.now() / 1000 / HOUR_S) * HOUR_S};
    if (Number.isSafeInteger(count) && count >= 0) return this.#add("impressions", item, count);
    this.#report({kind: "refused", subject: "impressions", detail: `count must be a whole number, not ${String(count)}`, item});
    return false;
  }

  async close(timeoutMs = 30_000) {
    this.#budgets.close();
    return (await Promise.all(Object.values(this.#senders).map((sender) => sender.close(timeoutMs)))).every(Boolean);
  }

  /** @param {"click" | "impressions" | "conversion"} subject @param {Record<string, unknown>} fields @param {number} [count] */
  #add(subject, fields, count) {
    let item;
    try {
      const text = JSON.stringify(fields, written);
      item = {text, bytes: encoder.encode(text).length, count};
      if (item.bytes > ITEM_BYTES_MAX) throw new RangeError(`they have more than ${ITEM_BYTES_MAX} bytes`);
    } catch (error) {
      this.#report({kind: "refused", subject, detail: `its fields cannot be sent: ${Object(error).message}`, item: fields});
      return false;
    }
    return this.#senders[subject].add(item);
  }
}

/** Has no personal field of the item. @param {Report} report */
function warn({kind, subject, detail, item}) {
  console.warn(`clicktally: ${subject}${item ? ` ${JSON.stringify(String(item.event_id ?? item.ad_id))}` : ""} ${kind}: ${detail}`);
}

/** As a node decides it. A real id in brackets has more digits, or is hexadecimal. @param {unknown} id */
function holdsMacro(id) {
  const names = typeof id === "string" ? [...id.slice(0, TEXT_CHARS_MAX).matchAll(MACRO)].map((match) => match.join("")) : [];
  return names.some((name) => /[a-z]/i.test(name) && !/(\d\D*){4}|^[\da-f-]{8,}$/i.test(name));
}

/** @param {Record<string, unknown>} fields */
function withIdAndTime(fields) {
  const isMissing = (/** @type {string} */ name) => (fields?.[name] ?? "") === "";
  // A retraction with a random id would take nothing back. Without one, a node refuses it.
  return {
    ...fields, ...(isMissing("event_id") && !fields?.retracted && {event_id: crypto.randomUUID()}),
    ...(isMissing("timestamp") && isMissing("click_timestamp") && {timestamp: new Date()}),
  };
}

/** @this {Record<string, unknown>} @param {string} name @param {unknown} value */
function written(name, value) {
  const given = this[name];
  if (given instanceof Uint8Array) return new TextDecoder().decode(given.subarray(0, TEXT_CHARS_MAX));
  if (typeof value === "bigint") return String(value);
  if (typeof value === "string") return value.slice(0, TEXT_CHARS_MAX);
  // A rounded event id could be that of another click. A rounded user id is not worth losing the click for.
  if (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER && /^(?!user_).*_(id|micros)$/.test(name)) {
    throw new RangeError(`${name} is too large for a number, which has rounded it: give a string or a bigint`);
  }
  return value;
}
