// Sends one kind of item in batches. A batch keeps its items and its id until a node has answered for it, so a retry
// counts once.

import {describe, Nodes} from "./nodes.js";
import {Signal} from "./signal.js";

/** @import {Report, Subject} from "./types.js" */
/**
 * @typedef {{text: string, bytes: number, count?: number}} Item a JSON object; impressions with the same text are added up
 * @typedef {{items: Item[], id: string, isInDoubt?: boolean}} Batch it is in doubt if a request has failed, so a node may have stored it
 */

/** A request may have 1 MiB and 1,000 clicks. */
const BATCH_BYTES_MAX = 900_000;
const BATCH_ITEMS_MAX = 1_000;
/** Sums cannot always be split, so their batches are small enough for any proxy. */
const SUMS_BYTES_MAX = 100_000;
const QUEUE_BYTES_MAX = 64 << 20;
/** A node waits five seconds for Kafka. */
const DEADLINE_MS = 15_000;

/** @param {Item} item */
const jsonOf = ({text, count}) => (count == null ? text : `${text.slice(0, -1)},"count":${count}}`);
/** @param {Item[]} items @returns {Batch} */
const batchOf = (items) => ({items, id: crypto.randomUUID()});

export class Sender {
  #nodes;
  #subject;
  #queueMax;
  #report;
  #changed = new Signal();
  /** @type {Item[]} */
  #waiting = [];
  /** @type {Map<string, Item>} */
  #sums = new Map();
  /** @type {Batch[]} */
  #batches = [];
  /** Both include the batches. */
  #items = 0;
  #bytes = 0;
  #isClosed = false;
  #isRunning = false;
  #request = new AbortController();

  /** @param {import("./nodes.js").Cluster} cluster @param {Subject} subject @param {number} queueMax @param {(report: Report) => void} report */
  constructor(cluster, subject, queueMax, report) {
    this.#nodes = new Nodes(cluster);
    this.#subject = subject;
    this.#queueMax = queueMax;
    this.#report = report;
  }

  /** @param {Item} item */
  add(item) {
    const fault = this.#queue(item);
    if (fault) this.#tell("dropped", fault, item);
    return !fault;
  }

  /** Reports what is left after `timeoutMs` as dropped. Resolves to whether nothing was. @param {number} timeoutMs */
  async close(timeoutMs) {
    this.#isClosed = true;
    this.#changed.notify();
    await this.#changed.waitFor(() => this.#items === 0, timeoutMs);
    const left = [...this.#batches.splice(0).flatMap(({items}) => items), ...this.#waiting.splice(0)];
    this.#items = 0;
    this.#request.abort();
    this.#changed.notify();
    for (const item of left) this.#tell("dropped", "no node had confirmed it when the client closed", item);
    return !left.length;
  }

  /** @param {Item} item */
  #queue(item) {
    if (this.#isClosed) return "the client is closed";
    const known = this.#sums.get(item.text);
    if (known) {
      known.count = (known.count ?? 0) + (item.count ?? 0);
      return null;
    }
    if (this.#items >= this.#queueMax || this.#bytes + item.bytes > QUEUE_BYTES_MAX) {
      return `the queue is full, with ${this.#items} items that no node has taken yet`;
    }
    this.#waiting.push(item);
    if (item.count != null) this.#sums.set(item.text, item);
    this.#items += 1;
    this.#bytes += item.bytes;
    if (!this.#isRunning) this.#run();
    else if (this.#isDue()) this.#changed.notify();
    return null;
  }

  #isDue() {
    return this.#isClosed || this.#waiting.length >= Math.min(BATCH_ITEMS_MAX, this.#queueMax / 2);
  }

  /** Runs while items are queued, and keeps the program alive for so long. */
  async #run() {
    this.#isRunning = true;
    const areSums = this.#subject === "impressions";
    while (this.#items > 0) {
      if (!this.#batches.length) {
        await this.#changed.waitFor(() => this.#isDue(), areSums ? 15_000 : 200);
        this.#cutBatch();
      }
      await this.#changed.waitFor(() => !this.#batches.length, this.#nodes.pauseMs());
      const [batch] = this.#batches;
      if (!batch) break;
      const items = `[${batch.items.map(jsonOf).join(",")}]`;
      const request = (this.#request = new AbortController());
      const timer = setTimeout(() => request.abort(), DEADLINE_MS);
      const answer = await this.#nodes.post(areSums ? "/v1/impressions" : `/v1/${this.#subject}s`,
        areSums ? `{"batch_id":"${batch.id}","items":${items}}` : items, request.signal, batch.id);
      clearTimeout(timer);
      // Closing may have given the batch up meanwhile.
      if (!this.#batches.length) break;
      const rest = this.#judge(batch, answer);
      this.#batches.splice(0, 1, ...rest);
      if (rest.length) continue;
      this.#items -= batch.items.length;
      for (const {bytes} of batch.items) this.#bytes -= bytes;
      this.#changed.notify();
    }
    this.#isRunning = false;
  }

  #cutBatch() {
    const bytesMax = this.#subject === "impressions" ? SUMS_BYTES_MAX : BATCH_BYTES_MAX;
    let [count, bytes] = [0, 0];
    while (count < Math.min(this.#waiting.length, BATCH_ITEMS_MAX) && bytes < bytesMax) bytes += this.#waiting[count++].bytes;
    const items = this.#waiting.splice(0, count);
    for (const {text} of items) this.#sums.delete(text);
    if (count) this.#batches.push(batchOf(items));
  }

  /** Reports what the answer says of the items. Returns what must be sent again. @param {Batch} batch @param {import("./nodes.js").Answer} answer */
  #judge(batch, answer) {
    const {items} = batch;
    const {status, body: {accepted, type, errors = [], results = [], warnings = [], misspelt_fields = {}}} = answer;
    const isStored = status === 202 && accepted != null;
    const isTakenBefore = status === 409 && this.#subject === "impressions" && type != null;
    // Halves get new ids, so impressions that a node has stored would count again.
    const isTooLarge = status === 413 && !(batch.isInDoubt && this.#subject === "impressions");
    // A 400 without a type is that of some other server.
    const isRefused = status === 400 && type != null;
    if (!isStored && !isTakenBefore && !isTooLarge && !isRefused) {
      batch.isInDoubt = true;
      const cause = this.#nodes.noteFailure(answer);
      if (cause) this.#tell("delayed", cause);
      return [batch];
    }
    this.#nodes.noteSuccess();
    if (isTakenBefore) {
      this.#tell("warned", "a node has taken a batch before, but its answer was lost, and may have refused items");
    } else if (isStored || errors.length === items.length) {
      for (const {index, detail} of errors) this.#tell("refused", detail, items[index]);
      for (const {index, warning} of results) if (warning) this.#tell("warned", warning, items[index]);
      for (const warning of warnings) this.#tell("warned", warning);
      for (const [given, meant] of Object.entries(misspelt_fields)) this.#tell("warned", `${given} is ignored: did you mean ${meant}?`);
    } else if (items.length > 1) {
      return [batchOf(items.slice(0, items.length >> 1)), batchOf(items.slice(items.length >> 1))];
    } else {
      this.#tell("refused", describe(answer), items[0]);
    }
    return [];
  }

  /** @param {Report["kind"]} kind @param {string} detail @param {Item} [item] */
  #tell(kind, detail, item) {
    this.#report({kind, subject: this.#subject, detail, ...(item && {item: JSON.parse(jsonOf(item))})});
  }
}
