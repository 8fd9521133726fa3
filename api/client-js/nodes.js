// The nodes of a cluster, and which of them is asked next.

/**
 * @typedef {{urls: string[], headers: Record<string, string>}} Cluster
 * @typedef {{status: number, body: Record<string, any>, retryAfterMs: number}} Answer the status is 0 if there was none
 */

const FIRST_PAUSE_MS = 50;
const PAUSE_MS_MAX = 5_000;
const RETRY_AFTER_S_MAX = 60;
/** A single failure is usual when a node restarts, so it is not reported. */
const QUIET_FAILURES = 2;

/** @param {(string | URL)[]} given @param {string} key @returns {Cluster} */
export function clusterOf(given, key) {
  const urls = given.map((url) => String(url).trim().replace(/\/+$/, ""));
  if (urls.some((url) => /\/\/[^/]*@/.test(url))) throw new TypeError("a URL has a user or a password: leave it out, and give a key");
  if (!urls.length || urls.some((url) => !/^https?:\/\//.test(url) || !URL.canParse(url))) {
    throw new TypeError(`give the URL of at least one node, such as https://clicks.example, and not ${JSON.stringify(urls)}`);
  }
  if (!/^[!-~]*$/.test(key)) throw new TypeError("the key has spaces or special letters: give it as `clicktally access create` shows it");
  return {urls, headers: {"content-type": "application/json", ...(key && {authorization: `Bearer ${key}`})}};
}

/** @param {Answer} answer */
export function describe({status, body}) {
  const detail = String(body.detail ?? "it is no answer of clicktally");
  return status ? `the answer is ${status}: ${detail}` : detail;
}

/** Belongs to one task. It stays with a node until that fails, and gives a failed node a pause. */
export class Nodes {
  #cluster;
  #current = 0;
  #pausedUntil;
  #failures = 0;
  /** @type {number | null} */
  #reportedStatus = null;

  /** @param {Cluster} cluster */
  constructor(cluster) {
    this.#cluster = cluster;
    this.#pausedUntil = cluster.urls.map(() => 0);
  }

  /** How long the next node must still be left alone. */
  pauseMs() {
    return this.#pausedUntil[this.#current] - performance.now();
  }

  /** @param {string} path @param {string} body @param {AbortSignal} signal @param {string} [key] @returns {Promise<Answer>} */
  async post(path, body, signal, key) {
    const url = this.#cluster.urls[this.#current];
    const headers = {...this.#cluster.headers, ...(key && {"idempotency-key": key})};
    try {
      const response = await fetch(url + path, {method: "POST", body, headers, signal, redirect: "manual"});
      const waitS = Number(/^\d+$/.exec(response.headers.get("retry-after") ?? "") ?? 0);
      return {status: response.status, body: fieldsOf(await response.text()), retryAfterMs: 1000 * Math.min(waitS, RETRY_AFTER_S_MAX)};
    } catch (error) {
      const cause = Object(error).cause?.message || Object(error).message;
      return {status: 0, body: {detail: `${new URL(url).hostname} did not answer: ${cause}`}, retryAfterMs: 0};
    }
  }

  noteSuccess() {
    this.#failures = 0;
    this.#reportedStatus = null;
  }

  /** Turns to another node. Returns what to report, once for each cause of an outage. @param {Answer} answer */
  noteFailure(answer, pauseMsMax = PAUSE_MS_MAX) {
    const pauseMs = Math.min(FIRST_PAUSE_MS * 2 ** Math.min(this.#failures, 10), pauseMsMax) * (0.5 + Math.random() / 2);
    this.#pausedUntil[this.#current] = performance.now() + Math.max(pauseMs, answer.retryAfterMs);
    this.#failures += 1;
    this.turn();
    const isQuiet = this.#failures <= QUIET_FAILURES && ![401, 403].includes(answer.status);
    if (isQuiet || (this.#reportedStatus != null && [0, this.#reportedStatus].includes(answer.status))) return null;
    this.#reportedStatus = answer.status;
    return describe(answer);
  }

  /** Turns to the next node in order that has no pause, or else to the one whose pause ends first. */
  turn() {
    const now = performance.now();
    const readyAt = (/** @type {number} */ node) => Math.max(this.#pausedUntil[node], now);
    const inOrder = this.#pausedUntil.map((_, step, all) => (this.#current + 1 + step) % all.length);
    this.#current = inOrder.reduce((best, node) => (readyAt(node) < readyAt(best) ? node : best));
  }
}

/** Empty for the answer of a proxy. @param {string} text */
function fieldsOf(text) {
  try {
    return {...JSON.parse(text)};
  } catch {
    return {};
  }
}
