// Keeps fresh answers for the campaigns that the program asks about.

import {Nodes} from "./nodes.js";
import {Signal} from "./signal.js";

/** @import {Report} from "./types.js" */
/**
 * Times are those of `performance.now()`.
 * @typedef {{askedAt: number, isUnknown?: boolean, decision?: {permille: number, validUntil: number, graceUntil: number}}} Campaign
 */

/** An answer lasts a second. So after a request that runs into its deadline, another node can still answer in time. */
const REFRESH_MS = 400;
const DEADLINE_MS = 500;
const CAMPAIGNS_PER_REQUEST = 1_000;
const CAMPAIGNS_MAX = 10_000;
/** While one request cannot name all campaigns, the unknown ones and those idle for so long are forgotten. */
const IDLE_MS = 600_000;
const ID_BYTES_MAX = 64;
/** The share that is served without any node, for as long as the campaign's tolerance covers it. */
const UNREACHED_PERMILLE = 500;

export class Budgets {
  #nodes;
  #report;
  #changed = new Signal();
  /** @type {Map<string, Campaign>} */
  #campaigns = new Map();
  /** The ids of the campaigns that no check has named yet. @type {string[]} */
  #new = [];
  #isClosed = false;
  #isRunning = false;

  /** @param {import("./nodes.js").Cluster} cluster @param {(report: Report) => void} report */
  constructor(cluster, report) {
    this.#nodes = new Nodes(cluster);
    this.#report = report;
  }

  /** @param {string} id */
  mayServe(id) {
    const campaign = this.#campaigns.get(id) ?? this.#watch(id);
    if (!campaign) return false;
    const {decision} = campaign;
    const now = (campaign.askedAt = performance.now());
    if (!decision || now >= decision.graceUntil || this.#isClosed) return false;
    return Math.random() * 1000 < (now < decision.validUntil ? decision.permille : Math.min(decision.permille, UNREACHED_PERMILLE));
  }

  /** @param {string[]} ids @param {number} timeoutMs */
  async prepare(ids, timeoutMs) {
    const campaigns = ids.map((id) => this.#campaigns.get(id) ?? this.#watch(id));
    const isReady = await this.#changed.waitFor(() => campaigns.every((campaign) => !campaign || campaign.decision), timeoutMs);
    return isReady && campaigns.every(Boolean);
  }

  close() {
    this.#isClosed = true;
    this.#changed.notify();
  }

  /** @param {string} id */
  #watch(id) {
    const name = JSON.stringify(id.slice(0, ID_BYTES_MAX));
    const isId = id && id.length <= ID_BYTES_MAX && new TextEncoder().encode(id).length <= ID_BYTES_MAX && !/[\p{Cc}\p{Cs}]/u.test(id);
    const detail = !isId ? `${name} is no campaign id: give 1 to ${ID_BYTES_MAX} bytes without control characters`
      : this.#isClosed ? "the client is closed"
        : this.#campaigns.size >= CAMPAIGNS_MAX && `${name} is not served: a client follows at most ${CAMPAIGNS_MAX} campaigns`;
    if (detail) {
      this.#report({kind: "refused", subject: "check", detail});
      return null;
    }
    /** @type {Campaign} */
    const campaign = {askedAt: performance.now()};
    this.#campaigns.set(id, campaign);
    this.#new.push(id);
    if (this.#isRunning) this.#changed.notify();
    else this.#run();
    return campaign;
  }

  async #run() {
    this.#isRunning = true;
    let refreshAt = 0;
    for (;;) {
      await this.#changed.waitFor(() => this.#isClosed, this.#nodes.pauseMs(), true);
      await this.#changed.waitFor(() => this.#isClosed || this.#new.length, refreshAt - performance.now(), true);
      if (this.#isClosed) return;
      let ids = this.#new.splice(0);
      const now = performance.now();
      if (now >= refreshAt) {
        const areMany = this.#campaigns.size > CAMPAIGNS_PER_REQUEST;
        for (const [id, {askedAt, isUnknown}] of this.#campaigns) if (areMany && (isUnknown || now >= askedAt + IDLE_MS)) this.#campaigns.delete(id);
        ids = [...this.#campaigns.keys()];
        refreshAt = now + REFRESH_MS;
      }
      for (let first = 0; first < ids.length; first += CAMPAIGNS_PER_REQUEST) {
        if (!await this.#ask(ids.slice(first, first + CAMPAIGNS_PER_REQUEST))) break;
      }
    }
  }

  /** @param {string[]} ids */
  async #ask(ids) {
    const askedAt = performance.now();
    const answer = await this.#nodes.post("/v1/budget/check", JSON.stringify({campaign_ids: ids}), AbortSignal.timeout(DEADLINE_MS));
    const {results = []} = answer.body;
    if (answer.status !== 200 || results.length !== ids.length) {
      const cause = this.#nodes.noteFailure(answer, REFRESH_MS);
      if (cause && !this.#isClosed) this.#report({kind: "delayed", subject: "check", detail: `no ads are served once the last answers end: ${cause}`});
      return false;
    }
    this.#nodes.noteSuccess();
    let allowsAny = false;
    for (const [index, id] of ids.entries()) {
      const {decision, serve_permille, valid_for_ms, grace_ms, reason} = results[index];
      const campaign = /** @type {Campaign} */ (this.#campaigns.get(id));
      campaign.isUnknown = reason === "unknown_campaign";
      const isNewlyUnknown = campaign.isUnknown && !campaign.decision;
      const permille = decision === "serve" ? 1000 : decision === "throttle" ? serve_permille : 0;
      campaign.decision = {permille, validUntil: askedAt + valid_for_ms, graceUntil: askedAt + valid_for_ms + grace_ms};
      allowsAny ||= permille > 0;
      if (isNewlyUnknown) this.#report({kind: "warned", subject: "check", detail: `the campaign ${JSON.stringify(id)} does not exist, or the key does not list it`});
    }
    this.#changed.notify();
    // A node that allows nothing may be cut off from the others.
    if (!allowsAny) this.#nodes.turn();
    return true;
  }
}
